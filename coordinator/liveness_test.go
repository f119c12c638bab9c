package coordinator

import (
	"testing"
	"time"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// trackerRun drives a tracker over one member, b, in steps of 50 ms.
type trackerRun struct {
	*tracker
	now   time.Time
	start time.Time
}

func startTracker(processAge time.Duration) *trackerRun {
	now := time.Unix(1000, 0)
	return &trackerRun{tracker: newTracker(DefaultConfig().Detection, now, now.Add(-processAge)), now: now, start: now}
}

var testMembers = []ids.NodeID{"b"}

// run lets time pass; probe gives the outcome of each probe, report whether b reports.
func (r *trackerRun) run(d time.Duration, report bool, probe probeOutcome) {
	for ; d > 0; d -= 50 * time.Millisecond {
		r.now = r.now.Add(50 * time.Millisecond)
		if report {
			r.reportedBy("b", &internalv1.NodeReport{Node: "b"}, r.now)
		}
		for _, id := range r.probes(testMembers, r.now) {
			r.probeDone(id, probe, r.now)
		}
		r.judge(testMembers, r.now)
	}
}

// downAfter is how long from now b takes to be judged down, up to limit.
func (r *trackerRun) downAfter(limit time.Duration, report bool, probe probeOutcome) time.Duration {
	began := r.now
	for r.up("b") && r.now.Sub(began) < limit {
		r.run(50*time.Millisecond, report, probe)
	}
	return r.now.Sub(began)
}

func TestDetection(t *testing.T) {
	const long = time.Minute
	for _, c := range []struct {
		name     string
		broken   bool // its stream ends
		probe    probeOutcome
		min, max time.Duration
	}{
		{"killed", true, probeRefused, 80 * time.Millisecond, 300 * time.Millisecond},
		{"killed, without its stream's end seen", false, probeRefused, 500 * time.Millisecond, 800 * time.Millisecond},
		{"hung or cut off", false, probeSilent, 800 * time.Millisecond, 900 * time.Millisecond},
		{"only its stream is broken", true, probeOK, 10 * time.Second, 11 * time.Second},
		{"it answers probes, but never reports again", false, probeOK, 10 * time.Second, 11 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := startTracker(time.Hour)
			r.run(time.Second, true, probeOK)
			if c.broken {
				r.streamEnded("b")
			}
			r.run(50*time.Millisecond, false, c.probe)
			if c.broken && !r.doubted(testMembers, r.now) {
				t.Error("nobody hurries to find out whether it is down")
			}
			if d := r.downAfter(long, false, c.probe) + 50*time.Millisecond; d < c.min || d > c.max {
				t.Errorf("down after %v, want %v to %v", d, c.min, c.max)
			}
			if r.doubted(testMembers, r.now) {
				t.Error("a member that is down is probed in haste for ever")
			}
			r.run(100*time.Millisecond, true, probeOK)
			if !r.up("b") {
				t.Error("a report doesn't bring it back")
			}
		})
	}
}

// TestExitIsDetectedQuickly probes as often as the tracker asks after a stream has broken. The last outcome repeats.
func TestExitIsDetectedQuickly(t *testing.T) {
	for name, c := range map[string]struct {
		outcomes []probeOutcome
		min, max time.Duration
	}{
		"killed":                      {[]probeOutcome{probeRefused}, time.Millisecond, 10 * time.Millisecond},
		"its listener closes last":    {[]probeOutcome{probeSilent, probeSilent, probeRefused}, time.Millisecond, 15 * time.Millisecond},
		"it accepts connections":      {[]probeOutcome{probeSilent}, 800 * time.Millisecond, time.Second},
		"a single refusal is no exit": {[]probeOutcome{probeRefused, probeOK}, 10 * time.Second, time.Minute},
	} {
		r := startTracker(time.Hour)
		r.run(time.Second, true, probeOK)
		r.streamEnded("b")
		began := r.now
		for probes := 0; r.now.Sub(began) <= c.max; r.now = r.now.Add(r.untilProbe(testMembers, r.now)) {
			for _, id := range r.probes(testMembers, r.now) {
				r.probeDone(id, c.outcomes[min(probes, len(c.outcomes)-1)], r.now)
				probes++
			}
			if r.judge(testMembers, r.now) != nil {
				break
			}
		}
		if took := r.now.Sub(began); took < c.min || took > c.max {
			t.Errorf("%s: down after %v, want %v to %v", name, took, c.min, c.max)
		}
	}
}

