package access

import (
	"context"
	"crypto/sha256"
	"net"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/retry"
)

// A delay after a failed login does not stop guessing: a client can disconnect as soon as it sees that the answer is late. The delay therefore comes before
// the next answer, whether that is a success or a failure. A client that disconnects while it waits learns nothing.

// limit is the throttling of one counter. After free failures, the delay between two answers doubles from firstDelay up to longest.
type limit struct {
	free    int
	longest time.Duration
}

var (
	// perName applies to one name from one IP address. A successful login resets it.
	perName = limit{free: 5, longest: longestDelay}
	// perAddress applies to all names together, against password spraying. No success resets it, since a client may know one password and guess others.
	perAddress = limit{free: 50, longest: 200 * time.Millisecond}
)

const (
	firstDelay   = 100 * time.Millisecond
	longestDelay = 5 * time.Second
	longestWait  = 3 * longestDelay // of one login; then it is refused without an answer about its password
	forgetAfter  = 10 * time.Minute // without a failure
	maxWaiting   = 32               // logins for one name from one address
	maxCounters  = 10_000           // and as many connections
)

// throttle limits the rate at which clients learn whether a password is right.
type throttle struct {
	mu       sync.Mutex
	counters map[counterKey]*counter
	// proven holds the name whose password a connection has last presented correctly. gRPC and HTTP clients log in with each call, and a misconfigured
	// process on the same machine must not stall them.
	proven map[string]counterKey
}

// counterKey identifies a counter. The name is hashed because clients choose its length; it is zero in the counter of the whole address.
type counterKey struct {
	host string
	name [sha256.Size]byte
}

type counter struct {
	failures int
	last     time.Time // of a failure
	next     time.Time // no login is answered earlier
	waiting  int
}

func keyOf(from, name string) counterKey { return counterKey{host(from), sha256.Sum256([]byte(name))} }

// admit reports whether a login may be checked at all.
func (t *throttle) admit(from, name string) bool {
	key := keyOf(from, name)
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.counters[key]
	return c == nil || c.waiting < maxWaiting || t.proven[from] == key
}

// answer waits until the result of a login may be revealed, and counts it. If it returns false, the result must not be revealed.
func (t *throttle) answer(ctx context.Context, from, name string, right bool) bool {
	key, giveUp := keyOf(from, name), time.Now().Add(longestWait)
	t.mu.Lock()
	defer t.mu.Unlock()
	if !right {
		delete(t.proven, from)
	} else if t.proven[from] == key {
		return true
	}
	for {
		var next time.Time
		for _, k := range []counterKey{key, {host: key.host}} {
			if c := t.counters[k]; c != nil && c.next.After(next) {
				next = c.next
			}
		}
		if !next.After(time.Now()) {
			t.record(from, key, right)
			return true
		}
		if next.After(giveUp) || !t.wait(ctx, t.counter(key), next) {
			return false
		}
	}
}

// wait releases t.mu until a time, and reports whether the client is still there.
func (t *throttle) wait(ctx context.Context, c *counter, until time.Time) bool {
	timer := time.NewTimer(time.Until(until))
	defer timer.Stop()
	c.waiting++
	t.mu.Unlock()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	t.mu.Lock()
	c.waiting--
	return ctx.Err() == nil
}

func (t *throttle) record(from string, key counterKey, right bool) {
	if !right {
		t.counter(key).fail(perName)
		t.counter(counterKey{host: key.host}).fail(perAddress)
		return
	}
	if c := t.counters[key]; c != nil {
		c.failures = 0
	}
	if t.proven == nil || len(t.proven) >= maxCounters {
		t.proven = map[string]counterKey{}
	}
	t.proven[from] = key
}

func (c *counter) fail(l limit) {
	now := time.Now()
	if now.Sub(c.last) > forgetAfter {
		c.failures = 0
	}
	c.last = now
	if c.failures++; c.failures >= l.free {
		c.next = now.Add(retry.Backoff{Min: firstDelay, Max: l.longest}.Delay(c.failures - l.free + 1))
	}
}

// counter returns the counter of a key. A new one displaces the counter whose last failure is the oldest.
func (t *throttle) counter(key counterKey) *counter {
	if c := t.counters[key]; c != nil {
		return c
	}
	if t.counters == nil {
		t.counters = map[counterKey]*counter{}
	}
	if len(t.counters) >= maxCounters {
		var oldest *counter
		var oldestKey counterKey
		for k, c := range t.counters {
			if oldest == nil || c.last.Before(oldest.last) {
				oldest, oldestKey = c, k
			}
		}
		delete(t.counters, oldestKey)
	}
	t.counters[key] = &counter{}
	return t.counters[key]
}

// host is an address without its port, which differs for each connection.
func host(from string) string {
	if h, _, err := net.SplitHostPort(from); err == nil {
		return h
	}
	return from
}
