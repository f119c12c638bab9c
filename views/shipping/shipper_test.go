package shipping

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/leaks"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/closedticks"
	"github.com/millrace/millrace/views/graph"
)

func TestMain(m *testing.M) { leaks.Main(m) }

// The test's view is created at testCreated, and newPair ships its state at testTick.
const testCreated, testTick = 1000, 2000

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// pair is the nodes n0 and n1 with one shard. It implements Node for both, and Target for the primary n0.
type pair struct {
	t                *testing.T
	key              Key
	view             *graph.View
	primary, replica *Shipper
	writer           *Writer

	mu   sync.Mutex
	done ids.Tick
}

func (p *pair) ClusterID() string       { return "test" }
func (p *pair) ReplicaDurable()         {}
func (p *pair) StoredBytes() int64      { return 50 }
func (p *pair) Background() bool        { return false }
func (p *pair) BackgroundPart() float64 { return 1 }
func (p *pair) Fail(err error)          { p.t.Error(err) }

func (p *pair) Irreplaceable(ids.StreamID) bool { return false }

func (p *pair) InheritedShard(Key, ids.StreamID, ids.Tick) (*storage.Snapshot, func(), error) {
	return nil, nil, fault.Of(fault.Stale)
}

func (p *pair) Damage(Key) error { return nil }

func (p *pair) Lookup(Key) (v *graph.View, primary, ready bool) { return p.view, false, true }

func (p *pair) Progress(storage.Reader, Key) (*internalv1.TargetProgress, error) { return nil, nil }

func (p *pair) TryPause() (ids.Tick, bool, sync.Locker) {
	p.mu.Lock()
	return p.done, true, &p.mu
}

func clusterState(primary string, epoch uint64) *internalv1.ClusterState {
	return &internalv1.ClusterState{
		Views:      []*internalv1.ViewDef{{Id: 100, CreatedTick: testCreated}},
		Partitions: []*internalv1.PartitionConfig{{Epoch: epoch, Primary: primary, Replicas: []string{"n0", "n1"}}},
	}
}

func newPair(t *testing.T) *pair {
	p := &pair{t: t, key: Key{View: 100}, view: &graph.View{ID: 100, Name: "v", Created: testCreated}}
	srv, lis := grpc.NewServer(grpc.WaitForHandlers(true)), bufconn.Listen(64<<10)
	conn, err := grpc.NewClient("passthrough:///n1", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return lis.DialContext(ctx) }))
	must(t, err)
	var tasks sync.WaitGroup
	p.primary, p.replica = p.newShipper("n0", conn, &tasks), p.newShipper("n1", nil, &tasks)
	p.replica.Register(srv)
	tasks.Go(func() { _ = srv.Serve(lis) })
	t.Cleanup(func() {
		p.replica.Follower().Stop()
		srv.Stop()
		tasks.Wait()
		must(t, conn.Close())
	})
	p.writer = p.primary.NewWriter(p.key, p.view, Mark{}, p)
	p.replica.Configure(clusterState("n0", 1), p.update())
	p.primary.Configure(clusterState("n0", 1), p.update(p.writer))
	p.flush(testTick, []byte("row"))
	p.awaitShipped(testTick)
	return p
}

func (p *pair) newShipper(self ids.NodeID, conn *grpc.ClientConn, tasks *sync.WaitGroup) *Shipper {
	o := storage.DefaultOptions()
	o.FS, o.ReserveBytes, o.Logger = vfs.NewMem(), 0, slog.New(slog.DiscardHandler)
	store, err := storage.OpenState("state", o)
	must(p.t, err)
	p.t.Cleanup(func() { must(p.t, store.Close()) })
	closed := closedticks.NewTracker()
	closed.Resize(1)
	return New(p.t.Context(), DefaultConfig(), Deps{
		Self: self, Node: p, Store: store, Closed: closed, Go: tasks.Go, Logger: o.Logger, Backoff: retry.Backoff{Min: time.Millisecond, Max: time.Second},
		Conn: func(ids.NodeID) (grpc.ClientConnInterface, error) { return conn, nil },
	})
}

func rowKey() []byte { return storage.StateKey(100, 0, storage.SpaceRows, []byte("k")) }

