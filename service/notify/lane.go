package notify

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/retry"
)

const (
	// groupFor is how long changes are gathered for one message.
	groupFor = 5 * time.Second
	// claimLasts is how long whoever has claimed a message may be sending it; another node that finds the claim waits for as long.
	claimLasts = 10 * time.Second
	// leastOfClaim has to be left of a claim to begin a request; else it is claimed anew.
	leastOfClaim = 5 * time.Second
	retryFirst   = time.Second
	retryAtMost  = 5 * time.Minute
	retryRepeats = 30 * time.Second // where what fires has to be repeated before it ends
	storeRetry   = time.Second
	// finishFor is how long a lane that is to end may go on with its message: what is cut off would have to be sent again.
	finishFor = 2 * time.Second
)

// ErrConflict says that somebody else has written since.
var ErrConflict = errors.New("notify: another node has taken over delivery")

// Store keeps what an endpoint was told of an alert.
type Store interface {
	// Load returns what was saved last, and its version; 0: nothing was.
	Load(ctx context.Context) (*Told, int64, error)
	// Save replaces a version with the next one. With any error but ErrConflict it may have been saved, or not.
	Save(ctx context.Context, version int64, t *Told) error
	// Forget removes a version. Errors: as Save.
	Forget(ctx context.Context, version int64) error
}

// Rows is an alert that somebody follows.
type Rows interface {
	// Now returns the alert as it is known, and a channel that closes when its rows change or are fresh again. What it
	// returns is never changed.
	Now() (*Alert, <-chan struct{})
}

// Result is what became of a message, or of a try.
type Result struct {
	Endpoint *Endpoint
	Answer   Answer
	Begun    time.Time
	Ticks    []uint64 // in which what is told of has changed, where that is known; for a repetition there are none
}

// Lane tells one endpoint of one alert. Set the exported fields before Run.
type Lane struct {
	Name     string // of the lane, the same on each node: the alert and the endpoint, and which cluster it is
	Owner    string // a name that no other lane ever has
	Endpoint Endpoint
	Rows     Rows
	Attacher Attacher // may be nil if no alert asks for records
	Store    Store
	Poster   Poster
	Report   func(Result)     // called after each request; may be nil
	Time     func() time.Time // by what silences end, on all nodes; nil: time.Now

	told    *Told // nil: it has to be loaded
	version int64
	dirty   bool // told isn't what is stored
	doubt   bool // what is being sent may have arrived
	taken   map[string]bool
	since   time.Time // when the changes that wait for others began; zero: none do
	after   time.Time // nothing is tried before
	pause   time.Duration
	repeat  time.Time  // when what fires is said again
	random  *rand.Rand // of jitter, by the owner's name

	rejected rejections
	failure  failure
}

// Run tells the endpoint of the alert until ctx ends, or until the alert has ended and nothing is left to say.
func (l *Lane) Run(ctx context.Context) {
	for ctx.Err() == nil {
		alert, changed := l.Rows.Now()
		next, done := l.step(ctx, alert)
		if done {
			return
		}
		var timer <-chan time.Time
		if !next.IsZero() {
			timer = time.After(time.Until(next))
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-timer:
		}
	}
}

// step does what is due, one message at most, and returns when to look again; zero: when the alert changes.
func (l *Lane) step(ctx context.Context, a *Alert) (next time.Time, done bool) {
	now := time.Now()
	if now.Before(l.after) {
		return l.after, false
	}
	if l.told == nil && !l.load(ctx) {
		return l.after, false
	}
	if a.Ended && a.Severity == "" { // it was dropped before this node took it over
		known := *a
		known.Severity, known.Prometheus = l.told.Severity, l.told.Prometheus
		a = &known
	}
	if !a.Fresh || a.At.UnixMicro() < l.told.At { // another node may have known more than is known here
		if l.told.empty() || a.Loading {
			return now.Add(staleLook), false
		}
		return earlier(l.repeatWhenDue(ctx, a, now), now.Add(staleLook)), false
	}
	l.dirty = l.told.quiet(a) || l.dirty
	if l.told.Sending != nil {
		l.send(ctx, a)
		return l.soon(), false
	}
	clock := now
	if l.Time != nil {
		clock = l.Time()
	}
	edges := l.told.edges(a, clock, l.Endpoint.repeats())
	if len(edges) == 0 {
		l.failure.settle()
	}
	if edges = l.rejected.due(edges, now); len(edges) == 0 {
		l.since = time.Time{}
		if l.dirty && !l.save(ctx) {
			return l.after, false
		}
		if a.Ended && l.told.empty() {
			return l.forget(ctx)
		}
		next = l.repeatWhenDue(ctx, a, now)
		if len(l.rejected.edges) > 0 {
			next = earlier(next, l.rejected.retry)
		}
		if until := l.told.unsilenced(a, clock); !until.IsZero() {
			next = earlier(next, now.Add(until.Sub(clock)))
		}
		return next, false
	}
	if l.since.IsZero() {
		l.since = now
	}
	if ready := l.since.Add(groupFor); now.Before(ready) && !l.Endpoint.repeats() {
		return ready, false
	}
	l.told.Sending, l.taken = message(l.Name, edges, l.Endpoint.repeats()), nil
	l.send(ctx, a)
	return l.soon(), false
}

