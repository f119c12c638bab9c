package coordinator

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/internal/ids"
)

// hashicorp/raft tries a follower that doesn't answer less and less often, in the end every ten seconds, and nothing wakes it: a node that was off for a while would
// wait as long for the cluster's state after its start. So an entry that can't be sent waits here, until a sign that the follower is back, and is sent then.

// contactLook is how often who waits for a follower looks whether this node still leads.
const contactLook = time.Second

// AppendEntries implements raft.Transport. Heartbeats fail at once: they find out who is there.
func (t *raftTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	heartbeat := len(args.Entries) == 0 && args.PrevLogEntry == 0 && args.LeaderCommitIndex == 0
	for {
		back, sent := t.contact(id), time.Now()
		err := t.NetworkTransport.AppendEntries(id, target, stamped(t, args, !heartbeat), resp)
		switch {
		case err == nil:
			if resp.Term <= args.Term {
				t.noteAcceptance(id, acceptance{args.Term, sent})
			}
			if t.answered != nil {
				t.answered(ids.NodeID(id))
			}
			if heartbeat {
				t.met(id)
			}
			return nil
		case heartbeat || !t.awaits(back, id, args.Term):
			return err
		}
	}
}

// contact returns a channel that is closed at the next sign of a follower.
func (t *raftTransport) contact(id raft.ServerID) chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.contacts[id] == nil {
		t.contacts[id] = make(chan struct{})
	}
	return t.contacts[id]
}

// met notes that a follower is there.
func (t *raftTransport) met(id raft.ServerID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if back := t.contacts[id]; back != nil {
		close(back)
		delete(t.contacts, id)
	}
}

// awaits waits for a follower for as long as this node leads it in term. False: it doesn't any more.
func (t *raftTransport) awaits(back chan struct{}, id raft.ServerID, term uint64) bool {
	look := time.NewTicker(contactLook)
	defer look.Stop()
	for {
		r := t.member.Load()
		if r == nil || r.State() != raft.Leader || r.CurrentTerm() != term ||
			!slices.ContainsFunc(r.GetConfiguration().Configuration().Servers, func(s raft.Server) bool { return s.ID == id }) {
			return false
		}
		select {
		case <-back:
			return true
		case <-look.C:
		case <-t.ended:
			return false
		}
	}
}
