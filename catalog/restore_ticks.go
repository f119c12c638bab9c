package catalog

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A restore loses the ticks after its backup, but clients may have seen them. The state records the range from the backup's tick to the restored
// cluster's first own tick, so that no client continues from rows that this cluster never had.

// maxLostTicks bounds ClusterState.LostTicks. Beyond it the two oldest ranges are merged, which also refuses the ticks between them.
const maxLostTicks = 256

// loseTicksAfter begins a range of lost ticks in a state that is being restored.
func loseTicksAfter(st *internalv1.ClusterState, at ids.Tick) {
	// The old ceiling may be ahead of the clock. Two restores of one backup would then issue the same ticks.
	st.TickCeiling = uint64(at)
	if st.LostTicks = append(st.LostTicks, &internalv1.LostTicks{After: uint64(at)}); len(st.LostTicks) > maxLostTicks {
		st.LostTicks[1].After = st.LostTicks[0].After
		st.LostTicks = st.LostTicks[1:]
	}
}

// AwaitsFirstTick reports whether a restored cluster has yet to reserve ticks. Its first reservation is lost too, and must not be issued.
func AwaitsFirstTick(st *internalv1.ClusterState) bool {
	return len(st.LostTicks) > 0 && st.LostTicks[len(st.LostTicks)-1].Through == 0
}

// endLostTicks applies the first reservation of a restored cluster.
func endLostTicks(w *workingState, cmd header, ceiling uint64) {
	if !AwaitsFirstTick(w.st) {
		return
	}
	w.st.LostTicks = slices.Clone(w.st.LostTicks)
	last := &w.st.LostTicks[len(w.st.LostTicks)-1]
	*last = &internalv1.LostTicks{After: (*last).After, Through: ceiling, Live: (*last).Live}
	// A Kafka producer may have outlived the old cluster, or an earlier restore of this backup. If another producer got its ID, the batches of one
	// would be dropped as duplicates of the other's. No cluster assigns an ID per microsecond, so the tick exceeds all earlier IDs.
	w.st.NextProducerId = max(w.st.NextProducerId, int64(ceiling))
	w.st.Index = cmd.Index // unlike other reservations, this one must reach every node before the next tick
}

// RestoredAt returns the tick of the backup from which the cluster was restored. It is 0 if there was no restore since version 0.4.0.
func RestoredAt(st *internalv1.ClusterState) ids.Tick {
	lost := st.GetLostTicks()
	if len(lost) == 0 {
		return 0
	}
	return ids.Tick(lost[len(lost)-1].After)
}

// CheckNotLost returns an error with SQLSTATE 72000 for a tick that a restore has lost.
func CheckNotLost(st *internalv1.ClusterState, tick ids.Tick) error {
	for _, lost := range st.LostTicks {
		switch {
		case uint64(tick) <= lost.After:
			return nil
		case lost.Through == 0:
			return errNoTickYet()
		case uint64(tick) <= lost.Through:
			return fault.SQL(fault.NotFound, "72000", "tick %d was lost when the cluster was restored from a backup of tick %d (%s); read the current rows instead",
				tick, lost.After, time.UnixMicro(int64(lost.After)).UTC().Format(time.RFC3339)).WithReason("TICK_NOT_RETAINED")
		}
	}
	return nil
}

func errNoTickYet() error {
	return fault.New(fault.Unavailable, "the restored cluster has not issued a tick yet; retry").WithRetryAfter(retry.Soon)
}
