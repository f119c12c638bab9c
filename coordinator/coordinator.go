package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/version"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/ring"
	"github.com/millrace/millrace/storage"
)

// Times that no setting needs.
const (
	retryStep     = 50 * time.Millisecond // first delay of a retry; it doubles
	retryMost     = time.Second
	proposeLimit  = 10 * time.Second // of a command whose caller set no deadline
	transferLimit = 2 * time.Second  // to hand leadership over as the node stops
	readyTickAge  = time.Second
)

// Load is what a node tells about its work; the counters only grow while the process lives.
type Load struct {
	Appends        uint64            // batches taken
	AppendBytes    uint64            // their records, unpacked
	PendingAppends uint64            // taken and not yet committed
	PendingBytes   uint64            // of these
	CommitTime     time.Duration     // recent time from append to commit
	TicksBehind    uint32            // ticks received whose work isn't done
	Waiting        bool              // somebody waits for ticks though nothing is appended
	Subscribed     bool              // somebody follows what is appended, or becomes of it
	Progress       []Progress        // of the learners that this node feeds or is
	Held           []Held            // replicas here that keep what their primary's log lacks
	Refusing       []ids.PartitionID // led here, and without enough replicas to take appends
	DiskShort      bool              // the disk is nearly full: others should lead the partitions that this node leads
	Detail         []byte            // the node's own, for Overview; up to 1 MiB
	Appended       map[uint64]uint64 // bytes a second, by role, of those that may append only so many

	Needs *internalv1.ReplicaNeeds // the replicas whose view state this node needs; no newer than Progress

	Latencies []*internalv1.FollowerLatency // of the followers of the partitions that this node leads

	Vitals
}

// Vitals are the measurements of a node's machine and links; see NodeReport.
type Vitals struct {
	Unreached []string
	Loss      map[string]float32
	Disk      *internalv1.DiskSpace
	CPU       float32
}

// Held is a replica that has stopped, since its primary's log lacks what is acknowledged here.
type Held struct {
	Partition ids.PartitionID
	Committed uint64 // how far its log is known to be committed
	Reason    string
}

// Progress is how far a learner's copy of a partition has come, in bytes.
type Progress struct {
	Partition   ids.PartitionID
	Node        ids.NodeID
	Done, Total uint64
	ViewsBehind bool // it lacks the state of a view
	// StateDone and StateTotal are bytes of the views' state, of a replica that gets copies of it.
	StateDone, StateTotal uint64
}

// Coordinator is a node's part in the coordination of its cluster. Its methods may be called from any goroutine.
type Coordinator struct {
	cfg         Config
	log         *slog.Logger
	meta        metaStore
	stores      raftStores
	id          identity // cluster is set by the goroutine of Run only
	incarnation string
	began       time.Time
	assign      func(nodes []ring.Node, counts []int, replicas int) [][]ids.NodeID

	known []string // gossip addresses of the others when this folder ran last
	fsm   *fsm
	fatal chan error // of capacity 1: the first error that stops the node
	// leaving: as leader it decides nothing more, since where all nodes stop the others' end is no reason to fail over.
	leaving atomic.Bool
	// damaged: a goroutine of Raft stands still, see guarded.
	damaged atomic.Bool
	conns   *connections
	ended   chan struct{} // closed when Raft was shut down, see answer
	endOnce sync.Once

	// Set by Run before up is closed.
	up     chan struct{}
	raft   *raft.Raft
	trans  *raftTransport
	gossip atomic.Pointer[gossip]
	ran    atomic.Bool

	states   stateFeed
	ticks    tickFeed
	lead     atomic.Pointer[leadership]
	load     atomic.Pointer[func() Load]
	stopping atomic.Bool
	request  atomic.Bool                // a tick is asked for
	urges    atomic.Bool                // the next report asks for the tick of AwaitOneTick
	awaitAt  atomic.Int64               // when somebody here waited for ticks last, in nanoseconds since began; 0: nobody has
	busyAt   atomic.Int64               // when the leader was last told of work here or asked for a tick, in nanoseconds since began
	report   chan struct{}              // of capacity 1: report now
	leader   chan struct{}              // of capacity 1: the leader may have changed
	doubt    chan struct{}              // of capacity 1: the stream to the leader broke
	silence  atomic.Pointer[time.Timer] // of watchLeader: put off by each tick and heartbeat of the leader
	followed atomic.Pointer[ids.NodeID] // the leader that this node was attached to last
	shares   atomic.Pointer[appendShares]
	gone     atomic.Pointer[goneLeader] // the last one that was found to be gone
	refused  atomic.Pointer[string]
	own      registration
	made     atomic.Bool            // this process created the cluster
	way      atomic.Pointer[string] // see GivesWay
	repeats  damper                 // of what the leader fails to do, which it tries again at once

	needsChanged atomic.Bool // the leader's own report is due

	applied     *appliedHistory
	surveyed    atomic.Pointer[survey]                  // nil until the first survey has ended
	resurvey    chan struct{}                           // of capacity 1: survey the peers
	conflicting atomic.Pointer[internalv1.HistoryStamp] // the last refused sender, until it is surveyed
	diverged    atomic.Pointer[string]                  // the note of divergedError
	stutter     stutterMeter
	amnesia     amnesia
	expected    atomic.Pointer[expectation] // see SecondCluster

	lagYielded time.Time // see bypassLagging; only the goroutine of duties uses it
}

