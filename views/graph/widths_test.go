package graph

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/ring"
)

// TestInflows checks that every partition of a local input feeds exactly one target, and every target has a source.
func TestInflows(t *testing.T) {
	for width := 1; width <= 8; width++ {
		for fold := 0; fold <= 8; fold++ {
			for _, span := range []int{max(fold, 1), 3 * max(fold, 1)} {
				s := &Source{View: &View{Def: &internalv1.ViewDef{}, Partitions: width, Slots: lowestPartitions(width)}, route: route{fold: fold}, Log: &Log{ID: 1, Stream: &streamv1.Stream{}, layout: ring.Topic{Cluster: span}}}
				if !s.local() {
					continue
				}
				in := &Input{Source: s, Local: true}
				in.setSpan()
				readers := make([]int, in.Span)
				for p := range ids.PartitionID(width) {
					flows := in.appendInflows(nil, 0, ids.Slot(p))
					if len(flows) == 0 || len(flows) != in.InflowCount(p) {
						t.Fatalf("width %d, fold %d, span %d: target %d has %d inflows, and counts %d", width, fold, span, p, len(flows), in.InflowCount(p))
					}
					for _, f := range flows {
						readers[f.Partition]++
					}
				}
				if slices.Min(readers) != 1 || slices.Max(readers) != 1 {
					t.Fatalf("width %d, fold %d, span %d: the partitions have %v readers", width, fold, span, readers)
				}
			}
		}
	}
}

// A view with its own slots reads a narrow stream only where that has partitions, and keeps the order of its positions when the stream is widened.
func TestSlotsOfNarrowStream(t *testing.T) {
	view := &View{Def: &internalv1.ViewDef{Slots: []uint32{3, 4, 5}}, Partitions: 3, Slots: Slots{3, 4, 5}}
	layout := ring.Topic{Partitions: 2, Cluster: 8, Shift: 7}
	for _, c := range []struct {
		layout ring.Topic
		want   [][]ids.PartitionID // by target
	}{
		{layout, [][]ids.PartitionID{{7}, {0}, nil}},
		{layout.Widened(5, 16, 1), [][]ids.PartitionID{{7, 2}, {0, 3}, {1}}},
	} {
		in := &Input{Local: true, Source: &Source{View: view, Log: &Log{ID: 1, Stream: &streamv1.Stream{}, layout: c.layout}}}
		if in.setSpan(); !in.missesTargets() {
			t.Errorf("%d partitions: the stage gets no clock", c.layout.Partitions)
		}
		for slot, p := range view.Slots {
			var got []ids.PartitionID
			for _, f := range (&Target{View: view, Inputs: []*Input{in}}).Inflows(p) {
				got = append(got, f.Partition)
			}
			if !slices.Equal(got, c.want[slot]) || in.InflowCount(p) != len(got) {
				t.Errorf("%d partitions: slot %d reads %v, want %v", c.layout.Partitions, slot, got, c.want[slot])
			}
		}
	}
}
