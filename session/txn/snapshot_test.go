package txn

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

func TestKindOfSnapshot(t *testing.T) {
	view := &sql.Object{Kind: syntax.ObjectView}
	begun := func(s *fakeSession) { s.run("BEGIN") }
	final := func(s *fakeSession) { begun(s); s.run("SELECT * FROM t") }
	for _, c := range []struct {
		name    string
		prepare func(*fakeSession)
		change  func(*snapshotRequest) // of a confirmable read of the table
		want    snapshotKind
	}{
		{name: "a row", want: confirmedSnapshot},
		{name: "a view's row", change: func(r *snapshotRequest) { r.key.relation = view }, want: confirmedSnapshot},
		{name: "a scan", change: func(r *snapshotRequest) { r.key = keyAccess{} }},
		{name: "no retry", change: func(r *snapshotRequest) { r.key.confirmable = false }},
		{name: "serializable by default", prepare: func(s *fakeSession) { s.tc.DefaultIsolation = Serializable }},
		{name: "low max_staleness", prepare: func(s *fakeSession) { s.reader.MaxStaleness = time.Millisecond }},
		{name: "a change with low max_staleness", prepare: func(s *fakeSession) { s.reader.MaxStaleness = time.Millisecond },
			change: func(r *snapshotRequest) { r.purpose = forCommit }, want: confirmedSnapshot},
		{name: "a query in the zone", prepare: func(s *fakeSession) { s.reader.FromZone = true }, change: func(r *snapshotRequest) { r.purpose = forClient }},
		{name: "a change in the zone", prepare: func(s *fakeSession) { s.reader.FromZone = true },
			change: func(r *snapshotRequest) { r.purpose = forCommit }, want: confirmedSnapshot},
		{name: "first in a transaction", prepare: begun, want: confirmedSnapshot},
		{name: "a view in a transaction", prepare: begun, change: func(r *snapshotRequest) { r.key.relation = view }},
		{name: "after a change by key", prepare: func(s *fakeSession) { begun(s); s.run("DELETE FROM t WHERE id = 1") }, want: confirmedSnapshot},
		{name: "after a savepoint", prepare: func(s *fakeSession) { begun(s); s.run("SAVEPOINT a") }},
		{name: "serializable", prepare: func(s *fakeSession) { s.run("BEGIN ISOLATION LEVEL SERIALIZABLE") }},
		{name: "after a scan", prepare: final, want: pinnedSnapshot},
		{name: "after a scan, without retry", prepare: final, change: func(r *snapshotRequest) { r.key.confirmable = false }, want: pinnedSnapshot},
		{name: "min_tick above the transaction's", prepare: func(s *fakeSession) { final(s); s.reader.MinTick = s.tc.tx.tick + 1 }},
	} {
		t.Run(c.name, func(t *testing.T) {
			withNode(t, func(t *testing.T, n *fakeNode) {
				s, r := n.newSession(), snapshotRequest{key: keyAccess{n.table, true}}
				if c.prepare != nil {
					c.prepare(s)
				}
				if c.change != nil {
					c.change(&r)
				}
				if got := s.reader.kindOf(r); got != c.want {
					t.Errorf("the kind is %d, want %d", got, c.want)
				}
			})
		})
	}
}

func TestReadByKeyWaitsOnlyForItsRow(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		s := n.newSession()
		n.put(2, 21)
		s.expect("SELECT n FROM t WHERE id = 1", "10")
		s.expect("SELECT n FROM t WHERE id = 9", "")
		s.expect("SELECT max(n) FROM t WHERE id = 3", "30") // the general plan confirms its row too
		n.expectCounts(fakeCounts{})
		n.newSession().expect("UPDATE t SET n = 11 WHERE id = 1", "UPDATE 1")
		s.expect("SELECT n FROM t WHERE id = 1", "11")
		n.expectCounts(fakeCounts{ordinary: 1, commits: 1})
	})
}

func TestGeneralPlanDoesNotReturnChangedRow(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		s := n.newSession()
		s.expect("UPDATE t SET n = 11 WHERE id = 1", "UPDATE 1")
		s.expect("SELECT max(n) FROM t WHERE id = 1", "11")
	})
}