// New prepares a node's coordinator on its log store: it reads the folder's identity, or makes it. It refuses a
// configuration that can't work.
func New(cfg Config, store *storage.Store, log *slog.Logger) (*Coordinator, error) {
	meta := logMeta{store}
	rs := storage.RaftLog(store)
	return newCoordinator(cfg, meta, raftStores{logs: rs, stable: rs, snapshots: &snapshotStore{meta}}, log)
}

func newCoordinator(cfg Config, meta metaStore, stores raftStores, log *slog.Logger) (*Coordinator, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	id, err := loadIdentity(meta)
	if err != nil {
		return nil, err
	}
	if cfg.Name == "" {
		cfg.Name = "node-" + string(id.node[:min(6, len(id.node))])
	}
	if cfg.Weight == 0 {
		cfg.Weight = 1
	}
	c := &Coordinator{
		cfg: cfg, log: log, meta: meta, stores: stores, id: id, incarnation: randomID()[:16], began: time.Now(),
		assign: ring.AssignGrown, conns: newConnections(cfg.Dial), up: make(chan struct{}), ended: make(chan struct{}),
		fatal: make(chan error, 1), report: make(chan struct{}, 1), leader: make(chan struct{}, 1), doubt: make(chan struct{}, 1),
		resurvey: make(chan struct{}, 1), applied: &appliedHistory{meta: meta, node: string(id.node), grpc: cfg.GRPC},
	}
	if err := checkNotDiverged(meta); err != nil {
		return nil, err
	}
	applied, err := loadHistory(meta)
	if err != nil {
		return nil, err
	}
	c.applied.publish(applied)
	forgetful, err := hasAmnesia(meta)
	if err != nil {
		return nil, err
	}
	c.amnesia.active.Store(forgetful)
	c.stutter.wake = make(chan struct{}, 1)
	c.fsm = newFSM(c.fail)
	c.fsm.record = c.applied.advance
	if c.known, err = loadPeers(meta); err != nil {
		return nil, err
	}
	if err := catalog.ValidateMember(c.self("")); err != nil {
		return nil, err
	}
	return c, nil
}

// fail stops the node with err; the first one counts.
func (c *Coordinator) fail(err error) {
	select {
	case c.fatal <- err:
	default:
	}
}

// self is this node as it registers.
func (c *Coordinator) self(gossip string) *internalv1.Member {
	return &internalv1.Member{
		Id: string(c.id.node), Name: c.cfg.Name, Zone: c.cfg.Zone, Weight: c.cfg.Weight,
		Grpc: c.cfg.GRPC, Gossip: gossip, Http: c.cfg.HTTP, Pg: c.cfg.PG,
	}
}

// Run takes part in the cluster until ctx ends, then leaves in good order: leadership is handed over. An error means
// that the node can't go on: it belongs to another cluster, was removed, its name is taken, or its Raft log holds what
// it can't apply. Run may be called once.
func (c *Coordinator) Run(ctx context.Context) error {
	if c.ran.Swap(true) {
		return fault.New(fault.Internal, "Run was already called")
	}
	defer c.conns.close()
	if err := c.start(); err != nil {
		c.halt(false)
		return err
	}
	loops, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for _, loop := range []func(context.Context){c.states.run, c.ticks.run, c.watchState, c.watchLeader, c.watchLeadership, c.attachLoop, c.memberLoop, c.surveyLoop, c.stutter.run, c.snapshotAfterRaise} {
		wg.Go(func() { loop(loops) })
	}
	close(c.up)
	var err error
	leave := true
	select {
	case <-ctx.Done():
		c.leaving.Store(true)
		c.transfer()
	case err = <-c.fatal:
		leave = false
	}
	if c.damaged.Load() {
		c.endRaft() // who waits for an answer of Raft gets none from a goroutine that stands still
	}
	cancel()
	wg.Wait()
	c.halt(leave)
	return err
}

