package txn

import "testing"

// begin returns a session in a transaction.
func (n *fakeNode) begin(modes string) *fakeSession {
	s := n.newSession()
	s.expect("BEGIN "+modes, "BEGIN")
	return s
}

func TestTransactionReadsItsOwnWrites(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		s := n.begin("")
		s.expect("UPDATE t SET n = n + 1 WHERE id = 1", "UPDATE 1")
		s.expect("UPDATE t SET n = n + 2 WHERE id = 1", "UPDATE 1")
		s.expect("DELETE FROM t WHERE id = 2", "DELETE 1")
		s.expect("INSERT INTO t VALUES (4, 40)", "INSERT 0 1")
		n.expectCounts(fakeCounts{})
		s.expect("SELECT n FROM t WHERE id = 1", "13")
		s.expect("SELECT n FROM t WHERE id = 2", "")
		s.expect("SELECT * FROM t", "1=13 3=30 4=40")
		n.newSession().expect("SELECT * FROM t", "1=10 2=20 3=30")
		s.expect("COMMIT", "COMMIT")
		n.expectRows(map[int64]int64{1: 13, 3: 30, 4: 40})
		if versions := len(n.versions[1]); versions != 2 {
			t.Errorf("row 1 has %d versions, want the old one and the final one", versions)
		}
	})
}

func TestSavepoints(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		s := n.begin("")
		for _, step := range [][2]string{
			{"UPDATE t SET n = 11 WHERE id = 1", "UPDATE 1"},
			{"SAVEPOINT a", "SAVEPOINT"},
			{"UPDATE t SET n = 12 WHERE id = 1", "UPDATE 1"},
			{"SAVEPOINT b", "SAVEPOINT"},
			{"DELETE FROM t WHERE id = 2", "DELETE 1"},
			{"INSERT INTO t VALUES (3, 0)", "23505"},
			{"SELECT * FROM t", "25P02"},
			{"RELEASE b", "25P02"},
			{"ROLLBACK TO b", "ROLLBACK"},
			{"SELECT * FROM t", "1=12 2=20 3=30"},
			{"ROLLBACK TO a", "ROLLBACK"},
			{"ROLLBACK TO b", "3B001"},
			{"ROLLBACK TO a", "ROLLBACK"},
			{"INSERT INTO t VALUES (4, 40)", "INSERT 0 1"},
			{"RELEASE a", "RELEASE"},
			{"COMMIT", "COMMIT"},
		} {
			s.expect(step[0], step[1])
		}
		n.expectRows(map[int64]int64{1: 11, 2: 20, 3: 30, 4: 40})
	})
}

func TestCommitOutcomes(t *testing.T) {
	const update, insert, lock = "UPDATE t SET n = 11 WHERE id = 1", "INSERT INTO t VALUES (4, 40)", "SELECT n FROM t WHERE id = 1 FOR UPDATE"
	for _, c := range []struct {
		name, statement string
		meanwhile       func(*fakeNode)
		want            string
		commits         int
	}{
		{"another row has changed", update, func(n *fakeNode) { n.put(3, 31) }, "COMMIT", 1},
		{"the row has changed", update, func(n *fakeNode) { n.put(1, 50) }, "40001", 1},
		{"the row was deleted", update, func(n *fakeNode) { n.store(1, rowVersion{tick: n.open, deleted: true}) }, "40001", 1},
		{"the row has the same value again", update, func(n *fakeNode) { n.put(1, 10) }, "40001", 2},
		{"a locked row was locked by another", lock, func(n *fakeNode) { n.put(1, 10) }, "40001", 2},
		{"a locked row has changed", lock, func(n *fakeNode) { n.put(1, 50) }, "40001", 1},
		{"the key was inserted", insert, func(n *fakeNode) { n.put(4, 50) }, "23505", 1},
		{"a producer has appended unknown keys", update, func(n *fakeNode) { n.producedAt = n.open }, "COMMIT", 2},
		{"a new primary knows no locks", update, func(n *fakeNode) { n.termBegan = n.open }, "40001", 2},
		{"a new primary, and only new rows", insert, func(n *fakeNode) { n.termBegan = n.open }, "COMMIT", 2},
		{"the outcome is unknown", update, func(n *fakeNode) { n.onNextCommit(func() error { return errUnknownOutcome }) }, "OUTCOME_UNKNOWN", 1},
		{"the transaction has failed", "SELECT 1 / (n - 10) FROM t", func(*fakeNode) {}, "ROLLBACK", 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			withNode(t, func(t *testing.T, n *fakeNode) {
				s := n.begin("")
				s.expect("INSERT INTO t VALUES (5, 0), (6, 0), (7, 0), (8, 0)", "INSERT 0 4") // in both partitions
				s.run(c.statement)
				c.meanwhile(n)
				s.expect("COMMIT", c.want)
				if _, stored := n.rowsAt(n.open)[5]; stored != (c.want == "COMMIT") || n.counts.commits != c.commits || s.tc.InBlock() {
					t.Errorf("row 5 is stored: %t; %d attempts; still in a transaction: %t", stored, n.counts.commits, s.tc.InBlock())
				}
			})
		})
	}
}

func TestOnlySerializablePreventsWriteSkew(t *testing.T) {
	for level, want := range map[string]string{"REPEATABLE READ": "COMMIT", "SERIALIZABLE": "40001"} {
		for _, read := range []string{"SELECT n FROM t WHERE id = 1", "SELECT n FROM t WHERE n = 10"} {
			withNode(t, func(t *testing.T, n *fakeNode) {
				a, b := n.begin("ISOLATION LEVEL "+level), n.begin("ISOLATION LEVEL "+level)
				a.expect("SELECT n FROM t WHERE id = 2", "20")
				b.expect("SELECT n FROM t WHERE id = 3", "30")
				b.expect(read, "10")
				a.expect("UPDATE t SET n = 0 WHERE id = 1", "UPDATE 1")
				b.expect("UPDATE t SET n = 0 WHERE id = 2", "UPDATE 1")
				a.expect("COMMIT", "COMMIT")
				b.expect("COMMIT", want)
			})
		}
	}
}

func TestImplicitTransactionIsReplayedUnlessItsResultsChange(t *testing.T) {
	for value, want := range map[int64]int64{15: 16, 50: 50} {
		withNode(t, func(t *testing.T, n *fakeNode) {
			s := n.newSession()
			s.tc.Followed = true
			s.expect("UPDATE t SET n = n + 1 WHERE id = 1 AND n < 20", "UPDATE 1")
			n.put(1, value)
			if err := s.tc.EndImplicit(t.Context()); (err == nil) != (value == 15) {
				t.Errorf("after a concurrent change to %d, the commit returned %v", value, err)
			}
			n.expectRows(map[int64]int64{1: want, 2: 20, 3: 30})
		})
	}
}
