package coordinator

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// leadership is what a node has and does for as long as it leads. It is thrown away with it: a leader begins with what
// the state says and learns the rest from reports.
type leadership struct {
	c    *Coordinator
	term uint64
	ctx  context.Context // ends with it
	wg   sync.WaitGroup

	kick  chan struct{} // of capacity 1: there may be something to do
	beat  chan struct{} // of capacity 1: a tick may be due
	room  chan struct{} // of capacity 1: the ceiling of ticks is to be raised
	hurry chan struct{} // of capacity 1: followers should learn of the last commit now
	own   chan struct{} // of capacity 1: this node's own report is due

	lanes, temporary catalog.Subset[*internalv1.StreamDef]

	mu      sync.Mutex
	clock   steadyClock
	oracle  *oracle
	tracker *tracker
	streams map[ids.NodeID]*attached
	loads   map[ids.NodeID]nodeLoad
	newest  tickMark
	looked  time.Time // when the duties were last looked after
	silent  bool      // some member was then
	yielded time.Time // see yield
	rates   copyRates
	ticked  *internalv1.ClusterState // as of the last tick

	planner    planner    // used by the goroutine of duties only, but for moves
	heartbeats heartbeats // used by that of ticks only
	logChecks  logChecks
}

// nodeLoad is what the pace follows, of one node.
type nodeLoad struct {
	workload
	at    time.Time
	count uint64 // appends
	bytes byteRate
	skew  int64 // its wall clock less the leadership's, microseconds

	appended map[uint64]uint64 // bytes a second, by role
}

// attached is one node's stream. Of ticks only the newest waits to be sent.
type attached struct {
	cancel context.CancelFunc
	wake   chan struct{} // of capacity 1
}

// watchLeadership takes leadership up and lays it down as Raft says.
func (c *Coordinator) watchLeadership(ctx context.Context) {
	ch := c.raft.LeaderCh()
	stop := func() {}
	defer func() { stop() }()
	for {
		select {
		case leads := <-ch:
			// Also when it leads: leadership was lost and won again before anyone looked, and the term is another.
			stop()
			stop = func() {}
			if leads {
				stop = c.reign(ctx)
			}
			signal(c.leader)
		case <-ctx.Done():
			return
		}
	}
}

// reign begins to lead; the function that it returns ends that and waits for it.
func (c *Coordinator) reign(ctx context.Context) func() {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		c.rule(ctx)
	}()
	return func() {
		cancel()
		<-done
	}
}

// rule leads until ctx ends.
func (c *Coordinator) rule(ctx context.Context) {
	before, lastContact := c.formerLeader()
	// Everything that former leaders committed is applied before the first decision.
	if err := c.answer(c.raft.Barrier(0)); err != nil {
		return
	}
	if err := c.firstCommand(ctx); err != nil {
		c.log.Warn("this node could not assume leadership", "error", err)
		if ctx.Err() == nil {
			c.fail(err)
		}
		return
	}
	now := time.Now()
	newest, heard := c.ticks.last()
	l := &leadership{
		c: c, term: c.raft.CurrentTerm(), ctx: ctx,
		kick: make(chan struct{}, 1), beat: make(chan struct{}, 1), room: make(chan struct{}, 1), hurry: make(chan struct{}, 1),
		own:     make(chan struct{}, 1),
		clock:   startClock(now, newest, heard),
		oracle:  newOracle(c.cfg.Ticks, ids.Tick(c.State().TickCeiling), now),
		tracker: newTracker(c.cfg.Detection, now, c.began),
		streams: map[ids.NodeID]*attached{}, loads: map[ids.NodeID]nodeLoad{}, rates: copyRates{},
	}
	l.planner, l.heartbeats.every = newPlanner(c.cfg.Moves, c.assign), c.cfg.Raft.Rest
	l.planner.logVerified = l.logVerified
	if before != "" && before != c.id.node {
		l.tracker.known(before, lastContact)
		if c.foundGone(ctx, before, now) {
			l.tracker.gone(before, now)
			c.log.Warn("a node is down", "node", l.name(string(before)), "id", before)
		}
	}
	c.lead.Store(l)
	c.log.Info("this node is now the cluster's leader", "term", l.term)
	signal(c.leader)
	for _, loop := range []func(){l.tickLoop, l.reportLoop, l.reserveLoop, l.dutyLoop, l.hurryLoop} {
		l.wg.Go(loop)
	}
	<-ctx.Done()
	c.lead.Store(nil)
	l.wg.Wait()
	l.paceRaft(time.Now(), false)
	c.log.Info("this node is no longer the cluster's leader; millrace cluster status shows the leader and any missing nodes", "term", l.term)
}

