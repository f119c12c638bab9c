package horizon

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
)

type (
	response = internalv1.HorizonResponse
	write    = internalv1.HorizonResponse_Write
)

const newestTick = 900

// fakeCluster has the voters a, b and c. The Finder runs on a, which has no partition. b is the leader, and c is the primary of the only partition.
type fakeCluster struct {
	*Finder
	// answer may change or delay the response of another node, or make it unreachable by returning an error.
	answer func(ctx context.Context, node ids.NodeID, req *internalv1.HorizonRequest, resp *response) error
	term   uint64 // of a
}

func newFakeCluster(t *testing.T) *fakeCluster {
	f := &fakeCluster{term: 5}
	applied := &catalogcache.Applied{}
	applied.Follow(f, time.Now())
	applied.Clock.Note(10, 7)
	st := &internalv1.ClusterState{Index: 7, Version: catalog.CurrentVersion, Partitions: []*internalv1.PartitionConfig{{Primary: "c", Epoch: 3}}}
	for id := range uint64(2) {
		st.Streams = append(st.Streams, &internalv1.StreamDef{Stream: &streamv1.Stream{Id: id + 1, Name: string(rune('s' + id))}})
	}
	c, err := catalogcache.New(st, nil, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	applied.Current.Store(c)
	f.Finder = New(Deps{Self: "a", Catalog: applied, Consensus: f, Logs: noLogs{}, Kafka: f, Peers: f})
	return f
}

func (f *fakeCluster) Horizon() *response                                    { return &response{Term: f.term, Index: 7} }
func (f *fakeCluster) Voters() []string                                      { return []string{"a", "b", "c"} }
func (f *fakeCluster) AwaitMarkers(context.Context, []ids.PartitionID) error { return nil }
func (f *fakeCluster) Barrier(context.Context) (uint64, error)               { return 7, nil }
func (f *fakeCluster) LastTick() (ids.Tick, time.Time)                       { return 10, time.Now() }
func (f *fakeCluster) WantTick()                                             {}

func (f *fakeCluster) QueryClient(node ids.NodeID) (internalv1.QueryClient, error) {
	return fakePeer{cluster: f, node: node}, nil
}

type noLogs struct{}

func (noLogs) Horizon(ids.PartitionID, func(ids.StreamID, ids.Tick)) (replica.Horizon, bool) {
	return replica.Horizon{}, false
}

type fakePeer struct {
	internalv1.QueryClient
	cluster *fakeCluster
	node    ids.NodeID
}

func (p fakePeer) Horizon(ctx context.Context, req *internalv1.HorizonRequest, _ ...grpc.CallOption) (*response, error) {
	resp := &response{Term: 5, Index: 7, Epochs: []uint64{3}, ClosedTick: 100}
	if p.node == "b" {
		resp = &response{Term: 5, Index: 7, Epochs: []uint64{0}, Leadership: &internalv1.HorizonResponse_Leadership{Tick: newestTick, Voters: p.cluster.Voters()}}
	}
	return resp, p.cluster.answer(ctx, p.node, req, resp)
}

func (f *fakeCluster) find(ctx context.Context) (*Horizon, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	return f.Find(ctx, time.Minute)
}

func TestWhatARoundProves(t *testing.T) {
	unreachable := fault.New(fault.Unavailable, "unreachable")
	for _, c := range []struct {
		name     string
		ownTerm  uint64
		node     ids.NodeID
		change   func(*response)
		err      error
		of1, of2 ids.Tick // the ticks for the two streams
		reason   string
	}{
		{name: "idle", ownTerm: 5, of1: 100, of2: 100},
		{name: "an unclosed write", ownTerm: 5, node: "c", change: func(r *response) { r.Writes = []*write{{Log: 1, Tick: 200}} }, of1: 200, of2: 100},
		{name: "a prepared transaction", ownTerm: 5, node: "c", change: func(r *response) { r.Writes = []*write{{Log: 2}} }, of1: 100, of2: newestTick},
		{name: "a write to any log", ownTerm: 5, node: "c", change: func(r *response) { r.Writes = []*write{{Tick: 200}} }, of1: 200, of2: 200},
		{name: "a minority in a later term", ownTerm: 6, of1: 100, of2: 100},
		{name: "a deposed leader", ownTerm: 6, node: "c", change: func(r *response) { r.Term = 6 }, reason: "NO_LEADER"},
		{name: "a voter that has lost its term", ownTerm: 6, node: "c", change: func(r *response) { r.Term = 0 }, reason: "NO_LEADER"},
		{name: "an unreachable leader", ownTerm: 5, node: "b", err: unreachable, reason: "NO_LEADER"},
		{name: "an unreachable primary", ownTerm: 5, node: "c", err: unreachable, reason: "NOT_READABLE"},
		{name: "a primary of an earlier epoch", ownTerm: 5, node: "c", change: func(r *response) { r.Epochs[0] = 1 }, reason: "NOT_READABLE"},
		{name: "a primary that has closed no tick", ownTerm: 5, node: "c", change: func(r *response) { r.Epochs[0] = 0 }, reason: "NOT_READABLE"},
		{name: "an outdated catalog", ownTerm: 5, node: "b", change: func(r *response) { r.Index = 8 }, reason: "TOO_STALE"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFakeCluster(t)
				f.term = c.ownTerm
				f.answer = func(_ context.Context, node ids.NodeID, _ *internalv1.HorizonRequest, resp *response) error {
					if node != c.node {
						return nil
					}
					if c.change != nil {
						c.change(resp)
					}
					return c.err
				}
				h, err := f.find(t.Context())
				of1, of2 := h.Of(f.Catalog.Snapshot(), 1), h.Of(f.Catalog.Snapshot(), 2)
				if (err != nil || c.reason != "") && !fault.HasReason(err, c.reason) || of1 != c.of1 || of2 != c.of2 || h.All() != max(of1, of2) {
					t.Errorf("got the ticks %d, %d and %d, and the error %v", of1, of2, h.All(), err)
				}
			})
		})
	}
}