// flush stores the shard's only row at a tick.
func (p *pair) flush(tick ids.Tick, row []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	b := p.primary.deps.Store.NewBatch()
	defer b.Close()
	b.Set(rowKey(), row)
	must(p.t, p.writer.Commit(b, tick, testCreated, true))
	p.done = tick
}

func (p *pair) awaitShipped(tick ids.Tick) {
	want := []Replica{{Node: "n1", Tick: tick, Done: 50, Total: 50}}
	for deadline := time.Now().Add(time.Minute); !slices.Equal(p.primary.standing(), want); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			p.t.Fatalf("the replicas are %+v, want %+v", p.primary.standing(), want)
		}
	}
}

// expect checks a node's stored row and mark.
func (p *pair) expect(s *Shipper, tick ids.Tick, row []byte) Mark {
	p.t.Helper()
	m, err := ReadMark(s.deps.Store, p.key)
	must(p.t, err)
	got, closer, err := s.deps.Store.Get(rowKey())
	must(p.t, err)
	defer closer.Close()
	if m.Tick != tick || m.Copying || !bytes.Equal(got, row) {
		p.t.Errorf("%s has %.20q with the mark %+v, want %.20q at tick %d", s.deps.Self, got, m, row, tick)
	}
	return m
}

// TestShipFences: a batch changes nothing if it is from a deposed primary, is for another view, or does not fit the state.
func TestShipFences(t *testing.T) {
	p := newPair(t)
	have := p.expect(p.replica, testTick, []byte("row"))
	b := p.replica.deps.Store.NewBatch()
	defer b.Close()
	lo, hi := p.key.Range()
	b.DeleteRange(lo, hi)
	piece := func(change func(*internalv1.ShipPiece)) *internalv1.ShipPiece {
		p := &internalv1.ShipPiece{Changes: b.Changes(), From: uint64(have.Tick), To: uint64(have.Tick + 1), Floor: uint64(have.Floor), Born: uint64(have.Created)}
		change(p)
		return p
	}
	for name, try := range map[string]struct {
		from  ids.NodeID
		epoch ids.Epoch
		p     *internalv1.ShipPiece
	}{
		"an older epoch":    {"n0", 0, piece(func(*internalv1.ShipPiece) {})},
		"a newer epoch":     {"n0", 2, piece(func(*internalv1.ShipPiece) {})},
		"another sender":    {"n2", 1, piece(func(*internalv1.ShipPiece) {})},
		"a gap":             {"n0", 1, piece(func(p *internalv1.ShipPiece) { p.From++ })},
		"the past":          {"n0", 1, piece(func(p *internalv1.ShipPiece) { p.From, p.To = p.From-9, p.From-1 })},
		"another view":      {"n0", 1, piece(func(p *internalv1.ShipPiece) { p.Born++ })},
		"an earlier floor":  {"n0", 1, piece(func(p *internalv1.ShipPiece) { p.Floor-- })},
		"a chunk of a copy": {"n0", 1, piece(func(p *internalv1.ShipPiece) { p.Cursor = hi })},
		"damage":            {"n0", 1, piece(func(p *internalv1.ShipPiece) { p.Changes = append([]byte{}, p.Changes[:5]...) })},
	} {
		if _, err := p.replica.in.apply(try.from, p.key, try.epoch, try.p); err == nil {
			t.Errorf("%s was taken", name)
		}
	}
	p.expect(p.replica, testTick, []byte("row"))
	if _, err := p.primary.in.apply("n0", p.key, 1, piece(func(*internalv1.ShipPiece) {})); fault.KindOf(err) != fault.NotFound {
		t.Errorf("the primary accepted a batch: %v", err)
	}
	p.flush(testTick+1, []byte("next"))
	p.awaitShipped(testTick + 1)
	p.expect(p.replica, testTick+1, []byte("next"))
}

func (p *pair) update(writers ...*Writer) Update {
	return Update{Views: map[ids.StreamID]ids.Tick{p.view.ID: p.view.Created}, Writers: writers, All: true}
}

