// Package sorting implements ORDER BY, which may spill sorted runs, and the incremental top-N.
//
// Both break ties by the remaining columns, so that the result never depends on the order of arrival. The package does no
// I/O itself: it spills through operator.Spill.
package sorting
