package notify

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
)

// listener is a receiver that checks what it hears. The world's mu is held, but by away, patience and heard.
type listener interface {
	hear(Request)
	away()
	patience() time.Duration // half of the longest time that it may be down
	settle(rows map[string]*Instance)
	heard() int
}

func newListener(w *world, kind string) listener {
	base := ears{w: w, firing: map[string]bool{}, known: map[string]bool{}}
	switch kind {
	case PagerDuty:
		return &pager{base, map[string]string{}}
	case Alertmanager:
		return &manager{ears: base, ends: map[string]time.Time{}, said: map[string]bool{}}
	}
	return &hook{base, map[string]time.Time{}}
}

// ears are what all listeners have: what they take to fire, by host, and the keys that they have seen.
type ears struct {
	w      *world
	firing map[string]bool
	known  map[string]bool
	count  int
}

func (e *ears) away()                   {}
func (e *ears) patience() time.Duration { return 10 * time.Minute }
func (e *ears) heard() int              { return e.count }

func (e *ears) wrong(format string, args ...any) {
	e.w.wrong = append(e.w.wrong, fmt.Sprintf("at %.3f s: ", time.Since(e.w.begun).Seconds())+fmt.Sprintf(format, args...))
}

// How old news may be: the view's lag, the time of a claim, and as long as a view may stand still before it isn't fresh.
const (
	oldNews    = 2*time.Second + claimLasts
	freshFor   = 30 * time.Second
	stillSince = time.Minute
)

// wasTrue tells whether a host fired, or didn't, at some moment of late.
func (e *ears) wasTrue(host string, firing bool) bool {
	from := time.Now().Add(-oldNews)
	if time.Since(e.w.still) < stillSince {
		from = from.Add(-freshFor)
	}
	for at, m := range slices.Backward(e.w.truth) {
		row := m.rows[MakeKey([]Field{{"host", host}})]
		if (row != nil && row.State == Firing) == firing {
			return true
		}
		if !m.at.After(from) || at == 0 {
			return false
		}
	}
	return false
}

// settle checks that what is taken to fire does.
func (e *ears) settle(rows map[string]*Instance) {
	for host := range 4 {
		name := fmt.Sprint("h", host)
		row := rows[MakeKey([]Field{{"host", name}})]
		if fires := row != nil && row.State == Firing; fires != e.firing[name] {
			e.wrong("in the end %s fires: %t, and the receiver believes: %t", name, fires, e.firing[name])
		}
	}
}

// turn takes up what was told of a host, and tells whether it was news.
func (e *ears) turn(host string, firing bool) bool {
	if e.firing[host] == firing {
		return false
	}
	if !e.wasTrue(host, firing) {
		e.wrong("%s is said to fire: %t, which it wasn't true of late", host, firing)
	}
	e.firing[host] = firing
	return true
}

// hook is a webhook that knows keys.
type hook struct {
	ears
	began map[string]time.Time
}

func (h *hook) hear(r Request) {
	var body webhookBody
	if err := json.Unmarshal(r.Body, &body); err != nil {
		h.wrong("%v", err)
		return
	}
	key := r.Header.Get("Idempotency-Key")
	if h.known[key] {
		return
	}
	h.known[key] = true
	h.count++
	news, ends := false, false
	var said []string
	for _, a := range body.Alerts {
		host := a.Labels["host"]
		said = append(said, host+" "+a.Status)
		if a.Status == "firing" && h.firing[host] && !h.began[host].Equal(a.StartsAt) {
			news = true // it wasn't heard that it had ended, but it had
		}
		h.began[host] = a.StartsAt
		news = h.turn(host, a.Status == "firing") || news
		ends = ends || a.Status == "resolved" // of something that may not have been heard of
	}
	h.w.logf("heard %s", strings.Join(said, ", "))
	if !news && !ends {
		h.wrong("a message without news: %s", strings.Join(said, ", "))
	}
}

// pager knows incidents by name.
type pager struct {
	ears
	open map[string]string // hosts, by incident
}

func (p *pager) hear(r Request) {
	var ev pagerDutyEvent
	if err := json.Unmarshal(r.Body, &ev); err != nil {
		p.wrong("%v", err)
		return
	}
	p.count++
	if ev.Action == "resolve" {
		if host, ok := p.open[ev.DedupKey]; ok {
			delete(p.open, ev.DedupKey)
			p.turn(host, false)
		}
		p.known[ev.DedupKey] = true
		return
	}
	if p.open[ev.DedupKey] != "" {
		return // it knows
	}
	host := ev.Payload.Details["host"].(string)
	if !p.turn(host, true) {
		p.wrong("a second incident for %s", host)
	}
	p.open[ev.DedupKey] = host
}

// manager takes silence for an end, as Alertmanager does.
type manager struct {
	ears
	ends map[string]time.Time
	said map[string]bool
}

// patience is less than what three lost repetitions take, less the time that a lane may wait after failures.
func (m *manager) patience() time.Duration { return 20 * time.Second }

func (m *manager) hear(r Request) {
	var alerts []postableAlert
	if err := json.Unmarshal(r.Body, &alerts); err != nil {
		m.wrong("%v", err)
		return
	}
	m.count++
	m.expire()
	for _, a := range alerts {
		host, fires := a.Labels["host"], a.EndsAt.After(time.Now())
		if m.ends[host] = a.EndsAt; fires && time.Since(m.w.still) < stillSince {
			m.firing[host] = true // what fired when the view stood still is said again, whatever has become of it
		}
		m.turn(host, fires)
	}
}

// expire ends what wasn't said again in time.
func (m *manager) expire() {
	for host, end := range m.ends {
		if m.firing[host] && !end.After(time.Now()) {
			m.turn(host, false)
		}
	}
}

func (m *manager) settle(rows map[string]*Instance) {
	m.expire()
	m.ears.settle(rows)
}
