// Package dataflow compiles the stages of a plan into fragments and runs them over deltas.
//
// A Fragment is one stage in one partition. Its caller pushes the rows of a tick into the leaves and ends the tick, which
// returns the stage's net change. The sum of the outputs up to tick k is the stage's result over the sum of the inputs up
// to k. It does not depend on the order of the rows, on their division into ticks, or on restarts over the same state. An
// operator must never do I/O, read a clock, start a goroutine, or depend on a map's order.
//
// Package operator defines the interface between a fragment and its operators. The large families of operators have their
// own packages, which DESIGN.md lists. This package contains the small operators, and recursion, which runs nested
// fragments.
//
// Values that are equal in SQL may have different representations: 1.0 and 1.00, 0 and -0, 1 day and 24 hours. A group's
// key has the canonical one, because the order of arrival must not matter: numbers without trailing zeros, no negative
// zero, and intervals with as many months of 30 days and days of 24 hours as fit. min and max compare by value, and then by
// representation.
package dataflow
