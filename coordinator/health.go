package coordinator

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// The leader reduces everything that it knows about a member to one memberHealth. The detectors in liveness.go, links.go, slow.go, lagging.go and
// unsteady.go contribute evidence. Failover, placement and the choice of voters read only the result.

// memberHealth is the leader's assessment of a member. The zero value describes a healthy one.
type memberHealth struct {
	state  healthState
	reason reason
}

// healthState says whether a member is running. Each state from stateDown on has the consequences of those before it.
type healthState uint8

const (
	stateUp       healthState = iota
	stateUnheard              // it has not reported to this leader, which may be too new to have noticed a failure
	stateSuspect              // it is silent, and is being probed
	stateStopping             // it has announced its shutdown: it hands over its primaries and leaves the in-sync sets
	stateDown                 // its primaries fail over
	stateAbsent               // down for AbsentAfter: it loses its vote, and no move or quorum waits for it
	stateGone                 // down for ReplaceAfter: all its replicas are rebuilt on other members
)

// reason says why a member should not be a primary. If several apply, the highest one counts.
type reason uint8

const (
	reasonNone        reason = iota
	reasonDiskFull           // it rejects appends
	reasonUnsteady           // it has failed repeatedly without restarting
	reasonLagging            // it acknowledges writes much later than other followers
	reasonLossy              // its links lose packets
	reasonSlow               // its commits take seconds, while those of other primaries take milliseconds
	reasonApart              // it cannot reach some members, although the leader reaches all of them
	reasonUnreachable        // it sends reports but accepts no connections; only with stateDown or a later state
)

func (h memberHealth) down() bool { return h.state >= stateDown }

// serves reports whether the member can be given replicas and primaries.
func (h memberHealth) serves() bool { return h.state < stateStopping }

// unfit reports whether other members should be the primaries where possible.
func (h memberHealth) unfit() bool { return h.reason != reasonNone }

// assess applies the current reports to the evidence against each member, and updates the penalties. A second call at the same time changes nothing.
func (t *tracker) assess(st *internalv1.ClusterState, leader ids.NodeID, now time.Time) {
	t.observeLinks(leader, now)
	t.observeLoss(now)
	t.observeCommits(st, now)
	t.observeFollowers(now)
	t.observeDelays(now)
	t.observeLoad(st, now)
	for _, l := range t.lives {
		found := reasonNone
		switch {
		case l.down: // its penalty has no effect now, and must not run out
			continue
		case l.slowCommits.proven:
			// Without primaries it has no commits that could clear it, so the penalty alone decides when it gets another chance.
			found, l.slowCommits = reasonSlow, evidence{}
		case l.loss.proven:
			found = reasonLossy
		case l.lag.proven:
			found = reasonLagging
		}
		l.penalty.update(found, now)
	}
}

// health returns the assessment of a member. wallUs is the cluster's time, by which maintenance ends.
func (t *tracker) health(st *internalv1.ClusterState, m *internalv1.Member, now time.Time, wallUs int64) memberHealth {
	l := t.life(ids.NodeID(m.Id))
	if l.down {
		h := memberHealth{state: t.downState(st, m, now.Sub(l.downSince), wallUs)}
		if t.unreachable(l, now) {
			h.reason = reasonUnreachable
		}
		return h
	}
	h := memberHealth{reason: l.penalty.reason}
	if t.apart[m.Id] {
		h.reason = reasonApart
	} else if h.reason == reasonNone && l.report.GetDiskShort() {
		h.reason = reasonDiskFull
	}
	switch {
	case l.stopping:
		h.state = stateStopping
	case t.silent(l, now):
		h.state = stateSuspect
	case l.report == nil:
		h.state = stateUnheard
	}
	return h
}

// downState returns the state of a member that has been down for some time.
func (t *tracker) downState(st *internalv1.ClusterState, m *internalv1.Member, lasted time.Duration, wallUs int64) healthState {
	hasReplica := func(p *internalv1.PartitionConfig) bool { return slices.Contains(p.Replicas, m.Id) }
	drains := func(m *internalv1.Member) bool { return m.State == draining }
	switch {
	case lasted < t.cfg.AbsentAfter:
		return stateDown
	case m.MaintenanceUntilUs > wallUs:
		return stateAbsent
	case lasted >= t.cfg.ReplaceAfter:
		return stateGone
	// A drain removes a replica only when all wanted ones are in sync, so it would last as long as the absence.
	case slices.ContainsFunc(st.Members, drains):
		return stateGone
	// A new leader does not know that its predecessor has already replaced the member.
	case !slices.ContainsFunc(st.Partitions, hasReplica):
		return stateGone
	}
	return stateAbsent
}