// formerLeader is whom this node followed until now, and when it last heard of it.
func (c *Coordinator) formerLeader() (ids.NodeID, time.Time) {
	if f := c.followed.Load(); f != nil {
		_, at := c.ticks.last()
		return *f, at
	}
	return "", time.Time{}
}

// firstCommand makes the cluster when Raft has just been bootstrapped, and leaps when a majority was forced.
func (c *Coordinator) firstCommand(ctx context.Context) error {
	stamp := func(cmd *internalv1.Command) *internalv1.Command {
		cmd.Version, cmd.TimeUs = min(catalog.CommandVersion(c.State(), cmd), c.advertisedVersion()), uint64(time.Now().Add(c.cfg.WallOffset).UnixMicro())
		return cmd
	}
	if c.State().ClusterId != "" {
		if err := c.checkUpgradePath(); err != nil {
			return err
		}
		if err := c.afterForcedMajority(ctx, stamp); err != nil {
			return err
		}
		if err := c.afterRestore(ctx, stamp); err != nil {
			return err
		}
		// All running nodes support the previous release's features, and statements use them without a check.
		if err := c.raiseVersionTo(ctx, catalog.PreviousVersion); err != nil {
			return err
		}
		// A single node is upgraded before it serves its first statement. After a failure, the duty loop tries again.
		if err := c.raiseVersion(ctx); err != nil {
			c.log.Info("could not raise the cluster version; retrying", "error", err)
		}
		return nil
	}
	cmd := &internalv1.Command{Op: &internalv1.Command_Bootstrap{Bootstrap: &internalv1.Bootstrap{
		ClusterId: c.id.cluster, PartitionCount: uint32(c.cfg.Partitions), Replicas: uint32(c.cfg.Replicas),
		Member: c.self(c.gossip.Load().addr), Access: c.cfg.Access, AddsPartitions: c.cfg.AddsPartitions,
	}}}
	_, err := c.commit(ctx, stamp(cmd))
	c.made.Store(err == nil)
	return err
}

// propose stamps a command and commits it.
func (l *leadership) propose(ctx context.Context, cmd *internalv1.Command) (*internalv1.CommandResult, error) {
	if r, ok := cmd.Op.(*internalv1.Command_RegisterMember); ok {
		if err := l.checkRegistration(ctx, r.RegisterMember); err != nil {
			return nil, err
		}
	}
	if s, ok := cmd.Op.(*internalv1.Command_SetPartition); ok {
		if err := l.checkJoins(s.SetPartition.Changes); err != nil {
			return nil, err
		}
		if err := l.replaceDamaged(s.SetPartition.Changes); err != nil {
			return nil, err
		}
	}
	if err := l.c.checkFeatures(cmd); err != nil {
		return nil, err
	}
	if grow := cmd.GetGrowCluster(); grow != nil {
		cmd = l.placeGrowth(cmd, grow.Partitions)
	}
	if catalog.SeparatesTicks(cmd) {
		return l.commitBetweenTicks(cmd)
	}
	return l.stampAndCommit(ctx, cmd)
}

func (l *leadership) stampAndCommit(ctx context.Context, cmd *internalv1.Command) (*internalv1.CommandResult, error) {
	at, tick := l.time()
	stamped := &internalv1.Command{Version: catalog.CommandVersion(l.c.State(), cmd), TimeUs: at, Tick: uint64(tick), By: cmd.By, Origin: cmd.Origin, ForJob: cmd.ForJob, Withhold: cmd.Withhold, Op: cmd.Op}
	if err := l.tryOut(stamped); err != nil {
		return nil, err
	}
	return l.c.commit(ctx, stamped)
}

// issued is the highest tick that was issued, or may have been by a former leader.
func (l *leadership) issued() ids.Tick {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.oracle.last
}

