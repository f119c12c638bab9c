package replica

import (
	"cmp"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/invariants"
	"github.com/millrace/millrace/partition/logformat"
)

// primaryState is what a replica knows while it is the primary.
type primaryState struct {
	peers     []*Peer
	start     logformat.LSN // the first LSN of the term
	since     ids.Epoch     // it has led since this one began, without a break
	timed     timedEntry
	writeTook time.Duration // see timeWrite

	// established: every in-sync member has been heard in this term, and has the log as it was when this node took
	// over. Until then nothing is committed and no tick closes: an older primary may still hold entries that some
	// member would bring back.
	established bool
	stalled     bool // an in-sync member hasn't answered in time
	superseded  bool // a member knows of a newer epoch
	copying     int  // peers in modeCopying

	newest       ids.Tick      // that the host has given
	together     logformat.LSN // the last batch that is there if others are in other partitions; see AppendTogether
	open, closed ids.Tick
	hasClosed    bool
	closing      []pendingClose
	data         []unclosed // committed and not yet told with a Closing; rising ticks

	own     []*ownTransaction // that haven't ended
	crowded bool              // one of them waits for a commit: see takesMarkers
	changes map[ids.StreamID]*changes
	blocked []*Request // behind transactions: see mustWait

	widenedAt   uint64                  // the catalog's, when widenedTick arrived
	widenedTick ids.Tick                // the first tick that was issued at or after that index
	adopted     map[ids.StreamID]uint64 // by table, the widening whose rows this partition has copied completely

	definedAt    uint64                    // the Raft index up to which definedTicks is complete
	definedTicks map[ids.StreamID]ids.Tick // by table, a tick that has its current definition

	held          []*Request
	hushed        ids.StreamID  // appends to it wait: see PauseAppends; 0: none
	hushedUntil   time.Duration // at most
	handoverAsked time.Duration // when; 0: not
	startsVersion uint64        // counts changes of the streams' starts
	probes        uint64        // numbers them
	verdicts      []verdict
	barrier       uint64 // the probe that the last of them waits for
}

// pendingClose is a tick that closes once everything up to end is committed.
type pendingClose struct {
	tick ids.Tick
	end  logformat.LSN
}

// lead makes the replica the primary of the configuration. again: it was the primary of the epoch before.
func (r *Replica) lead(now time.Duration, again bool) {
	old := r.primary.peers
	if !again {
		r.stepDown(r.MovedError())
		r.primary = primaryState{probes: r.primary.probes, since: ids.Epoch(r.cfg.Epoch)}
		for _, st := range r.streams {
			if st.start > 0 {
				r.primary.startsVersion = 1 // the others may not know it
			}
		}
		old = nil
		r.startup.from = cmp.Or(r.startup.from, r.end+1)
	}
	r.role, r.leader = RolePrimary, ""
	if ids.Epoch(r.cfg.Epoch) > r.hard.Term.Epoch {
		r.hard.Joining = nil
	}
	if t := (logformat.Term{Epoch: ids.Epoch(r.cfg.Epoch), Boot: r.boot}); invariants.Enabled && t.Less(r.hard.Term) {
		invariants.Failed("partition %d: became primary in term %v after term %v", r.id, t, r.hard.Term)
	}
	r.hard.Term = logformat.Term{Epoch: ids.Epoch(r.cfg.Epoch), Boot: r.boot}
	r.hard.Forced = max(r.hard.Forced, ids.Epoch(r.cfg.ForcedEpoch))
	r.termOp = r.write(r.stateMut())
	ps := &r.primary
	ps.start, ps.handoverAsked, ps.peers, ps.copying, ps.superseded = r.end+1, 0, nil, 0, false
	for _, id := range r.cfg.Replicas {
		node := ids.NodeID(id)
		if node == r.self {
			continue
		}
		p := &Peer{node: node, r: r, next: r.end + 1, waitSince: now}
		if i := slices.IndexFunc(old, func(q *Peer) bool { return q.node == node }); i >= 0 {
			// Its disk has what it acknowledged, whichever the epoch. Whether it takes this one is still to be asked.
			q := old[i]
			p.match, p.next, p.confirmed, p.heard, p.lost = q.match, q.match+1, q.confirmed, q.heard, false
			p.ackPos, p.sentPos = q.ackPos, q.ackPos
			if p.rejoinAt = q.rejoinAt; q.inSync {
				p.rejoinAt = now + rejoinPause // when it is still in sync that means nothing
			}
			if !q.confirmed {
				p.next = r.end + 1
			}
			if q.mode != modeDown {
				r.startProbe(p)
			}
		}
		p.inSync = slices.Contains(r.cfg.InSync, id)
		p.joining = !p.inSync && slices.Contains(r.hard.Joining, node)
		p.joinDoubt = p.joining
		ps.peers = append(ps.peers, p)
	}
	if !again {
		r.seedData()
		r.inherit(now)
	}
	r.trimTail()
	r.maybeCommit(now)
	r.handoverChanged(now)
}

