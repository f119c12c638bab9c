// Package pruning tests, on the real binary, that queries over streams skip what they do not need, and that skipping changes no result.
package pruning
