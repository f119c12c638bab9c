package coordinator

import (
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Bounds of the leader's work.
const (
	raftLag     = 256 // entries that a member may be behind to be given a vote
	stepsAtOnce = 256 // partitions changed in one entry
)

// dutyLoop looks after the members and the partitions: at once when something changed, and periodically.
func (l *leadership) dutyLoop() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	var probes sync.WaitGroup
	defer probes.Wait()
	for {
		select {
		case <-timer.C:
		case <-l.kick:
		case <-l.ctx.Done():
			return
		}
		if l.c.leaving.Load() {
			return
		}
		if err := l.c.outlived(); err != nil {
			l.c.fail(err)
			return
		}
		l.mu.Lock()
		l.looked = time.Now()
		l.mu.Unlock()
		wait := max(l.c.cfg.Moves.Interval, l.c.cfg.Ticks.Still) * 5 / 4 // ticks come before, and see to it
		if l.watchMembers(&probes) {
			members := l.others()
			l.mu.Lock()
			wait = min(wait, l.tracker.untilProbe(members, time.Now()))
			l.mu.Unlock()
		} else if now := time.Now(); !l.rests(now) { // an idle cluster avoids the wakeup
			members := l.others()
			l.mu.Lock()
			wait = min(wait, l.tracker.untilSuspect(members, now))
			l.mu.Unlock()
		}
		for _, duty := range []func() error{l.yield, l.memberStates, l.failOver, l.bypassLagging, l.raftServers, l.addPartitions, l.movePartitions, l.orphanedTables, l.orphanedLocks, l.finishUpgrade} {
			if err := duty(); err != nil && l.ctx.Err() == nil && l.c.repeats.pass(err.Error(), time.Now()) {
				l.c.log.Info("a leader operation failed; retrying", "error", err)
			}
		}
		timer.Reset(wait)
	}
}

// watchMembers sends probes to the silent and judges them; it tells whether some are in doubt.
func (l *leadership) watchMembers(probes *sync.WaitGroup) bool {
	members := l.others()
	st, now := l.c.State(), time.Now()
	g := l.c.gossip.Load()
	l.mu.Lock()
	for _, id := range members {
		_, ok := g.find(id)
		l.tracker.gossiped(id, !ok)
	}
	l.tracker.forgetRemoved(st)
	probe := l.tracker.probes(members, now)
	fell := l.tracker.judge(members, now)
	l.tracker.assess(st, l.c.id.node, now)
	l.silent = slices.ContainsFunc(members, func(id ids.NodeID) bool { return l.tracker.silent(l.tracker.life(id), now) })
	doubt := l.tracker.doubted(members, now)
	l.mu.Unlock()
	for _, id := range probe {
		probes.Go(func() {
			l.mu.Lock()
			timeout := l.tracker.probeTimeout(id, now)
			l.mu.Unlock()
			o := l.probe(id, timeout)
			l.mu.Lock()
			up := l.tracker.up(id)
			l.tracker.probeDone(id, o, time.Now())
			back := !up && l.tracker.up(id)
			l.mu.Unlock()
			if back || up && o != probeOK { // else it is down, as before
				signal(l.kick)
			}
		})
	}
	for _, id := range fell {
		l.mu.Lock()
		shut := l.tracker.unreachable(l.tracker.life(id), now)
		l.mu.Unlock()
		if addr, _ := l.c.Address(id); shut {
			l.c.log.Warn("a node sends reports but cannot be reached; it counts as down until its port is reachable again", "node", l.name(string(id)), "id", id, "address", addr)
			continue
		}
		l.c.log.Warn("a node is down", "node", l.name(string(id)), "id", id)
	}
	return doubt
}

// others lists the members but this node.
func (l *leadership) others() []ids.NodeID {
	var out []ids.NodeID
	for _, m := range l.c.State().Members {
		if m.State != removed && m.Id != string(l.c.id.node) {
			out = append(out, ids.NodeID(m.Id))
		}
	}
	return out
}

func (l *leadership) name(id string) string {
	if _, m := catalog.FindMember(l.c.State(), id); m != nil {
		return m.Name
	}
	return id
}

