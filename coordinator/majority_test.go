package coordinator

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/test/kit/poll"
)

// offline opens the log store of a node that is stopped.
func (n *testNode) offline(fn func(*storage.Store) error) {
	n.t.Helper()
	o := storage.DefaultOptions()
	o.FS, o.CacheBytes, o.MemTableBytes, o.ReserveBytes = n.fs, 1<<20, 1<<20, 0
	o.Logger = slog.New(slog.NewTextHandler(io.Discard, nil))
	s, err := storage.OpenLog(n.dir, o)
	if err == nil {
		err = errors.Join(fn(s), s.Close())
	}
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *testNode) forceMajority() {
	n.t.Helper()
	n.offline(func(s *storage.Store) error { return second(ForceMajority(s, testLogger(n.name))) })
}

// TestForcedMajority goes on from one of two nodes that are left, while the other one has entries that were never committed beyond the end of the chosen
// one's log. Then both are made the only voter, by mistake: the second one stops, and follows once it is told to.
func TestForcedMajority(t *testing.T) {
	t.Parallel()
	a := newTestNode(t, "n1", nil).start()
	a.waitReady()
	b := newTestNode(t, "n2", nil).start(a)
	both := func() bool { return voters(a.State()) == 2 && a.settled(a, b) }
	poll.Until(t, "both vote", both)
	for _, n := range []*testNode{b, a} {
		if err := n.stop(); err != nil {
			t.Fatal(err)
		}
	}
	var last uint64
	extend := func(n *testNode, to, term uint64) {
		n.offline(func(s *storage.Store) error {
			r := storage.RaftLog(s)
			from, err := r.LastIndex()
			if err != nil {
				return err
			}
			now, err := r.GetUint64([]byte("CurrentTerm"))
			if err != nil {
				return err
			}
			for i := from + 1; i <= max(to, from+1); i++ {
				if err := r.StoreLog(&raft.Log{Index: i, Term: now + term, Type: raft.LogNoop}); err != nil {
					return err
				}
				last = i
			}
			return r.SetUint64([]byte("CurrentTerm"), now+term)
		})
	}
	extend(a, 0, 5)        // it has heard of a later leader: the choice falls on it
	extend(b, last+500, 0) // entries of the one before, which reached nobody else
	a.forceMajority()
	a.forceMajority() // once more, to be sure
	a.start()
	a.waitReady()
	b.start(a)
	b.waitReady()
	poll.Until(t, "both vote again", both)
	if _, err := b.Propose(context.Background(), createStream("s")); err != nil {
		t.Fatal(err)
	}

	for _, n := range []*testNode{b, a} {
		if err := n.stop(); err != nil {
			t.Fatal(err)
		}
		n.forceMajority()
	}
	a.start()
	a.waitReady()
	b.start(a)
	var f *fault.Error
	if err := b.wait(); !errors.As(err, &f) || f.GetReason() != ReasonOutlived {
		t.Fatalf("the second of two only voters: %v", err)
	}
	if !a.IsLeader() || len(a.State().Streams) != 1 {
		t.Errorf("the first one doesn't go on: %v", a.State())
	}
	b.offline(func(s *storage.Store) error { return second(FollowMajority(s, testLogger(b.name))) })
	b.start(a)
	b.waitReady()
	poll.Until(t, "both vote in the end", both)
}

// TestForcedWithoutNeed makes a node the only voter while the others go on with a majority: it stops, they go on, and it follows once it is told to.
func TestForcedWithoutNeed(t *testing.T) {
	t.Parallel()
	a := newTestNode(t, "n1", nil).start()
	a.waitReady()
	b, c := newTestNode(t, "n2", nil).start(a), newTestNode(t, "n3", nil).start(a)
	all := func() bool { return voters(a.State()) == 3 && a.settled(a, b, c) }
	poll.Until(t, "all vote", all)
	before := a.State().Generation
	if err := c.stop(); err != nil {
		t.Fatal(err)
	}
	c.forceMajority()
	if _, err := b.Propose(context.Background(), createStream("s")); err != nil { // there is a leader
		t.Fatal(err)
	}
	c.start(a)
	var f *fault.Error
	if err := c.wait(); !errors.As(err, &f) || f.GetReason() != ReasonOutlived {
		t.Fatalf("the only voter of a cluster that lives: %v", err)
	}
	c.offline(func(s *storage.Store) error { return second(FollowMajority(s, testLogger(c.name))) })
	c.start(a)
	poll.Until(t, "all vote again", func() bool { return all() && len(c.State().Streams) == 1 })
	if now := a.State().Generation; now != before {
		t.Errorf("generation %d became %d", before, now)
	}
}

func second[T any](_ T, err error) error { return err }
