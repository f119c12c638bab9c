package check

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

// Alerts judges what a receiver that knows keys is told of an alert while nodes die and the receiver is away: each message has news, and all
// that it says was true not long ago.
type Alerts struct {
	f *Findings

	mu     sync.Mutex
	truth  map[string][]condition
	keys   map[string]bool
	firing map[string]string // when what is believed to fire has begun
	told   int
}

// condition is what holds for an instance from some moment between two times.
type condition struct {
	fires      bool
	asked, had time.Time // when it was to change, and when that was acknowledged; zero: it may have changed, or will
}

// Told is what a message says of one instance.
type Told struct {
	Instance string
	Fires    bool
	Since    string // names the episode
}

// alertNews is how old the truth may be that is told: a view that is 30 s behind is still believed, changes are gathered for 5 s, a claimed message
// is sent for 10 s; and the machine is busy.
const alertNews = 60 * time.Second

// NewAlerts returns a judge.
func NewAlerts(f *Findings) *Alerts {
	return &Alerts{f: f, truth: map[string][]condition{}, keys: map[string]bool{}, firing: map[string]string{}}
}

// Change says that an instance is about to begin or cease to fire; done must be called when that was acknowledged.
func (a *Alerts) Change(instance string, fires bool, now time.Time) (done func(time.Time)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	at := len(a.truth[instance])
	a.truth[instance] = append(a.truth[instance], condition{fires: fires, asked: now})
	return func(now time.Time) {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.truth[instance][at].had = now
	}
}

// Message takes one message, with its key.
func (a *Alerts) Message(key string, all []Told, now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.keys[key] {
		return
	}
	a.keys[key] = true
	a.told++
	news := false
	for _, m := range all {
		if m.Fires && a.firing[m.Instance] == m.Since {
			continue // it is there because it fires still
		}
		news = true
		if !a.wasTrue(m.Instance, m.Fires, now) {
			a.f.Add("alert-untrue", "the receiver is told that %s fires: %t, which hasn't been true for %v", m.Instance, m.Fires, alertNews)
		}
		if delete(a.firing, m.Instance); m.Fires {
			a.firing[m.Instance] = m.Since
		}
	}
	if !news {
		a.f.Add("alert-repeated", "a message with a key of its own, %s, has no news: %v", key, all)
	}
}

// wasTrue tells whether an instance may have been so at some moment of late.
func (a *Alerts) wasTrue(instance string, fires bool, now time.Time) bool {
	for i, c := range slices.Backward(a.truth[instance]) {
		if c.fires == fires {
			return true
		}
		if !c.had.IsZero() && now.Sub(c.had) > alertNews {
			return false // so it has been for long
		}
		if i == 0 {
			return !fires
		}
	}
	return !fires
}

// Count is how many messages there were.
func (a *Alerts) Count() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.told
}

// Settled says what the receiver doesn't know yet; empty: it knows all.
func (a *Alerts) Settled() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	for instance, all := range a.truth {
		_, believed := a.firing[instance]
		if fires := all[len(all)-1].fires; fires != believed {
			return fmt.Sprintf("%s fires: %t, and the receiver believes: %t", instance, fires, believed)
		}
	}
	return ""
}
