package catalogcache

import (
	"slices"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/compile"
)

// The views of releases up to 0.3.0 have no ViewDef.CheckedReads.

// deriveReads plans the text of a materialized view or alert, and returns the privileges that this requires.
func (c *Snapshot) deriveReads(v *internalv1.ViewDef) []*internalv1.CheckedRead {
	var r ReadRecorder
	// If the text can no longer be planned, the reads up to the error are checked in addition to the dependencies.
	_, _, _ = compile.Replan(c.Objects[ids.StreamID(v.Id)], struct {
		*Snapshot
		*ReadRecorder
	}{c, &r})
	// The stored plan may read rows that ALTER TABLE has since replaced. Their ID stays valid as long as the view.
	inputs := depgraph.InputsOf(v)
	for _, read := range r.Reads {
		if at := slices.IndexFunc(inputs, func(id uint64) bool { return c.Newest(id) == read.Object }); at >= 0 {
			read.Object = inputs[at]
		}
	}
	return r.Reads
}

// addDerivedReads derives the checked reads of those views whose definitions lack them. prev may be nil.
func (c *Snapshot) addDerivedReads(views []*internalv1.ViewDef, prev *Snapshot) {
	if len(c.State.PlainViews) == 0 {
		return
	}
	for _, v := range views {
		if len(v.CheckedReads) > 0 || !c.ReadsPlainView(depgraph.InputsOf(v)) {
			continue
		}
		if prev != nil && prev.derivedReads[v] != nil {
			c.derivedReads[v] = prev.derivedReads[v]
		} else {
			c.derivedReads[v] = c.deriveReads(v)
		}
	}
}

// checkedReads returns ViewDef.CheckedReads for a view of any release.
func (c *Snapshot) checkedReads(v *internalv1.ViewDef) []*internalv1.CheckedRead {
	if len(v.CheckedReads) > 0 && len(c.State.PlainViews)+len(c.State.Functions) > 0 {
		return v.CheckedReads
	}
	return c.derivedReads[v]
}
