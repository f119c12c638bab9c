package views

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/internal/chores"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/ticks"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/closedticks"
	"github.com/millrace/millrace/views/exchange"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/memory"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/scheduler"
	"github.com/millrace/millrace/views/shipping"
	"github.com/millrace/millrace/views/source"
	"github.com/millrace/millrace/views/store"
)

// Reasons of errors, stable.
const (
	ReasonTickNotRetained = store.ReasonNotRetained
	ReasonViewFailed      = "VIEW_FAILED"
)

// Runtime is the view runtime of one node. All methods are safe for concurrent use; Configure and OnClosed are called
// in the order of what they tell.
type Runtime struct {
	// immutable
	cfg      Config
	store    Store
	logs     source.LogReader
	log      *slog.Logger
	tracer   Tracer // nil: nobody wants to know
	begin    func(ctx context.Context, view ids.StreamID, created ids.Tick) error
	readable func(view ids.StreamID, age time.Duration) // may be nil
	chores   *chores.Clock                              // may be nil
	ctx      context.Context                            // ends when the runtime stops
	cancel   context.CancelFunc

	// each with its own lock
	tasks    sync.WaitGroup // goroutines besides the workers
	sched    *scheduler.Scheduler
	closed   *closedticks.Tracker
	ship     *shipping.Shipper
	inputs   *source.Host
	exchange *exchange.Exchange
	fence    fence
	memory   *memory.Budget
	ranges   sync.Pool // of *record.Delta: see part.rows

	switching atomic.Bool // some view reads one that is being widened
	upgraded  atomic.Bool // see catalog.ReachedVersion17

	// signals to loops, all buffered: one that waits already says enough
	look      chan struct{} // the board has news, or a view failed
	out       chan struct{} // a stage that others read has got further
	toIndex   chan struct{} // an index is to be built
	toRecover chan struct{} // a target lacks state
	toRelease chan struct{} // another replica has made state durable
	toDurable chan struct{} // see ReleaseLogs
	ailing    atomic.Bool   // reap has something to do
	reopen    atomic.Bool   // feeds are to be opened anew

	// sums over sources and targets, each of which keeps what it has told
	dirty   atomic.Int64 // bytes in memory that aren't stored, of all targets
	tables  atomic.Int64 // bytes of state in memory, of all targets
	warm    atomic.Int64 // targets with a cache worth mentioning
	flushed atomic.Int64 // nanoseconds that flushes took since paceFlushes looked
	unhurry atomic.Int64 // nanoseconds that flushes wait beyond FlushInterval; see paceFlushes
	feeds   atomic.Int64
	locals  atomic.Int64 // targets
	redone  atomic.Int64 // targets that were computed again from their inputs

	releases  atomic.Uint64                             // calls of ReleaseLogs
	archiving atomic.Int64                              // backups that take what there is; see HoldBack
	taken     atomic.Pointer[map[ids.StreamID]ids.Tick] // see KeepChanges

	// What the loops and readers look at. None of it is changed in place: Configure makes it anew.
	all   atomic.Pointer[inventory]
	lacks atomic.Pointer[[]*lack]

	mu      sync.Mutex // held by Configure, the first of all locks; guards what follows
	state   *internalv1.ClusterState
	views   map[ids.StreamID]*view
	sources map[sourceKey]*source.Source
	targets map[targetKey]*target // each is in one of groups, unless its view has failed
	groups  []*group
	held    map[ids.PartitionID]bool // partitions that have, or may have, state here
	lacking map[targetKey]*lack      // targets that aren't run; none of them is in targets
	redoing map[targetKey]bool       // targets that were deleted to be computed again
	stopped bool

	restMu  sync.Mutex
	restart []*view // that must begin anew
}

type viewPartition struct {
	view ids.StreamID
	p    ids.PartitionID
}

// sourceKey and targetKey name a source of a view, by its number, and a target, by its stage of the plan.
type (
	sourceKey struct {
		view  ids.StreamID
		index int
		p     ids.PartitionID
	}
	targetKey struct {
		view  ids.StreamID
		stage int
		p     ids.PartitionID
	}
)

