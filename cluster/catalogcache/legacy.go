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

// setCheckedReads derives the checked reads of the views whose definitions lack them.
func (c *Snapshot) setCheckedReads(prev *Snapshot) {
	c.checkedReads = map[*internalv1.ViewDef][]*internalv1.CheckedRead{}
	if len(c.State.PlainViews)+len(c.State.Functions) == 0 {
		return
	}
	for _, v := range c.State.Views {
		reads, known := v.CheckedReads, len(v.CheckedReads) > 0
		if !known && prev != nil {
			reads, known = prev.checkedReads[v]
		}
		if !known && c.ReadsPlainView(depgraph.InputsOf(v)) {
			reads = c.deriveReads(v)
		}
		c.checkedReads[v] = reads
	}
}