// Reads that begin during a round must not use its result, and share the next round, even if the read that should run it is canceled.
func TestReadsShareOnlyLaterRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, closed := newFakeCluster(t), make(chan uint64)
		f.answer = func(_ context.Context, node ids.NodeID, _ *internalv1.HorizonRequest, resp *response) error {
			if node == "c" {
				resp.ClosedTick = <-closed
			}
			return nil
		}
		var reads sync.WaitGroup
		read := func(ctx context.Context, want ids.Tick) {
			reads.Go(func() {
				if h, err := f.find(ctx); h.All() != want {
					t.Errorf("got tick %d and the error %v, want tick %d", h.All(), err, want)
				}
			})
			synctest.Wait()
		}
		read(t.Context(), 100)
		canceled, cancel := context.WithCancel(t.Context())
		read(canceled, 0)
		for range 50 {
			read(t.Context(), 200)
		}
		cancel()
		synctest.Wait()
		closed <- 100
		closed <- 200
		reads.Wait()
		if reads, rounds := f.Counts(); reads != 51 || rounds != 2 {
			t.Errorf("%d reads have taken %d rounds", reads, rounds)
		}
	})
}

// The tick must come from a round that follows the wait for the markers, even while further transactions are open.
func TestOpenKafkaTransactions(t *testing.T) {
	f, tick := newFakeCluster(t), uint64(100)
	f.answer = func(_ context.Context, node ids.NodeID, req *internalv1.HorizonRequest, resp *response) error {
		if node == "c" {
			if resp.KafkaOpen, resp.ClosedTick = true, tick; req.AwaitKafka {
				tick += 100
			}
		}
		return nil
	}
	for _, want := range []struct {
		tick   ids.Tick
		rounds uint64
	}{{200, 3}, {300, 5}} {
		h, err := f.find(t.Context())
		if _, rounds := f.Counts(); h.All() != want.tick || rounds != want.rounds {
			t.Errorf("got tick %d after %d rounds, and the error %v; want %+v", h.All(), rounds, err, want)
		}
	}
}

func TestAnswersAreBounded(t *testing.T) {
	resp := &response{}
	for log := range uint64(3 * maxWrites) {
		addWrite(resp, log+1, 1000-log)
	}
	addWrite(resp, 1, 0)
	addWrite(resp, 1, 2000)
	if w := resp.Writes; len(w) != maxWrites+1 || w[0].Tick != 0 || w[maxWrites].Log != 0 || w[maxWrites].Tick != 1000-maxWrites {
		t.Errorf("got %v", w)
	}
}
