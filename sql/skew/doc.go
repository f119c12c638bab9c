// Package skew splits the DISTINCT aggregates of a view's groupings over all partitions, and decides when that is worth its cost.
//
// It rewrites a finished plan. The rows, the key, the placement and the event times of the view stay the same, so no sample can make a result wrong.
// The package runs no query itself. See "Hot keys" in ../DESIGN.md.
package skew
