package coordinator

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/coordinator/history"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/test/kit/poll"
)

// openGate passes all of Raft's requests unchanged.
type openGate struct{}

func (openGate) raftStamp(bool) []byte                         { return nil }
func (openGate) checkRaft(any, *internalv1.HistoryStamp) error { return nil }
func (openGate) checkCandidate(uint64, uint64) error           { return nil }

func TestRaftGate(t *testing.T) {
	shorter := history.Append(nil, history.Entry{Index: 4, Term: 2})
	own := history.Append(shorter, history.Entry{Index: 5, Term: 2})
	longer := history.Append(own, history.Entry{Index: 9, Term: 3})
	forked := history.Append(shorter, history.Entry{Index: 9, Term: 3})
	c := &Coordinator{applied: &appliedHistory{}, stores: raftStores{logs: raft.NewInmemStore()}}
	c.applied.publish(own)
	if c.checkCandidate(3, 9) == nil {
		t.Error("the node votes before its first survey")
	}
	c.surveyed.Store(&survey{longest: longer})
	if err := c.stores.logs.StoreLogs([]*raft.Log{{Index: 5, Term: 2}, {Index: 6, Term: 2}}); err != nil {
		t.Fatal(err)
	}
	entry := func(e raft.Log) any { return &raft.AppendEntriesRequest{Entries: []*raft.Log{&e}} }
	for _, x := range []struct {
		name    string
		request any
		from    *internalv1.RaftHistory
		passes  bool
	}{
		{"heartbeat of a fork", &raft.AppendEntriesRequest{}, forked, false},
		{"repeated entry", entry(raft.Log{Index: 5, Term: 2}), shorter, true},
		{"replaced uncommitted entry", entry(raft.Log{Index: 6, Term: 3}), shorter, true},
		{"replaced applied entry", entry(raft.Log{Index: 5, Term: 3}), shorter, false},
		{"the same in a reused term", entry(raft.Log{Index: 5, Term: 2, AppendedAt: time.Now()}), shorter, false},
		{"newer snapshot", &raft.InstallSnapshotRequest{}, longer, true},
		{"older snapshot", &raft.InstallSnapshotRequest{}, shorter, false},
		{"snapshot of a fork", &raft.InstallSnapshotRequest{}, forked, false},
		{"complete candidate", &raft.RequestVoteRequest{LastLogTerm: 3, LastLogIndex: 9}, own, true},
		{"candidate without a peer's entries", &raft.RequestPreVoteRequest{LastLogTerm: 2, LastLogIndex: 20}, own, false},
	} {
		if err := c.checkRaft(x.request, &internalv1.HistoryStamp{History: x.from}); (err == nil) != x.passes {
			t.Errorf("%s: %v", x.name, err)
		}
	}
}

// TestHistoryThroughSnapshot adds a node that gets the earlier runs only from a snapshot, and restarts one on its own snapshot.
func TestHistoryThroughSnapshot(t *testing.T) {
	t.Parallel()
	a := newTestNode(t, "n1", func(c *Config) { c.Raft.TrailingLogs = 1 }).start()
	a.waitReady()
	if err := a.answer(a.raft.Snapshot()); err != nil {
		t.Fatal(err)
	}
	before := a.applied.get()
	if err := a.stop(); err != nil {
		t.Fatal(err)
	}
	a.start().waitReady()
	b := newTestNode(t, "n2", nil).start(a)
	b.waitReady()
	poll.Until(t, "the histories are equal", func() bool { return proto.Equal(a.applied.get(), b.applied.get()) })
	if got := b.applied.get(); len(got.Runs) < 2 || !history.Contains(got, before) || b.State().History != nil {
		t.Errorf("the history %v became %v", before, got)
	}
}
