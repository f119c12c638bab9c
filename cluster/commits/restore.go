package commits

import internalv1 "github.com/millrace/millrace/proto/internalv1"

// A backup can have the decision of a transaction that commits after the backup's tick, and only some of its batches. The restored cluster must tell
// such a decision from its own. The time of the decision cannot do that: a partition that waits for a transaction stays at an earlier tick than its
// node, so a backup can have decisions that were made after its tick.

// Origin returns the tick that a cluster stores with its commit decisions. It is after the backup from which the cluster was restored, and not after
// any backup of the cluster itself.
func Origin(st *internalv1.ClusterState) uint64 { return st.GetRestoredTick() + 1 }

// AfterBackup reports whether a decision came from a backup that ends before its commit tick. Releases before 0.4.0 stored their newest tick as the
// origin.
func AfterBackup(st *internalv1.ClusterState, origin, commit uint64) bool {
	return origin <= st.GetRestoredTick() && commit > st.GetRestoredTick()
}
