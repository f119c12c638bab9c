package commits

import (
	"testing"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

func TestDecisionInBackup(t *testing.T) {
	for _, restored := range []uint64{0, 50} {
		own := &internalv1.ClusterState{RestoredTick: restored}
		d, _, _ := NewDecisions().Decide(1, &Decision{Tick: 100, DecidedTick: Origin(own)}, 90, 110)
		for backup, want := range map[uint64]bool{restored: false, 99: true, 100: false, 120: false} {
			if got := AfterBackup(&internalv1.ClusterState{RestoredTick: backup}, d.DecidedTick, d.Tick); got != want {
				t.Errorf("decided after a restore of tick %d, and loaded after one of tick %d: aborted is %v", restored, backup, got)
			}
		}
	}
}
