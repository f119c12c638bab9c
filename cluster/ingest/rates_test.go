package ingest

import (
	"testing"
	"time"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Over ten seconds a role appends at its limit, whatever the size of its requests, and other roles are not throttled.
func TestAppendRates(t *testing.T) {
	p := access.NewPolicy(&internalv1.Access{Closed: true, Roles: []*internalv1.RoleDef{{Id: 100, Name: "app", AppendRate: 1000}, {Id: 101, Name: "free"}}})
	now, share, assigned := time.Unix(1, 0), int64(0), false
	r := &Rates{
		policy: func() *access.Policy { return p }, now: func() time.Time { return now }, nodes: func() int { return 2 },
		share: func(uint64) (int64, bool) { return share, assigned }, roles: map[uint64]*appendMeter{},
	}
	appended := func(size int64) (total int64) {
		for end := now.Add(10 * time.Second); now.Before(end); now = now.Add(10 * time.Millisecond) {
			for r.take(100, 1000, size) == 0 {
				total += size
			}
		}
		return total
	}
	for _, c := range []struct {
		size, share, want int64 // share is 0 if the leader has assigned none
	}{{10, 0, 5000}, {10, 900, 9000}, {3000, 900, 9000}, {100, 5000, 10_000}} {
		share, assigned = c.share, c.share > 0
		for range 2 { // the first round starts with accumulated credit or debt
			if got := appended(c.size); got < c.want-c.size-c.want/5 || got > c.want+c.size+c.want/5 {
				t.Errorf("%+v: %d bytes", c, got)
			}
		}
	}
	if used := r.Report()[100]; used < 800 || used > 1200 {
		t.Errorf("the leader is told %d", used)
	}
	r.Charge(100, 5000)
	err := r.Admit(t.Context(), 100, 1, time.Millisecond)
	if f, ok := err.(*fault.Error); !ok || f.Reason != ReasonAppendRate || f.RetryAfter <= 0 || f.Kind != fault.Exhausted {
		t.Errorf("who has appended too much hears %v", err)
	}
	if err := r.Admit(t.Context(), 101, 1<<40, 0); err != nil || len(r.Report()) != 1 {
		t.Errorf("without a limit: %v", err)
	}
}
