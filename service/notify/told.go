package notify

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Told is what an endpoint was told of an alert, as it is stored.
type Told struct {
	// Open is what it takes to fire, by the instances' keys.
	Open map[string]Episode `json:"open,omitempty"`
	// Sending is a message that was claimed: it may have arrived, or not.
	Sending *Message `json:"sending,omitempty"`
	// Owner is the lane that has written this; At, in microseconds, the tick of the alert that it knew.
	Owner string `json:"owner,omitempty"`
	At    int64  `json:"at,omitempty"`
	// Tried is when it was tried to tell the endpoint something, microseconds; Error, what went wrong then.
	Tried int64  `json:"tried,omitempty"`
	Error string `json:"error,omitempty"`
	// Severity and Prometheus are those of the alert, whose resolutions need the same labels after it has been dropped.
	Severity   string `json:"severity,omitempty"`
	Prometheus bool   `json:"prometheus,omitempty"`
}

// Episode is the time in which an instance fires, as an endpoint knows it.
type Episode struct {
	Fired int64  `json:"fired"`           // microseconds
	Named int64  `json:"named,omitempty"` // its incident has the name of an earlier episode, which may be open still; microseconds
	Doubt bool   `json:"doubt,omitempty"` // it may have been told of the beginning or end, or not, when that wasn't true any more
	Among string `json:"among,omitempty"` // the incident that it shares with others, if it has none of its own
	Quiet int64  `json:"quiet,omitempty"` // it has ended, and a silence holds the news back until then, microseconds
}

// named is the time that its incident is named by.
func (e *Episode) named() int64 { return cmp.Or(e.Named, e.Fired) }

// Message is what is to be told as one.
type Message struct {
	ID      string `json:"id"`
	Changes []Edge `json:"changes"`
}

// Edge is the beginning or end of an episode.
type Edge struct {
	Key     string `json:"key"`
	Episode        // as it is taken up into Open, or was there
	Ended   int64  `json:"ended,omitempty"` // microseconds; 0: it begins
}

// empty tells whether nothing has to be kept.
func (t *Told) empty() bool { return len(t.Open) == 0 && t.Sending == nil }

// quiet notes what has ended under a silence, which has to be known once its row has gone, and tells whether there was anything new.
func (t *Told) quiet(a *Alert) bool {
	changed := false
	for key, ep := range t.Open {
		i := a.Instances[key]
		if i == nil || a.Ended {
			continue
		}
		until := int64(0)
		if i.State == Resolved && !i.Silenced.IsZero() {
			until = i.Silenced.UnixMicro()
		}
		if until != ep.Quiet {
			ep.Quiet = until
			t.Open[key], changed = ep, true
		}
	}
	return changed
}

// unsilenced is when the next silence ends that may hold something back; zero: there is none.
func (t *Told) unsilenced(a *Alert, now time.Time) time.Time {
	var next time.Time
	sooner := func(until time.Time) {
		if until.After(now) && (next.IsZero() || until.Before(next)) {
			next = until
		}
	}
	for _, i := range a.Instances {
		sooner(i.Silenced)
	}
	for _, ep := range t.Open {
		sooner(time.UnixMicro(ep.Quiet))
	}
	return next
}

// edges are how the alert differs from what the endpoint was told. What is pending is as it was: it has ended and may fire again
// at once. With repeats the endpoint has silences of its own, and hears of each end.
func (t *Told) edges(a *Alert, now time.Time, repeats bool) []Edge {
	var out []Edge
	room := MaxInstances - len(t.Open)
	for _, i := range a.Instances {
		ep, open := t.Open[i.Key]
		if len(out) == room {
			break
		}
		if i.State != Firing || open && !ep.Doubt || i.silenced(now) || a.Ended {
			continue
		}
		begin := Episode{Fired: i.Fired.UnixMicro(), Among: ep.Among}
		if open {
			begin.Named = ep.named()
		}
		out = append(out, Edge{Key: i.Key, Episode: begin})
	}
	for key, ep := range t.Open {
		i := a.Instances[key]
		quiet := ep.Quiet > now.UnixMicro() && !repeats && !a.Ended
		switch {
		case quiet, a.Incomplete:
		case i == nil && a.More == 0, a.Ended:
			out = append(out, Edge{Key: key, Episode: ep, Ended: a.At.UnixMicro()})
		case i != nil && i.State == Resolved:
			out = append(out, Edge{Key: key, Episode: ep, Ended: i.Resolved.UnixMicro()})
		}
	}
	slices.SortFunc(out, func(x, y Edge) int { // what begins first; the same for whoever looks
		return cmp.Or(cmp.Compare(min(x.Ended, 1), min(y.Ended, 1)), cmp.Compare(x.Fired, y.Fired), cmp.Compare(x.Key, y.Key))
	})
	return out
}

