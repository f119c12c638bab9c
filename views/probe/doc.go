// Package probe looks up the right rows of a join in the table or view that stores them, as of the join's tick; see plan.Op.Probe.
//
// It keeps no history of its own. It undoes the output deltas that the relation retains for the join anyway, because the join has yet to consume them.
package probe
