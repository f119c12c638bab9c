// Package arrayfn implements the array functions, unnest, and comparisons with ANY and ALL, for every element type.
//
// A call decodes its arrays into its own scratch columns, and never modifies an argument.
package arrayfn