func TestScanSeesWritesOfOtherSessions(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		n.newSession().expect("DELETE FROM t WHERE id = 1", "DELETE 1")
		n.newSession().expect("SELECT * FROM t", "2=20 3=30")
	})
}

func TestScanObeysMinTick(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		s := n.newSession()
		n.put(1, 11)
		s.expect("SELECT * FROM t", "1=10 2=20 3=30")
		s.reader.MinTick = n.open
		s.expect("BEGIN", "BEGIN")
		s.expect("SELECT * FROM t", "1=11 2=20 3=30")
		s.reader.MinTick = n.open
		s.expect("SELECT n FROM t WHERE id = 1", "25001")
	})
}

func TestTransactionKeepsItsTick(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		s := n.newSession()
		s.expect("BEGIN", "BEGIN")
		s.expect("SELECT n FROM t WHERE id = 1", "10")
		n.newSession().expect("UPDATE t SET n = 21 WHERE id = 2", "UPDATE 1")
		n.closeTick()
		s.expect("SELECT n FROM t WHERE id = 2", "20")
		n.expectCounts(fakeCounts{ordinary: 1, commits: 1})
		s.expect("SELECT * FROM t", "1=10 2=20 3=30")
	})
}

func TestTickAdvancesAfterChangeByKey(t *testing.T) {
	for changed, want := range map[int64]string{3: "1=11 2=21 3=99", 1: "40001"} {
		withNode(t, func(t *testing.T, n *fakeNode) {
			s := n.newSession()
			n.newSession().expect("UPDATE t SET n = 21 WHERE id = 2", "UPDATE 1")
			s.expect("BEGIN", "BEGIN")
			s.expect("UPDATE t SET n = 11 WHERE id = 1", "UPDATE 1") // at a tick that lacks the change of row 2
			n.expectCounts(fakeCounts{commits: 1})
			n.put(changed, 99)
			s.expect("SELECT * FROM t", want)
		})
	}
}

func TestCompiledQueriesUseTheirParameters(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		s := n.newSession()
		for i := range 12 {
			id, want := i%4+1, ""
			if id <= 3 && 10*id > 2*i {
				want = fmt.Sprintf("%d=%d", 10*id+i, id)
			}
			s.expect("SELECT n + $1, id FROM t WHERE id = $2 AND n > $3", want, i, id, 2*i)
		}
		const divide = "SELECT n / $1 FROM t WHERE id = 3"
		for divisor := 6; divisor > 0; divisor-- {
			s.expect(divide, fmt.Sprint(30/divisor), divisor)
		}
		s.expect(divide, "22012", 0)
		s.expect(divide, "3", 10)
		if got := s.compiledCount(); got != 2 {
			t.Errorf("the session has compiled %d statements, want 2", got)
		}
	})
}

func TestQueryOfItsTickIsNotCompiled(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		s := n.newSession()
		for i := range 6 {
			n.closeTick()
			s.expect(fmt.Sprintf("SELECT current_tick() FROM t WHERE id = %d", i%3+1), fmt.Sprint(n.reach(0)))
		}
	})
}

type countingAuditor struct{ reads int }

func (a *countingAuditor) Read(access.Identity, string) { a.reads++ }

func TestCompiledStatementsAreAudited(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		st := proto.CloneOf(n.applied.State())
		st.Access = &internalv1.Access{Objects: []*internalv1.ObjectAccess{{Class: access.Relation, Name: "t", AuditReads: true}}}
		n.publish(st)
		s, auditor := n.newSession(), &countingAuditor{}
		s.auth.Auditor = auditor
		for text, want := range map[string]string{"SELECT n FROM t WHERE id = $1": "10", "UPDATE t SET n = n + 1 WHERE id = $1 AND n < 0": "UPDATE 0"} {
			for range 4 {
				auditor.reads = 0
				if s.expect(text, want, 1); auditor.reads == 0 {
					t.Fatalf("%s was not audited", text)
				}
			}
		}
		if got := s.compiledCount(); got != 2 {
			t.Errorf("the session has compiled %d statements, want 2", got)
		}
	})
}
