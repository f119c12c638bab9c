// Package expr compiles the expressions of a plan, and evaluates them by column.
//
// Compile returns a kernel.Expression. Projection and Series evaluate lists of expressions and set-returning functions.
// Condition and Predicate test single rows, and Evaluate computes a constant. A failed call evaluates to NULL and is
// reported to the kernel.Faults that it was compiled with.
//
// This package contains function resolution, conditional evaluation, comparisons, casts and row values. The other functions
// are in one package per family; see functions.go. A family must never import this package.
package expr