// TestHesitantMember checks that a member gets the long timeout for a while after a short silence.
func TestHesitantMember(t *testing.T) {
	for _, c := range []struct{ steadyFor, probe, down time.Duration }{
		{time.Second, 500 * time.Millisecond, 2 * time.Second},
		{11 * time.Second, 150 * time.Millisecond, 800 * time.Millisecond},
	} {
		r := startTracker(time.Hour)
		r.run(time.Second, true, probeOK)
		r.run(600*time.Millisecond, false, probeSilent)
		r.run(c.steadyFor, true, probeOK)
		if got := r.probeTimeout("b", r.now.Add(r.cfg.SuspectAfter)); got != c.probe {
			t.Errorf("steady for %v: a probe may take %v, want %v", c.steadyFor, got, c.probe)
		}
		if got := r.downAfter(time.Minute, false, probeSilent); got != c.down {
			t.Errorf("steady for %v: down after %v, want %v", c.steadyFor, got, c.down)
		}
	}
}

// TestUnreachable: a member that reports, but can't be reached, as behind a firewall, is down until it can be.
func TestUnreachable(t *testing.T) {
	for _, probe := range []probeOutcome{probeSilent, probeRefused} {
		r := startTracker(time.Hour)
		r.run(time.Minute, true, probeOK)
		if d := r.downAfter(time.Minute, true, probe); d > 6*time.Second {
			t.Errorf("down after %v", d)
		}
		for range 600 {
			if r.run(50*time.Millisecond, true, probe); r.up("b") {
				t.Fatal("a report brings it back, though nobody can reach it")
			}
		}
		r.run(100*time.Millisecond, true, probeOK)
		if !r.up("b") {
			t.Error("it is down although it can be reached again")
		}
		// Whoever comes back after a long silence counts at once.
		r.run(time.Minute, false, probeSilent)
		r.now = r.now.Add(50 * time.Millisecond)
		if r.reportedBy("b", &internalv1.NodeReport{Node: "b"}, r.now); !r.up("b") {
			t.Error("a report after a long silence doesn't bring it back")
		}
	}
}

// TestShutOut: a leader gives up whom most others answer, but can't reach; not for one that is cut off or busy, nor where nobody else could lead.
func TestShutOut(t *testing.T) {
	now := time.Unix(1000, 0)
	for _, c := range []struct {
		what    string
		members map[ids.NodeID]string
		want    bool
	}{
		{"all is well", map[ids.NodeID]string{"b": "reports", "c": "reports"}, false},
		{"nobody reaches it", map[ids.NodeID]string{"b": "answers", "c": "answers"}, true},
		{"one is sick", map[ids.NodeID]string{"b": "answers", "c": "reports"}, false},
		{"one is sick, one down", map[ids.NodeID]string{"b": "answers", "c": ""}, false},
		{"of two nodes", map[ids.NodeID]string{"b": "answers"}, false},
		{"three of five", map[ids.NodeID]string{"b": "answers", "c": "answers", "d": "answers", "e": ""}, true},
	} {
		tr, others := newTracker(DefaultConfig().Detection, now, now.Add(-time.Hour)), []ids.NodeID(nil)
		for later := now; later.Before(now.Add(time.Minute)); later = later.Add(250 * time.Millisecond) {
			others = nil
			for id, does := range c.members {
				others = append(others, id)
				if does != "" {
					tr.answered(id, later)
				}
				if does == "reports" {
					tr.reportedBy(id, &internalv1.NodeReport{}, later)
				}
			}
		}
		if got := tr.shutOut(others, now.Add(time.Minute)); got != c.want {
			t.Errorf("%s: %v", c.what, got)
		}
	}
}