// inventory is an immutable list of what runs.
type inventory struct {
	clusterID  string
	next       ids.StreamID      // objects from here on aren't known
	partitions int               // of the cluster
	primaries  []ids.PartitionID // here
	alone      bool              // all partitions are here, and nowhere else
	groups     []*group
	targets    []*target
	views      map[ids.StreamID]*view
	derived    []*group         // of groups, those that read outputs of stages; in an order in which these come first
	outputs    []*source.Source // that read outputs here
	find       map[targetKey]*target
	sources    map[sourceKey]*source.Source
	byStream   map[ids.StreamID][][]*source.Source // that read a stream's log, by partition
	youngest   ids.Tick                            // the highest created_tick of their views
}

// New returns a runtime without views. It does nothing before Run.
func New(cfg Config, d Deps) (*Runtime, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if d.Store == nil || d.Logs == nil || d.Peers == nil || d.Logger == nil {
		return nil, fault.New(fault.Invalid, "views: Store, Logs, Peers and Logger must be given")
	}
	rt := &Runtime{
		memory: memory.NewBudget(cfg.TickBytes, cfg.ScratchBytes), cfg: cfg, store: d.Store, logs: d.Logs, tracer: d.Tracer, log: d.Logger.With("part", "stage"),
		closed: closedticks.NewTracker(), look: make(chan struct{}, 1), out: make(chan struct{}, 1), toIndex: make(chan struct{}, 1), begin: d.Restart, readable: d.Readable, chores: d.Chores,
		toRecover: make(chan struct{}, 1), toRelease: make(chan struct{}, 1), toDurable: make(chan struct{}, 1), lacking: map[targetKey]*lack{}, redoing: map[targetKey]bool{},
		views: map[ids.StreamID]*view{}, sources: map[sourceKey]*source.Source{}, targets: map[targetKey]*target{},
		held: map[ids.PartitionID]bool{},
	}
	rt.sched = scheduler.New(func() { rt.exchange.BecameIdle() })
	rt.KeepChanges(nil)
	rt.ctx, rt.cancel = context.WithCancel(context.Background())
	rt.exchange = exchange.New(rt.ctx, exchange.Deps{
		Self: cfg.NodeID, Node: exchangeNode{rt}, Closed: rt.closed, Conn: d.Peers.Conn, Go: rt.tasks.Go, Backoff: rt.backoff(), Logger: rt.log,
		Idle: rt.sched.Idle, OnClosed: rt.lookAtBoard, OnPassed: rt.lookAtOutputs,
	})
	rt.ship = shipping.New(rt.ctx, cfg.Ship, shipping.Deps{
		Self: cfg.NodeID, Node: shippingNode{rt}, Store: d.Store, Closed: rt.closed, Conn: d.Peers.Conn, Go: rt.tasks.Go,
		Backoff: rt.backoff(), Chores: d.Chores, Logger: rt.log, Committed: d.Committed,
	})
	inputs := source.Deps{Logs: d.Logs, Scheduler: rt.sched, Closed: rt.closed, Memory: rt.memory, Logger: rt.log, Avro: d.AvroSource, Valid: d.Valid}
	if d.Tracer != nil {
		inputs.Trace = rt.traceSteps
	}
	rt.inputs = source.NewHost(source.Config{
		ChunkBytes: cfg.ChunkBytes, DecodedBytes: cfg.DecodedBytes, RetainTicks: cfg.RetainTicks, ShareWait: cfg.ShareWait,
		DeferPatience: cfg.deferPatience, Backoff: rt.backoff(),
	}, inputs)
	rt.all.Store(&inventory{})
	rt.lacks.Store(&[]*lack{})
	return rt, nil
}

// Run executes views until ctx ends, then stores what isn't. Run or Close must be called once New succeeded.
func (rt *Runtime) Run(ctx context.Context) error {
	var workers, keeper sync.WaitGroup
	wctx, stop := context.WithCancel(context.Background())
	idle := make(chan struct{}) // no worker has anything left
	workers.Go(func() { rt.sched.Run(wctx, rt.cfg.Workers) })
	rt.lookAtBoard()
	rt.tasks.Go(rt.indexLoop)
	rt.tasks.Go(rt.recoverLoop)
	keeper.Go(func() { rt.keepHouse(ctx) })
	keeper.Go(func() {
		<-ctx.Done() // not only once loop has ended: it may wait for Configure, and that for a tick
		select {
		case <-time.After(hurryPatience):
			rt.memory.Abort()
		case <-idle:
		}
	})
	rt.loop(ctx)
	stop()
	workers.Wait()
	close(idle)
	keeper.Wait()
	rt.shut()
	return rt.save()
}