// time is when a command is proposed: by the nodes' clocks, as ticks are, since silences end and changes are dated by it.
func (l *leadership) time() (us uint64, tick ids.Tick) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.wall(time.Now()), l.oracle.last
}

// checkJoins keeps out of the in-sync sets who is known to be down or about to stop, hasn't been heard by this leader
// yet, or falters: commits would wait for it. The primary asks again when it is there.
func (l *leadership) checkJoins(changes []*internalv1.PartitionChange) error {
	st, now := l.c.State(), time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, ch := range changes {
		if ch.Config == nil || int(ch.Config.Id) >= len(st.Partitions) {
			continue // the applier says so
		}
		l.tracker.noteRemovals(st.Partitions[ch.Config.Id], ch, now)
		for _, id := range ch.Config.InSync {
			if slices.Contains(st.Partitions[ch.Config.Id].InSync, id) {
				continue
			}
			life := l.tracker.life(ids.NodeID(id))
			here := !life.down && !life.stopping && !life.broken && life.report != nil
			if id == string(l.c.id.node) {
				here = !l.c.stopping.Load()
			}
			if !here {
				return fault.New(fault.Conflict, "partition %d: node %s is unavailable, so it cannot join the in-sync set", ch.Config.Id, catalog.OneLine(id)).
					WithReason(catalog.ReasonNotInSync).WithRetryAfter(retryStep)
			}
			if life.bypassed() && l.tracker.mayBypass(st, st.Partitions[ch.Config.Id], id) {
				return fault.New(fault.Conflict, "partition %d: %s is slow, and must keep up for a while before it rejoins the in-sync set", ch.Config.Id, l.name(id)).
					WithReason(catalog.ReasonNotInSync).WithRetryAfter(retryStep)
			}
			if life.quarantined(now) && l.tracker.hasQuorum(st, st.Partitions[ch.Config.Id]) {
				return fault.New(fault.Conflict, "partition %d: %s has been unstable, and must be stable for a while before it rejoins the in-sync set", ch.Config.Id, l.name(id)).
					WithReason(catalog.ReasonNotInSync).WithRetryAfter(retryStep)
			}
		}
	}
	return nil
}

// hurryLoop tells the followers of a commit that a node acts upon. Raft's leader tells them which entries are committed
// only with the next message, up to twice the commit timeout later, and ticks that carry the new index would wait for
// that; an empty entry makes the next message come now.
func (l *leadership) hurryLoop() {
	for {
		select {
		case <-l.hurry:
		case <-l.ctx.Done():
			return
		}
		if len(l.c.State().Members) < 2 {
			continue
		}
		if err := l.c.answer(l.c.raft.Barrier(proposeLimit)); err != nil {
			continue // not the leader any more: ctx ends
		}
	}
}

// serve runs a node's stream: reports come in, the newest tick goes out.
func (l *leadership) serve(stream grpc.BidiStreamingServer[internalv1.NodeReport, internalv1.TickNotice], first *internalv1.NodeReport) error {
	id := ids.NodeID(first.Node)
	if _, m := catalog.FindMember(l.c.State(), first.Node); m == nil {
		return fault.New(fault.NotFound, "member %s is not registered", catalog.OneLine(first.Node)).WithReason(catalog.ReasonUnknownMember)
	} else if m.State == removed {
		return fault.New(fault.Conflict, "node %q (%s) was removed from the cluster; to join again, start it with an empty data directory", m.Name, m.Id).
			WithReason(catalog.ReasonMemberRemoved)
	}
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	a := &attached{cancel: cancel, wake: make(chan struct{}, 1)}
	l.attach(id, a)
	defer l.detach(id, a)
	l.take(id, first)
	// It ends with the stream, which this handler's return ends.
	go func() {
		defer cancel()
		for {
			r, err := stream.Recv()
			if err != nil {
				return
			}
			l.take(id, r)
		}
	}()
	for {
		select {
		case <-a.wake:
			l.mu.Lock()
			m := l.newest
			shares := l.shares(id, l.c.State().Access.GetRoles())
			l.mu.Unlock()
			if m.tick == 0 {
				continue
			}
			if err := stream.Send(&internalv1.TickNotice{Tick: uint64(m.tick), RaftIndex: m.index, Term: m.term, AppendShares: shares, Lazy: m.lazy, OnDemand: m.onDemand}); err != nil {
				return err
			}
		case <-ctx.Done():
			return fault.New(fault.Unavailable, "the stream of %s ended", id)
		case <-l.ctx.Done():
			return fault.New(fault.NotPrimary, "this node is no longer the cluster's leader").WithReason(ReasonNotLeader)
		}
	}
}

