package commits

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/streamv1"
)

// Small transactions that commit concurrently on one node are merged into one cluster transaction. They then share a batch and a marker in each
// log, and one decision. The partitions know nothing of this. If a group has certainly not committed, each member commits alone, and gets its own
// outcome. See "Groups of transactions" in partition/DESIGN.md.

const (
	// busyMembers is how many transactions must be under way before further ones wait, and form a group.
	busyMembers = 2
	// groupPatience bounds that wait.
	groupPatience = 20 * time.Millisecond
	// groupPrepareTime is how long a group waits for its partitions. Most members may not need the one that is late.
	groupPrepareTime = time.Second
	// commitsPerStep is how many transactions must commit to raise Groups.limit by one.
	commitsPerStep = 16
)

// errDissolved means that no group has written a transaction's rows, and that it must commit alone.
var errDissolved = errors.New("the group was dissolved")

// errChanged is what the primary would respond for a row that this node has written since the transaction's snapshot.
var errChanged = fault.New(fault.Conflict, "another transaction has changed the same row").WithReason(ReasonConflict)

// groupProtocol commits transactions for Groups.
type groupProtocol interface {
	Commit(ctx context.Context, seen ids.Tick, writes []Write, claims ...Claim) (Result, error)
	Append(ctx context.Context, stream *streamv1.Stream, w Write, seen ids.Tick) (ids.Tick, error)
	// tryGroup makes one attempt to commit rows. It calls seal before they can commit, and gives up if that returns false. Nothing is committed
	// after an error, unless its reason is OUTCOME_UNKNOWN.
	tryGroup(ctx context.Context, seen ids.Tick, rows []Row, seal func() bool) (Result, error)
}

// Groups commits small transactions, and merges those that are concurrent. It is safe for concurrent use.
type Groups struct {
	srv      *Server // runs the goroutines of the groups
	protocol groupProtocol

	mu      sync.Mutex
	waiting []*member   // each belongs to a running call of Commit, which bounds their number
	timer   *time.Timer // ends their wait; may be nil
	busy    int         // the members whose round is the current one
	round   int         // rises when the timer fires
	limit   int         // of a group's members; it falls when groups fail, for example because of the writers on other nodes
	commits int
	known   knownRows

	gathering gathering
}

// member is a transaction in Groups.
type member struct {
	pace   *Pace
	rows   []Row
	keys   []rowKey // of rows
	seen   ids.Tick
	single bool         // its writes are one batch
	result chan outcome // receives one outcome if it has waited

	// Groups.mu guards these.
	gap     time.Duration // since the end of its session's previous commit
	writing bool          // its rows count as being written
	group   *group        // nil unless it has departed in one
	round   int           // of its departure; 0 before, and once it no longer makes others wait
}

type outcome struct {
	tick ids.Tick
	err  error
}

// group is a merged transaction that is being committed. Groups.mu guards it.
type group struct {
	waiting   int  // the members that wait for its outcome
	sealed    bool // it may commit
	abandoned bool // a member has left before that, so it must not commit
	cancel    context.CancelFunc
}

// NewGroups returns the Groups of a node. applied and placer are as in NewSet.
func NewGroups(srv *Server, producers *Producers, applied *catalogcache.Applied, placer Placer) *Groups {
	return newGroups(srv, serverProtocol{srv, producers, applied, placer})
}

func newGroups(srv *Server, protocol groupProtocol) *Groups {
	return &Groups{srv: srv, protocol: protocol, round: 1, limit: maxMembers, gathering: gathering{wave: 1}}
}

// Commit is Server.Commit for a session's writes and their rows, of which CanGroup must be true. It returns the commit tick. The rows may still be
// read after an error.
func (gs *Groups) Commit(ctx context.Context, pace *Pace, seen ids.Tick, rows []Row, writes []Write) (tick ids.Tick, err error) {
	m := &member{pace: pace, rows: rows, keys: keysOf(rows), seen: seen, single: IsSingleBatch(writes)}
	waits := gs.join(m)
	defer func() { gs.leave(m, tick) }()
	if waits {
		if out := gs.await(ctx, m); !errors.Is(out.err, errDissolved) {
			return out.tick, out.err
		}
	}
	if m.single {
		return gs.protocol.Append(ctx, rows[0].Table, writes[0], seen)
	}
	res, err := gs.protocol.Commit(ctx, seen, writes)
	return res.Tick, err
}

