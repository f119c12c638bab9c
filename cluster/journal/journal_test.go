package journal

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/leaks"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/test/kit/poll"
)

func TestMain(m *testing.M) { leaks.Main(m) }

// fakeCluster is one partition with its log, which two nodes may lead in turn.
type fakeCluster struct {
	mu      sync.Mutex
	rng     *rand.Rand
	state   *internalv1.ClusterState
	changed chan struct{}
	log     []logformat.Batch
	start   ids.Offset
	end     ids.Offset
	bytes   int64
	looks   int // at the log's end since the last failover: the first ones come too early
	faults  bool
	trims   int
	since   ids.Epoch // see replica.LogEnd
}

func newFake(seed uint64) *fakeCluster {
	return &fakeCluster{
		rng: rand.New(rand.NewPCG(seed, 1)), changed: make(chan struct{}),
		state: &internalv1.ClusterState{PartitionCount: 1, Partitions: []*internalv1.PartitionConfig{{Epoch: 1, Primary: "a"}}},
	}
}

// change makes another state of the cluster.
func (f *fakeCluster) change(fn func(*internalv1.ClusterState)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.state.Partitions[0]
	next := &internalv1.ClusterState{PartitionCount: 1, Streams: f.state.Streams, Partitions: []*internalv1.PartitionConfig{{Epoch: p.Epoch, Primary: p.Primary}}}
	fn(next)
	f.state = next
	close(f.changed)
	f.changed = make(chan struct{})
}

func (f *fakeCluster) lead(node string) {
	f.change(func(s *internalv1.ClusterState) {
		s.Partitions[0].Primary = node
		s.Partitions[0].Epoch++
		f.looks = 0
	})
}

// fakeNode is the cluster as one node has it.
type fakeNode struct {
	*fakeCluster
	name string
}

func (f fakeNode) leads() bool { return f.state.Partitions[0].Primary == f.name }

func (f fakeNode) Append(req partition.AppendRequest, done func(replica.AppendResult, error)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fate := 0
	if f.faults {
		fate = f.rng.IntN(10)
	}
	switch {
	case !f.leads():
		go done(replica.AppendResult{}, fault.New(fault.NotPrimary, "elsewhere"))
		return
	case fate == 1:
		go done(replica.AppendResult{}, fault.New(fault.Unavailable, "not now"))
		return
	}
	b := logformat.Batch{BaseOffset: f.end, Tick: 100 + ids.Tick(f.end), Count: req.Batch.Count, Payload: req.Batch.Payload, UncompressedBytes: req.Batch.UncompressedBytes}
	f.log, f.end, f.bytes = append(f.log, b), f.end+ids.Offset(b.Count), f.bytes+int64(len(b.Payload))
	if fate == 2 {
		go done(replica.AppendResult{}, fault.New(fault.Unavailable, "who knows").WithReason("OUTCOME_UNKNOWN"))
		return
	}
	go done(replica.AppendResult{BaseOffset: b.BaseOffset, Count: b.Count}, nil)
}

func (f fakeNode) Read(cursor *logformat.Cursor, fn func(*logformat.Batch) (bool, error)) error {
	from := cursor.Next
	f.mu.Lock()
	log := f.log
	f.mu.Unlock()
	for _, b := range log {
		if b.BaseOffset+ids.Offset(b.Count) <= from {
			continue
		}
		if more, err := fn(&b); err != nil || !more {
			return err
		}
	}
	return nil
}

func (f fakeNode) End(ids.PartitionID, ids.StreamID) (replica.LogEnd, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.looks++
	return replica.LogEnd{
		Start: f.start, End: f.end, Bytes: f.bytes, Established: f.leads() && f.looks > 2, Epoch: ids.Epoch(f.state.Partitions[0].Epoch), LeaderSince: f.since,
	}, nil
}

func (f fakeNode) TrimTo(_ context.Context, _ ids.PartitionID, _ ids.StreamID, to ids.Offset) (ids.Offset, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.trims++
	for len(f.log) > 0 && f.log[0].BaseOffset+ids.Offset(f.log[0].Count) <= to {
		f.bytes -= int64(len(f.log[0].Payload))
		f.log = f.log[1:]
	}
	f.start = to
	return to, nil
}

// table is a State that is nothing but its entries.
type table struct {
	mu     sync.Mutex
	of     map[string]string
	loaded bool
	lost   bool
}

func (s *table) Apply(e Entry) {
	if len(e.Value) == 0 {
		delete(s.of, string(e.Key))
	} else {
		s.of[string(e.Key)] = string(e.Value)
	}
}
func (s *table) Loaded() { s.mu.Lock(); s.loaded = true; s.mu.Unlock() }
func (s *table) Lost()   { s.mu.Lock(); s.lost = true; s.mu.Unlock() }

