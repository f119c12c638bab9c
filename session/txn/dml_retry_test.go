package txn

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/internal/fault"
)

// plannedAndCompiled runs a test with a session that plans "UPDATE t SET n = n + ? WHERE id = ?", and with one that has compiled it.
func plannedAndCompiled(t *testing.T, test func(*testing.T, *fakeNode, *fakeSession)) {
	for name, repeats := range map[string]int{"planned": 0, "compiled": 4} {
		t.Run(name, func(t *testing.T) {
			withNode(t, func(t *testing.T, n *fakeNode) {
				s := n.newSession()
				for i := range repeats {
					s.expect(fmt.Sprintf("UPDATE t SET n = n + 1 WHERE id = %d", 100+i), "UPDATE 0")
				}
				if got := s.compiledCount(); got != min(repeats, 1) {
					t.Fatalf("the session has compiled %d statements", got)
				}
				test(t, n, s)
			})
		})
	}
}

func TestChangeByKeyNeedsNoTick(t *testing.T) {
	plannedAndCompiled(t, func(t *testing.T, n *fakeNode, s *fakeSession) {
		n.put(2, 21)
		s.expect("UPDATE t SET n = n + 1 WHERE id = 1", "UPDATE 1")
		s.expect("UPDATE t SET n = n + 1 WHERE id = 9", "UPDATE 0")
		n.expectCounts(fakeCounts{commits: 1})
		n.expectRows(map[int64]int64{1: 11, 2: 21, 3: 30})
	})
}

func TestChangeOfChangedRowAsksForOneTick(t *testing.T) {
	plannedAndCompiled(t, func(t *testing.T, n *fakeNode, s *fakeSession) {
		s.expect("UPDATE t SET n = n + 1 WHERE id = 1", "UPDATE 1")
		s.expect("UPDATE t SET n = n + 2 WHERE id = 1", "UPDATE 1")
		n.expectCounts(fakeCounts{oneTick: 1, commits: 2})
		n.expectRows(map[int64]int64{1: 13, 2: 20, 3: 30})
	})
}

func TestSessionWithHotRowUsesFastTicks(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		s := n.newSession()
		for range 10 {
			s.expect("UPDATE t SET n = n + 1 WHERE id = 1", "UPDATE 1")
		}
		n.expectCounts(fakeCounts{oneTick: 3, ordinary: 6, commits: 10})
	})
}

func TestChangeIsRepeatedAfterConflict(t *testing.T) {
	plannedAndCompiled(t, func(t *testing.T, n *fakeNode, s *fakeSession) {
		n.onNextCommit(func() error { n.put(1, 50); return nil })
		s.expect("UPDATE t SET n = n + 1 WHERE id = 1", "UPDATE 1")
		n.expectRows(map[int64]int64{1: 51, 2: 20, 3: 30})
	})
}

func TestInsertFindsConcurrentKey(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		n.onNextCommit(func() error { n.put(4, 50); return nil })
		n.newSession().expect("INSERT INTO t VALUES (4, 40)", "23505")
		n.expectRows(map[int64]int64{1: 10, 2: 20, 3: 30, 4: 50})
	})
}

// No commit validates these results, so they must not come from a tick that lacks an acknowledged write.
func TestResultWithoutWritesIsComputedAgain(t *testing.T) {
	for _, begin := range []bool{false, true} {
		for text, want := range map[string]string{
			"UPDATE t SET n = 0 WHERE n = 11":                    "UPDATE 1",
			"UPDATE t SET n = 0 WHERE id = 1 AND n = 11":         "UPDATE 1",
			"UPDATE t SET n = 1 / (n - 10) WHERE n < 15":         "UPDATE 1",
			"INSERT INTO t VALUES (2, 0), (5, 0)":                "INSERT 0 2",
			"INSERT INTO t VALUES (2, 0) ON CONFLICT DO NOTHING": "INSERT 0 1",
		} {
			withNode(t, func(t *testing.T, n *fakeNode) {
				s := n.newSession()
				n.put(1, 11)
				n.store(2, rowVersion{tick: n.open, deleted: true})
				if begin {
					s.expect("BEGIN", "BEGIN")
				}
				s.expect(text, want)
			})
		}
	}
}

func TestEndlessConflictsEndWithTableBusy(t *testing.T) {
	plannedAndCompiled(t, func(t *testing.T, n *fakeNode, s *fakeSession) {
		n.beforeCommit = func() error { n.put(1, 50); return nil }
		s.expect("UPDATE t SET n = n + 1 WHERE id = 1", "TABLE_BUSY")
		// The statement has ended its turn, or the next one that conflicts would wait for it.
		n.onNextCommit(func() error { n.put(1, 60); return nil })
		n.newSession().expect("UPDATE t SET n = n + 1 WHERE id = 1", "UPDATE 1")
		n.expectRows(map[int64]int64{1: 61, 2: 20, 3: 30})
	})
}

func TestChangeWithUnknownOutcomeIsNotRepeated(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		n.onNextCommit(func() error { return errUnknownOutcome })
		n.newSession().expect("UPDATE t SET n = n + 1", "OUTCOME_UNKNOWN")
		if n.counts.commits != 1 {
			t.Errorf("the statement made %d attempts to commit", n.counts.commits)
		}
	})
}

func TestRejectedChangeIsNotRepeated(t *testing.T) {
	plannedAndCompiled(t, func(t *testing.T, n *fakeNode, s *fakeSession) {
		n.onNextCommit(func() error { return fault.New(fault.Invalid, "the batch is invalid").WithReason("REJECTED") })
		s.expect("UPDATE t SET n = n + 1 WHERE id = 1", "REJECTED")
		n.expectCounts(fakeCounts{commits: 1})
	})
}

var errUnknownOutcome = fault.New(fault.Unavailable, "the coordinator did not respond").WithReason("OUTCOME_UNKNOWN")