// stepDown ends what a primary had under way. Whether the appends that wait will be committed is unknown here; a
// producer that sends them again with the same sequence numbers gets them in once.
func (r *Replica) stepDown(err error) {
	unknown := fault.Wrap(fault.KindOf(err), err, "it is unknown whether the batch was appended").
		WithReason("OUTCOME_UNKNOWN").WithRetryAfter(10 * time.Millisecond)
	for lsn := r.commit + 1; lsn <= r.end; lsn++ {
		if e := r.tail.at(lsn); e != nil {
			r.refuseWaiters(e, unknown)
			r.free(e)
		}
	}
	r.refuseHeld(err)
	for _, st := range r.streams {
		r.forget(st)
	}
	r.primary = primaryState{probes: r.primary.probes}
	for _, all := range r.watchers {
		r.wake(all)
	}
}

func (r *Replica) refuseWaiters(e *entry, err error) {
	for _, w := range e.waiters {
		r.fx.Done = append(r.fx.Done, Completion{Done: w.done, Err: err, At: e.at})
	}
	e.waiters, e.first = nil, [1]waiter{}
}

// refuse ends an append that got no entry.
func (r *Replica) refuse(q *Request, err error) {
	if comesAgain(err) {
		r.NoteRejected(q.Stream, &q.Header, q.ArrivalMicros)
	}
	r.fx.Done = append(r.fx.Done, Completion{Done: q.Done, Err: err})
	r.fx.Freed += int64(len(q.Payload))
}

// rejoinPause is how long a member that was taken out of the in-sync set stays out of it. It may be about to stop: commits
// would wait for one that was proposed again at once. One that comes back has connected anew.
const rejoinPause = 2 * time.Second

// retryPause is how long the coordinator isn't asked the same again.
const retryPause = 200 * time.Millisecond

// CallReturned delivers the coordinator's response to a Call.
func (r *Replica) CallReturned(now time.Duration, c Call, err error) {
	if r.role != RolePrimary || c.Epoch != r.Epoch() {
		return
	}
	if c.Kind == CallHandover {
		if err != nil {
			r.primary.handoverAsked = 0
		}
		return
	}
	p := r.peer(c.Node)
	if p == nil {
		return
	}
	p.asking, p.askedAt = false, now
	if c.Kind != CallAdd || err == nil || !p.joining {
		return
	}
	switch fault.KindOf(err) {
	case fault.Conflict, fault.NotFound, fault.Invalid, fault.Unsupported:
		if !p.joinDoubt {
			p.joining = false
			r.hard.Joining = slices.DeleteFunc(slices.Clone(r.hard.Joining), func(n ids.NodeID) bool { return n == p.node })
			r.write(r.stateMut())
			r.maybeCommit(now)
		}
	default:
		p.joinDoubt = true // whatever a later call is told: only the next epoch settles it
	}
}

// maybeCommit moves the commit LSN to what every in-sync member has on disk.
func (r *Replica) maybeCommit(now time.Duration) {
	if r.role != RolePrimary || r.opDone < r.termOp {
		return
	}
	to := r.durable
	for _, p := range r.primary.peers {
		if !p.counts() {
			continue
		}
		if !p.confirmed {
			return
		}
		to = min(to, p.match)
	}
	r.primary.established = true
	waited := !r.startup.passed
	r.startup.passed = true
	r.advance(now, to)
	for _, p := range r.primary.peers {
		if p.watched {
			r.announceCommit(p)
		}
	}
	r.judge(now)
	if r.primary.crowded || waited {
		r.moveOn(now)
	}
	r.closeTicks()
	r.maybeHandOver(now)
}

