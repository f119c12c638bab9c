package coordinator

import (
	"math"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// tracker judges who is alive, for as long as this node leads. It is a state machine without clock or I/O.
//
// A member shows life by its reports, and by answering a probe or, while it reports, Raft's heartbeats. Silence makes it suspect and lets probes go out; only
// failed probes make it down: refused connections, in a row or after some silence, show that the process is gone, silence
// for longer that it hangs or is cut off. A broken stream alone is a reason to probe, nothing more. Nor are reports enough for ever: who can't be reached
// can't do its part, and its partitions would hold up all views.
type tracker struct {
	cfg   DetectionConfig
	began time.Time // of this leadership
	// grace ends when members not seen yet may be judged.
	grace time.Time
	lives map[ids.NodeID]*life

	// observeLinks replaces these maps, and nothing modifies them.
	failing map[link]time.Time // the links that a member reports as broken, and since when
	cut     map[link]bool      // those that have been failing for NoAnswerAfter
	apart   map[string]bool    // the members that are blamed for them
}

type life struct {
	seen       bool // this leader has had a sign of life, or knew the member before
	sign       time.Time
	hesitated  time.Time // when a silence of SuspectAfter or longer last ended
	reported   time.Time
	since      time.Time // from when on reports have come without a pause
	reached    time.Time // it has answered this node last
	unanswered bool      // the last probe failed, and no report came since
	unreached  int       // probes that failed, each with a report after it, since it was reached last
	broken     bool      // its stream ended and none came since
	probed     time.Time
	probing    bool
	failures   int // probes failed in a row
	refusals   int // refused in a row
	refusedAt  time.Time
	down       bool
	downSince  time.Time
	gossipDead bool
	stopping   bool
	condemned  time.Time // being removed although it lives: until then no sign of life counts
	report     *internalv1.NodeReport
	fellSilent bool // it is down because it didn't answer, not because its process was gone

	faltered    time.Time // see falter
	slowCommits evidence
	loss        evidence
	lag         evidence
	soleLag     evidence // as the only follower
	stutter     evidence // as a primary
	penalty     penalty
	relief      relief
}

// probeOutcome is what a probe found.
type probeOutcome uint8

const (
	probeOK probeOutcome = iota
	probeRefused
	probeSilent
)

func newTracker(cfg DetectionConfig, now, processStart time.Time) *tracker {
	t := &tracker{cfg: cfg, began: now, grace: now, lives: map[ids.NodeID]*life{}}
	if young := processStart.Add(cfg.StartGrace); young.After(now) {
		t.grace = now.Add(cfg.StartGrace)
	}
	return t
}

func (t *tracker) life(id ids.NodeID) *life {
	l := t.lives[id]
	if l == nil {
		l = &life{sign: t.began, reported: t.began, since: t.began, reached: t.began}
		t.lives[id] = l
	}
	return l
}

// forgetRemoved discards the reports of removed members. They are never declared down, so their last reports would otherwise count forever.
func (t *tracker) forgetRemoved(st *internalv1.ClusterState) {
	for _, m := range st.Members {
		if l := t.lives[ids.NodeID(m.Id)]; l != nil && m.State == removed {
			l.report = nil
		}
	}
}

// known seeds what this node knew of a member before it led: when it last heard of it.
func (t *tracker) known(id ids.NodeID, last time.Time) {
	l := t.life(id)
	l.seen, l.sign, l.broken = true, last, true
	if t.began.Sub(last) >= t.cfg.SuspectAfter {
		l.failures = 1 // a majority found it silent, or there would have been no election
	}
}

// gone notes that a member's process is gone: its address refused connections just now. A sign of life undoes it.
func (t *tracker) gone(id ids.NodeID, now time.Time) {
	l := t.life(id)
	l.down, l.downSince, l.refusals, l.refusedAt = true, now, t.cfg.Refusals, now
}

func (t *tracker) reportedBy(id ids.NodeID, r *internalv1.NodeReport, now time.Time) {
	l := t.life(id)
	if l.report.GetIncarnation() != r.Incarnation {
		// A restart is the usual remedy, so the new process is not held to the old one's record.
		l.fellSilent, l.faltered, l.lag, l.loss, l.penalty = false, time.Time{}, evidence{}, evidence{}, penalty{}
	}
	if now.Sub(l.reported) >= t.cfg.DownAfter {
		l.since = now
	}
	l.report, l.reported, l.stopping, l.broken = r, now, r.Stopping, false
	switch {
	case !t.mute(l, now):
		l.unreached = 0
	case l.unanswered:
		l.unreached++
	}
	if l.unanswered = false; !t.unreachable(l, now) {
		t.alive(l, now)
	}
}

// mute tells that a member reports, but hasn't answered for so long that it should be probed.
func (t *tracker) mute(l *life, now time.Time) bool {
	return now.Sub(l.since) >= t.cfg.NoAnswerAfter && now.Sub(l.reached) >= t.cfg.NoAnswerAfter && now.Sub(l.reported) < t.cfg.DownAfter
}

// unreachable tells that a member reports, but that probes don't get through to it: a report came after each of several that had failed.
func (t *tracker) unreachable(l *life, now time.Time) bool { return l.unreached >= 2 && t.mute(l, now) }

// condemnedFor bounds how long a removal may take until the member is listened to again.
const condemnedFor = 10 * time.Second

// condemn makes a member down, whatever it says, because it is being removed.
func (t *tracker) condemn(id ids.NodeID, now time.Time) {
	l := t.life(id)
	l.condemned = now.Add(condemnedFor)
	if !l.down {
		l.down, l.downSince = true, now
	}
}

// heard records a sign of life.
func (t *tracker) heard(l *life, now time.Time) {
	if now.Sub(l.sign) >= t.cfg.SuspectAfter {
		l.hesitated = now
	}
	l.sign, l.failures = now, 0
}

// punctual reports whether a silence of the member would be unusual. An overloaded node or link causes short silences before it causes a long one, and
// a failover would then only add to the load.
func (t *tracker) punctual(l *life, now time.Time) bool {
	return l.seen && !l.down && !now.Before(t.grace) && now.Sub(l.hesitated) >= t.cfg.SteadyFor
}

// probeTimeout returns how long the member's next probe may take.
func (t *tracker) probeTimeout(id ids.NodeID, now time.Time) time.Duration {
	if l := t.life(id); t.punctual(l, now) && l.failures < 2 && now.Sub(l.sign) >= t.cfg.SuspectAfter {
		return t.cfg.QuickProbeTimeout
	}
	return t.cfg.ProbeTimeout
}

func (t *tracker) alive(l *life, now time.Time) {
	t.heard(l, now)
	l.seen, l.refusals = true, 0
	if now.Before(l.condemned) {
		return
	}
	if l.down && l.fellSilent {
		// A penalty counts from the member's return.
		if l.faltered = now; l.penalty.reason == reasonUnsteady {
			l.penalty.until = now.Add(l.penalty.length)
		}
	}
	l.down, l.downSince, l.fellSilent = false, time.Time{}, false
}

// answered notes that a member has answered one of Raft's heartbeats. At rest reports are further apart than silence may last; a node that doesn't report at all
// is probed all the same.
func (t *tracker) answered(id ids.NodeID, now time.Time) {
	l := t.life(id)
	l.reached, l.unreached = now, 0
	if now.Sub(l.reported) < t.cfg.ReportLate {
		t.heard(l, now)
	}
}

func (t *tracker) streamEnded(id ids.NodeID) { t.life(id).broken = true }

func (t *tracker) gossiped(id ids.NodeID, dead bool) { t.life(id).gossipDead = dead }

func (t *tracker) probeDone(id ids.NodeID, o probeOutcome, now time.Time) {
	l := t.life(id)
	l.probing = false
	if l.unanswered = o != probeOK; !l.unanswered {
		l.reached, l.unreached = now, 0
	}
	switch o {
	case probeOK:
		// It answers, but a node that doesn't report does no work for the cluster: that is borne for a while only.
		if now.Sub(l.reported) < t.cfg.NoReportAfter {
			t.alive(l, now)
		} else {
			l.failures++
		}
	case probeRefused:
		if l.refusals == 0 {
			l.refusedAt = now
		}
		l.refusals++
		l.failures++
	case probeSilent:
		l.refusals = 0
		l.failures++
	}
}

// silent tells that a member should be probed.
func (t *tracker) silent(l *life, now time.Time) bool {
	return l.broken || now.Sub(l.sign) >= t.cfg.SuspectAfter || now.Sub(l.reported) >= t.cfg.NoReportAfter
}

// exitProbes is the number of probes that follow each other quickly after a stream has broken. An exiting process may close its listener a moment
// after its connections.
const exitProbes = 5

// probeInterval returns the time between the member's last probe and its next one.
func (t *tracker) probeInterval(l *life, now time.Time) time.Duration {
	if l.broken && !l.down && l.failures > 0 && l.failures < exitProbes && now.Sub(l.sign) < t.cfg.SuspectAfter {
		return min(t.cfg.RefusedFor, t.cfg.ProbeInterval)
	}
	return t.cfg.ProbeInterval
}

// untilProbe returns how long the leader may wait before it probes or judges the members again, while some are in doubt.
func (t *tracker) untilProbe(members []ids.NodeID, now time.Time) time.Duration {
	least := t.cfg.ProbeInterval
	for _, id := range members {
		least = min(least, t.probeInterval(t.life(id), now))
	}
	return least
}

// probes returns whom to probe now, and notes that they are being probed.
func (t *tracker) probes(members []ids.NodeID, now time.Time) []ids.NodeID {
	var out []ids.NodeID
	for _, id := range members {
		l := t.life(id)
		if (t.silent(l, now) || t.mute(l, now)) && !l.probing && now.Sub(l.probed) >= t.probeInterval(l, now) {
			l.probing, l.probed = true, now
			out = append(out, id)
		}
	}
	return out
}

// doubted tells whether it isn't decided yet whether a silent member is there: it is probed more often then. One that is down tells by itself when it is back.
func (t *tracker) doubted(members []ids.NodeID, now time.Time) bool {
	return slices.ContainsFunc(members, func(id ids.NodeID) bool {
		l := t.life(id)
		return !l.down && t.silent(l, now)
	})
}

// untilSuspect returns how long it takes until a member that is up becomes suspect, if none shows another sign of life.
func (t *tracker) untilSuspect(members []ids.NodeID, now time.Time) time.Duration {
	least := time.Duration(math.MaxInt64)
	for _, id := range members {
		if l := t.life(id); !l.down {
			least = min(least, l.sign.Add(t.cfg.SuspectAfter).Sub(now))
		}
	}
	return least
}

// judge decides who is down.
func (t *tracker) judge(members []ids.NodeID, now time.Time) (fell []ids.NodeID) {
	for _, id := range members {
		l := t.life(id)
		unreachable := t.unreachable(l, now)
		if l.down || !t.silent(l, now) && !unreachable || !l.seen && now.Before(t.grace) {
			continue
		}
		refused := l.refusals >= t.cfg.Refusals && now.Sub(l.refusedAt) >= t.cfg.RefusedFor ||
			l.refusals > 0 && now.Sub(l.sign) >= t.cfg.SuspectAfter
		silence := now.Sub(l.sign)
		hung := l.failures >= 2 && (silence >= t.cfg.DownAfter || silence >= t.cfg.QuickDownAfter && t.punctual(l, now))
		sick := l.failures >= 2 && now.Sub(l.reported) >= t.cfg.NoReportAfter
		if refused || hung || sick || unreachable {
			l.down, l.downSince, l.fellSilent = true, now, !refused
			if l.fellSilent {
				l.falter(now)
			}
			fell = append(fell, id)
		}
	}
	return fell
}

// up tells that the member isn't down.
func (t *tracker) up(id ids.NodeID) bool { return !t.life(id).down }

// downFor is how long the member has been down; 0: it isn't.
func (t *tracker) downFor(id ids.NodeID, now time.Time) time.Duration {
	l := t.life(id)
	if !l.down {
		return 0
	}
	return max(now.Sub(l.downSince), 1)
}

// declareDead tells that the member's state should become dead: gossip is asked too, as it looks from other nodes.
func (t *tracker) declareDead(id ids.NodeID, now time.Time) bool {
	d := t.downFor(id, now)
	return d >= t.cfg.DeadAfter && t.life(id).gossipDead || d >= t.cfg.DeadAnyway
}

// state is the member's state as users see it.
func (t *tracker) state(m *internalv1.Member, now time.Time) internalv1.MemberState {
	if m.State != alive && m.State != joining {
		return m.State
	}
	l := t.life(ids.NodeID(m.Id))
	switch {
	case l.down:
		return dead
	case l.seen && t.silent(l, now):
		return suspect
	}
	return m.State
}
