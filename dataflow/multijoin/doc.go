// Package multijoin implements plan.MultiJoin, a delta join that stores its inputs and no intermediate result. ../DESIGN.md explains it.
//
// The keys of its state begin with the operator's index, and continue as follows for input i:
//
//	1+i, key [, segment]            the rows of an input that is joined by one key; see lists
//	1+i, bucket                     the rows of an input that is joined by several keys; see heap
//	0, i                            the size of that heap
//	128+i, number, key [, segment]  the addresses in the heap of the rows with a key; see lists
//
// Keys and rows have the encodings of package dense.
//
// Which rows an entry has must never depend on the order of the rows within a tick, because replicas combine entries of different primaries.
package multijoin
