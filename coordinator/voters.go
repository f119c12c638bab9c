package coordinator

import (
	"cmp"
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

// nextServerChange compares Raft's configuration with the members, and returns the next change. Raft allows one at a time. caughtUp reports whether
// a member's log is near the leader's, because a voter that lags would delay commits.
//
// A vote always moves by a promotion followed by a demotion, so the number of voters never falls below the target on the way.
func nextServerChange(st *internalv1.ClusterState, servers []raft.Server, self string, o *observations, caughtUp func(id string) bool) (serverChange, bool) {
	suffrage := map[string]raft.ServerSuffrage{}
	for _, s := range servers {
		suffrage[string(s.ID)] = s.Suffrage
	}
	for _, m := range st.Members {
		if _, ok := suffrage[m.Id]; !ok && m.State != removed {
			return serverChange{addServer, m.Id}, true
		}
	}
	v := countVotes(st, servers, o)
	var best *internalv1.Member
	for _, m := range st.Members {
		if m.State != removed && suffrage[m.Id] != raft.Voter && v.wants(m) && (best == nil || v.byZone[m.Zone] < v.byZone[best.Zone]) && o.serves(m.Id) && caughtUp(m.Id) {
			best = m
		}
	}
	if best != nil {
		return serverChange{promote, best.Id}, true
	}
	if ch, ok := shedVoter(st, servers, self, o, v); ok {
		return ch, true
	}
	for _, s := range servers {
		if _, m := catalog.FindMember(st, string(s.ID)); (m == nil || m.State == removed) && s.Suffrage != raft.Voter {
			return serverChange{removeServer, string(s.ID)}, true
		}
	}
	return serverChange{}, false
}

// votes describes the current voters, and how many there should be.
type votes struct {
	good    []string       // the voters that may remain, from the oldest in the configuration
	bad     []string       // those that are draining, drained, removed or absent
	byZone  map[string]int // counts good
	largest int            // of byZone
	target  int
}

func countVotes(st *internalv1.ClusterState, servers []raft.Server, o *observations) votes {
	eligible := func(m *internalv1.Member) bool {
		return m != nil && (m.State == alive || m.State == dead) && !o.absent(m.Id)
	}
	sizes := map[string]int{}
	for _, m := range st.Members {
		if eligible(m) {
			sizes[m.Zone]++
		}
	}
	v := votes{byZone: map[string]int{}, target: voterTarget(sizes)}
	for _, s := range servers {
		switch _, m := catalog.FindMember(st, string(s.ID)); {
		case s.Suffrage != raft.Voter:
		case eligible(m):
			v.good = append(v.good, m.Id)
			v.byZone[m.Zone]++
			v.largest = max(v.largest, v.byZone[m.Zone])
		default:
			v.bad = append(v.bad, string(s.ID))
		}
	}
	return v
}

// voterTarget returns the number of voters for zones with the given numbers of members. It prefers three voters that survive the loss of any zone to
// five that do not.
func voterTarget(sizes map[string]int) int {
	members, spread := 0, 0
	for _, n := range sizes {
		members, spread = members+n, spread+min(n, 2)
	}
	if len(sizes) >= 3 && spread < 5 {
		return 3
	}
	return catalog.VoterCount(members)
}

// wants reports whether a member without a vote should get one.
func (v votes) wants(m *internalv1.Member) bool {
	switch {
	case m.State == drained:
		return standsIn(v.good, len(v.good)+len(v.bad)+1)
	case m.State != alive:
		return false
	case len(v.good) == v.target: // the largest zone then loses a vote
		return v.byZone[m.Zone]+1 < v.largest
	}
	return len(v.good) < v.target
}

// standsIn tells whether a drained member may be the last of so many voters: the third beside two. These need each other, with it or without, and while it still
// runs either of them may be lost.
func standsIn(good []string, voters int) bool { return len(good) == 2 && voters == 3 }

// majorityWithout tells whether the voters that are left without id can decide now: most of them answer. A leader that has taken the vote of the only other one that
// does leads nobody any more, and that can't be taken back until another returns.
func majorityWithout(servers []raft.Server, id, self string, o *observations) bool {
	voters, there := 0, 0
	for _, s := range servers {
		if other := string(s.ID); s.Suffrage == raft.Voter && other != id {
			voters++
			if other == self || o.members[other].state == stateUp {
				there++
			}
		}
	}
	return there > voters/2
}

// shedVoter takes the vote of a member that shouldn't have it, or of one too many.
func shedVoter(st *internalv1.ClusterState, servers []raft.Server, self string, o *observations, v votes) (serverChange, bool) {
	for _, id := range v.bad {
		_, m := catalog.FindMember(st, id)
		final := m == nil || m.State == removed
		switch {
		case len(v.good) == 0: // the last vote stays
		case id == self:
			return serverChange{transferAway, id}, true
		case final:
			return serverChange{removeServer, id}, true
		case !majorityWithout(servers, id, self, o): // until another is back, or has been gone for long and loses its own vote first
		case m.State == drained && !o.absent(id) && standsIn(v.good, len(v.good)+len(v.bad)):
		case len(v.good) >= v.target: // before, another is about to take it
			return serverChange{demote, id}, true
		}
	}
	if len(v.good) <= v.target {
		return serverChange{}, false
	}
	zoneVotes := func(id string) int {
		_, m := catalog.FindMember(st, id)
		return v.byZone[m.Zone]
	}
	// The choice does not depend on whom the quorum can spare. Demoting a voter of a smaller zone instead would cause its promotion again.
	youngestFirst := without(v.good, self)
	slices.Reverse(youngestFirst)
	id := slices.MaxFunc(youngestFirst, func(a, b string) int {
		return cmp.Or(compareBool(o.down(a), o.down(b)), cmp.Compare(zoneVotes(a), zoneVotes(b)))
	})
	return serverChange{demote, id}, majorityWithout(servers, id, self, o)
}
