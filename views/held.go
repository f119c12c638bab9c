package views

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/exchange"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/shipping"
	"github.com/millrace/millrace/views/source"
)

// ReasonLogTruncated is the reason of the errors of a view that cannot be computed from the input that retention has left.
const ReasonLogTruncated = "LOG_TRUNCATED"

// lostInput describes input that a target needs from one of its sources, and that is no longer retained.
type lostInput struct {
	src    int // of the target's sources
	reason string
	source.Truncation
}

// hits reports whether a target at a position needs the lost input.
func (l *lostInput) hits(pos progress.Position, created ids.Tick, derived bool) bool {
	if derived {
		return pos.Through < created || pos.Through < ids.Tick(l.Start)
	}
	return pos.Through < created && pos.Offset == 0 || pos.Low() < l.Start
}

// heldTarget is a target that does not run, because the input that follows its state is gone. It adopts the newest usable state of another
// replica, and waits for replicas that do not respond, because they may have it.
type heldTarget struct {
	plan       *graph.Target
	p          ids.PartitionID
	lost       []lostInput
	oldest     ids.Tick // see view.oldestUsable; may be 0
	lastResort bool     // all replicas have been asked, and the recomputable input has been recomputed
	recomputed bool     // the local state was deleted for a recomputation, so another replica's is no better
	resume     bool     // it is to be loaded again; guarded by registry.mu

	damage *damagedRange // if set, its stored state is damaged, and it waits for the Repairer instead of Recovery

	replayAt time.Time // set if the input may still be retained: from then on, the target no longer waits for replicas that do not respond
	takeover bool      // the input may also be gone, so the target never gives up on state that a replica is known to have
	paused   bool      // of a takeover: the view cannot try to replay, so it waits beyond replayAt

	mu    sync.Mutex // held while state is stored
	ended bool       // nothing is stored any more
	final bool       // no replica has what is needed
	why   string

	lacking []ids.NodeID // the replicas that last answered that they have no usable state; guarded by mu
	holders []ids.NodeID // those that have it; guarded by mu
}

func (l *heldTarget) key() targetKey { return targetKey{l.plan.View.ID, l.plan.Index, l.p} }

// optional reports whether the target may be able to do without another replica's state, by replaying its input.
func (l *heldTarget) optional() bool { return !l.replayAt.IsZero() }

// end gives up the shard. Nothing more is stored once it has returned.
func (l *heldTarget) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
}

// say records the target's status, and reports whether the text has changed.
func (l *heldTarget) say(final bool, format string, args ...any) bool {
	lead := ReasonLogTruncated + ": the state of partition %d is missing or was damaged, and %s; "
	if l.optional() {
		lead = "the state of partition %d is missing, and %s; "
	}
	why := fmt.Sprintf(lead, l.p, l.lost[len(l.lost)-1].reason) + fmt.Sprintf(format, args...)
	l.mu.Lock()
	defer l.mu.Unlock()
	news := why != l.why
	l.final, l.why = final, why
	return news
}

// state returns what SHOW VIEWS reports.
func (l *heldTarget) state() (state, why string) {
	if l.damage != nil {
		return l.damage.state(l.p)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.final {
		return StateFailed, l.why
	}
	return StateHeld, l.why
}

// err returns the error for the readers of the view.
func (l *heldTarget) err() error {
	if l.damage != nil {
		return l.damage.err(l.plan.View, l.p)
	}
	state, why := l.state()
	if state == StateHeld {
		return fault.New(fault.Unavailable, "view %q is suspended: %s", l.plan.View.Name, why).WithReason(ReasonLogTruncated)
	}
	return fault.New(fault.Conflict, "view %q has failed: %s", l.plan.View.Name, why).WithReason(ReasonLogTruncated)
}

// Truncated implements exchange.Consumer. The runtime then takes the group down.
func (g *group) Truncated(f *exchange.Feed, reason string, t source.Truncation) {
	g.mu.Lock()
	if g.feeds[f.Index].feed == f {
		g.feeds[f.Index].feed = nil
		g.missing = append(g.missing, lostInput{f.Index, reason, t})
	}
	g.mu.Unlock()
	g.rt.events.requestRepair()
}

// heldFor returns what a target of the group lacks, or nil. Called with mu held.
func (g *group) heldFor(t *target) *heldTarget {
	var out *heldTarget
	for _, l := range g.missing {
		pos := t.loaded.Positions[l.src]
		if at := g.state.Received(l.src); pos.Before(at) {
			pos = at
		}
		if !l.hits(pos, g.view.Created, g.derived(l.src)) {
			continue
		}
		if out == nil {
			out = &heldTarget{plan: t.plan, p: t.p, lost: slices.Clone(t.lost), lastResort: t.lastResort,
				recomputed: t.recomputed && g.doneOf(t) < g.view.Created}
		}
		out.lost = append(out.lost, l)
	}
	return out
}

// usable reports whether the target can resume from another replica's state.
func (l *heldTarget) usable(m shipping.Mark, has *internalv1.TargetProgress) bool {
	created := l.plan.View.Created
	positions, fits := l.plan.RestorePositions(l.p, has)
	if m.Tick == 0 || m.Copying || m.Created != created || !m.Live() && (!l.plan.ResumesBackfill() || l.optional()) ||
		has.Version < progressVersion || has.Version > newestVersion || !fits || ids.Tick(has.Done) < l.oldest {
		return false
	}
	for _, x := range l.lost {
		derived := l.plan.Inputs[l.plan.Inflows(l.p)[x.src].Input].Source.Log == nil
		if x.hits(positions[x.src], created, derived) {
			return false
		}
	}
	return true
}

// request describes the missing state to the shipper.
func (l *heldTarget) request(to Store) *shipping.Recovery {
	return &shipping.Recovery{Key: shipping.KeyOf(l.plan, l.p), View: l.plan.View, Usable: l.usable, Commit: func(b *storage.Batch) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.ended {
			return fault.New(fault.Canceled, "partition %d of view %q has moved", l.p, l.plan.View.Name)
		}
		return to.Commit(b, false)
	}}
}

// mayGetFrom reports whether a replica has the missing state or has not answered yet, and whether, in addition, no other is known to have it.
func (l *heldTarget) mayGetFrom(node ids.NodeID) (may, only bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	may = !l.recomputed && !slices.Contains(l.lacking, node)
	return may, may && !slices.ContainsFunc(l.holders, func(n ids.NodeID) bool { return n != node })
}
