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
func migrate(w *workingState, cmd header, version uint32, lenientBelow uint64) {
	if w.st.Version > release03 || version <= release03 {
		return
	}
	for at, s := range w.st.Streams {
		if s.Stream.Id < lenientBelow && !isLane(s) && !s.Internal {
			def := editStream(s)
			def.Stream.LenientIngest = true
			setStream(w, at, def)
		}
		if of := viewIndex(w.st, s.ChangelogOf); of >= 0 {
			followOwner(w.st, w.privileges, w.st.Views[of].Name)
			_ = widenChangeStream(w, cmd, s.ChangelogOf, w.st.Views[of].Columns) // an upgrade cannot be rejected; the stream then keeps its columns
		}
	}
	w.st.MigratedBelow = w.st.NextObjectId
	recordImpliedJobs(w, cmd)
	startRepairs(w, cmd)
}

// raiseVersion migrates the objects to the command's version. Apply stores the version itself.
func raiseVersion(w *workingState, cmd header, c *internalv1.RaiseVersion) {
	w.changed = cmd.Version > w.st.Version
	migrate(w, cmd, cmd.Version, c.LenientBelow)
	keepEarlierRules(w, cmd.Version, c.Skipped_18)
}