// join reports whether a new member must wait for a group. Otherwise it commits alone at once.
func (gs *Groups) join(m *member) (waits bool) {
	ahead := m.seen > gs.srv.Newest() // its tick would delay the whole group
	gs.mu.Lock()
	defer gs.mu.Unlock()
	m.gap = time.Since(m.pace.ended)
	forming := len(gs.waiting) > 0 || gs.gathering.expected > 0
	gs.gathering.forget(m.pace)
	// A single batch needs only one round, so it never starts a group.
	if waits = gs.limit > 1 && !ahead && (forming || gs.busy >= busyMembers && !m.single); waits {
		m.result = make(chan outcome, 1)
		if gs.waiting = append(gs.waiting, m); gs.timer == nil {
			gs.timer = time.AfterFunc(groupPatience, gs.overtake)
		}
	} else {
		gs.begin(m)
	}
	gs.departIfDue()
	return waits
}

// begin counts a member as being under way. The lock is held.
func (gs *Groups) begin(m *member) {
	if !m.single {
		gs.busy, m.round = gs.busy+1, gs.round
	}
	m.writing = true
	gs.known.begin(m.keys)
}

// end records the outcome of a member that was under way. tick is 0 unless it is known to have committed. The lock is held.
func (gs *Groups) end(m *member, tick ids.Tick) {
	if !m.writing {
		return
	}
	change := rowChange{tick: tick, certain: true}
	if tick == 0 { // another writer has probably changed one of its rows
		change = rowChange{tick: gs.srv.Newest()}
	} else if gs.commits++; gs.commits%commitsPerStep == 0 {
		gs.limit = min(gs.limit+1, maxMembers)
	}
	m.writing = false
	gs.known.end(m.keys, change)
}

// release stops counting a member as busy. The lock is held.
func (gs *Groups) release(m *member) {
	if m.round == gs.round {
		gs.busy--
	}
	m.round = 0
}

// overtake lets the waiting members depart although others are still under way, which from then on delay nobody.
func (gs *Groups) overtake() {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	gs.round, gs.busy = gs.round+1, 0
	gs.depart(true)
}

// departIfDue lets the waiting members depart if they are many, or if few others are under way and none is expected. The lock is held.
func (gs *Groups) departIfDue() {
	if len(gs.waiting) >= fullMembers || gs.busy < busyMembers && gs.gathering.expected == 0 {
		gs.depart(false)
	}
}

// depart starts the commits of the waiting members. The lock is held.
func (gs *Groups) depart(all bool) {
	gs.gathering.endWave()
	ready := gs.takeReady(all)
	if len(gs.waiting) == 0 && gs.timer != nil {
		gs.timer.Stop()
		gs.timer = nil
	}
	var hold time.Duration
	for _, p := range planGroups(ready, gs.limit, &gs.known) {
		if len(p.members) == 1 || !slices.ContainsFunc(p.members, func(m *member) bool { return !m.single }) {
			for _, m := range p.members {
				m.result <- outcome{err: errDissolved}
			}
			continue
		}
		ctx, cancel := context.WithCancel(gs.srv.ctx)
		g := &group{waiting: len(p.members), cancel: cancel}
		for _, m := range p.members {
			if m.group = g; m.gap < gs.gathering.patience() {
				hold = gs.gathering.patience()
			}
		}
		gs.srv.tasks.Go(func() { gs.run(ctx, g, p) })
	}
	// The outcomes of these groups share the messages of the next one. Earlier outcomes share theirs, or have nothing to wait for.
	if held := gs.srv.holdOutcomes.Swap(int64(hold)); held != 0 && len(ready) == 0 {
		gs.srv.flushOutcomes()
	}
}

