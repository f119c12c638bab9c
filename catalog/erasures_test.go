package catalog

import (
	"testing"

	"github.com/millrace/millrace/internal/offsets"
	"github.com/millrace/millrace/proto/internalv1"
)

// A restored changelog writes the retractions of erased rows again, often at the offsets that they had before.
func TestErasingReassignedOffsets(t *testing.T) {
	e, records := &internalv1.Erasure{}, []*internalv1.ErasedRecords{{Log: 1, Offsets: offsets.Set{{From: 3, To: 5}}.Encode()}}
	for _, tick := range []uint64{100, 200} {
		if err := hideRecords(&internalv1.ClusterState{}, header{Tick: tick}, e, records); err != nil || e.Erased[len(e.Erased)-1].ThroughTick != tick {
			t.Errorf("the records of tick %d are not hidden: %v, %v", tick, e, err)
		}
	}
}
