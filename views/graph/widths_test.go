package graph

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/ring"
)

// TestInflows checks that every partition of a local input feeds exactly one target, and every target has a source.
func TestInflows(t *testing.T) {
	for width := 1; width <= 8; width++ {
		for fold := 0; fold <= 8; fold++ {
			for _, span := range []int{max(fold, 1), 3 * max(fold, 1)} {
				s := &Source{View: &View{Partitions: width}, route: route{fold: fold}, Log: &Log{layout: ring.Topic{Cluster: span}}}
				if !s.local() {
					continue
				}
				in := &Input{Source: s, Local: true}
				in.setSpan()
				readers := make([]int, in.Span)
				for p := range ids.PartitionID(width) {
					flows := in.appendInflows(nil, 0, p)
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
