package replica

import (
	"maps"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
)

func TestNextNotesRedefinedTables(t *testing.T) {
	const parent, child = 1, 3
	log := func(id uint64, refs ...*internalv1.ForeignKeyDef) *internalv1.StreamDef {
		return &internalv1.StreamDef{Stream: &streamv1.Stream{Id: id}, References: refs}
	}
	type streams = []*internalv1.StreamDef
	type views = []*internalv1.ViewDef
	parentLog, childLog, referring := log(parent), log(child), log(child, &internalv1.ForeignKeyDef{Id: 5, Table: parent})
	parentRows, childRows, newRows := &internalv1.ViewDef{Id: 2, Table: parent}, &internalv1.ViewDef{Id: 4, Table: child}, &internalv1.ViewDef{Id: 6, Table: child, Schema: 1}
	var was *internalv1.ClusterState
	c := &Catalog{}
	for i, step := range []struct {
		name      string
		streams   streams
		views     views
		redefined []ids.StreamID
	}{
		{"the first table", streams{parentLog}, views{parentRows}, []ids.StreamID{parent}},
		{"the second table", streams{parentLog, childLog}, views{parentRows, childRows}, []ids.StreamID{child}},
		{"a foreign key", streams{parentLog, referring}, views{parentRows, childRows}, []ids.StreamID{parent, child}},
		{"another change of its log", streams{parentLog, log(child, referring.References...)}, views{parentRows, childRows}, nil},
		{"pending rows", streams{parentLog, referring}, views{parentRows, childRows, {Id: 6, Table: child, Schema: 1, Replaces: 4}}, nil},
		{"their swap", streams{parentLog, referring}, views{parentRows, {Id: 4, Table: child, ReplacedBy: 6}, newRows}, []ids.StreamID{child}},
		{"the end of the old rows", streams{parentLog, referring}, views{parentRows, newRows}, nil},
		{"the end of the second table", streams{parentLog}, views{parentRows}, []ids.StreamID{parent}},
	} {
		st := &internalv1.ClusterState{Index: uint64(i + 1), Streams: step.streams, Views: step.views}
		c, was = c.Next(was, st), st
		var redefined []ids.StreamID
		for _, id := range slices.Sorted(maps.Keys(c.definitions)) {
			if c.definitions[id].since == st.Index {
				redefined = append(redefined, id)
			}
		}
		if !slices.Equal(redefined, step.redefined) || (c.redefinedAt == st.Index) != (redefined != nil) || len(c.definitions) != len(st.Streams) ||
			!maps.EqualFunc(c.definitions, NewCatalog(st).definitions, (*definition).equal) {
			t.Errorf("after %s, the tables %v are redefined, want %v; the definitions are %v", step.name, redefined, step.redefined, c.definitions)
		}
	}
}
