package coordinator

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/catalog"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// serverChange is one change of Raft's configuration.
type serverChange struct {
	kind serverChangeKind
	id   string
}

type serverChangeKind uint8

const (
	addServer serverChangeKind = iota // as a non-voter
	promote
	demote
	removeServer
	transferAway // this node has to stop leading first
)

// nextServerChange compares Raft's configuration with the members and returns the next change, one at a time as Raft
// wants it. Members that are alive or only briefly silent keep their vote; one that is draining, removed or gone for
// long loses it, as soon as another can take it. caughtUp tells whether a member's log is near the leader's: a voter
// that lags would hold commits up. A member has to be without a vote to become drained; where two others are left it gets it back then.
func nextServerChange(st *internalv1.ClusterState, servers []raft.Server, self string, o *outlook, caughtUp func(id string) bool) (serverChange, bool) {
	usable := func(id string) bool {
		_, m := catalog.FindMember(st, id)
		return m != nil && (m.State == alive || m.State == dead) && !o.gone[id]
	}
	present := map[string]raft.ServerSuffrage{}
	for _, s := range servers {
		present[string(s.ID)] = s.Suffrage
	}
	n := 0
	for _, m := range st.Members {
		if _, ok := present[m.Id]; !ok && m.State != removed {
			return serverChange{addServer, m.Id}, true
		}
		if usable(m.Id) {
			n++
		}
	}
	target := catalog.VoterCount(n)
	var good, bad []string // voters
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			if usable(string(s.ID)) {
				good = append(good, string(s.ID))
			} else {
				bad = append(bad, string(s.ID))
			}
		}
	}
	for _, m := range st.Members {
		wanted := m.State == alive && len(good) < target || m.State == drained && standsIn(good, len(good)+len(bad)+1)
		if wanted && present[m.Id] != raft.Voter && !o.down[m.Id] && !o.stopping[m.Id] && caughtUp(m.Id) {
			return serverChange{promote, m.Id}, true
		}
	}
	if ch, ok := shedVoter(st, servers, self, o, good, bad, target); ok {
		return ch, true
	}
	for _, s := range servers {
		if _, m := catalog.FindMember(st, string(s.ID)); (m == nil || m.State == removed) && s.Suffrage != raft.Voter {
			return serverChange{removeServer, string(s.ID)}, true
		}
	}
	return serverChange{}, false
}

// standsIn tells whether a drained member may be the last of so many voters: the third beside two. These need each other, with it or without, and while it still
// runs either of them may be lost.
func standsIn(good []string, voters int) bool { return len(good) == 2 && voters == 3 }

// majorityWithout tells whether the voters that are left without id can decide now: most of them answer. A leader that has taken the vote of the only other one that
// does leads nobody any more, and that can't be taken back until another returns.
func majorityWithout(servers []raft.Server, id, self string, o *outlook) bool {
	voters, there := 0, 0
	for _, s := range servers {
		if other := string(s.ID); s.Suffrage == raft.Voter && other != id {
			voters++
			if other == self || !o.silent[other] && !o.down[other] && !o.unheard[other] {
				there++
			}
		}
	}
	return there > voters/2
}

// shedVoter takes the vote of a member that shouldn't have it, or of one too many.
func shedVoter(st *internalv1.ClusterState, servers []raft.Server, self string, o *outlook, good, bad []string, target int) (serverChange, bool) {
	for _, id := range bad {
		_, m := catalog.FindMember(st, id)
		final := m == nil || m.State == removed
		switch {
		case len(good) == 0: // the last vote stays
		case id == self:
			return serverChange{transferAway, id}, true
		case final:
			return serverChange{removeServer, id}, true
		case !majorityWithout(servers, id, self, o): // until another is back, or has been gone for long and loses its own vote first
		case m.State == drained && !o.gone[id] && standsIn(good, len(good)+len(bad)):
		case len(good) >= target: // before, another is about to take it
			return serverChange{demote, id}, true
		}
	}
	if len(good) > target {
		// The youngest in the configuration that isn't the leader; one that is down first.
		slices.Reverse(good)
		for _, wantDown := range []bool{true, false} {
			for _, id := range good {
				if id != self && o.down[id] == wantDown && majorityWithout(servers, id, self, o) {
					return serverChange{demote, id}, true
				}
			}
		}
	}
	return serverChange{}, false
}
