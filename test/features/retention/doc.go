// Package retention tests, on the binary, the features that bound a view's state or advance time without records.
package retention
