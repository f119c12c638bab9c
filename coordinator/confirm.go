package coordinator

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// confirmLeadership returns nil once a majority of the voters has accepted a request that this leader sent after the call.
//
// VerifyLeader only serves to send the heartbeats. Its own verdict also counts non-voters, and responses to earlier requests, so a deposed
// leader can pass it.
func (c *Coordinator) confirmLeadership() error {
	began, term := time.Now(), c.raft.CurrentTerm()
	for {
		if err := c.answer(c.raft.VerifyLeader()); err != nil { // without a majority, the leader steps down when its lease expires
			return err
		}
		if c.raft.CurrentTerm() != term {
			return raft.ErrLeadershipLost
		}
		if c.trans.acceptedBy(c.voterIDs(), string(c.id.node), term, began) {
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