// TestShipRefused: a replica that learns of a new epoch first refuses the primary's batch, and must then ignore the notice that covers it.
func TestShipRefused(t *testing.T) {
	const later = testTick + 1000
	p := newPair(t)
	s := &inStream{in: p.replica.Follower(), from: "n0", shards: map[uint64]openShard{}}
	notice := &internalv1.ShipNotice{Closed: []*internalv1.ShipClosed{{Tick: later}}, Covered: []*internalv1.ShipCovered{{View: 100, Tick: later}}}
	s.open(&internalv1.ShipOpen{Lane: 1, View: 100, Epoch: 1}, &internalv1.ShipResponse{})
	p.replica.PrepareMoves(clusterState("n0", 2))
	p.replica.Configure(clusterState("n0", 2), p.update())
	resp := &internalv1.ShipResponse{}
	must(t, s.piece(&internalv1.ShipPiece{Lane: 1, From: testTick, To: later, Born: testCreated, Floor: testCreated}, resp))
	if len(resp.Refused) != 1 {
		t.Fatalf("a batch of an older epoch: %v", resp)
	}
	s.notice(notice)
	if at, _ := s.in.ViewTick(p.view, 0); at != testTick {
		t.Errorf("the view can be read at %d with the state of %d", at, testTick)
	}
	s.open(&internalv1.ShipOpen{Lane: 2, View: 100, Epoch: 2}, &internalv1.ShipResponse{})
	s.notice(notice)
	if at, _ := s.in.ViewTick(p.view, 0); at != later {
		t.Errorf("the view can be read at %d, although nothing has changed up to %d", at, later)
	}
}

// TestShipClosedShard: the last flush of a departing primary is not shipped. No notice may cover it, even for a shard that was being opened.
func TestShipClosedShard(t *testing.T) {
	p := newPair(t)
	out := &outShard{key: p.key, shard: p.writer.shard(), phase: outOpen}
	p.writer.Withdraw()
	p.flush(testTick+1000, []byte("last"))
	(&session{link: p.primary.allLinks()[0], s: p.primary}).begin(out, p.expect(p.replica, testTick, []byte("row")), time.Now())
	if tick, ok := out.covered(); ok && tick > testTick {
		t.Errorf("the replica has the state at %d, but is notified of %d", testTick, tick)
	}
}

// TestShipAfterFlush: a departing primary accepts nothing before its own target has flushed, which would overwrite newer state.
func TestShipAfterFlush(t *testing.T) {
	p, moved := newPair(t), clusterState("n1", 2)
	p.primary.PrepareMoves(moved)
	if _, err := p.primary.in.open("n1", p.key, 2); fault.KindOf(err) != fault.NotFound {
		t.Fatalf("before the target has flushed: %v", err)
	}
	p.primary.Configure(moved, p.update())
	_, err := p.primary.in.open("n1", p.key, 2)
	must(t, err)
}

// TestFetchLarge: one value may exceed gRPC's limit of 4 MiB for a message.
func TestFetchLarge(t *testing.T) {
	p, large := newPair(t), bytes.Repeat([]byte("large"), 1<<20)
	p.flush(testTick+1, large)
	p.awaitShipped(testTick + 1)
	p.writer.Withdraw()
	must(t, p.primary.DiscardUnusable(p.key, testCreated+1))
	must(t, p.primary.Fetch(&Recovery{
		Key: p.key, View: p.view, Usable: func(Mark, *internalv1.TargetProgress) bool { return true },
		Commit: func(b *storage.Batch) error { return p.primary.deps.Store.Commit(b, false) },
	}, "n1"))
	p.expect(p.primary, testTick+1, large)
}

// TestSkippedPositionsAreNotDurable: a replica that was ahead has skipped the batch with the positions, whatever it confirms later.
func TestSkippedPositionsAreNotDurable(t *testing.T) {
	k := Key{View: 100}
	l := &link{replica: map[Key]*shipped{k: {asked: true, base: 2000, durable: 4000, advanced: time.Now()}}}
	s := &Shipper{cfg: DefaultConfig(), links: map[ids.NodeID]*link{"n1": l}}
	for tick, want := range map[ids.Tick]bool{2000: false, 3000: true, 5000: false} {
		if got := s.replicasHave(&shard{key: k}, &heldCut{Positions{Tick: tick}, time.Now()}); got != want {
			t.Errorf("the replica has the positions of tick %d: %v, want %v", tick, got, want)
		}
	}
}