// attach takes a node's stream; a newer one replaces the one before.
func (l *leadership) attach(id ids.NodeID, a *attached) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if old := l.streams[id]; old != nil {
		old.cancel()
	}
	l.streams[id] = a
	signal(a.wake)
	signal(l.hurry) // it may have started just now, and doesn't know yet what of its log is committed
}

func (l *leadership) detach(id ids.NodeID, a *attached) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.streams[id] != a {
		return
	}
	delete(l.streams, id)
	delete(l.loads, id)
	l.tracker.streamEnded(id)
	signal(l.kick)
}

// take takes a node's report.
func (l *leadership) take(id ids.NodeID, r *internalv1.NodeReport) {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	wasUp, stopping := l.tracker.up(id), l.tracker.life(id).stopping
	awaited := l.planner.awaitsReport && !proto.Equal(l.tracker.life(id).report.GetNeeds(), r.Needs)
	l.tracker.reportedBy(id, r, now)
	l.rates.note(r.Progress, now)
	if !wasUp || stopping != r.Stopping || awaited {
		signal(l.kick)
	}
	before, known := l.loads[id]
	bytes := before.bytes.next(r.AppendBytes, now, &l.c.cfg.Ticks)
	l.loads[id] = nodeLoad{
		workload: workload{
			lively: r.Waiting, asks: r.Asks, busy: l.busy(r), commit: time.Duration(r.CommitUs) * time.Microsecond, rate: bytes.perSecond,
		},
		at: now, count: r.Appends, bytes: bytes, skew: smoothSkew(before.skew, int64(r.WallUs)-l.clock.at(now), known),
		appended: r.Appended,
	}
	if r.RequestTick || r.PendingAppends > 0 || known && r.Appends != before.count {
		l.active(now)
	}
	if r.RequestTick && l.oracle.ask() {
		signal(l.beat)
	}
	if r.RequestTick && !r.Asks && l.oracle.urge() { // a statement is blocked
		signal(l.beat)
	}
	all := workload{asks: true}
	for _, n := range l.loads {
		all.lively, all.asks = all.lively || n.lively, all.asks && n.asks
		all.busy, all.commit, all.rate = max(all.busy, n.busy), max(all.commit, n.commit), max(all.rate, n.rate)
	}
	was, lazy := l.oracle.work, l.oracle.lazy(now)
	l.oracle.work = all
	if all.lively && !was.lively || was.asks && !all.asks || lazy && all.rate > 2*was.rate {
		signal(l.beat) // the next tick may be due
	}
}

// goesOn tells whether other systems get what becomes of records: by a sink, or as the log of a view's changes that Kafka's clients read.
func (l *leadership) goesOn(st *internalv1.ClusterState) bool {
	lanes := l.lanes.Of(st.Streams, func(s *internalv1.StreamDef) bool { return s.Stream.GetTopic().GetLaneOf() != 0 })
	return slices.ContainsFunc(st.Sinks, func(s *internalv1.SinkDef) bool { return !s.Connector.GetPaused() }) ||
		slices.ContainsFunc(lanes, func(s *internalv1.StreamDef) bool { return catalog.ViewByID(st, s.Stream.Topic.LaneOf) != nil })
}

// byteRate measures how much a node is appended, from a count that only grows while its process lives.
type byteRate struct {
	total     uint64
	at        time.Time
	perSecond float64
}

// rateOver is over how long that is measured at least.
const rateOver = 20 * time.Millisecond

// next applies a report. A rate is measured over the bytes or the time of a lazy tick, because a short interval that happens to contain one
// batch would overstate it. The pace follows the highest rate of all nodes, so that error would grow with their number.
func (b byteRate) next(total uint64, now time.Time, cfg *TickConfig) byteRate {
	took := now.Sub(b.at)
	switch {
	case b.at.IsZero() || total < b.total:
		return byteRate{total: total, at: now}
	case took < rateOver, took < cfg.Lazy && total-b.total < cfg.LazyBytes:
		return b
	}
	return byteRate{total, now, float64(total-b.total) / took.Seconds()}
}