// staleLook is how often a lane looks whether its alert is as new as it should be again.
const staleLook = time.Second

func (l *Lane) soon() time.Time {
	if now := time.Now(); l.after.Before(now) {
		return now
	}
	return l.after
}

func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// load reads what the endpoint was told. A message that another lane has claimed may be under way: it gets the time that it has.
func (l *Lane) load(ctx context.Context) bool {
	told, version, err := l.Store.Load(ctx)
	if err != nil {
		l.after = time.Now().Add(storeRetry)
		return false
	}
	if told == nil {
		told = &Told{}
	}
	l.told, l.version, l.dirty, l.taken = told, version, false, nil
	l.doubt = told.Sending != nil
	if l.doubt && told.Owner != l.Owner {
		l.after = time.Now().Add(claimLasts)
		return false
	}
	return true
}

// save stores what the endpoint was told. When it fails, all is read anew.
func (l *Lane) save(ctx context.Context) bool {
	l.told.Owner = l.Owner
	ctx, cancel := context.WithTimeout(ctx, claimLasts)
	defer cancel()
	if err := l.Store.Save(ctx, l.version, l.told); err != nil {
		l.told = nil
		l.after = time.Now().Add(l.jitter(storeRetry))
		return false
	}
	l.version++
	l.dirty = false
	return true
}

func (l *Lane) forget(ctx context.Context) (next time.Time, done bool) {
	if l.version > 0 && l.Store.Forget(ctx, l.version) != nil {
		l.told, l.after = nil, time.Now().Add(storeRetry)
		return l.after, false
	}
	return time.Time{}, true
}

// send claims the message, posts what of it is still true, and notes it as done.
func (l *Lane) send(ctx context.Context, a *Alert) {
	l.told.At = max(l.told.At, a.At.UnixMicro())
	l.told.Severity, l.told.Prometheus = a.Severity, a.Prometheus
	if l.told.prune(a); l.told.Sending == nil {
		l.doubt, l.taken, l.dirty = false, nil, true
		return
	}
	m, claimed := l.told.Sending, time.Time{}
	notice := l.told.notice(l.Name, m, a, time.Now())
	if l.attach(ctx, notice); a.Records > 0 && ctx.Err() != nil { // the next lane sends the message, with its records
		return
	}
	ctx, finish := lingering(ctx)
	defer finish()
	refused := map[string]Answer{} // by Endpoint.scope
	for _, r := range l.Endpoint.Requests(notice) {
		if l.taken[r.Key] {
			continue
		}
		// A claim is younger to whoever finds it than by this clock. So the request has ended when another node begins with the message.
		if time.Until(claimed.Add(claimLasts)) < leastOfClaim {
			if !claimed.IsZero() && r.Key != "" && len(refused) == 0 {
				return // the rest of the message is made anew, of what is true by now
			}
			if claimed = time.Now(); !l.save(ctx) {
				return
			}
		}
		switch answer := l.post(ctx, r, claimed.Add(claimLasts), notice); answer.Outcome {
		case Refused:
			refused[l.Endpoint.scope(r)] = answer
		case Away, Unknown:
			return
		}
	}
	if len(refused) > 0 {
		l.reject(notice, refused)
	} else {
		l.told.apply(m)
		if slices.ContainsFunc(slices.Collect(maps.Keys(l.rejected.edges)), func(id edgeID) bool { return !m.has(id) }) {
			l.failed(l.rejected.text) // this success does not make up for the other changes
		}
	}
	l.doubt, l.taken, l.since, l.pause = false, nil, time.Time{}, 0
	if l.save(ctx) && l.Endpoint.repeats() && l.repeat.IsZero() {
		l.repeat = time.Now().Add(repeatEvery)
	}
}