// message makes one message of edges. lane names the endpoint and alert.
func message(lane string, edges []Edge, repeats bool) *Message {
	text := lane
	for _, e := range edges {
		text += fmt.Sprintf("\x00%s\x00%d\x00%t", e.Key, e.Fired, e.Ended > 0)
	}
	m := &Message{ID: "millrace-" + digest(text), Changes: edges}
	for i := range edges {
		if edges[i].Ended == 0 && i >= maxNamed && !repeats {
			edges[i].Among = m.ID
		}
	}
	return m
}

// prune takes out of the message that is being sent what isn't true any more. The endpoint may have heard of it before; it must not
// come back into the message, whose name the endpoint may know by now.
func (t *Told) prune(a *Alert) {
	open := maps.Clone(t.Open) // what was saved may still be on its way
	m := &Message{ID: t.Sending.ID}
	for _, e := range t.Sending.Changes {
		if e.holds(a) {
			m.Changes = append(m.Changes, e)
			continue
		}
		if open == nil {
			open = map[string]Episode{}
		}
		e.Doubt = true
		open[e.Key] = e.Episode
	}
	if t.Open, t.Sending = open, m; len(m.Changes) == 0 {
		t.Sending = nil
	}
}

// apply takes up what an endpoint was told.
func (t *Told) apply(m *Message) {
	open := map[string]Episode{}
	maps.Copy(open, t.Open)
	for _, e := range m.Changes {
		if delete(open, e.Key); e.Ended == 0 {
			open[e.Key] = e.Episode
		}
	}
	t.Open, t.Sending = open, nil
}

// holds tells whether an edge is still true.
func (e *Edge) holds(a *Alert) bool {
	i := a.Instances[e.Key]
	if e.Ended == 0 {
		return !a.Ended && i != nil && i.State == Firing
	}
	return a.Ended || i == nil || i.State == Resolved
}

// notice is a message in terms of the alert as it is now.
func (t *Told) notice(lane string, m *Message, a *Alert, now time.Time) *Notice {
	n := &Notice{Alert: a, ID: m.ID, At: now}
	about := map[string]bool{}
	for _, e := range m.Changes {
		about[e.Key] = true
		c := Change{Instance: e.instance(a), Incident: incident(lane, e.Key, e.named())}
		if e.Among != "" {
			c.Incident, c.Counted = e.Among, true
		}
		n.Changes = append(n.Changes, c)
	}
	for _, i := range sorted(a.Instances) {
		if _, open := t.Open[i.Key]; open && !about[i.Key] && (i.State != Resolved || a.Incomplete) {
			still := *i
			still.State = Firing // to the endpoint it is, also while it is pending again
			still.Fired = time.UnixMicro(t.Open[i.Key].Fired)
			n.Firing = append(n.Firing, &still)
		}
	}
	n.Over = t.over(m)
	return n
}

// instance is what is said of an edge: the alert's row, with the times of the episode that the endpoint knows.
func (e *Edge) instance(a *Alert) *Instance {
	out := &Instance{Key: e.Key, Labels: keyLabels(e.Key)}
	if i := a.Instances[e.Key]; i != nil {
		*out = *i
	}
	out.State, out.Fired = Firing, time.UnixMicro(e.Fired)
	if e.Ended > 0 {
		out.State, out.Resolved = Resolved, time.UnixMicro(e.Ended)
	}
	return out
}

// over are the incidents for many instances that end with a message.
func (t *Told) over(m *Message) []string {
	left := map[string]int{} // instances that fire still, by incident
	for _, ep := range t.Open {
		left[ep.Among]++
	}
	var out []string
	for _, e := range m.Changes {
		if e.Ended == 0 || e.Among == "" {
			continue
		}
		if left[e.Among]--; left[e.Among] == 0 {
			out = append(out, e.Among)
		}
	}
	return out
}

// repetition is all that an endpoint that takes silence for an end has to hear again; of what has ended only where the rows are fresh.
func (t *Told) repetition(a *Alert, fresh bool, now time.Time) *Notice {
	n := &Notice{Alert: a, At: now}
	open := map[string]Episode{}
	maps.Copy(open, t.Open)
	if t.Sending != nil { // it may have heard of these, too
		for _, e := range t.Sending.Changes {
			if e.Ended == 0 {
				open[e.Key] = e.Episode
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(open)) {
		if a.Instances[key] == nil && strings.HasPrefix(key, digestKey) { // without its labels, it would be another alert
			continue
		}
		e := Edge{Key: key, Episode: open[key]}
		n.Changes = append(n.Changes, Change{Instance: e.instance(a)})
	}
	for _, i := range sorted(a.Instances) {
		if _, open := t.Open[i.Key]; fresh && !open && i.State == Resolved && now.Sub(i.Resolved) < repeatEnded && !i.silenced(now) {
			n.Changes = append(n.Changes, Change{Instance: i})
		}
	}
	return n
}

// incident names an episode of an instance; PagerDuty takes 255 characters.
func incident(lane, key string, fired int64) string {
	return fmt.Sprintf("millrace-%s-%d", digest(lane+"\x00"+key), fired)
}