func (f *fakeCluster) journal(t *testing.T, name string, snapshot int64) *Journal {
	j := New(Config{
		Self: ids.NodeID(name), Logs: fakeNode{f, name}, Log: slog.New(slog.DiscardHandler), SnapshotBytes: snapshot,
		State:   func() *internalv1.ClusterState { f.mu.Lock(); defer f.mu.Unlock(); return f.state },
		Changed: func() <-chan struct{} { f.mu.Lock(); defer f.mu.Unlock(); return f.changed },
		Propose: func(_ context.Context, c *internalv1.Command) (*internalv1.CommandResult, error) {
			def := c.GetCreateStream().Def
			def.Stream.Id = 5
			f.change(func(s *internalv1.ClusterState) { s.Streams = []*internalv1.StreamDef{def} })
			return &internalv1.CommandResult{}, nil
		},
		Kinds: []Kind{{Prefix: 'x', Open: func(*Lead) State { return &table{of: map[string]string{}} }}},
	})
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() { defer close(ended); j.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-ended })
	return j
}

// await returns the lead of a key once it is loaded.
func await(t *testing.T, j *Journal) (l *Lead) {
	t.Helper()
	poll.Often.Require(t, func() (err error) {
		l, err = j.Lead('x', "k")
		if r := fault.ReasonOf(err); err != nil && r != ReasonLoading && r != ReasonMoved {
			t.Fatal(err)
		}
		return err
	})
	return l
}

