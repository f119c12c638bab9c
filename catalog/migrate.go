package catalog

import internalv1 "github.com/millrace/millrace/proto/internalv1"

// LenientBelow returns the ID below which a state's objects keep the HTTP ingest rules of bf9dab99. It is 0 for a state of 20086f11 or later, which
// does not record the release that created an object.
func LenientBelow(st *internalv1.ClusterState) uint64 {
	if ReachedVersion17(st) {
		return 0
	}
	return st.NextObjectId
}

// migrate adapts existing objects when an upgrade or a restore raises the state to a version.
func (a *application) migrate(version uint32, lenientBelow uint64) {
	if a.st.Version > release03 || version <= release03 {
		return
	}
	for at, s := range a.st.Streams {
		if s.Stream.Id < lenientBelow && !isLane(s) && !s.Internal {
			def := editStream(s)
			def.Stream.LenientIngest = true
			a.setStream(at, def)
		}
		if of := a.view(s.ChangelogOf); of >= 0 {
			a.followOwner(a.st.Views[of].Name)
			_ = a.widenChangeStream(s.ChangelogOf, a.st.Views[of].Columns) // an upgrade cannot be rejected; the stream then keeps its columns
		}
	}
	a.st.MigratedBelow = a.st.NextObjectId
	a.recordImpliedJobs()
	a.startRepairs()
}
