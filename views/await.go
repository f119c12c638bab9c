package views

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
)

// waiter is somebody who waits until some targets of a group have done a tick. He is woken once for all of them.
type waiter struct {
	tick    ids.Tick
	targets []*target     // the first one hadn't done it when it was looked at last; those before had
	over    chan struct{} // closed when all have, or one of them can't any more
}

// signal wakes those whose targets have got far enough. Called with mu held, whenever one may have.
func (g *group) signal() {
	if len(g.waiters) == 0 {
		return
	}
	g.waiters = slices.DeleteFunc(g.waiters, func(w *waiter) bool {
		for ; len(w.targets) > 0; w.targets = w.targets[1:] {
			if t := w.targets[0]; !g.ended(t) && g.state.DoneOf(t.at) < w.tick {
				return false
			}
		}
		close(w.over)
		return true
	})
}

// ended tells whether a target does nothing any more. Called with mu held.
func (g *group) ended(t *target) bool { return g.state.Stopped() || t.at.Stopped() }

// leave is for a waiter that waits no longer.
func (g *group) leave(w *waiter) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.waiters = slices.DeleteFunc(g.waiters, func(o *waiter) bool { return o == w })
}

// await waits until some of the group's targets have done at least tick, and returns what all of them have done.
func (g *group) await(ctx context.Context, targets []*target, tick ids.Tick) (ids.Tick, error) {
	for {
		if err := g.view.failure(); err != nil {
			return 0, err
		}
		g.mu.Lock()
		least := maxTick
		late := len(targets) // the first that hasn't done it
		for i, t := range targets {
			if g.ended(t) {
				g.mu.Unlock()
				if err := g.view.failure(); err != nil {
					return 0, err
				}
				return 0, fault.New(fault.NotPrimary, "partition %d of view %q has moved; retry", t.p, t.view.Name)
			}
			done := g.doneOf(t)
			if least = min(least, done); done < tick {
				late = min(late, i)
			}
		}
		if late == len(targets) {
			g.mu.Unlock()
			return least, nil
		}
		w := &waiter{tick: tick, targets: targets[late:], over: make(chan struct{})}
		g.waiters = append(g.waiters, w)
		g.mu.Unlock()
		select {
		case <-w.over:
		case <-ctx.Done():
			g.leave(w)
			t := targets[late]
			if t.done() < t.view.Created {
				return 0, fault.Wrap(kindOfContext(ctx), ctx.Err(), "view %q is still being backfilled; see its progress in SHOW VIEWS", t.view.Name)
			}
			return 0, fault.Wrap(kindOfContext(ctx), ctx.Err(), "view %q has reached tick %d in partition %d, but not yet tick %d", t.view.Name, t.done(), t.p, tick)
		}
	}
}

// awaitAll waits until targets, which may be of several groups, have done at least tick, and returns what all of them have done.
func awaitAll(ctx context.Context, targets []*target, tick ids.Tick) (ids.Tick, error) {
	least := maxTick
	for len(targets) > 0 {
		n := 1
		for n < len(targets) && targets[n].group == targets[0].group {
			n++
		}
		done, err := targets[0].group.await(ctx, targets[:n], tick)
		if err != nil {
			return 0, err
		}
		least, targets = min(least, done), targets[n:]
	}
	return least, nil
}

func kindOfContext(ctx context.Context) fault.Kind {
	if ctx.Err() == context.DeadlineExceeded {
		return fault.Deadline
	}
	return fault.Canceled
}
