// Package exprtest provides plan expressions and sample values for the tests of functions. Only tests may import it.
package exprtest
