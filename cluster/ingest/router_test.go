package ingest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

func TestFormerPrimaryMayAnswerUnlessItIsDead(t *testing.T) {
	for state, want := range map[internalv1.MemberState]time.Duration{
		internalv1.MemberState_MEMBER_STATE_ALIVE: answerWait,
		internalv1.MemberState_MEMBER_STATE_DEAD:  0,
	} {
		synctest.Test(t, func(t *testing.T) {
			failed := make(chan error, 2)
			job := appendJob{batch: &millracev1.Batch{}, done: func(_ *millracev1.Appended, err error) { failed <- err }}
			r := &router{forwards: map[ids.NodeID]*forward{"old": {node: "old", pending: map[uint64]appendJob{1: job}}}}
			moved := &catalogcache.Snapshot{
				State:   &internalv1.ClusterState{Partitions: []*internalv1.PartitionConfig{{Primary: "new", InSync: []string{"new"}}}},
				Members: map[ids.NodeID]*internalv1.Member{"old": {State: state}},
			}
			began := time.Now()
			r.configure(moved)
			r.configure(moved)
			if err := <-failed; err == nil || time.Since(began) != want {
				t.Errorf("%v: the batch ended after %v with %v", state, time.Since(began), err)
			}
			if synctest.Wait(); len(failed) > 0 {
				t.Errorf("%v: the batch ended twice", state)
			}
		})
	}
}
