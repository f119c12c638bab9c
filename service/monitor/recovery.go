package monitor

import (
	"time"

	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/health"
)

// recoveryFacts describes the cluster's last forced recovery, if that was after a moment.
func recoveryFacts(st *internalv1.ClusterState, after time.Time) health.Recovery {
	since := max(uint64(max(after.UnixMicro(), 0)), st.RestoredTick) // a restored cluster inherits the recoveries of its origin
	// The salvage of a single node forces its quorum too, but lists its losses.
	if len(st.ForcedTicks) == 0 || len(st.Members) == 1 || st.ForcedTicks[len(st.ForcedTicks)-1] <= since {
		return health.Recovery{}
	}
	// Only a forced quorum sets the generation, to its time.
	return health.Recovery{At: time.UnixMicro(int64(st.ForcedTicks[len(st.ForcedTicks)-1])), Quorum: st.Generation > since}
}
