// Package kernel defines the interface between the expression compiler and the implementations of functions.
//
// A kernel (Func) computes one function for all rows of a chunk. Adapters such as Unary and EachBytes build kernels from
// functions of single values, and a Family maps signatures to them. A kernel reports errors for each row through its Call.
// Faults decides whether such an error ends the fragment, and limits the size of the results.
//
// This package must never import the compiler or a family.
package kernel
