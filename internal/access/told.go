package access

import (
	"sync"
	"time"
)

const (
	// tellEvery is how often the audit hears of a client that logs in with each call.
	tellEvery = time.Hour
	// maxTold bounds the remembered logins. Beyond it, some logins are audited more often.
	maxTold = 10_000
)

// told remembers which logins the audit has heard of lately.
type told struct {
	mu    sync.Mutex
	by    map[string]map[toldLogin]time.Time // by address
	added int                                // since by was made
}

type toldLogin struct {
	who string
	by  string
}

// due tells whether the audit should hear of a login, and takes it that it does.
func (t *told) due(from string, login toldLogin, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if last, ok := t.by[from][login]; ok && now.Sub(last) < tellEvery {
		return false
	}
	if t.by == nil || t.added >= maxTold {
		t.by, t.added = map[string]map[toldLogin]time.Time{}, 0
	}
	if t.by[from] == nil {
		t.by[from] = map[toldLogin]time.Time{}
	}
	t.by[from][login] = now
	t.added++
	return true
}

// forget has the audit hear of an address's next login: after one that failed it may be a guess that was right.
func (t *told) forget(from string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.by, from)
}