// Close ends a runtime that doesn't run. Safe to call twice, and after Run.
func (rt *Runtime) Close() { rt.shut() }

// shut ends everything but the workers.
func (rt *Runtime) shut() {
	rt.mu.Lock()
	rt.stopped = true
	rt.cancel()
	rt.ship.Follower().Stop()
	inv := *rt.all.Load()
	inv.views, inv.find, inv.byStream = nil, nil, nil
	rt.all.Store(&inv)
	for _, s := range rt.sources {
		s.Stop("the node is stopping")
	}
	for _, g := range rt.groups {
		closeFeeds(g.stop())
	}
	rt.mu.Unlock()
	rt.tasks.Wait()
}

// save stores what targets hold in memory. What can't be is computed again once the node runs, so only a store that fails is an error.
func (rt *Runtime) save() error {
	var first error
	for _, t := range rt.all.Load().targets {
		t.mu.Lock()
		if t.view.failed.Load() == nil {
			if err := t.endPieces(); err != nil {
				rt.log.Warn("could not store a view's latest state; it will resume from an earlier checkpoint when the node starts", "view", t.view.Name, "partition", t.p, "error", err)
			} else if err := t.flush(); err != nil && !errors.Is(err, fault.Of(fault.Exhausted)) && first == nil {
				first = err
			}
		}
		t.mu.Unlock()
		t.close()
	}
	return first
}

// loop looks at the board when there is news. It waits for no tick that is being worked on.
func (rt *Runtime) loop(ctx context.Context) {
	var roused time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-rt.look:
			if rt.ailing.Swap(false) {
				rt.reap()
			}
			inv, closed := rt.all.Load(), rt.closed.Highest()
			for _, g := range inv.groups {
				if !g.plan.Derived && !g.rests(closed) {
					g.refresh()
				}
			}
			rouse := time.Since(roused) >= derivedRest
			if rouse {
				roused = time.Now()
			}
			rt.followOutputs(inv, rouse)
		case <-rt.out:
			rt.followOutputs(rt.all.Load(), false)
		}
	}
}

// keepHouse flushes targets periodically, makes what they flushed durable, and releases logs for truncation.
func (rt *Runtime) keepHouse(ctx context.Context) {
	house := rt.chores.Every(max(rt.cfg.FlushInterval/2, time.Millisecond))
	defer house.Stop()
	durable := rt.chores.Every(rt.cfg.DurableInterval)
	defer durable.Stop()
	last := time.Now()
	for turn := 1; ; {
		select {
		case <-ctx.Done():
			return
		case <-house.C:
			now := time.Now()
			rt.paceFlushes(now.Sub(last))
			last = now
			for _, t := range rt.all.Load().targets {
				if err := t.house(now, turn%32 == 0); err != nil {
					rt.failView(t.view, err)
				}
			}
			if turn%8 == 0 {
				rt.restScratch(now)
			}
			if turn%4 == 0 && rt.switching.Load() { // the swap waits for it
				rt.makeDurable()
			}
			turn++
		case <-durable.C:
			rt.makeDurable()
		case <-rt.toDurable:
			rt.makeDurable()
		case <-rt.toRelease:
			rt.release(rt.all.Load().groups)
		}
	}
}

func (rt *Runtime) wakeRelease() {
	select {
	case rt.toRelease <- struct{}{}:
	default:
	}
}

// derivedRest is for how long a group that reads outputs rests at a time. It stays where it was while an earlier stage works on a tick, and would
// seem to be behind for all of its rest.
const derivedRest = time.Second

// followOutputs lets the groups that read outputs of stages see how far those are, each after those that it reads; with rouse those too that rest.
func (rt *Runtime) followOutputs(inv *inventory, rouse bool) {
	if len(inv.derived)+len(inv.outputs) == 0 {
		return
	}
	closed := rt.closed.Highest()
	for _, g := range inv.derived {
		if rouse || !g.rests(closed) {
			g.refresh()
		}
	}
	if rt.inputs.TakeWaiting() || rouse { // else it is enough that targets tell their readers
		for _, s := range inv.outputs {
			s.PollUpstream()
		}
	}
	rt.exchange.ReportOutputs()
}