// probe asks a member whether it is there.
func (l *leadership) probe(id ids.NodeID, timeout time.Duration) probeOutcome {
	ctx, cancel := context.WithTimeout(l.ctx, timeout)
	defer cancel()
	conn, err := l.c.conn(id)
	if err != nil {
		return probeSilent
	}
	_, err = internalv1.NewControlClient(conn).Ping(l.seeking(ctx, string(id)), &internalv1.PingRequest{Node: string(id)})
	if err == nil {
		return probeOK
	}
	if err := fault.FromGRPC(err); fault.ReasonOf(err) == reasonWrongNode || absenceReason(err) != "" {
		return probeRefused // its address has another tenant, or its process does nothing
	}
	addr, ok := l.c.Address(id)
	if !ok || ctx.Err() != nil {
		return probeSilent
	}
	if err := l.c.cfg.Knock(ctx, addr); errors.Is(err, syscall.ECONNREFUSED) {
		return probeRefused
	} else if err == nil {
		// It listens; the connection may only be waiting to be made again.
		conn.ResetConnectBackoff()
	}
	return probeSilent
}

// memberStates brings the members' recorded states up to date.
func (l *leadership) memberStates() error {
	st, now := l.c.State(), time.Now()
	for _, m := range st.Members {
		if m.State == removed {
			l.dismiss(m.Id)
			continue
		}
		to, ok := l.nextState(st, m, now)
		if !ok {
			continue
		}
		if _, err := l.propose(l.ctx, setMemberState(m.Id, to, m.State)); err != nil {
			return err
		}
		l.c.log.Info("a node changed state", "node", m.Name, "id", m.Id, "from", catalog.StateName(m.State), "to", catalog.StateName(to))
	}
	return nil
}

// dismiss ends the stream of a removed member, which then hears why as it attaches again.
func (l *leadership) dismiss(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if a := l.streams[ids.NodeID(id)]; a != nil {
		a.cancel()
	}
}

func (l *leadership) nextState(st *internalv1.ClusterState, m *internalv1.Member, now time.Time) (internalv1.MemberState, bool) {
	id := ids.NodeID(m.Id)
	l.mu.Lock()
	defer l.mu.Unlock()
	life := l.tracker.life(id)
	self := id == l.c.id.node
	works := self || !life.down && life.report.GetAppliedIndex() > 0 && now.Sub(life.reported) < l.c.cfg.Detection.DownAfter
	switch m.State {
	case joining, dead:
		return alive, works
	case alive:
		return dead, !self && l.tracker.declareDead(id, now)
	case draining:
		return drained, !m.Voter && catalog.ReplicaCount(st, m.Id) == 0
	}
	return 0, false
}

// change commits changes of partitions, some at a time. One that is refused is planned anew from the next state.
func (l *leadership) change(changes []*internalv1.PartitionChange) error {
	for some := range slices.Chunk(changes, stepsAtOnce) {
		res, err := l.propose(l.ctx, setPartition(some...))
		if err != nil {
			return err
		}
		for _, r := range res.Refused {
			l.c.log.Debug("a partition change was rejected", "partition", r.Partition, "reason", r.Reason, "message", r.Message)
		}
	}
	return nil
}

// movePartitions takes the next steps towards the ring's assignment.
func (l *leadership) movePartitions() error {
	o := l.observe()
	l.mu.Lock()
	changes := l.planner.plan(l.c.State(), o)
	l.rates.forget(o.now)
	l.mu.Unlock()
	return l.change(changes)
}

// raftServers makes the next change of Raft's configuration, if one is due.
func (l *leadership) raftServers() error {
	f := l.c.raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return err
	}
	last := l.c.raft.LastIndex()
	caughtUp := func(id string) bool {
		if id == string(l.c.id.node) {
			return true
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		life := l.tracker.life(ids.NodeID(id))
		return life.report != nil && !life.broken && life.report.RaftIndex+raftLag >= last
	}
	ch, ok := nextServerChange(l.c.State(), f.Configuration().Servers, string(l.c.id.node), l.observe(), caughtUp)
	if !ok {
		return nil
	}
	var done raft.Future
	id, addr := raft.ServerID(ch.id), raft.ServerAddress(ch.id)
	switch ch.kind {
	case addServer:
		done = l.c.raft.AddNonvoter(id, addr, 0, proposeLimit)
	case promote:
		done = l.c.raft.AddVoter(id, addr, 0, proposeLimit)
	case demote:
		done = l.c.raft.DemoteVoter(id, 0, proposeLimit)
	case removeServer:
		done = l.c.raft.RemoveServer(id, 0, proposeLimit)
	case transferAway:
		done = l.c.raft.LeadershipTransfer()
	}
	if err := l.c.answer(done); err != nil {
		return fault.Wrap(fault.Unavailable, err, "changing Raft's configuration for %s", l.name(ch.id))
	}
	signal(l.kick) // there may be another
	return nil
}