func TestNoFalseAlarm(t *testing.T) {
	r := startTracker(time.Hour)
	for round := range 20 {
		r.run(time.Second, true, probeOK)
		// As the load grows, the member neither reports nor answers for longer and longer.
		stall := min(time.Duration(round+1)*700*time.Millisecond, 1500*time.Millisecond)
		if d := r.downAfter(stall, false, probeSilent); !r.up("b") {
			t.Fatalf("down after %v of load", d)
		}
		// A stream that breaks and comes back, with a probe refused in between as the process restarts its listener.
		r.run(time.Second, true, probeOK)
		r.streamEnded("b")
		r.run(50*time.Millisecond, false, probeRefused)
		if !r.up("b") {
			t.Fatal("down within 50ms of a broken stream")
		}
	}
}

// TestAnswersAtRest: at rest reports are further apart than a member may be silent, and answers to heartbeats stand in for them; but not for one that doesn't report any more.
func TestAnswersAtRest(t *testing.T) {
	r, cfg := startTracker(time.Hour), DefaultConfig()
	rest := func(d time.Duration, reports bool) bool {
		for end := r.now.Add(d); r.now.Before(end); {
			r.now = r.now.Add(cfg.Raft.Rest)
			r.answered("b", r.now)
			if reports && r.now.Sub(r.life("b").reported) >= withTick(cfg.Ticks.ReportQuiet) {
				r.reportedBy("b", &internalv1.NodeReport{Node: "b"}, r.now)
			}
			if r.doubted(testMembers, r.now) {
				return true
			}
		}
		return false
	}
	if rest(time.Minute, true) {
		t.Error("a member that rests is taken for silent")
	}
	if !rest(cfg.Detection.DownAfter, false) {
		t.Error("nobody asks a member that has ceased to report")
	}
}

func TestStartGrace(t *testing.T) {
	// The whole cluster restarts: b is slower than the leader, and its port refuses.
	r := startTracker(time.Second)
	if d := r.downAfter(time.Minute, false, probeRefused); d < 5*time.Second || d > 6*time.Second {
		t.Errorf("a young process gives up on a member it hasn't seen after %v", d)
	}
	// A leader of a running cluster trusts a refusal sooner.
	r = startTracker(time.Hour)
	if d := r.downAfter(time.Minute, false, probeRefused); d > 900*time.Millisecond {
		t.Errorf("an old process gives up on a refusing member after %v", d)
	}
	// And the leader before it soonest.
	r = startTracker(time.Hour)
	r.known("b", r.now.Add(-600*time.Millisecond))
	if d := r.downAfter(time.Minute, false, probeRefused); d > 200*time.Millisecond {
		t.Errorf("the former leader is given up after %v", d)
	}
}

func TestDeadAndGone(t *testing.T) {
	r := startTracker(time.Hour)
	r.run(time.Second, true, probeOK)
	r.downAfter(time.Minute, false, probeSilent)
	r.run(4*time.Second, false, probeSilent)
	if r.declareDead("b", r.now) {
		t.Error("declared dead although gossip hears it")
	}
	r.gossiped("b", true)
	if !r.declareDead("b", r.now) {
		t.Error("not declared dead although gossip agrees")
	}
	r.gossiped("b", false)
	r.run(12*time.Second, false, probeSilent)
	if !r.declareDead("b", r.now) {
		t.Error("never declared dead against gossip")
	}
	m := &internalv1.Member{Id: "b", State: alive}
	if s := r.state(m, r.now); s != dead {
		t.Errorf("shown as %v", s)
	}
	r.run(time.Second, true, probeOK)
	if s := r.state(m, r.now); s != alive {
		t.Errorf("shown as %v after it came back", s)
	}
	r.run(600*time.Millisecond, false, probeSilent)
	if s := r.state(m, r.now); s != suspect {
		t.Errorf("shown as %v after 0.6s of silence", s)
	}
}

func TestCondemned(t *testing.T) {
	r := startTracker(time.Hour)
	r.run(time.Second, true, probeOK)
	r.condemn("b", r.now)
	r.run(time.Second, true, probeOK)
	if r.up("b") {
		t.Error("a member that is being removed is up")
	}
	r.run(condemnedFor, true, probeOK)
	if !r.up("b") {
		t.Error("a removal that came to nothing is never forgotten")
	}
}
