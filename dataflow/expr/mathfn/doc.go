// Package mathfn implements arithmetic, mathematical functions and casts for BIGINT, DOUBLE PRECISION and NUMERIC.
//
// NUMERIC values are passed as their text. A result that is out of range is an error, and must never wrap around.
package mathfn
