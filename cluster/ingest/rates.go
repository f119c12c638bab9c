package ingest

import (
	"context"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
)

// ReasonAppendRate is the reason of an append that exceeds its role's rate limit. The error carries a retry delay.
const ReasonAppendRate = "APPEND_RATE"

const (
	// meterWindow is the period over which a role's append rate is averaged.
	meterWindow = time.Second
	// appendBurst is how long an idle role accumulates credit.
	appendBurst = time.Second
)

// Rates enforces the roles' cluster-wide append rate limits, for all protocols. The leader divides each limit among the nodes according to
// where the role appends, and until it has, the nodes assume equal shares. A role that starts appending at another node may therefore exceed
// its limit for about a second.
type Rates struct {
	policy func() *access.Policy
	share  func(role uint64) (int64, bool) // bytes per second, if the leader has assigned a share
	nodes  func() int                      // the size of the cluster
	now    func() time.Time

	mu    sync.Mutex
	roles map[uint64]*appendMeter // the roles with a limit that have appended here
}

// appendMeter is the token bucket of one role.
type appendMeter struct {
	left   float64 // available bytes; negative after an overdraft
	recent float64 // bytes appended recently, decaying with meterWindow
	rate   float64 // this node's share, in bytes per second
	at     time.Time
}

// Shares reports this node's share of a role's append rate in bytes per second, if the leader has assigned one.
type Shares interface {
	AppendShare(role uint64) (share int64, ok bool)
}

// NewRates returns the rate limiter of a node.
func NewRates(applied *catalogcache.Applied, shares Shares) *Rates {
	return &Rates{
		policy: applied.Policy, share: shares.AppendShare, now: time.Now, roles: map[uint64]*appendMeter{},
		nodes: func() int { return len(applied.Snapshot().Members) },
	}
}

func (r *Rates) limit(role uint64) int64 { return r.policy().RoleByID(role).GetAppendRate() }

// meter refills a role's bucket. The caller holds r.mu.
func (r *Rates) meter(role uint64, limit int64) *appendMeter {
	now := r.now()
	m := r.roles[role]
	if m == nil {
		m = &appendMeter{left: math.Inf(1), at: now}
		r.roles[role] = m
	}
	passed := now.Sub(m.at).Seconds()
	m.rate = float64(limit) / float64(max(r.nodes(), 1))
	if share, assigned := r.share(role); assigned {
		m.rate = float64(min(share, limit))
	}
	m.rate = max(m.rate, 1)
	m.left = min(m.left+passed*m.rate, m.rate*appendBurst.Seconds())
	m.recent *= math.Exp(-passed / meterWindow.Seconds())
	m.at = now
	return m
}

// Charge counts bytes against a role's limit without waiting.
func (r *Rates) Charge(role uint64, size int64) {
	if limit := r.limit(role); limit > 0 {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.meter(role, limit).add(size)
	}
}

func (m *appendMeter) add(size int64) {
	m.left -= float64(size)
	m.recent += float64(size)
}

// Admit waits until a role has credit, and then charges size bytes. A large request overdraws the bucket, which delays later ones.
//
// Errors: Exhausted with APPEND_RATE and a retry delay if the wait would be longer than most.
func (r *Rates) Admit(ctx context.Context, role uint64, size int64, most time.Duration) error {
	until := r.now().Add(most)
	for {
		limit := r.limit(role)
		if limit == 0 {
			return nil
		}
		wait := r.take(role, limit, size)
		if wait == 0 {
			return nil
		}
		if r.now().Add(wait).After(until) {
			return fault.SQL(fault.Exhausted, "53400", "role %q exceeds its limit of %d bytes per second (ALTER ROLE ... SET append_rate); retry in %s",
				r.policy().RoleByID(role).GetName(), limit, wait.Round(time.Millisecond)).WithReason(ReasonAppendRate).WithRetryAfter(wait)
		}
		if err := retry.Pause(ctx, wait); err != nil {
			return fault.Wrap(fault.KindOfContext(ctx), err, "append")
		}
	}
}

// take charges size bytes if the role has credit. Otherwise it returns how long the role must wait.
func (r *Rates) take(role uint64, limit, size int64) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.meter(role, limit)
	if m.left > 0 {
		m.add(size)
		return 0
	}
	return max(time.Duration(-m.left/m.rate*float64(time.Second)), time.Millisecond)
}

// Report returns the bytes per second that each limited role appends here, for the leader. A throttled role counts as using its whole share.
func (r *Rates) Report() map[uint64]uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out map[uint64]uint64
	for role := range maps.Clone(r.roles) {
		limit := r.limit(role)
		if limit == 0 { // or the role was dropped
			delete(r.roles, role)
			continue
		}
		m := r.meter(role, limit)
		used := m.recent / meterWindow.Seconds()
		if m.left <= 0 {
			used = max(used, m.rate)
		}
		if used < 1 {
			continue
		}
		if out == nil {
			out = map[uint64]uint64{}
		}
		out[role] = uint64(used)
	}
	return out
}