// Founds tells whether Run makes a new cluster, because the data folder is of none and there is nobody to join. Ask before Run.
func (c *Coordinator) Founds() (bool, error) {
	has, err := raft.HasExistingState(c.stores.logs, c.stores.stable, c.stores.snapshots)
	if err != nil {
		return false, fault.Wrap(fault.Corrupted, err, "reading Raft's state from the log store")
	}
	return !has && c.id.cluster == "" && len(c.cfg.Join) == 0, nil
}

// start brings up Raft and gossip. A folder without data and without peers to join becomes a cluster.
func (c *Coordinator) start() error {
	logger := newRaftLogger(c.log, c.withNames)
	c.trans = trackPipelines(newTransport(&addressedStream{StreamLayer: c.cfg.Stream, self: string(c.id.node)}, c.resolve, logger), c)
	c.trans.heard, c.trans.answered = c.heardLeader, c.heardBy
	founds, err := c.Founds()
	if err != nil {
		return err
	}
	if founds {
		if err := c.bootstrap(logger); err != nil {
			return err
		}
	}
	if err := c.checkTwin(); err != nil { // before others hear of this process
		return err
	}
	meta := &internalv1.GossipMeta{
		ClusterId: c.id.cluster, NodeId: string(c.id.node), Name: c.cfg.Name, Grpc: c.cfg.GRPC,
		Format: cmp.Or(c.cfg.Version, catalog.CurrentVersion), Build: version.Number, StartedUs: c.began.UnixMicro(), Encrypted: new(c.cfg.Encrypted),
	}
	g, err := startGossip(c.cfg.Gossip, c.incarnation, meta, c.log, c.withNames, c.kick)
	if err != nil {
		return err
	}
	c.gossip.Store(g)
	if err := c.needed(); err != nil {
		return err
	}
	if err := c.startRaft(logger); err != nil {
		return err
	}
	lone, err := loneVoter(c.raft, string(c.id.node))
	if err == nil && lone {
		err = standNow(c.raft, &c.cfg) // nobody else can lead
	}
	return err
}

// bootstrap makes the folder the first member of a cluster of its own. The cluster's id is durable before Raft's first
// entry is, so that a crash in between can't leave a cluster that nobody has a name for.
func (c *Coordinator) bootstrap(logger hclog.Logger) error {
	if err := c.id.settle(c.meta, randomID()); err != nil {
		return err
	}
	id := string(c.id.node)
	first := raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: raft.ServerID(id), Address: raft.ServerAddress(id)}}}
	rc := raftConfig(&c.cfg, id, logger)
	if err := raft.BootstrapCluster(rc, c.stores.logs, c.stores.stable, c.stores.snapshots, c.trans, first); err != nil {
		if errors.Is(err, raft.ErrCantBootstrap) {
			return fault.New(fault.Exists, "the data directory is already bootstrapped").WithReason(catalog.ReasonBootstrapped)
		}
		return fault.Wrap(fault.Internal, err, "bootstrapping Raft")
	}
	c.log.Info("created a new cluster", "cluster", c.id.cluster, "partitions", c.cfg.Partitions)
	return nil
}

// transfer gives leadership to another voter, if this node has it and there is one.
func (c *Coordinator) transfer() {
	if c.raft.State() != raft.Leader {
		return
	}
	if lone, err := loneVoter(c.raft, string(c.id.node)); err != nil || lone {
		return
	}
	done := make(chan error, 1)
	go func() { done <- c.answer(c.raft.LeadershipTransfer()) }()
	select {
	case err := <-done:
		if err != nil {
			c.log.Info("leadership could not be handed over; the others will elect a leader", "error", err)
		}
	case <-time.After(transferLimit):
		c.log.Info("leadership could not be handed over in time; the others will elect a leader")
	}
}

// halt stops what start started; any of it may be missing. With leave, peers are told.
func (c *Coordinator) halt(leave bool) {
	if g := c.gossip.Load(); g != nil {
		if leave {
			g.leave()
		}
		g.stop()
	}
	if c.raft != nil {
		stopped := c.endRaft()
		if c.damaged.Load() {
			return // it doesn't stop
		}
		c.trans.closePipelines()
		if err := stopped.Error(); err != nil {
			c.log.Warn("stopping Raft", "error", err)
		}
	}
	if c.trans != nil {
		if err := c.trans.Close(); err != nil {
			c.log.Debug("closing Raft's transport", "error", err)
		}
	}
}

