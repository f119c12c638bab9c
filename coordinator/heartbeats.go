package coordinator

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/internal/ids"
)

// heartbeats tells how Raft's go out: as its own timers say or, while the cluster rests, from the loop of ticks. They are further apart then, and those that
// come with a tick wake nobody for themselves.
type heartbeats struct {
	every time.Duration // while the cluster rests
	sent  time.Time     // the last one by the loop of ticks; zero: Raft's timers send them
}

// awake is called whenever the loop of ticks is: now tells that they are to be sent now, usual that the timers are to go on.
func (h *heartbeats) awake(at time.Time, rests bool, least time.Duration) (now, usual bool) {
	switch {
	case !rests:
		usual = !h.sent.IsZero()
		h.sent = time.Time{}
	case at.Sub(h.sent) >= least:
		now, h.sent = true, at
	}
	return now, usual
}

// sooner returns when the loop has to be awake again: at next, or before, for a heartbeat.
func (h *heartbeats) sooner(next time.Time) time.Time {
	if due := h.sent.Add(h.every); !h.sent.IsZero() && due.Before(next) {
		return due
	}
	return next
}

// paceRaft has the leader's heartbeats go out. Their timers follow the timeout after which this node, were it a follower, would stand for election: so that is put
// back with leadership. Raft has no call that sends heartbeats; it does so when that setting is lowered.
func (l *leadership) paceRaft(at time.Time, rests bool) {
	set := func(timeout time.Duration) {
		rc := l.c.raft.ReloadableConfig()
		rc.HeartbeatTimeout, rc.ElectionTimeout = timeout, max(timeout, l.c.cfg.Raft.Election)
		if err := l.c.raft.ReloadConfig(rc); err != nil {
			l.c.log.Warn("changing the Raft heartbeat interval", "error", err)
		}
	}
	now, usual := l.heartbeats.awake(at, rests, l.c.cfg.Ticks.Full)
	if usual {
		set(l.c.cfg.Raft.Heartbeat)
	}
	if now {
		timers := 11 * l.c.cfg.Raft.Rest // they take a tenth of that at least: the next heartbeat goes out before
		set(timers + 1)
		set(timers)
	}
}

// SetHeartbeatHandler implements raft.Transport. It never calls the library's handler, which changes the term and the role outside Raft's main
// loop. A deposed leader could then append an entry with its successor's term, and a voter could return to an earlier term (hashicorp/raft#695).
func (t *raftTransport) SetHeartbeatHandler(func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if !t.passes(rpc) {
			return
		}
		t.forwardHeartbeat(rpc)
		if t.heard != nil {
			t.heard()
		}
	})
}

// forwardHeartbeat passes a heartbeat to Raft's main loop. A follower in the same term answers at once, so that a slow disk does not delay that.
func (t *raftTransport) forwardHeartbeat(rpc raft.RPC) {
	term := rpc.Command.(*raft.AppendEntriesRequest).Term
	if r := t.member.Load(); r != nil && r.State() == raft.Follower && r.CurrentTerm() == term {
		rpc.Respond(&raft.AppendEntriesResponse{Term: term, LastLog: r.LastIndex(), Success: true}, nil)
		select {
		case t.heartbeats <- raft.RPC{Command: rpc.Command, RespChan: make(chan raft.RPCResponse, 1)}:
		default: // the one that is waiting will note the contact
		}
		return
	}
	select {
	case t.heartbeats <- rpc:
	case <-t.ended:
		rpc.Respond(nil, raft.ErrTransportShutdown)
	}
}

// heardBy notes that a member has answered Raft's leader.
func (c *Coordinator) heardBy(id ids.NodeID) {
	if l := c.lead.Load(); l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.tracker.answered(id, time.Now())
	}
}
