package views

import (
	"fmt"
	"time"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/source"
)

// archiveReplayDelay is how long a target waits for replicas that do not respond before it replays the archive.
const archiveReplayDelay = 10 * time.Second

// archiveReplay returns an optional heldTarget if a target that was just loaded would have to read archived records, while another replica may have newer
// state. Only the logs that this node replicates are considered. Called with registry.mu held.
func (r *Recovery) archiveReplay(st *internalv1.ClusterState, t *target) *heldTarget {
	if r.tiered == nil || st.Archive == nil || len(st.Partitions[t.p].Replicas) < 2 {
		return nil
	}
	for src, in := range t.plan.Inflows(t.p) {
		log, at := t.plan.Inputs[in.Input].Source.Log, t.loaded.Positions[src].Low()
		if log == nil || log.ID == 0 || log.Compacted() || at >= r.tiered.LocalStart(in.Partition, log.StoredIn()) {
			continue
		}
		// Any state that is further in this log is newer.
		lost := lostInput{src: src, reason: fmt.Sprintf("the records of %q are in the archive", log.Stream.Name), Truncation: source.Truncation{Start: at + 1}}
		return &heldTarget{plan: t.plan, p: t.p, lost: []lostInput{lost}, replayAt: time.Now().Add(archiveReplayDelay)}
	}
	return nil
}
