package views

import (
	"fmt"
	"math"
	"time"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/source"
)

// replicaPatience is how long a target waits for replicas that do not respond before it replays the archive.
const replicaPatience = 10 * time.Second

// archiveReplay returns an optional heldTarget if a target that was just loaded would have to read archived records, while another replica may have newer
// state. Only the logs that this node replicates are considered. Called with mu held.
func (rt *Runtime) archiveReplay(st *internalv1.ClusterState, t *target) *heldTarget {
	if rt.tiered == nil || st.Archive == nil || len(st.Partitions[t.p].Replicas) < 2 {
		return nil
	}
	for src, in := range t.plan.Inflows(t.p) {
		log, at := t.plan.Inputs[in.Input].Source.Log, t.loaded.Positions[src].Low()
		if log == nil || log.ID == 0 || log.Compacted() || at >= rt.tiered.LocalStart(in.Partition, log.StoredIn()) {
			continue
		}
		// Any state that is further in this log is newer.
		lost := lostInput{src: src, reason: fmt.Sprintf("the records of %q are in the archive", log.Stream.Name), Truncation: source.Truncation{Start: at + 1}}
		return &heldTarget{plan: t.plan, p: t.p, lost: []lostInput{lost}, replayAt: time.Now().Add(replicaPatience)}
	}
	return nil
}

// LiveLowWater is LowWater for only those views that keep up with the log. A stalled view continues from the archive, and does not fill the disks.
func (rt *Runtime) LiveLowWater(stream ids.StreamID, p ids.PartitionID) ids.Offset {
	inv := rt.all.Load()
	if inv.byStream == nil {
		return 0 // not configured yet
	}
	low, now := ids.Offset(math.MaxUint64), time.Now()
	for id, v := range inv.views {
		for _, plan := range v.Sources {
			if plan.Log == nil || plan.Log.StoredIn() != stream {
				continue
			}
			switch s := inv.source(sourceKey{id, plan.Index, p}); {
			case v.halted():
			case s == nil:
				return 0 // this node has just become the primary
			case s.KeepsUp(now):
				low = min(low, s.LowWater())
			}
		}
	}
	return low
}