func (l *leadership) busy(r *internalv1.NodeReport) float64 {
	cfg := l.c.cfg.Ticks
	return max(float64(r.PendingBytes)/float64(cfg.FullPending), float64(r.TicksBehind)/float64(cfg.FullBehind))
}

// active speeds the ticks up; l.mu is held.
func (l *leadership) active(now time.Time) {
	quiet := !l.oracle.active(now)
	l.oracle.activity(now)
	if quiet {
		signal(l.beat)
	}
}

// awaited is AwaitTicks on the leading node, whose next report says it too.
func (l *leadership) awaited() {
	l.mu.Lock()
	defer l.mu.Unlock()
	own := l.loads[l.c.id.node]
	own.lively, own.asks = true, false
	l.loads[l.c.id.node] = own
	l.oracle.work.lively, l.oracle.work.asks = true, false
	signal(l.beat)
}

// wanted is RequestTick on the leading node.
func (l *leadership) wanted() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.active(time.Now())
	if l.oracle.ask() {
		signal(l.beat)
	}
}

// urge is AwaitOneTick on the leading node.
func (l *leadership) urge() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.oracle.urge() {
		signal(l.beat)
	}
}

// skewFloor is below what a difference between clocks is taken for the delay of messages, in microseconds.
const skewFloor = 20_000

const skewStep = 1_000_000 // microseconds

// steadyClock begins where ticks have come when the node begins to lead, and then goes on whatever its own clock does: what
// the nodes' clocks are compared with must not step.
type steadyClock struct {
	began time.Time
	wall  int64 // then, microseconds
	alone bool  // no tick was heard before: there is nothing but this node's clock
}

// clockGrace is how long a new leader waits for the others' clocks before it follows its own, which may be wrong.
const clockGrace = 2 * time.Second

// startClock begins at the newest tick that was heard, at; 0: none was.
func startClock(now time.Time, newest ids.Tick, at time.Time) steadyClock {
	if newest == 0 {
		return steadyClock{now, now.UnixMicro(), true}
	}
	return steadyClock{now, int64(newest) + now.Sub(at).Microseconds(), false}
}

// young tells that the others may not have told their clocks yet.
func (c steadyClock) young(now time.Time) bool { return !c.alone && now.Sub(c.began) < clockGrace }

// at is the clock's time, in microseconds since the epoch.
func (c steadyClock) at(now time.Time) int64 { return c.wall + now.Sub(c.began).Microseconds() }

// smoothSkew estimates how far a node's clock is ahead of the steady one, in microseconds. A report on its way makes a clock
// look behind, never ahead: a higher measure is taken at once, a lower one little by little; but no report takes as long as
// skewStep, so that a clock which was set right counts as right at once.
func smoothSkew(estimate, measured int64, known bool) int64 {
	if !known || measured >= estimate || estimate-measured > skewStep {
		return measured
	}
	return estimate - max((estimate-measured)/32, 1)
}

// wall is the time that ticks follow, in microseconds since the epoch: the median of the nodes' clocks when at least
// three tell theirs, so that one which is wrong or steps, the leader's own included, doesn't matter. l.mu is held.
func (l *leadership) wall(now time.Time) uint64 {
	if clock := l.c.cfg.Ticks.Clock; clock != nil {
		return uint64(clock().UnixMicro())
	}
	steady := l.clock.at(now)
	own := now.Add(l.c.cfg.WallOffset).UnixMicro() - steady
	skews := make([]int64, 0, 8)
	skews = append(skews, own)
	for id, n := range l.loads {
		if id != l.c.id.node && now.Sub(n.at) < time.Second {
			skews = append(skews, n.skew)
		}
	}
	if len(skews) < 3 && l.clock.young(now) {
		return uint64(max(steady, 1))
	}
	if len(skews) < 3 {
		return uint64(max(steady+own, 1))
	}
	slices.Sort(skews)
	if s := skews[len(skews)/2]; s-own > skewFloor || own-s > skewFloor {
		own = s
	}
	return uint64(max(steady+own, 1))
}