// lookAtOutputs makes the loop do so.
func (rt *Runtime) lookAtOutputs() {
	select {
	case rt.out <- struct{}{}:
	default:
	}
}

// lookAtBoard lets the groups see what partitions have closed.
func (rt *Runtime) lookAtBoard() {
	select {
	case rt.look <- struct{}{}:
	default:
	}
}

// wakeReap makes the loop take down what has failed, or has to begin again.
func (rt *Runtime) wakeReap() {
	rt.ailing.Store(true)
	rt.lookAtBoard()
}

// OnClosed tells that a partition whose primary is here has closed a tick; in tick order for each partition.
func (rt *Runtime) OnClosed(c ticks.Closing) {
	rt.fence.advance(c.Tick, 0)
	before, first := rt.closed.CloseLocal(c)
	inv := rt.all.Load()
	if int(c.Partition) >= inv.partitions { // the cluster has grown, and Configure will start its sources
		inv = &inventory{}
	}
	if first || before < inv.youngest { // there may be histories, and records that nobody told of
		for stream, parts := range inv.byStream {
			news := first || slices.ContainsFunc(c.Data, func(d ticks.Data) bool { return d.Stream == stream })
			rt.inputs.Wake(parts[c.Partition], before, c.Tick, news)
		}
	} else {
		for _, d := range c.Data {
			if parts := inv.byStream[d.Stream]; parts != nil {
				rt.inputs.Wake(parts[c.Partition], before, c.Tick, true)
			}
		}
	}
	rt.inputs.WakeDeferred(c.Tick)
	rt.lookAtBoard()
	rt.exchange.ReportClosed(c.Tick)
}

// Delay is how long views' live work waits for a worker now. Ticks that follow each other faster than they are worked on only make more work:
// each costs every view that has something in it.
func (rt *Runtime) Delay() time.Duration { return rt.sched.Delay() }

// failView stops a view on this node. It only marks it: it is called with all kinds of locks held.
func (rt *Runtime) failView(v *view, err error) {
	if rt.ctx.Err() != nil || errors.Is(err, fault.Of(fault.Canceled)) {
		return
	}
	if v.markFailed(err) {
		rt.log.Error("a view has failed on this node", "view", v.Name, "error", err)
		rt.wakeReap()
	}
}

// reap takes down what failed views still have running.
func (rt *Runtime) reap() {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	for k, s := range rt.sources {
		if rt.views[k.view].failed.Load() != nil {
			s.Stop("the view has failed")
		}
	}
	for _, g := range rt.groups {
		if g.view.failed.Load() != nil {
			closeFeeds(g.stop())
		}
	}
	rt.redo()
	rt.restartViews()
}

// window is what a new feed may have under way, in bytes.
func (rt *Runtime) window() int64 {
	return min(max(rt.cfg.ExchangeBytes/max(1, rt.feeds.Load()), rt.cfg.FeedBytes), max(8<<20, rt.cfg.FeedBytes))
}

// share is a target's part of something that is limited for all of them.
func (rt *Runtime) share(total int64) int {
	return int(min(total/max(1, rt.locals.Load()), math.MaxInt32))
}

// ReleaseLogs makes the views' state durable now instead of at the next interval, for a caller that waits to remove records. It does not block.
func (rt *Runtime) ReleaseLogs() {
	rt.releases.Add(1)
	select {
	case rt.toDurable <- struct{}{}:
	default:
	}
}

// makeDurable lets logs be truncated: what is stored now survives a crash afterwards, and once the other replicas have it
// too, nobody will ask for what lies below the stored positions.
func (rt *Runtime) makeDurable() {
	inv := rt.all.Load()
	retains := func(id ids.StreamID) bool { return inv.views[id] != nil && rt.retains(inv.views[id]) }
	if !slices.ContainsFunc(inv.groups, (*group).heldBack) && !rt.ship.Follower().HasUnsynced(retains) {
		return
	}
	marks := rt.ship.Follower().Applied()
	saved, now := make([]*shipping.Positions, len(inv.targets)), time.Now()
	for i, t := range inv.targets {
		saved[i] = t.saved.Load()
	}
	if err := rt.store.Flush(); err != nil {
		rt.log.Warn("could not flush the state store; logs are retained until a flush succeeds", "error", err)
		return
	}
	rt.ship.Follower().Synced(marks)
	for i, t := range inv.targets {
		t.writer.Synced(*saved[i], now)
	}
	rt.release(inv.groups)
}