// TestFailovers appends at whichever node leads, through failovers and appends that fail or whose outcome is unknown. All that was acknowledged is what the
// next coordinator finds, and the log doesn't grow for ever.
func TestFailovers(t *testing.T) {
	f := newFake(1)
	f.faults = true
	nodes := map[string]*Journal{"a": f.journal(t, "a", 2000), "b": f.journal(t, "b", 2000)}
	if p, node, err := nodes["b"].Partition(t.Context(), "k"); err != nil || p != 0 || node != "a" {
		t.Fatalf("coordinator: %d, %s, %v", p, node, err)
	}
	name, sure, maybe := "a", map[string]string{}, map[string][]string{}
	for round := range 30 {
		l := await(t, nodes[name])
		got := l.State('x').(*table)
		for k, v := range sure { // what is unsure was either written or not, and is known from now on
			if found := got.of[k]; found != v && !contains(maybe[k], found) {
				t.Fatalf("round %d: %s is %q, acknowledged was %q, or %q", round, k, found, v, maybe[k])
			}
		}
		sure, maybe = maps.Clone(got.of), map[string][]string{}
		var all sync.WaitGroup
		var mu sync.Mutex
		for i := range 60 {
			k, v := fmt.Sprint("x", f.pick(20)), fmt.Sprint(round, "/", i)
			if f.pick(5) == 0 {
				v = ""
			}
			all.Add(1)
			l.Append([]Entry{{[]byte(k), []byte(v)}, {[]byte(k + "'"), []byte(v)}}, func(err error) {
				defer all.Done()
				mu.Lock()
				defer mu.Unlock()
				for _, k := range []string{k, k + "'"} {
					if err != nil {
						maybe[k] = append(maybe[k], v)
					} else {
						sure[k] = v
						delete(maybe, k)
						got.Apply(Entry{[]byte(k), []byte(v)})
					}
				}
			})
			if i == 40 && round%2 == 0 {
				name = map[string]string{"a": "b", "b": "a"}[name]
				f.lead(name)
			}
		}
		all.Wait()
		if round%2 == 0 {
			poll.Until(t, "the old lead is told", func() bool { got.mu.Lock(); defer got.mu.Unlock(); return got.lost })
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.trims == 0 || f.bytes > 20_000 {
		t.Errorf("the log was trimmed %d times and has %d bytes", f.trims, f.bytes)
	}
}

func (f *fakeCluster) pick(n int) int { f.mu.Lock(); defer f.mu.Unlock(); return f.rng.IntN(n) }

func contains(all []string, s string) bool {
	for _, o := range all {
		if o == s {
			return true
		}
	}
	return false
}

// TestMissedFailover: another node has led and written meanwhile, and this one has heard of neither. It notices with its next append.
func TestMissedFailover(t *testing.T) {
	f := newFake(2)
	a := f.journal(t, "a", 0)
	if _, _, err := a.Partition(t.Context(), "k"); err != nil {
		t.Fatal(err)
	}
	old := await(t, a)
	if err := write(old, "x1", "old"); err != nil {
		t.Fatal(err)
	}
	f.mu.Lock()
	first := f.log[0]
	first.BaseOffset, f.end = f.end, f.end+ids.Offset(first.Count)
	f.log = append(f.log, first)
	f.mu.Unlock()
	if err := write(old, "x2", "lost"); fault.ReasonOf(err) != ReasonMoved {
		t.Fatalf("an append behind another coordinator's: %v", err)
	}
	poll.Until(t, "another lead", func() bool { l, err := a.Lead('x', "k"); return err == nil && l != old })
	if got := await(t, a).State('x').(*table); got.of["x1"] != "old" || got.of["x2"] != "lost" {
		t.Errorf("the state that was read again: %v", got.of)
	}
}

// TestEpochOfLead: a coordinator's epoch is never below that of one before it, or partitions would refuse its markers for good. A node that starts goes through
// old states of the cluster, in which it may have led too; one that was cut off may miss that another has led, who needn't have written anything.
func TestEpochOfLead(t *testing.T) {
	f := newFake(3)
	f.looks = math.MinInt // the partition doesn't obey an old state
	a := f.journal(t, "a", 0)
	if _, _, err := a.Partition(t.Context(), "k"); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, "a lead begins", func() bool { _, err := a.Lead('x', "k"); return fault.ReasonOf(err) == ReasonLoading })
	f.change(func(s *internalv1.ClusterState) { s.Partitions[0].Epoch, f.since, f.looks = 39, 39, 0 })
	first := await(t, a)
	if first.Epoch('x') != 39 {
		t.Errorf("after a start the lead has epoch %d", first.Epoch('x'))
	}
	f.change(func(s *internalv1.ClusterState) { s.Partitions[0].Epoch = 40 }) // other replicas, the same primary
	if err := write(first, "x1", "kept"); err != nil {
		t.Fatal(err)
	}
	f.change(func(s *internalv1.ClusterState) { s.Partitions[0].Epoch, f.since = 42, 42 })
	if err := write(first, "x2", "lost"); fault.ReasonOf(err) != ReasonMoved {
		t.Fatalf("an append after another one may have led: %v", err)
	}
	poll.Until(t, "a lead of the new epoch", func() bool { l, err := a.Lead('x', "k"); return err == nil && l.Epoch('x') == 42 })
	// A coordinator whose markers are rejected writes nothing, so it must notice without a write.
	f.change(func(s *internalv1.ClusterState) { s.Partitions[0].Epoch, f.since = 44, 44 })
	poll.Until(t, "a lead after the second gap", func() bool { l, err := a.Lead('x', "k"); return err == nil && l.Epoch('x') == 44 })
}

// TestEmptyLog loads a log from which a snapshot without entries has removed every record.
func TestEmptyLog(t *testing.T) {
	f := newFake(4)
	a, b := f.journal(t, "a", 1), f.journal(t, "b", 1)
	if _, _, err := a.Partition(t.Context(), "k"); err != nil {
		t.Fatal(err)
	}
	first := await(t, a)
	for _, value := range []string{"kept until the next write", ""} {
		if err := write(first, "x1", value); err != nil {
			t.Fatal(err)
		}
	}
	poll.Until(t, "the log is empty", func() bool { f.mu.Lock(); defer f.mu.Unlock(); return len(f.log) == 0 })
	f.lead("b")
	if err := write(await(t, b), "x2", "new"); err != nil {
		t.Fatal(err)
	}
}

func TestTruncatedAt(t *testing.T) {
	for _, c := range []struct {
		name          string
		snapshotBytes int64
		values        []string
		least, most   ids.Tick // the batches have ticks from 100 on
	}{
		{"no snapshot", 1 << 20, []string{"first", "second"}, 0, 0},
		{"a snapshot", 1, []string{"first", "second"}, 101, 110},
		{"an empty snapshot", 1, []string{"first", ""}, logformat.NoTickBound, logformat.NoTickBound},
	} {
		f := newFake(5)
		a, b := f.journal(t, "a", c.snapshotBytes), f.journal(t, "b", c.snapshotBytes)
		if _, _, err := a.Partition(t.Context(), "k"); err != nil {
			t.Fatal(err)
		}
		for _, value := range c.values {
			if err := write(await(t, a), "x1", value); err != nil {
				t.Fatal(err)
			}
		}
		poll.Until(t, "the snapshot", func() bool { f.mu.Lock(); defer f.mu.Unlock(); return f.trims > 0 || c.most == 0 })
		f.lead("b")
		if got := await(t, b).TruncatedAt('x'); got < c.least || got > c.most {
			t.Errorf("%s: got tick %d, want %d to %d", c.name, got, c.least, c.most)
		}
	}
}

func write(l *Lead, k, v string) error {
	ch := make(chan error, 1)
	l.Append([]Entry{{[]byte(k), []byte(v)}}, func(err error) { ch <- err })
	return <-ch
}
