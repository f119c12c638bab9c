package coordinator

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// confirmWait is how long a leader waits for the voters before it sends further heartbeats.
const confirmWait = 20 * time.Millisecond

// confirmLeadership returns nil once a majority of the voters has accepted a request that this leader sent after the call.
//
// VerifyLeader only serves to send the heartbeats. Its own verdict also counts non-voters, and responses to earlier requests, so a deposed
// leader can pass it. A leader whose only follower is a non-voter passes it at once, so the calls are paced.
func (c *Coordinator) confirmLeadership() error {
	began, term := time.Now(), c.raft.CurrentTerm()
	for {
		if err := c.answer(c.raft.VerifyLeader()); err != nil { // without a majority, the leader steps down when its lease expires
			return err
		}
		if c.raft.CurrentTerm() != term {
			return raft.ErrLeadershipLost
		}
		if c.trans.awaitAcceptance(c.voterIDs(), string(c.id.node), term, began) {
			return nil
		}
	}
}

// acceptance is the newest request that a follower has answered without a later term.
type acceptance struct {
	term uint64
	sent time.Time
}

func (t *raftTransport) noteAcceptance(id raft.ServerID, a acceptance) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !a.sent.Before(t.accepted[id].sent) {
		t.accepted[id] = a
	}
	if t.nextAcceptance != nil {
		close(t.nextAcceptance)
		t.nextAcceptance = nil
	}
}

// awaitAcceptance waits for at most confirmWait until acceptedBy holds, and reports whether it does.
func (t *raftTransport) awaitAcceptance(voters []string, self string, term uint64, since time.Time) bool {
	timeout := time.After(confirmWait)
	for {
		next := t.acceptanceSignal() // before the check, so that no acceptance is missed
		if t.acceptedBy(voters, self, term, since) {
			return true
		}
		select {
		case <-next:
		case <-timeout:
			return false
		}
	}
}

// acceptanceSignal returns a channel that the next acceptance closes.
func (t *raftTransport) acceptanceSignal() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.nextAcceptance == nil {
		t.nextAcceptance = make(chan struct{})
	}
	return t.nextAcceptance
}

// acceptedBy reports whether a majority of the voters, counting self, has accepted a request of a term that was sent at or after a time.
func (t *raftTransport) acceptedBy(voters []string, self string, term uint64, since time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	missing := slices.DeleteFunc(slices.Clone(voters), func(id string) bool {
		a := t.accepted[raft.ServerID(id)]
		return id == self || a.term == term && !a.sent.Before(since)
	})
	return 2*len(missing) < len(voters)
}
