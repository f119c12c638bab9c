package fanout

import (
	"context"
	"math"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/lifetime"
	"github.com/millrace/millrace/record"
)

// GroupSubscriber receives whole ticks of several subscriptions, in order.
type GroupSubscriber interface {
	Subscriber
	// Select names the subscription, by its index, whose rows the next calls of Change pass.
	Select(index int)
}

// group merges the changes of several subscriptions. It holds no rows: a subscription that is ahead waits in Change, and its feed bounds its queue.
type group struct {
	ctx    context.Context
	parts  []*groupPart
	offers chan offer
	wanted atomic.Uint64 // the tick whose progress the merge waits for

	mu       sync.Mutex
	start    ids.Tick // the latest that a part has proposed
	proposed int
	agreed   chan struct{} // closed when all have
}

// groupPart is the Subscriber of one subscription of a group.
type groupPart struct {
	*group
	wake  chan struct{} // that of its member
	taken chan struct{}

	// Used only by the merge.
	held *offer
	done ids.Tick // it has no unsent change up to this tick
}

// offer is a call of Change or Progress.
type offer struct {
	from           *groupPart
	tick           ids.Tick
	rows           *record.Delta
	last, progress bool
}

// Together runs subscriptions as one, until one of them fails. Their snapshots have the same tick, and a tick ends when all have reached it.
// Each run must pass its Subscriber to Hub.Subscribe, and all must have the same Start.After.
func Together(ctx context.Context, scope *lifetime.Scope, runs []func(context.Context, Subscriber) error, to GroupSubscriber) error {
	all, ctx := errgroup.WithContext(ctx)
	g := &group{ctx: ctx, offers: make(chan offer), agreed: make(chan struct{})}
	for range runs {
		g.parts = append(g.parts, &groupPart{group: g, wake: make(chan struct{}, 1), taken: make(chan struct{}, 1)})
	}
	for i, run := range runs {
		all.Go(scope.Guarded(func() error { return run(ctx, g.parts[i]) }))
	}
	all.Go(scope.Guarded(func() error { return g.merge(to) }))
	return all.Wait()
}

// agree proposes a starting tick, and returns the latest of all proposals.
func (g *group) agree(ctx context.Context, tick ids.Tick) (ids.Tick, error) {
	g.mu.Lock()
	if g.start, g.proposed = max(g.start, tick), g.proposed+1; g.proposed == len(g.parts) {
		close(g.agreed)
	}
	g.mu.Unlock()
	select {
	case <-g.agreed:
		return g.start, nil
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// Change implements Subscriber.
func (p *groupPart) Change(tick ids.Tick, rows *record.Delta, last bool) error {
	if err := p.put(offer{from: p, tick: tick, rows: rows, last: last}); err != nil {
		return err
	}
	<-p.taken // even after a cancellation, because the merge may be reading the rows
	return nil
}

// Progress implements Subscriber.
func (p *groupPart) Progress(tick ids.Tick) error {
	return p.put(offer{from: p, tick: tick, progress: true})
}

func (g *group) put(o offer) error {
	select {
	case g.offers <- o:
		return nil
	case <-g.ctx.Done():
		return g.ctx.Err()
	}
}

func (g *group) merge(to GroupSubscriber) (err error) {
	for _, p := range g.parts {
		defer close(p.taken)
	}
	for err == nil {
		next, idle, done := g.frontier()
		if next <= idle {
			err = g.send(next, to)
			continue
		}
		if next != never && g.wanted.Swap(uint64(next)) != uint64(next) {
			for _, p := range g.parts {
				signal(p.wake)
			}
		}
		if done > 0 {
			err = to.Progress(done)
		}
		if err == nil {
			err = g.receive()
		}
	}
	return err
}

const never ids.Tick = math.MaxUint64

// frontier returns the earliest tick of a held change, the tick that all parts without one have reached, and the tick that all have reached.
func (g *group) frontier() (next, idle, done ids.Tick) {
	next, idle, done = never, never, never
	for _, p := range g.parts {
		if done = min(done, p.done); p.held != nil {
			next = min(next, p.held.tick)
		} else {
			idle = min(idle, p.done)
		}
	}
	return next, idle, done
}

func (g *group) receive() error {
	select {
	case o := <-g.offers:
		if o.progress {
			o.from.done = max(o.from.done, o.tick)
		} else {
			o.from.held = &o
		}
		return nil
	case <-g.ctx.Done():
		return g.ctx.Err()
	}
}

// send sends a tick that all parts have reached.
func (g *group) send(tick ids.Tick, to GroupSubscriber) error {
	for i, p := range g.parts {
		if p.done = max(p.done, tick); p.held == nil || p.held.tick != tick {
			continue
		}
		to.Select(i)
		for last := false; !last; p.taken <- struct{}{} {
			for p.held == nil {
				if err := g.receive(); err != nil {
					return err
				}
			}
			if err := to.Change(tick, p.held.rows, false); err != nil {
				return err
			}
			last, p.held = p.held.last, nil
		}
	}
	return to.Change(tick, nil, true)
}