// lingering returns a context that ends finishFor after ctx, or with finish.
func lingering(ctx context.Context) (out context.Context, finish func()) {
	out, cancel := context.WithCancel(context.WithoutCancel(ctx))
	forget := context.AfterFunc(ctx, func() {
		select {
		case <-time.After(finishFor):
			cancel()
		case <-out.Done():
		}
	})
	return out, func() {
		forget()
		cancel()
	}
}

// post sends a request of a claimed message. After Away or Unknown the rest of the message must wait.
func (l *Lane) post(ctx context.Context, r Request, end time.Time, n *Notice) Answer {
	answer := l.try(ctx, r, end, n.ticks(), n.hasRecords())
	if l.doubt && answer.Status == httpUnprocessable {
		answer.Outcome = Taken // it knows the key, from when the message had more in it
		l.failed("")
	}
	switch answer.Outcome {
	case Refused:
		return answer
	case Taken:
		if l.taken == nil {
			l.taken = map[string]bool{}
		}
		l.taken[r.Key] = r.Key != ""
		return answer
	case Unknown:
		l.doubt = true
	case Away:
		if !l.doubt && len(l.taken) == 0 { // nothing of the message has arrived: what to say is found anew when it is time
			l.told.Sending, l.dirty = nil, true
		}
	}
	l.backOff(answer.After)
	return answer
}

// httpUnprocessable is how receivers answer a key that they know when the rest isn't what it was.
const httpUnprocessable = 422

func (l *Lane) try(ctx context.Context, r Request, end time.Time, ticks []uint64, hasRecords bool) Answer {
	begun := time.Now()
	ctx, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	answer := l.Poster.Post(ctx, r)
	if hasRecords && answer.Status >= http.StatusBadRequest { // the text is stored and logged
		answer.Text = fmt.Sprintf("HTTP %d (the response is not shown, because it could quote the attached records)", answer.Status)
	}
	l.told.Tried = time.Now().UnixMicro()
	l.failed(answer.Text)
	if l.Report != nil {
		l.Report(Result{Endpoint: &l.Endpoint, Answer: answer, Begun: begun, Ticks: ticks})
	}
	return answer
}

// backOff waits longer after each failure.
func (l *Lane) backOff(atLeast time.Duration) {
	l.pause = l.longer(l.pause)
	l.after = time.Now().Add(max(l.jitter(l.pause), atLeast))
}

// longer returns the pause that follows pause.
func (l *Lane) longer(pause time.Duration) time.Duration {
	longest := retryAtMost
	if l.Endpoint.repeats() {
		longest = retryRepeats
	}
	return retry.Backoff{Min: retryFirst, Max: longest}.After(pause)
}

// jitter is d, give or take a fifth, so that not all come back at once.
func (l *Lane) jitter(d time.Duration) time.Duration {
	if l.random == nil {
		seed := fnv.New64a()
		seed.Write([]byte(l.Owner + l.Name))
		l.random = rand.New(rand.NewPCG(seed.Sum64(), 0))
	}
	return d - d/5 + time.Duration(l.random.Int64N(int64(2*d/5)+1))
}

// repeatWhenDue says again what fires, and what has ended lately, and returns when to do so next; zero: there is nothing.
func (l *Lane) repeatWhenDue(ctx context.Context, a *Alert, now time.Time) time.Time {
	if !l.Endpoint.repeats() || a.Ended {
		return time.Time{}
	}
	if now.Before(l.repeat) {
		return l.repeat
	}
	if !l.load(ctx) && l.told == nil { // another node may have known more than is known here
		return l.after
	}
	notice := l.told.repetition(a, a.Fresh && a.At.UnixMicro() >= l.told.At, now)
	if len(notice.Changes) == 0 {
		l.repeat = time.Time{}
		return time.Time{}
	}
	l.attach(ctx, notice) // a repetition replaces the annotations
	end := time.Now().Add(claimLasts)
	for requests := l.Endpoint.Requests(notice); len(requests) > 0; {
		answer := l.try(ctx, requests[0], end, nil, notice.hasRecords())
		if requests = requests[1:]; answer.Outcome == Refused && notice.hasRecords() { // otherwise the instances would expire
			notice.dropRecords()
			requests = l.Endpoint.Requests(notice)
		}
		if answer.Outcome == Away || answer.Outcome == Unknown {
			l.backOff(answer.After)
			return l.after
		}
	}
	if len(l.rejected.edges) > 0 {
		l.failed(l.rejected.text)
	}
	l.pause = 0
	l.repeat = now.Add(repeatEvery)
	return l.repeat
}