// release tells the sources what neither this node nor another replica will ask for again.
func (rt *Runtime) release(groups []*group) {
	if rt.archiving.Load() > 0 {
		return // it is called again then
	}
	for _, g := range groups {
		if !g.heldBack() {
			continue
		}
		g.mu.Lock()
		targets := g.targets // never changed in place
		g.mu.Unlock()
		if c, ok := replicatedCut(targets, len(g.sources)); ok {
			g.setDurable(c)
			g.durableTick.Store(uint64(c.Tick))
		}
	}
}

// heldBack tells whether something is kept for the group that could go once the group's state is durable.
func (g *group) heldBack() bool {
	if g.view.switching.Load() {
		return true
	}
	for i, f := range g.sources {
		l := g.plan.Inputs[f.Input].Source.Log
		if l != nil && !g.rt.inputs.MayTruncate(l) {
			continue
		}
		g.mu.Lock()
		more := g.state.Reached(i).Low() > g.feeds[i].durable
		g.mu.Unlock()
		if more {
			return true
		}
	}
	return false
}

// setDurable tells the sources what will never be asked for again.
func (g *group) setDurable(c progress.Cut) {
	for src := range g.sources {
		offset := c.Positions[src].Low()
		g.mu.Lock()
		in := &g.feeds[src]
		f := in.feed
		if offset <= in.durable || f == nil {
			f = nil
		} else {
			in.durable = offset
		}
		g.mu.Unlock()
		if f != nil {
			f.SetDurable(offset)
		}
	}
}

// Taken returns the tick up to which all views that read a stream, be it by way of others, are done in the partitions here,
// and whether there is any such view. One that has failed doesn't count.
func (rt *Runtime) Taken(stream ids.StreamID) (ids.Tick, bool) {
	inv := rt.all.Load()
	low, read := maxTick, false
	for _, v := range inv.views {
		if v.failed.Load() == nil && slices.ContainsFunc(v.Streams, func(l *graph.Log) bool { return l.ID == stream }) {
			read = true
		}
	}
	if !read {
		return 0, false
	}
	for _, t := range inv.targets {
		if t.view.failed.Load() != nil || !slices.ContainsFunc(t.view.Streams, func(l *graph.Log) bool { return l.ID == stream }) {
			continue
		}
		low = min(low, t.done())
	}
	if low == maxTick { // the views have no partition here, or none yet
		low = inv.sent(stream)
	}
	return low, true
}

// sent returns the tick up to which the sources on this node have sent a stream's records to all their readers, or 0 if they have none.
func (inv *inventory) sent(stream ids.StreamID) ids.Tick {
	low := maxTick
	for _, s := range slices.Concat(inv.byStream[stream]...) {
		s.EachPosition(func(pos progress.Position) { low = min(low, pos.Through) })
	}
	if low == maxTick {
		return 0
	}
	return low
}

// Reads tells whether a view reads a stream's log in a partition here.
func (rt *Runtime) Reads(stream ids.StreamID) bool { return rt.all.Load().byStream[stream] != nil }

// LowWater returns the offset below which no view needs the log of a stream in a partition whose primary is here; the highest there is
// if none reads it. Objects whose id is `next` or higher aren't known here yet. Where this node isn't the primary it knows nothing and
// returns 0.
func (rt *Runtime) LowWater(stream ids.StreamID, p ids.PartitionID) (low ids.Offset, next ids.StreamID) {
	inv := rt.all.Load()
	if inv.byStream == nil {
		return 0, 0 // not configured yet
	}
	low = math.MaxUint64
	for id, v := range inv.views {
		for _, plan := range v.Sources {
			if plan.Log == nil || plan.Log.StoredIn() != stream {
				continue
			}
			s := inv.sources[sourceKey{id, plan.Index, p}]
			if s == nil {
				return 0, inv.next
			}
			low = min(low, s.LowWater())
		}
	}
	return low, inv.next
}

// Register adds the services of the exchange and of state shipping to a gRPC server.
func (rt *Runtime) Register(s grpc.ServiceRegistrar) {
	rt.exchange.Register(s)
	rt.ship.Register(s)
}