// ID is this node's identity.
func (c *Coordinator) ID() ids.NodeID { return c.id.node }

// Name is this node's name, made from its id when none was given.
func (c *Coordinator) Name() string { return c.cfg.Name }

func (c *Coordinator) running() bool {
	select {
	case <-c.up:
		return true
	default:
		return false
	}
}

// State returns the latest state that this node has applied: never nil, never to be changed, without a cluster id until
// the node has joined one.
func (c *Coordinator) State() *internalv1.ClusterState { return c.fsm.state.Load() }

// OnState calls fn with the current state, before it returns, and then with each newer one, in order and one at a time;
// states that follow each other faster than fn takes them are skipped but for the newest. fn must not block for long,
// and must not propose.
func (c *Coordinator) OnState(fn func(*internalv1.ClusterState)) {
	c.states.subscribe(fn, c.fsm.state.Load)
}

// OnTick calls fn with each tick that reaches this node, in order and one at a time; ticks that come faster than fn
// takes them are skipped but for the newest.
func (c *Coordinator) OnTick(fn func(t ids.Tick, raftIndex uint64)) { c.ticks.subscribe(fn) }

// SetLoad sets what the node reports; fn is called at each report and must return at once.
func (c *Coordinator) SetLoad(fn func() Load) { c.load.Store(&fn) }

// LastTick returns the newest tick that reached this node, and when it did.
func (c *Coordinator) LastTick() (ids.Tick, time.Time) { return c.ticks.last() }

// awaitFor is how long a node says that somebody waits for ticks there after somebody did: who reads and writes in turn is one who waits.
const awaitFor = 200 * time.Millisecond

// AwaitTicks says that somebody reads here what ticks bring, or is about to wait for one: those after an append follow each other fast
// then, and for a moment after. Unless it is the first call in that time it costs next to nothing.
//
// Until then they may have come slowly. So it returns a tick: whoever waits until that is closed sees what was appended before; 0: there is nothing
// to wait for.
func (c *Coordinator) AwaitTicks() (unseen ids.Tick) {
	unseen = c.ticks.unseen(time.Now(), c.cfg.Ticks.Full)
	now := int64(time.Since(c.began))
	if before := c.awaitAt.Swap(now); before != 0 && now-before < int64(awaitFor/2) {
		return unseen // the leader knows
	}
	if l := c.lead.Load(); l != nil {
		l.awaited()
	} else {
		signal(c.report)
	}
	return unseen
}

// AwaitOneTick is AwaitTicks for a caller that needs only the next tick, so later ticks keep their pace. It returns the newest tick, which the next
// one closes. The request can be lost.
func (c *Coordinator) AwaitOneTick() (open ids.Tick) {
	open, _ = c.ticks.last()
	if l := c.lead.Load(); l != nil {
		l.urge()
	} else {
		c.urges.Store(true)
		signal(c.report)
	}
	return open
}

// WantTick asks for a tick that somebody waits for, whether or not anything is appended.
func (c *Coordinator) WantTick() {
	c.AwaitTicks()
	c.RequestTick()
}

// awaited tells whether somebody has waited for ticks just now.
func (c *Coordinator) awaited() bool {
	at := c.awaitAt.Load()
	return at != 0 && int64(time.Since(c.began))-at < int64(awaitFor)
}

// ReportSoon has the leader hear of this node's load before the next tick. That may be a quarter of a second away, and would hold all that
// a burst brings until then: more than views may have room for.
func (c *Coordinator) ReportSoon() {
	if l := c.lead.Load(); l != nil {
		signal(l.beat)
		return
	}
	signal(c.report)
}

// RequestTick asks for a tick soon: a batch came in quiet times. It costs next to nothing while ticks come often.
func (c *Coordinator) RequestTick() {
	if l := c.lead.Load(); l != nil {
		l.wanted()
		return
	}
	// While the leader holds the pace up because of what this node reported just now, the report that follows a tick says
	// the rest.
	now, hold := time.Now(), c.cfg.Ticks.Hold
	if c.ticks.lazily(now, c.cfg.Ticks.Lazy) {
		return
	}
	if !c.ticks.onDemand() && c.ticks.fast(now, hold) && now.Sub(c.began)-time.Duration(c.busyAt.Load()) < hold/2 || c.request.Swap(true) {
		return
	}
	signal(c.report)
}

