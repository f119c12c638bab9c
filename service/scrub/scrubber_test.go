package scrub

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/damage"
)

// testNode has a Scrubber with four steps, which together read size bytes.
type testNode struct {
	*Scrubber
	t      *testing.T
	saved  []byte
	size   int
	onStep func(*damage.Registry) error
	steps  atomic.Int64
	stop   func()
}

func (n *testNode) Load() ([]byte, error) { return n.saved, nil }
func (n *testNode) Save(b []byte) error   { n.saved = b; return nil }

func (n *testNode) restart() {
	n.stop()
	log := slog.New(slog.DiscardHandler)
	found, onStep := damage.NewRegistry(log), n.onStep
	step := func(ctx context.Context, pace damage.Pace) error {
		if err := pace(ctx, n.size/4); err != nil {
			return err
		}
		if n.steps.Add(1); onStep != nil {
			return onStep(found)
		}
		return nil
	}
	s, err := NewScrubber(Config{
		Steps: func() []Step { return []Step{step, step, step, step} }, StoredBytes: func() uint64 { return uint64(n.size) },
		MaxRate: 64 << 20, Store: n, Damage: found, Log: log,
	})
	if err != nil {
		n.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { s.Run(ctx, func() bool { return true }) })
	n.Scrubber, n.stop = s, func() { cancel(); running.Wait() }
}

// after advances the simulated clock.
func (n *testNode) after(d time.Duration) Status {
	time.Sleep(d)
	synctest.Wait()
	return n.Status()
}

func TestScrubber(t *testing.T) {
	const day = 24 * time.Hour
	batch := damage.Location{Kind: damage.Records, Object: 1, To: 10}
	cases := map[string]func(*testing.T, *testNode){
		"a terabyte is verified every week despite daily restarts": func(t *testing.T, n *testNode) {
			n.size = 1 << 40
			for i := range 10 {
				n.restart()
				if st := n.after(day + time.Hour); st.Overdue || st.Finished.IsZero() != (i == 0) {
					t.Errorf("day %d: %+v", i, st)
				}
			}
		},
		"a request starts over at the full rate": func(t *testing.T, n *testNode) {
			n.size = 640 << 20
			n.restart()
			if st := n.after(retryDelay + 100*time.Second); !st.Running || n.steps.Load() != 1 {
				t.Errorf("%d steps in the background: %+v", n.steps.Load(), st)
			}
			n.Request()
			if early, late := n.after(9*time.Second), n.after(2*time.Second); !early.Running || late.Running || late.Bytes != uint64(n.size) {
				t.Errorf("after 9 s: %+v; after 11 s: %+v", early, late)
			}
		},
		"an incomplete scrub does not count": func(t *testing.T, n *testNode) {
			n.onStep = func(*damage.Registry) error { return errors.New("unreadable") }
			n.restart()
			if st := n.after(8*day + time.Minute); !st.Overdue || !st.Finished.IsZero() || st.Error != "unreadable" {
				t.Errorf("%+v", st)
			}
		},
		"open damage is reported across restarts, and counts once": func(t *testing.T, n *testNode) {
			n.size = 64 << 20
			n.onStep = func(r *damage.Registry) error { r.Found(batch, errors.New("checksum")); return nil }
			n.restart()
			n.after(time.Hour)
			for range failingFindings {
				n.restart()
				if first, later := n.Status(), n.after(time.Minute); len(first.Items) != 1 || len(later.Items) != 1 || later.DiskFailing {
					t.Errorf("at the start: %+v; later: %+v", first, later)
				}
			}
			n.onStep = nil
			n.restart()
			if st := n.after(time.Minute); len(st.Items) > 0 {
				t.Errorf("after the damage is gone: %+v", st)
			}
		},
		"repeated repairs mean a failing disk": func(t *testing.T, n *testNode) {
			for i := 1; i <= failingFindings; i++ {
				n.restart()
				n.cfg.Damage.Found(batch, errors.New("checksum"))
				n.cfg.Damage.Update(batch, damage.Repaired)
				if st := n.after(time.Hour); len(st.Items) != i || st.DiskFailing != (i == failingFindings) {
					t.Errorf("after %d repairs: %+v", i, st)
				}
			}
			if st := n.after(failingWindow); st.DiskFailing || len(st.Items) > 0 {
				t.Errorf("a week later: %+v", st)
			}
		},
	}
	for name, run := range cases {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := &testNode{t: t, stop: func() {}}
				run(t, n)
				n.stop()
			})
		})
	}
}
