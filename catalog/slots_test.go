package catalog

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/ring"
)

// Through growths and widenings, no slot moves or shares a partition, and the view's changelog has the same places.
func TestSlotsAcrossWidenings(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.Uint32Range(2, 9).Draw(t, "partitions")
		st, cmd := &internalv1.ClusterState{Version: CurrentVersion, PartitionCount: n, OriginalPartitions: n}, header{Version: CurrentVersion}
		var v *internalv1.ViewDef
		for id := range rapid.Uint64Range(1, 10).Draw(t, "views") {
			v = &internalv1.ViewDef{Id: id + 1, Partitions: rapid.Uint32Range(1, n-1).Draw(t, "width")}
			v.Slots = placeView(st, cmd, v)
			st.Views = append(st.Views, v)
		}
		for range 3 {
			st.PartitionCount *= rapid.Uint32Range(1, 2).Draw(t, "growth")
			wider := &internalv1.ViewDef{Id: v.Id + 1, Widening: &internalv1.ViewWidening{From: v.Id}}
			wider.Partitions = v.Partitions * rapid.Uint32Range(1, st.PartitionCount/v.Partitions).Draw(t, "factor")
			wider.Slots = replacementSlots(st, cmd, wider, v)
			distinct := slices.Compact(slices.Sorted(slices.Values(wider.Slots)))
			if len(distinct) != int(wider.Partitions) || slices.Max(distinct) >= st.PartitionCount || !slices.Equal(wider.Slots[:v.Partitions], v.Slots) {
				t.Fatalf("%v became %v in %d partitions", v.Slots, wider.Slots, st.PartitionCount)
			}
			topic := ring.TopicOf(changelogTopic(st, wider))
			for slot, p := range ViewPartitions(st, wider) {
				if at, ok := topic.Partition(p, 0); !ok || at != slot || !slices.Equal(slotsOf(topic), wider.Slots) {
					t.Fatalf("the changelog of %v has the layout %+v", wider.Slots, topic)
				}
			}
			v = wider
		}
	})
}

func TestDefaultWidth(t *testing.T) {
	for _, c := range []struct {
		nodes, partitions int
		version           uint32
		want              int
	}{{8, 240, CurrentVersion, 240}, {9, 240, CurrentVersion, 16}, {9, 12, CurrentVersion, 12}, {9, 240, PreviousVersion, 240}} {
		st := &internalv1.ClusterState{Version: c.version, PartitionCount: uint32(c.partitions), Members: slices.Repeat([]*internalv1.Member{{State: alive}}, c.nodes)}
		st.Members = append(st.Members, &internalv1.Member{State: removed})
		if got := DefaultWidth(st); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

// A bulk transaction must notice the widening of a table that lies apart from a wider one.
func TestLockedWidth(t *testing.T) {
	table := func(width, shift uint32) *internalv1.StreamDef {
		return &internalv1.StreamDef{Stream: &streamv1.Stream{Topic: &millracev1.Topic{Partitions: width, Shift: shift}}}
	}
	width := func(tables ...*internalv1.StreamDef) uint32 { return LockedWidth(tables, 8) }
	if got := width(table(2, 0), &internalv1.StreamDef{}, table(4, 0)); got != 8 {
		t.Errorf("tables that begin at partition 0: got %d", got)
	}
	if before, after := width(table(16, 0), table(2, 20)), width(table(16, 0), table(4, 20)); after <= before {
		t.Errorf("got %d before the widening, and %d after it", before, after)
	}
}
