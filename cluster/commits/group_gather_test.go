package commits

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// gatherTest has sessions that each change their own row.
type gatherTest struct {
	*testing.T
	gs    *Groups
	model *modelPartitions
	paces []Pace
}

// withGathering runs a test after eight sessions have committed in 20 groups, while the next group expects all of them.
func withGathering(t *testing.T, test func(gatherTest)) {
	synctest.Test(t, func(t *testing.T) {
		gs, p := newModel(t, 0, 0)
		g := gatherTest{t, gs, p, make([]Pace, 8)}
		var all sync.WaitGroup
		for session := range g.paces {
			all.Go(func() {
				for i := 0; i < 100 && p.groupCount() < 20; i++ {
					time.Sleep(time.Duration(session+1) * 170 * time.Microsecond)
					g.commit(session)
				}
			})
		}
		all.Wait()
		test(g)
		checkIdle(t, gs)
	})
}

func (p *modelPartitions) groupCount() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.groups
}

// commit returns how long a transaction took.
func (t gatherTest) commit(session int) time.Duration {
	began, n := time.Now(), byte(session)
	if out := t.model.commit(t.Context(), t.gs, &t.paces[session], modelTransaction{n: n, since: t.model.tick(), keys: []byte{n}}); out.err != nil {
		t.Error(out.err)
	}
	return time.Since(began)
}

func TestGroupWaitsForReturningSessions(t *testing.T) {
	withGathering(t, func(t gatherTest) {
		before, began := t.model.tick(), time.Now()
		var all sync.WaitGroup
		for session := range t.paces {
			time.Sleep(modelRound / 8)
			all.Go(func() { t.commit(session) })
		}
		all.Wait()
		if commits, took := t.model.tick()-before, time.Since(began); commits != 1 || took != 3*modelRound {
			t.Errorf("the sessions needed %d commits and %v", commits, took)
		}
	})
}

func TestRemainingSessionWaitsOnlyOnce(t *testing.T) {
	withGathering(t, func(t gatherTest) {
		const group = 2 * modelRound
		if first, second := t.commit(0), t.commit(0); first <= modelRound || first > 3*group/2+modelRound || second != modelRound {
			t.Errorf("its transactions took %v and %v", first, second)
		}
	})
}

func TestGroupDoesNotWaitForExcusedSessions(t *testing.T) {
	withGathering(t, func(t gatherTest) {
		took := make(chan time.Duration)
		go func() { took <- t.commit(0) }()
		synctest.Wait()
		for session := 1; session < len(t.paces); session++ {
			t.gs.Excuse(&t.paces[session])
		}
		if took := <-took; took != modelRound {
			t.Errorf("the transaction took %v", took)
		}
	})
}

func TestGroupsStopWaitingInVain(t *testing.T) {
	withGathering(t, func(t gatherTest) {
		t.gs.mu.Lock()
		t.gs.gathering.doubt = maxDoubt - doubtWeight
		t.gs.mu.Unlock()
		t.commit(0)
		t.gs.mu.Lock()
		defer t.gs.mu.Unlock()
		if patience := t.gs.gathering.patience(); patience != 0 {
			t.Errorf("the next group may wait for %v", patience)
		}
	})
}