// Leader returns the name of the leading node, as far as this one knows.
func (c *Coordinator) Leader() (name string, ok bool) {
	id, ok := c.leaderID()
	if !ok {
		return "", false
	}
	if _, m := catalog.FindMember(c.State(), string(id)); m != nil {
		return m.Name, true
	}
	if id == c.id.node {
		return c.cfg.Name, true
	}
	return string(id), true
}

// Term returns Raft's term, and the node that leads in it; empty: as far as this one knows nobody does.
func (c *Coordinator) Term() (term uint64, leader ids.NodeID) {
	if leader, ok := c.leaderID(); ok {
		return c.raft.CurrentTerm(), leader
	}
	return 0, ""
}

func (c *Coordinator) leaderID() (ids.NodeID, bool) {
	if !c.running() {
		return "", false
	}
	_, id := c.raft.LeaderWithID()
	return ids.NodeID(id), id != ""
}

// elected tells whether Raft has made this node the leader, though it may not have taken that up yet.
func (c *Coordinator) elected() bool { return c.running() && c.raft.State() == raft.Leader }

// IsLeader tells whether this node leads.
func (c *Coordinator) IsLeader() bool { return c.lead.Load() != nil }

// Ready tells whether the node can serve, and why not.
func (c *Coordinator) Ready() (ready bool, reason string) { return c.ready(false) }

// CompleteStart reports whether a node that has caught up with the cluster's state can begin to serve. Unlike Ready, it accepts a node that is
// draining, or whose drain has ended since it registered. After it has returned true, a drain of this node lasts until its next start.
func (c *Coordinator) CompleteStart() bool {
	if ok, _ := c.ready(true); !ok || !c.own.mu.TryLock() {
		return false
	}
	defer c.own.mu.Unlock()
	c.own.done = c.own.done || c.registered()
	return c.own.done
}

func (c *Coordinator) ready(mayDrain bool) (ready bool, reason string) {
	st := c.State()
	_, m := catalog.FindMember(st, string(c.id.node))
	_, _, noQuorum := c.NoQuorum()
	switch {
	case !c.running():
		return false, "starting"
	case c.diverged.Load() != nil:
		return false, divergedError(*c.diverged.Load()).Error()
	case noQuorum != "":
		return false, noQuorum + c.nobody()
	case st.ClusterId == "" && len(c.cfg.Join) > 0 && c.refused.Load() != nil:
		return false, *c.refused.Load()
	case st.ClusterId == "":
		return false, "waiting for the cluster's state" + c.nobody()
	case m == nil || m.Grpc != c.cfg.GRPC || m.State == joining || m.State == dead:
		return false, "waiting to be registered with the cluster's leader"
	case m.State != alive && !(mayDrain && (m.State == draining || m.State == drained)):
		return false, "this node is " + catalog.StateName(m.State)
	case c.stopping.Load():
		return false, "this node is stopping"
	}
	if _, ok := c.leaderID(); !ok {
		return false, "no leader is known" + c.nobody()
	}
	if t, at := c.ticks.last(); t == 0 || time.Since(at) > readyTickAge {
		return false, "no recent tick has been received from the leader"
	}
	return true, ""
}

// nobody adds to a reason that no other node is in sight, and where they are looked for; empty: one is, or there are none.
func (c *Coordinator) nobody() string {
	if !c.HasPeers() || len(c.gossip.Load().inCluster()) > 0 {
		return ""
	}
	return "; no other node is reachable at " + strings.Join(c.gossipAddresses(), ", ") + ": start those nodes, or, if their addresses have changed, restart this node with --join and the gossip address of one of them"
}

// HasPeers tells whether this node's cluster had other nodes when its data folder was used last.
func (c *Coordinator) HasPeers() bool { return len(c.known) > 0 }

// Address returns the current gRPC address of a member: as it gossips, else as it registered.
func (c *Coordinator) Address(id ids.NodeID) (string, bool) {
	if id == c.id.node {
		return c.cfg.GRPC, true
	}
	return c.resolve(string(id))
}

func (c *Coordinator) resolve(id string) (string, bool) {
	if id == string(c.id.node) {
		return c.cfg.GRPC, true
	}
	if g := c.gossip.Load(); g != nil {
		if m, ok := g.find(ids.NodeID(id)); ok {
			return m.Grpc, true
		}
	}
	if _, m := catalog.FindMember(c.fsm.state.Load(), id); m != nil && m.State != removed {
		return m.Grpc, true
	}
	return "", false
}