// takeReady removes the waiting members that can join a group, and counts them as being under way. The lock is held.
//
// Two members of a group must never change the same row, because a partition does not check a batch against itself. A member whose row is being
// written would also race with that writer's group, and could make it fail. It keeps waiting, or commits alone if all is set.
func (gs *Groups) takeReady(all bool) (ready []*member) {
	gs.waiting = slices.DeleteFunc(gs.waiting, func(m *member) bool {
		switch {
		case gs.known.refuses(m):
			m.result <- outcome{err: errChanged}
		case !gs.known.isWriting(m.keys):
			gs.begin(m)
			ready = append(ready, m)
		case all:
			gs.begin(m)
			m.result <- outcome{err: errDissolved}
		default:
			return false
		}
		return true
	})
	return ready
}

// run makes one attempt to commit a group, and passes the outcome to its members. They retry by themselves, each for as long as it may.
func (gs *Groups) run(ctx context.Context, g *group, p *groupPlan) {
	defer g.cancel()
	began := time.Now()
	rows, seen := p.merge()
	res, err := gs.protocol.tryGroup(ctx, seen, rows, func() bool {
		gs.mu.Lock()
		defer gs.mu.Unlock()
		g.sealed = !g.abandoned
		return g.sealed
	})
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if err == nil {
		gs.gathering.finished(time.Since(began))
	} else if !fault.HasReason(err, "OUTCOME_UNKNOWN") {
		err, gs.limit = errDissolved, max(1, min(gs.limit, len(p.members))/2)
	}
	for _, m := range p.members {
		if gs.release(m); err == nil && m.writing { // otherwise it commits alone, or has left
			if gs.end(m, res.Tick); m.gap < gs.gathering.patience() {
				gs.expect(m.pace)
			}
		}
		m.result <- outcome{res.Tick, err}
	}
	gs.departIfDue()
}

// await returns the outcome of a waiting member's group.
func (gs *Groups) await(ctx context.Context, m *member) outcome {
	select {
	case out := <-m.result:
		return out
	case <-ctx.Done():
	}
	if gs.withdraw(m) {
		return outcome{err: fault.Wrap(fault.KindOfContext(ctx), ctx.Err(), "the transaction was not committed")}
	}
	select {
	case out := <-m.result:
		return out
	case <-time.After(writtenGrace):
	}
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if m.group.waiting--; m.group.waiting == 0 {
		m.group.cancel()
	}
	return outcome{err: fault.Wrap(fault.Unavailable, ctx.Err(), "it is unknown whether the transaction was committed").WithReason("OUTCOME_UNKNOWN")}
}

// withdraw makes sure that no group commits a member. It reports false if that is too late.
func (gs *Groups) withdraw(m *member) bool {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	switch {
	case m.group == nil:
		gs.waiting = slices.DeleteFunc(gs.waiting, func(other *member) bool { return other == m })
	case m.group.sealed:
		return false
	default:
		m.group.abandoned = true
		m.group.cancel()
	}
	return true
}

// leave removes a member that has finished. tick is 0 unless it is known to have committed.
func (gs *Groups) leave(m *member, tick ids.Tick) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	m.pace.ended = time.Now()
	gs.end(m, tick)
	gs.release(m)
	gs.departIfDue()
}

// serverProtocol implements groupProtocol.
type serverProtocol struct {
	*Server
	*Producers
	applied *catalogcache.Applied
	placer  Placer
}

func (s serverProtocol) tryGroup(ctx context.Context, seen ids.Tick, rows []Row, seal func() bool) (Result, error) {
	set := NewSet(s.applied, s.placer)
	for _, r := range rows {
		if err := set.AddRow(r.Table, r.Since, r.Key, r.Value); err != nil {
			return Result{}, err
		}
	}
	writes := set.Writes()
	s.committing.Add(busyMembers) // the relays may expect further transactions
	defer s.committing.Add(-busyMembers)
	if s.unreplicated(writes) && seal() {
		if res, ok, err := s.commitUnreplicated(ctx, seen, writes); ok {
			return res, err
		}
	}
	limited, cancel := context.WithTimeout(ctx, groupPrepareTime)
	defer cancel()
	t, err := s.prepare(limited, seen, writes)
	if err != nil {
		return Result{}, err
	}
	if !seal() {
		t.abort(writes)
		return Result{}, errDissolved
	}
	return t.commit(ctx, writes)
}