// Elapse handles timeouts. The driver calls it periodically while NeedsTime is true.
func (r *Replica) Elapse(now time.Duration) {
	if r.askOut() && (r.outAskedAt == 0 || now-r.outAskedAt >= outPause) {
		r.outAskedAt = max(now, 1)
		r.fx.Calls = append(r.fx.Calls, Call{CallRemove, max(r.Epoch(), ids.Epoch(r.cfg.Epoch)), r.self})
	}
	if r.role != RolePrimary {
		return
	}
	ps := &r.primary
	ps.stalled = false
	for _, p := range ps.peers {
		if p.counts() && (p.match < r.end || !p.confirmed) {
			silent := now-p.waitSince >= r.opt.AckTimeout
			if silent && (p.heard || now >= r.opt.StartGrace) {
				ps.stalled = true
				if now-p.askedAt >= r.opt.AckTimeout {
					r.askRemoval(now, p)
				}
			}
		}
		if p.mode == modeProbing && p.probeSent && now-p.probeAt >= probePause {
			r.startProbe(p)
		}
		r.watchLearner(now, p)
		r.maybeJoin(now, p)
	}
	r.askJoins(now)
	if ps.hushed != 0 && ps.hushedUntil <= now {
		r.ResumeAppends(now)
	}
	// All wait equally long, so that both lists are in the order of their deadlines.
	for len(ps.held) > 0 && ps.held[0].deadline <= now {
		q := ps.held[0]
		ps.held = ps.held[1:]
		r.refuse(q, r.notOpen(q))
	}
	for len(ps.blocked) > 0 && ps.blocked[0].deadline <= now {
		q := ps.blocked[0]
		ps.blocked = ps.blocked[1:]
		r.refuse(q, fault.New(fault.Unavailable, "partition %d: another transaction that changes the same table is in progress; retry", r.id).WithRetryAfter(50*time.Millisecond))
	}
	r.askEnds(now)
	for len(ps.verdicts) > 0 && ps.verdicts[0].deadline <= now {
		r.refuse(ps.verdicts[0].q, fault.New(fault.Unavailable, "partition %d: an in-sync replica is not responding; retry, and run millrace cluster status if this persists", r.id).
			WithRetryAfter(100*time.Millisecond))
		ps.verdicts = ps.verdicts[1:]
	}
	// Only the callers are told. The entries stay, and may be committed yet.
	for lsn := r.commit + 1; lsn <= r.end; lsn++ {
		e := r.tail.at(lsn)
		if now-e.at < r.opt.CommitTimeout {
			break
		}
		r.refuseWaiters(e, fault.New(fault.Unavailable,
			"partition %d: the in-sync replicas did not respond in time, and it is unknown whether the batch was appended; retry", r.id).
			WithReason("OUTCOME_UNKNOWN"))
	}
	r.maybeHandOver(now)
}

// learnerPause is how long a learner may owe acknowledgements, without one coming, until it is asked where it is.
const learnerPause = 15 * time.Second

// outPause is how often a damaged replica asks to be taken out of the in-sync set.
const outPause = 5 * time.Second

// askOut tells whether this is a damaged copy that still counts as in sync.
func (r *Replica) askOut() bool {
	return r.role == RoleFailed && slices.Contains(r.cfg.InSync, string(r.self))
}

// probePause is how long an answer to a probe is waited for.
const probePause = 250 * time.Millisecond

// failedPause is how often a learner is asked that says that its copy is damaged.
const failedPause = time.Second

// NeedsTime reports whether a timeout is pending; see Elapse.
func (r *Replica) NeedsTime() bool {
	if r.role != RolePrimary {
		return r.askOut()
	}
	ps := &r.primary
	if ps.stalled { // only Elapse takes that back, and until then no append comes that it would be called for
		return true
	}
	if len(ps.held) > 0 || len(ps.own) > 0 || ps.hushed != 0 || len(ps.verdicts) > 0 || r.commit < r.end || !ps.established || ps.superseded || r.cfg.HandoverTo != "" {
		return true
	}
	for _, p := range ps.peers {
		if !p.inSync && p.mode != modeDown || p.mode == modeProbing {
			return true
		}
	}
	return false
}

// handingOver tells whether the partition is to be given to another node, and so takes no appends.
func (r *Replica) handingOver() bool {
	return r.cfg.HandoverTo != "" && r.cfg.HandoverTo != string(r.self)
}

func (r *Replica) handoverChanged(now time.Duration) {
	r.primary.handoverAsked = 0
	if r.handingOver() {
		r.maybeHandOver(now)
		return
	}
	r.release(now)
}

// maybeHandOver lets the successor take over once everything is committed, and so on its disk.
func (r *Replica) maybeHandOver(now time.Duration) {
	ps := &r.primary
	if !r.handingOver() || !ps.established || r.commit < r.end ||
		ps.handoverAsked != 0 && now-ps.handoverAsked < 10*retryPause {
		return
	}
	ps.handoverAsked = max(now, 1)
	r.fx.Calls = append(r.fx.Calls, Call{CallHandover, r.Epoch(), ids.NodeID(r.cfg.HandoverTo)})
}

// Abort fails all waiting appends, because nothing can be written any more.
func (r *Replica) Abort(err error) {
	for lsn := r.commit + 1; lsn <= r.end; lsn++ {
		if e := r.tail.at(lsn); e != nil {
			r.refuseWaiters(e, err)
			r.free(e)
		}
	}
	r.refuseHeld(err)
}

func (r *Replica) refuseHeld(err error) {
	ps := &r.primary
	for _, q := range ps.held {
		r.refuse(q, err)
	}
	for _, v := range ps.verdicts {
		r.refuse(v.q, err)
	}
	for _, q := range ps.blocked {
		r.refuse(q, err)
	}
	ps.held, ps.verdicts, ps.blocked = nil, nil, nil
	for _, x := range ps.own {
		for _, done := range x.done {
			r.fx.Done = append(r.fx.Done, Completion{Done: done, Err: err})
		}
		x.done = nil
		r.refuseMarkers(x, err)
	}
}
