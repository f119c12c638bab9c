package journal

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/test/kit/poll"
)

// growing is a cluster of two nodes, with a fakeCluster for each partition.
type growing struct {
	parts    []*fakeCluster
	journals map[string]*Journal

	mu      sync.Mutex
	counts  []uint32
	state   *internalv1.ClusterState
	changed chan struct{}
}

func newGrowing(t *testing.T, seed uint64, kinds ...Kind) *growing {
	g := &growing{journals: map[string]*Journal{}, changed: make(chan struct{})}
	for p := range uint64(8) {
		g.parts = append(g.parts, newFake(seed*8+p))
		g.parts[p].faults = true
	}
	g.grow(1)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	t.Cleanup(func() { cancel(); running.Wait() })
	for _, name := range []string{"a", "b"} {
		g.journals[name] = New(Config{
			Self: ids.NodeID(name), Logs: growingNode{g, name}, Peers: g, Kinds: kinds, Log: slog.New(slog.DiscardHandler), SnapshotBytes: 500,
			State:   func() *internalv1.ClusterState { g.mu.Lock(); defer g.mu.Unlock(); return g.state },
			Changed: func() <-chan struct{} { g.mu.Lock(); defer g.mu.Unlock(); return g.changed },
		})
	}
	for _, j := range g.journals {
		running.Go(func() { j.Run(ctx) })
	}
	return g
}

func (g *growing) grow(partitions uint32) {
	g.counts = append(g.counts, partitions)
	g.publish()
}

func (g *growing) publish() {
	st := &internalv1.ClusterState{
		Version: catalog.CurrentVersion, OriginalPartitions: g.counts[0], Growths: g.counts[1:], PartitionCount: slices.Max(g.counts),
		Streams: []*internalv1.StreamDef{{Internal: true, Stream: &streamv1.Stream{Id: 5, Name: internaltable.KafkaState}}},
	}
	for p := range st.PartitionCount {
		now := g.parts[p].state.Partitions[0]
		st.Partitions = append(st.Partitions, &internalv1.PartitionConfig{Id: p, Epoch: now.Epoch, Primary: now.Primary})
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	close(g.changed)
	g.state, g.changed = st, make(chan struct{})
}

// lead waits for the coordinator of a key.
func (g *growing) lead(t *testing.T, kind byte, key string) (l *Lead) {
	t.Helper()
	poll.Often.Require(t, func() (err error) {
		l, err = g.journals[g.state.Partitions[partitionOf(g.state, key)].Primary].Lead(kind, key)
		return err
	})
	return l
}

func (g *growing) Conn(node ids.NodeID) (grpc.ClientConnInterface, error) {
	return adoptConn{to: g.journals[string(node)]}, nil
}

type adoptConn struct {
	grpc.ClientConnInterface
	to *Journal
}

func (c adoptConn) Invoke(ctx context.Context, _ string, req, resp any, _ ...grpc.CallOption) error {
	got, err := c.to.Adopt(ctx, req.(*internalv1.AdoptRequest))
	resp.(*internalv1.AdoptResponse).Tick = got.GetTick()
	return err
}

// growingNode implements Logs.
type growingNode struct {
	g    *growing
	name string
}

func (n growingNode) of(p ids.PartitionID) fakeNode { return fakeNode{n.g.parts[p], n.name} }

func (n growingNode) Append(req partition.AppendRequest, done func(replica.AppendResult, error)) {
	n.of(req.Partition).Append(req, func(r replica.AppendResult, err error) {
		r.Tick = 1 << 20 // above those of all batches that are read
		done(r, err)
	})
}

func (n growingNode) Read(c *logformat.Cursor, fn func(*logformat.Batch) (bool, error)) error {
	return n.of(c.Partition).Read(c, fn)
}

func (n growingNode) End(p ids.PartitionID, s ids.StreamID) (replica.LogEnd, error) {
	return n.of(p).End(p, s)
}

func (n growingNode) TrimTo(ctx context.Context, p ids.PartitionID, s ids.StreamID, to ids.Offset) (ids.Offset, error) {
	return n.of(p).TrimTo(ctx, p, s, to)
}

func tableKind(prefix byte) Kind {
	return Kind{Prefix: prefix, NameOf: func(key []byte) string { return string(key) }, Open: func(*Lead) State { return &table{of: map[string]string{}} }}
}

// Each coordinator of a key finds its last acknowledged value or a later one, and has no lower epoch, while growths and failovers overlap.
func TestSplit(t *testing.T) {
	for seed := range uint64(10) {
		g, rng := newGrowing(t, seed, tableKind('x')), rand.New(rand.NewPCG(seed, 2))
		acked, epochs, writers := map[string]int{}, map[string]ids.Epoch{}, map[string]*Lead{}
		for step := 1; step <= 200; step++ {
			if n := g.state.PartitionCount; n < 8 && step > 20 && rng.IntN(100) < []int{10, 60}[seed%2] {
				g.grow(2 * n)
				continue
			}
			if rng.IntN(5) == 0 {
				g.parts[rng.IntN(int(g.state.PartitionCount))].lead([]string{"a", "b"}[rng.IntN(2)])
				g.publish()
				continue
			}
			key := fmt.Sprint("x", rng.IntN(20))
			l := g.lead(t, 'x', key)
			if got, _ := strconv.Atoi(l.State('x').(*table).of[key]); l != writers[key] && got < acked[key] || l.Epoch('x') < epochs[key] {
				t.Fatalf("seed %d, step %d: %s is %d in epoch %d, and was %d in epoch %d", seed, step, key, got, l.Epoch('x'), acked[key], epochs[key])
			}
			if write(l, key, strconv.Itoa(step)) == nil {
				acked[key], epochs[key], writers[key] = step, l.Epoch('x'), l
			}
		}
		poll.Until(t, "each key is stored once", func() bool {
			keys := 0
			for _, l := range append(g.journals["a"].Leads('x'), g.journals["b"].Leads('x')...) {
				keys += len(l.sections['x'].moving())
			}
			return keys == 0
		})
	}
}

// An unfinished entry delays the new coordinators of its kind, and no others.
func TestSplitWaitsForUnfinishedWork(t *testing.T) {
	slow := tableKind('y')
	slow.Unfinished = func(e Entry) bool { return string(e.Value) == "unfinished" }
	g := newGrowing(t, 1, tableKind('x'), slow)
	moving := func(prefix string) string {
		for i := 0; ; i++ {
			if key := fmt.Sprint(prefix, i); partitionOf(&internalv1.ClusterState{PartitionCount: 2}, key) == 1 {
				return key
			}
		}
	}
	x, y := moving("x"), moving("y")
	poll.Often.Require(t, func() error { return write(g.lead(t, 'y', y), y, "unfinished") })
	g.grow(2)
	g.lead(t, 'x', x)
	var old *Lead
	poll.Often.Require(t, func() (err error) { old, err = g.journals["a"].At('y', 0); return err })
	if _, err := g.journals["a"].Lead('y', y); err == nil || old.State('y').(*table).of[y] != "unfinished" {
		t.Fatalf("the old coordinator has %v, and the new one returns %v", old.State('y').(*table).of, err)
	}
	if err := write(old, y, "finished"); err != nil {
		t.Fatal(err)
	}
	if got := g.lead(t, 'y', y).State('y').(*table).of[y]; got != "finished" {
		t.Errorf("the new coordinator has %q", got)
	}
}