// PrepareStop moves this node's primaries to other in-sync members, takes it out of the in-sync sets where enough
// others are left, and hands leadership over if this node has it, so that stopping it then is no failure for anyone. It
// returns when that is done, when nobody is left to take them, or with ctx. Unavailable: there is no leader, and none was
// elected within the time that takes. The node still serves its peers meanwhile: the next leader talks to this node too.
func (c *Coordinator) PrepareStop(ctx context.Context) error {
	c.stopping.Store(true)
	if !c.running() || c.diverged.Load() != nil {
		return nil
	}
	err := c.giveAway(ctx)
	c.transfer()
	return err
}

// giveAway waits until the leader has taken this node's partitions off it.
func (c *Coordinator) giveAway(ctx context.Context) error {
	signal(c.report)
	c.kick()
	look := time.NewTicker(retryStep) // gossip tells of others that leave too
	defer look.Stop()
	led := time.Now()
	for {
		st, moved := c.fsm.watch()
		if !c.canLeave(st) {
			return nil
		}
		if _, ok := c.leaderID(); ok {
			led = time.Now()
		} else if time.Since(led) > c.cfg.Raft.Heartbeat+c.cfg.Raft.Election {
			return noLeader()
		}
		select {
		case <-moved:
		case <-look.C:
		case <-ctx.Done():
			return ctxError(ctx, "handing this node's partitions over to other nodes")
		}
	}
}

// canLeave tells whether there is a partition that this node can still be relieved of: another in-sync member is there
// to take it.
func (c *Coordinator) canLeave(st *internalv1.ClusterState) bool {
	self, g := string(c.id.node), c.gossip.Load()
	there := map[string]bool{}
	for _, m := range st.Members {
		_, ok := g.find(ids.NodeID(m.Id))
		there[m.Id] = ok && m.Id != self && m.State == alive
	}
	return slices.ContainsFunc(st.Partitions, func(p *internalv1.PartitionConfig) bool {
		if !slices.Contains(p.InSync, self) || !slices.ContainsFunc(p.InSync, func(id string) bool { return there[id] }) {
			return false
		}
		return p.Primary == self || len(p.InSync)-1 >= catalog.MinInSync(st.Replicas, len(p.Replicas))
	})
}

// watchState passes each new state on.
func (c *Coordinator) watchState(ctx context.Context) {
	var index uint64
	peers, address := c.known, ""
	for {
		st, moved := c.fsm.watch()
		if st.Index != index {
			index = st.Index
			c.states.offer(st)
			c.gossip.Load().tell(st.Generation)
			peers, address = c.keepPeers(st, peers), c.keepAddress(st, address)
			if l := c.lead.Load(); l != nil {
				signal(l.hurry)
				signal(l.kick)
				c.WantTick() // whoever changed it waits for a tick that comes with it
			} else {
				signal(c.report) // the leader waits for it to be known here
			}
			if _, m := catalog.FindMember(st, string(c.id.node)); m != nil && m.State == removed {
				c.fail(fault.New(fault.Conflict, "this node, %q (%s), was removed from the cluster; to join again, start it with an empty data directory",
					m.Name, m.Id).WithReason(catalog.ReasonMemberRemoved))
			}
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return
		}
	}
}

// keepPeers stores where the others are when that has changed.
func (c *Coordinator) keepPeers(st *internalv1.ClusterState, had []string) []string {
	var now []string
	for _, m := range st.Members {
		if m.Id != string(c.id.node) && m.State != removed && m.Gossip != "" && len(now) < maxJoin {
			now = append(now, m.Gossip)
		}
	}
	if slices.Equal(now, had) {
		return had
	}
	if err := savePeers(c.meta, now); err != nil {
		c.log.Warn("the list of peers could not be stored", "error", err)
		return had
	}
	return now
}

// kick makes the leader, if it is this node, look at once at what there is to do.
func (c *Coordinator) kick() {
	if l := c.lead.Load(); l != nil {
		signal(l.kick)
	}
}

// signal wakes the receiver of a channel of capacity 1; a signal that it hasn't taken yet is enough.
func signal(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// ctxError is the error of something that ctx ended.
func ctxError(ctx context.Context, format string, args ...any) error {
	kind := fault.Canceled
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		kind = fault.Deadline
	}
	return fault.Wrap(kind, context.Cause(ctx), "%s", fmt.Sprintf(format, args...))
}
