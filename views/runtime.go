package views

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/internal/chores"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/internal/ticks"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/closedticks"
	"github.com/millrace/millrace/views/exchange"
	"github.com/millrace/millrace/views/memory"
	"github.com/millrace/millrace/views/probe"
	"github.com/millrace/millrace/views/scheduler"
	"github.com/millrace/millrace/views/shipping"
	"github.com/millrace/millrace/views/source"
	"github.com/millrace/millrace/views/store"
)

// Reasons of errors, stable.
const (
	ReasonTickNotRetained = store.ReasonNotRetained
	ReasonViewFailed      = "VIEW_FAILED" // also for a view that a limit has paused
	ReasonViewPaused      = "VIEW_PAUSED"
)

// Runtime is the view runtime of one node. It starts and stops sources and targets, and runs the loops of its parts. All methods are safe
// for concurrent use; Configure and OnClosed must be called in the order of the events that they report.
type Runtime struct {
	// immutable; see Deps
	cfg        Config
	store      Store
	peers      Peers
	log        *slog.Logger
	tracer     Tracer
	newestTick func() ids.Tick
	readable   func(view ids.StreamID, age time.Duration)
	chores     *chores.Clock

	onFailure  func()
	quarantine Quarantine

	work  context.Context // of the views' ticks; it ends when a stopping node no longer waits for them
	abort context.CancelFunc

	ctx    context.Context // ends when the runtime stops
	cancel context.CancelFunc
	tasks  sync.WaitGroup // goroutines besides the workers, including those of exchange and ship

	// parts in other packages
	sched    *scheduler.Scheduler
	closed   *closedticks.Tracker
	memory   *memory.Budget
	inputs   *source.Host
	exchange *exchange.Exchange
	ship     *shipping.Shipper

	// parts in this package
	published
	reg         registry
	reader      *Reader
	status      *Status
	durability  *Durability
	recovery    *Recovery
	repair      *Repairer
	inheritance *inheritance
	priority    *prioritizer
	events      loopEvents
	fence       fence
	usage       stateMemory
	pacer       flushPacer
	restarts    restartQueue
	indexer     wakeup    // of indexLoop
	ranges      sync.Pool // of *record.Delta; see shuffle.Part.Rows

	// guarded by registry.mu
	widenings widenings
	stored    map[ids.PartitionID]bool // partitions that have, or may have, state here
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

// New returns a runtime without views. It does nothing before Run.
func New(cfg Config, d Deps) (*Runtime, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if d.Store == nil || d.Logs == nil || d.Peers == nil || d.Logger == nil {
		return nil, fault.New(fault.Invalid, "views: Store, Logs, Peers and Logger must be given")
	}
	if d.Resources == nil {
		d.Resources = resource.NewGovernor(resource.Config{ViewBytes: cfg.TickBytes})
	}
	rt := &Runtime{
		onFailure: d.OnFailure, quarantine: d.Quarantine,
		cfg: cfg, peers: d.Peers, store: d.Store, log: d.Logger.With("part", "stage"), tracer: d.Tracer, readable: d.Readable, newestTick: d.NewestTick, chores: d.Chores,
		stored: map[ids.PartitionID]bool{},

		closed:   closedticks.NewTracker(),
		memory:   memory.NewBudget(d.Resources, cfg.ScratchBytes),
		events:   loopEvents{closed: newWakeup(), output: newWakeup()},
		pacer:    flushPacer{interval: cfg.FlushInterval},
		restarts: restartQueue{request: d.Restart},
		indexer:  newWakeup(),
	}
	rt.sched = scheduler.New(func() { rt.exchange.BecameIdle() })
	rt.ctx, rt.cancel = context.WithCancel(context.Background())
	rt.work, rt.abort = context.WithCancel(context.Background())
	rt.exchange = exchange.New(rt.ctx, exchange.Deps{
		Self: cfg.NodeID, Node: exchangeNode{rt}, Closed: rt.closed, Conn: d.Peers.Conn, Go: rt.tasks.Go, Backoff: rt.backoff(), Logger: rt.log,
		Idle: rt.sched.Idle, OnClosed: rt.events.closed.notify, OnPassed: rt.events.output.notify,
	})
	rt.ship = shipping.New(rt.ctx, cfg.Ship, shipping.Deps{
		Self: cfg.NodeID, Node: shippingNode{rt}, Store: d.Store, Closed: rt.closed, Conn: d.Peers.Conn, Go: rt.tasks.Go,
		Backoff: rt.backoff(), Chores: d.Chores, Logger: rt.log, Committed: d.Committed, Digest: rt.digest,
	})
	inputs := source.Deps{Logs: d.Logs, Sealed: d.Sealed, Tiered: d.Tiered, Scheduler: rt.sched, Closed: rt.closed, Memory: rt.memory, Logger: rt.log, Avro: d.AvroSource, Valid: d.Valid}
	if d.Tracer != nil {
		inputs.Trace = rt.traceSteps
	}
	rt.inputs = source.NewHost(source.Config{
		ChunkBytes: cfg.ChunkBytes, DecodedBytes: cfg.DecodedBytes, RetainTicks: cfg.RetainTicks, ShareWait: cfg.ShareWait,
		DeferPatience: cfg.deferPatience, Backoff: rt.backoff(),
	}, inputs)
	rt.all.Store(&inventory{})
	rt.createParts(d)
	return rt, nil
}

// createParts creates the parts in this package. Those in other packages exist by now.
func (rt *Runtime) createParts(d Deps) {
	pub, reg := &rt.published, &rt.reg
	rt.reg = registry{
		self: rt.cfg.NodeID, inputs: rt.inputs,
		streams: map[ids.StreamID]*internalv1.StreamDef{}, readers: map[ids.StreamID][]*view{}, irreplaceable: map[ids.StreamID]bool{},
		views: map[ids.StreamID]*view{}, sources: map[sourceKey]*source.Source{}, targets: map[targetKey]*target{},
	}
	rt.usage.cfg = &rt.cfg
	rt.priority = &prioritizer{published: pub, sched: rt.sched, exchange: rt.exchange, output: rt.events.output}
	rt.reader = &Reader{
		published: pub, cfg: &rt.cfg, store: d.Store, closed: rt.closed, inputs: rt.inputs, follower: rt.ship.Follower(), priority: rt.priority, fence: &rt.fence,
		copies: newCopies(&rt.cfg, d.Store, &rt.usage),
	}
	rt.status = &Status{published: pub, reg: reg, closed: rt.closed, ship: rt.ship}

	rt.durability = &Durability{published: pub, store: d.Store, ship: rt.ship, inputs: rt.inputs, log: rt.log, syncDue: newWakeup(), releaseDue: newWakeup(), patchDue: newWakeup()}
	rt.durability.KeepChanges(nil)

	rt.recovery = &Recovery{
		published: pub, reg: reg, loader: rt, store: d.Store, ship: rt.ship, tiered: d.Tiered, log: rt.log, backoff: rt.backoff(),
		onNeeds: d.OnReplicaNeeds, wake: newWakeup(),
		held: map[targetKey]*heldTarget{}, recomputing: map[targetKey]bool{}, unflushed: map[ids.PartitionID]int{}, unproven: map[targetKey]bool{},
	}
	rt.recovery.needs.Store(&internalv1.ReplicaNeeds{})

	rt.inheritance = &inheritance{
		reg: reg, loader: rt, cfg: &rt.cfg, store: d.Store, ship: rt.ship, log: rt.log, retry: d.RetryInheritance, wake: newWakeup(),
		fetches: make(chan []stateFetch), states: map[viewPartition]*inheritedState{},
	}

	rt.repair = &Repairer{
		published: pub, reg: reg, loader: rt, store: d.Store, ship: rt.ship, logs: d.Logs, inputs: rt.inputs, reports: d.Damage, log: rt.log, backoff: rt.backoff(),
		wake: newWakeup(), turn: make(chan struct{}, 1), reported: map[viewPartition]bool{}, discarded: map[viewPartition]bool{},
	}
	rt.repair.ranges.Store(new([]*damagedRange))
}

// Reader returns the part that reads views and subscribes to them.
func (rt *Runtime) Reader() *Reader { return rt.reader }

// Status returns the part that reports the state and progress of views.
func (rt *Runtime) Status() *Status { return rt.status }

// Durability returns the part that decides when processed input and output may be removed.
func (rt *Runtime) Durability() *Durability { return rt.durability }

// Recovery returns the part that fetches missing state from other replicas.
func (rt *Runtime) Recovery() *Recovery { return rt.recovery }

// Repairer returns the part that repairs damaged state.
func (rt *Runtime) Repairer() *Repairer { return rt.repair }

// Run executes views until ctx ends, then stores what isn't. Run or Close must be called once New succeeded.
func (rt *Runtime) Run(ctx context.Context) error {
	var workers, keeper sync.WaitGroup
	wctx, stop := context.WithCancel(context.Background())
	idle := make(chan struct{}) // no worker has anything left
	workers.Go(func() { rt.sched.Run(wctx, rt.cfg.Workers) })
	rt.events.closed.notify()
	rt.tasks.Go(rt.indexLoop)
	rt.tasks.Go(func() { rt.recovery.run(rt.ctx) })
	rt.tasks.Go(func() { rt.repair.run(rt.ctx) })
	rt.tasks.Go(func() { rt.inheritance.run(rt.ctx) })
	rt.tasks.Go(func() { rt.inheritance.runFetches(rt.ctx) })
	keeper.Go(func() { rt.keepHouse(ctx) })
	keeper.Go(func() {
		<-ctx.Done() // not only once loop has ended: it may wait for Configure, and that for a tick
		select {
		case <-time.After(stopTimeout):
			rt.abort()
		case <-idle:
		}
	})
	rt.loop(ctx)
	stop()
	workers.Wait()
	close(idle)
	keeper.Wait()
	rt.shut()
	defer rt.abort()
	return rt.save()
}

// Close ends a runtime that doesn't run. Safe to call twice, and after Run.
func (rt *Runtime) Close() {
	rt.shut()
	rt.abort()
}

// shut ends everything but the workers.
func (rt *Runtime) shut() {
	rt.reg.mu.Lock()
	rt.reg.stopped = true
	rt.cancel()
	rt.ship.Follower().Stop()
	inv := *rt.all.Load()
	inv.views, inv.byStream, inv.byAge = nil, nil, nil
	rt.all.Store(&inv)
	for _, s := range rt.reg.sources {
		s.Stop("the node is stopping")
	}
	for _, g := range rt.reg.groups {
		closeFeeds(g.stop())
	}
	rt.reg.mu.Unlock()
	rt.tasks.Wait()
}

// save stores what targets hold in memory. What can't be is computed again once the node runs, so only a store that fails is an error.
func (rt *Runtime) save() error {
	var first error
	for _, t := range rt.all.Load().targets {
		t.mu.Lock()
		if !t.view.halted() {
			if err := t.endPieces(); err != nil {
				rt.log.Warn("could not store a view's latest state; it will resume from an earlier checkpoint when the node starts", "view", t.view.Name, "partition", t.p, "error", err)
			} else if err := t.flush(); err != nil && !errors.Is(err, fault.Of(fault.Exhausted)) && !storage.IsStateDamage(err) && first == nil {
				first = err
			}
		}
		t.mu.Unlock()
		t.close()
	}
	return first
}

// keepHouse flushes targets periodically, makes what they flushed durable, and releases logs for truncation.
func (rt *Runtime) keepHouse(ctx context.Context) {
	house := rt.chores.Every(max(rt.cfg.FlushInterval/2, time.Millisecond))
	defer house.Stop()
	durable := rt.chores.Every(rt.cfg.DurableInterval)
	defer durable.Stop()
	last, served := time.Now(), uint64(0) // served counts calls of ReleaseLogs
	var patches <-chan time.Time
	var patchPause time.Duration
	for turn := 1; ; {
		select {
		case <-ctx.Done():
			return
		case <-house.C:
			now := time.Now()
			rt.pacer.adjust(now.Sub(last))
			last = now
			// A target that received no rows rarely stores its positions, and holds the logs until then.
			requests := rt.durability.requests.Load()
			refresh := turn%32 == 0 || requests != served
			served = requests
			for _, v := range rt.active.list() {
				v.house(now, refresh, turn%8 == 0)
			}
			if turn%8 == 0 {
				rt.memory.Buffers().Rest()
			}
			if rt.ship.Follower().TakeSyncRequest() || turn%4 == 0 && rt.switching.Load() { // a move or a swap waits for it
				rt.durability.makeDurable()
			}
			rt.ship.ReleaseFallbacks(rt.wantsFallback)
			turn++
		case <-rt.durability.patchDue:
			patchPause, patches = firstPatchPause, time.After(firstPatchPause)
		case <-patches:
			rt.securePatches()
			// The pauses grow until the periodic work takes over, because each attempt writes a table of the store.
			if patches, patchPause = nil, 2*patchPause; patchPause < rt.cfg.FlushInterval {
				patches = time.After(patchPause)
			}
		case <-durable.C:
			rt.durability.makeDurable()
		case <-rt.durability.syncDue:
			rt.durability.makeDurable()
		case <-rt.durability.releaseDue:
			rt.durability.release(rt.all.Load().groups)
		}
	}
}

// OnClosed tells that a partition whose primary is here has closed a tick; in tick order for each partition.
func (rt *Runtime) OnClosed(c ticks.Closing) {
	rt.fence.advance(c.Tick, 0)
	before, first := rt.closed.CloseLocal(c)
	inv := rt.all.Load()
	if int(c.Partition) >= inv.partitions { // the cluster has grown, and Configure will start its sources
		inv = &inventory{}
	}
	if first { // there may be records that nobody told of
		for _, parts := range inv.byStream {
			rt.inputs.Wake(parts[c.Partition], before, c.Tick, true)
		}
	} else {
		rt.wakeBackfills(inv, c.Partition, before)
		for _, d := range c.Data {
			if parts := inv.byStream[d.Stream]; parts != nil {
				rt.inputs.Wake(parts[c.Partition], before, c.Tick, true)
			}
		}
	}
	rt.inputs.WakeDeferred(c.Tick)
	rt.events.closed.notify()
	rt.exchange.ReportClosed(c.Tick)
}

// wakeBackfills schedules the sources that wait for a partition to close their view's created_tick, which is above closed.
func (rt *Runtime) wakeBackfills(inv *inventory, p ids.PartitionID, closed ids.Tick) {
	for _, v := range inv.createdAfter(closed) {
		for _, plan := range v.Sources {
			if s := inv.source(sourceKey{v.ID, plan.Index, p}); s != nil && s.Upstream() == nil {
				rt.sched.Wake(s)
			}
		}
	}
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
		rt.reg.unsettled.add(v)
		v.activate()
		rt.log.Error("a view has failed on this node", "view", v.Name, "error", err)
		rt.events.requestRepair()
		if v.metDamage() {
			rt.repair.wake.notify()
		}
		if rt.onFailure != nil {
			rt.onFailure()
		}
	}
}

// window is what a new feed may have under way, in bytes.
func (rt *Runtime) window() int64 {
	return min(max(rt.cfg.ExchangeBytes/max(1, int64(rt.all.Load().feeds)), rt.cfg.FeedBytes), max(8<<20, rt.cfg.FeedBytes))
}

// Reads tells whether a view reads a stream's log in a partition here.
func (rt *Runtime) Reads(stream ids.StreamID) bool { return rt.all.Load().byStream[stream] != nil }

// Register adds the services of the exchange, of state shipping and of lookups to a gRPC server.
func (rt *Runtime) Register(s grpc.ServiceRegistrar) {
	rt.exchange.Register(s)
	rt.ship.Register(s)
	internalv1.RegisterProbesServer(s, &probe.Server{Node: probedNode{rt}})
}
