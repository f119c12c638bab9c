// Package aggregate implements GROUP BY, DISTINCT and all aggregate functions, including aggregation over panes and
// sessions.
//
// Operator is the grouping operator. Slots and Fold provide built-in and user-defined aggregates to window functions, and
// GroupRows reads results from stored groups. A result must never depend on the order in which rows arrive, so all sums are
// exact.
package aggregate
