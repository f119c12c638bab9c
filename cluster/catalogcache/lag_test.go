package catalogcache

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// askedLeader has the catalog of a Raft index, or is unreachable if that is 0.
type askedLeader struct {
	Leader
	index uint64
	calls int
}

func (l *askedLeader) Barrier(context.Context) (uint64, error) {
	if l.calls++; l.index == 0 {
		return 0, errors.New("unreachable")
	}
	return l.index, nil
}

// afterSilence runs a test with a node that has the catalog of index 1, and has received no tick for a minute.
func afterSilence(t *testing.T, leaderIndex uint64, test func(*testing.T, *Applied, *askedLeader)) {
	synctest.Test(t, func(t *testing.T) {
		a, leader := &Applied{}, &askedLeader{index: leaderIndex}
		a.Follow(leader, time.Now())
		a.Current.Store(&Snapshot{State: &internalv1.ClusterState{Index: 1}})
		a.Clock.Note(1, 1)
		time.Sleep(time.Minute)
		test(t, a, leader)
	})
}

func TestTickThatWaitedDuringPauseProvesNothing(t *testing.T) {
	afterSilence(t, 2, func(t *testing.T, a *Applied, leader *askedLeader) {
		a.Clock.Note(2, 1)
		if a.AwaitCurrent(t.Context()) == nil {
			t.Fatal("the catalog counts as current, although the leader has a newer one")
		}
		a.Current.Store(&Snapshot{State: &internalv1.ClusterState{Index: 2}})
		a.Clock.Note(3, 2)
		leader.calls = 0
		if err := errors.Join(a.AwaitCurrent(t.Context()), a.AwaitCurrent(t.Context())); err != nil || leader.calls != 1 {
			t.Fatalf("two checks of a current catalog asked the leader %d times: %v", leader.calls, err)
		}
	})
}

func TestCutOffNodeWaitsOnce(t *testing.T) {
	afterSilence(t, 0, func(t *testing.T, a *Applied, _ *askedLeader) {
		began := time.Now()
		if err := errors.Join(a.AwaitCurrent(t.Context()), a.AwaitCurrent(t.Context())); err != nil || time.Since(began) > StaleGrace {
			t.Fatalf("two checks took %v: %v", time.Since(began), err)
		}
	})
}

func TestNodeThatReceivesTicksIsNotCutOff(t *testing.T) {
	afterSilence(t, 0, func(t *testing.T, a *Applied, _ *askedLeader) {
		done := make(chan error, 1)
		go func() { done <- a.AwaitCurrent(t.Context()) }()
		for tick := ids.Tick(2); len(done) == 0; tick++ {
			a.Clock.Note(tick, 1)
			time.Sleep(suspectSilence / 2)
		}
		if <-done == nil {
			t.Fatal("the catalog counts as current without an answer of the leader")
		}
	})
}
