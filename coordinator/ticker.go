package coordinator

import (
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// tickLoop issues ticks as the oracle says.
func (l *leadership) tickLoop() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-l.beat:
		case <-l.ctx.Done():
			return
		}
		now := time.Now()
		next := l.tick(now)
		l.paceRaft(now, l.rests(now))
		if l.c.cfg.Ticks.Clock != nil { // it may move at any time
			next = now.Add(l.c.cfg.Ticks.Fast)
		}
		timer.Reset(max(time.Until(l.heartbeats.sooner(next)), 0))
	}
}

// rests tells whether nothing happens in a cluster whose nodes are all there.
func (l *leadership) rests(now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.oracle.still(now) && !l.silent && len(l.streams) > 0
}

// exhaustedWait is until the next try while all reserved ticks are used up, or a command holds ticks back.
const exhaustedWait = 5 * time.Millisecond

// tick issues a tick when one is due, and returns when to look again.
func (l *leadership) tick(now time.Time) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.reportDue(now) {
		signal(l.own)
	}
	if l.c.cfg.Ticks.Clock != nil && l.wall(now) > uint64(l.oracle.last) {
		l.oracle.activity(now)
	}
	if due := l.oracle.due(now); now.Before(due) {
		return due
	}
	if now.Sub(l.looked) >= withTick(l.c.cfg.Moves.Interval) {
		signal(l.kick)
	}
	wall := l.wall(now)
	t, ok := l.oracle.issue(now, wall)
	if _, need := l.oracle.reserve(wall); need {
		signal(l.room)
	}
	if !ok {
		return now.Add(exhaustedWait)
	}
	st := l.c.State()
	if st != l.ticked {
		l.ticked, l.oracle.followed, l.oracle.span = st, l.goesOn(st), tickSpan(st)
	}
	l.newest = tickMark{tick: t, index: st.Index, term: l.term, lazy: l.oracle.lazy(now), onDemand: l.oracle.onDemand}
	l.c.ticks.offer(l.newest, now)
	for _, a := range l.streams {
		signal(a.wake)
	}
	return l.oracle.due(now)
}

// tickSpan returns the number of nodes for which ticks are spaced: those that the narrowest of the users' tables and views can span. Wider views
// read several ticks at a time. A tick also costs a few messages for each node, so the result is at least a quarter of the nodes.
func tickSpan(st *internalv1.ClusterState) int {
	nodes := catalog.LeadingNodes(st)
	span := nodes
	for _, v := range st.Views {
		if span <= 1 {
			break
		}
		if width := catalog.ViewWidth(st, v); width < span && !v.Alert.GetBuiltIn() && !catalog.StreamByID(st, v.Table).GetInternal() {
			span = width
		}
	}
	return max(span, nodes/4)
}

// reportDue reports whether the leader's own report is due. The caller holds mu.
func (l *leadership) reportDue(now time.Time) bool {
	every := l.c.cfg.Ticks.ReportActive
	if !l.oracle.active(now) { // an append requests a tick
		every = withTick(l.c.cfg.Ticks.ReportQuiet)
	}
	return l.c.needsChanged.Load() || now.Sub(l.loads[l.c.id.node].at) >= every
}

// reportLoop applies the leader's own reports, which need no stream. Building one takes longer with more views, so it must not delay the ticks.
func (l *leadership) reportLoop() {
	for {
		select {
		case <-l.own:
		case <-l.ctx.Done():
			return
		}
		l.mu.Lock()
		due := l.reportDue(time.Now()) // the signal may have come during the previous report
		l.mu.Unlock()
		if !due {
			continue
		}
		l.c.needsChanged.Store(false)
		l.take(l.c.id.node, l.c.nodeReport())
		l.mu.Lock()
		shares := l.shares(l.c.id.node, l.c.State().Access.GetRoles())
		l.mu.Unlock()
		l.c.takeShares(shares)
	}
}

// reserveSoon is until the next try when raising the ceiling has failed.
const reserveSoon = 50 * time.Millisecond

// reserveLoop keeps a ceiling ahead of the ticks, each of which looks whether there is room for the next ones.
func (l *leadership) reserveLoop() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-l.room:
		case <-l.ctx.Done():
			return
		}
		now := time.Now()
		l.mu.Lock()
		ceiling, need := l.oracle.reserve(l.wall(now))
		l.mu.Unlock()
		if need && !l.reserve(ceiling) {
			timer.Reset(reserveSoon)
		}
	}
}

// reserve makes a ceiling durable, if it can.
func (l *leadership) reserve(ceiling ids.Tick) bool {
	cmd := &internalv1.Command{Op: &internalv1.Command_ReserveTicks{ReserveTicks: &internalv1.ReserveTicks{Ceiling: uint64(ceiling)}}}
	if _, err := l.propose(l.ctx, cmd); err != nil {
		if l.ctx.Err() == nil && l.c.repeats.pass("reserve", time.Now()) {
			l.c.log.Info("reserving ticks failed; retrying", "error", err)
		}
		return false
	}
	l.mu.Lock()
	l.oracle.reserved(ceiling)
	l.mu.Unlock()
	signal(l.beat)
	return true
}
