package fanout

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/subscribe"
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views"
)

// maxSuspects bounds the ticks at which a subscription has yet to compute its memberships again.
const maxSuspects = 1 << 16

// memberships is the state of a subscription whose policies have subqueries.
//
// It holds the results of the subqueries, against which the changes of the source are tested on this node. It holds no rows of the source: when a
// result changes, the tick's change is the difference between two ad hoc queries. No tick is sent before all relations of the subqueries have reached
// it.
type memberships struct {
	s        *subscription
	guard    *guard
	watchers []watcher
	wake     chan struct{} // that of all watchers
	suspects []ids.Tick    // ascending; the ticks at which a watcher has seen a change

	rows   map[int]*record.Delta // the results of guard.Parts at s.sent
	memory *reading.Holding      // of rows
}

// watcher is a subscription to one of guard.watches.
type watcher struct {
	*subscription
	feed   *feed
	member *member
	joined ids.Tick
}

// watch joins the feeds of the relations that the policies read, and returns the tick after which all of them deliver. The caller must call close.
func (m *memberships) watch(ctx context.Context) (joined ids.Tick, err error) {
	h := m.s.hub
	for _, q := range m.guard.watches {
		w := watcher{subscription: &subscription{hub: h, query: q, allowed: func() error { return nil }, to: m, memory: m.s.memory}}
		if w.feed, err = h.acquire(ctx, q.source); err != nil {
			return 0, err
		}
		w.member, w.joined = w.feed.add(q, m.wake)
		m.watchers, joined = append(m.watchers, w), max(joined, w.joined)
	}
	return joined, nil
}

func (m *memberships) close() {
	for _, w := range m.watchers {
		w.feed.remove(w.query, w.member)
		m.s.hub.release(w.feed)
	}
	if m.memory != nil {
		m.memory.End()
	}
}

// start computes the memberships at the subscription's starting tick, and finds their changes since then.
func (m *memberships) start(ctx context.Context) error {
	if err := m.s.hub.checkSince(ctx, m.s.query.relations(), m.s.sent); err != nil {
		return err
	}
	if _, err := m.load(ctx, m.s.sent); err != nil {
		return err
	}
	for _, w := range m.watchers {
		w.sent = m.s.sent
		if err := w.catchUp(ctx, w.joined); err != nil {
			return err
		}
	}
	return nil
}

// Change implements Subscriber for the watchers.
func (m *memberships) Change(tick ids.Tick, _ *record.Delta, _ bool) error {
	if at, known := slices.BinarySearch(m.suspects, tick); !known {
		m.suspects = slices.Insert(m.suspects, at, tick)
	}
	if len(m.suspects) > maxSuspects {
		return fault.SQL(fault.NotFound, "72000", "the subscription lags by more than %d changes of the relations that its policies read; subscribe again without AFTER TICK", maxSuspects).
			WithReason(views.ReasonTickNotRetained)
	}
	return nil
}

// Progress implements Subscriber.
func (m *memberships) Progress(ids.Tick) error { return nil }

// await collects the changes that the watchers have received, and waits until they have all those up to a tick.
func (m *memberships) await(ctx context.Context, through ids.Tick) error {
	for {
		changed, lagging := m.s.hub.cfg.Catalog.NextState(), false
		for _, w := range m.watchers {
			if err := w.drain(ctx, w.feed, w.member); err != nil {
				return err
			}
			if w.sent < through {
				w.feed.wakeAfter(w.member, w.sent)
				lagging = true
			}
		}
		if !lagging {
			return nil
		}
		if err := m.s.allowed(); err != nil {
			return err
		}
		select {
		case <-m.wake:
		case <-changed:
		case <-ctx.Done():
			return m.s.ended(ctx)
		}
	}
}

// advance sends the ticks up to one at which the memberships change. The source must have no unsent change before that tick.
func (m *memberships) advance(ctx context.Context, through ids.Tick) error {
	if err := m.await(ctx, through); err != nil {
		return err
	}
	for len(m.suspects) > 0 && m.suspects[0] <= through {
		tick := m.suspects[0]
		m.suspects = m.suspects[1:]
		changed, err := m.load(ctx, tick)
		if err == nil && changed {
			err = m.sendDifference(ctx, tick)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// load computes the memberships at a tick, and reports whether they differ from the previous ones.
func (m *memberships) load(ctx context.Context, tick ids.Tick) (changed bool, err error) {
	memory, loaded := m.s.hub.cfg.Memory.Begin(ctx), map[int]*record.Delta{}
	defer func() {
		if memory != nil {
			memory.End()
		}
	}()
	for op, part := range m.guard.Parts {
		var rows *record.Delta
		err := m.retrying(ctx, func() error {
			rows = record.NewDelta(part.Output, 0)
			return m.queryAt(ctx, part, tick, func(d *record.Delta) error {
				for i := range d.N {
					rows.AppendRow(d, i, d.Weight(i))
				}
				return memory.Add(d.Bytes())
			})
		})
		if err != nil {
			return false, err
		}
		loaded[op] = rows
		changed = changed || m.rows == nil || !sameRows(m.rows[op], rows)
	}
	m.rows, m.memory, memory = loaded, memory, m.memory
	return changed, nil
}

// sameRows reports whether two deltas have the same rows in any order.
func sameRows(a, b *record.Delta) bool {
	columns, weights := make([]int, len(a.Cols)), map[string]int64{}
	for i := range columns {
		columns[i] = i
	}
	var key []byte
	for sign, d := range map[int64]*record.Delta{1: a, -1: b} {
		for i := range d.N {
			key = record.AppendRow(key[:0], d, columns, i)
			if weights[string(key)] += sign * d.Weight(i); weights[string(key)] == 0 {
				delete(weights, string(key))
			}
		}
	}
	return len(weights) == 0
}

// sendDifference sends the change of a tick at which the memberships have changed, including the changes of the source at that tick.
func (m *memberships) sendDifference(ctx context.Context, tick ids.Tick) error {
	s := m.s
	memory := s.hub.cfg.Memory.Begin(ctx)
	defer memory.End()
	var rows *record.Delta
	err := m.retrying(ctx, func() (err error) {
		rows, err = subscribe.Difference(s.query.output, memory, func(add func(*record.Delta, int64) error) error {
			// The older tick comes first. A record that retention removes in between is then retracted, and not sent again.
			if err := m.queryAt(ctx, m.guard.Whole, s.sent, func(d *record.Delta) error { return add(d, -1) }); err != nil {
				return err
			}
			return m.queryAt(ctx, m.guard.Whole, tick, func(d *record.Delta) error { return add(d, 1) })
		})
		return err
	})
	if err == nil {
		err = s.allowed()
	}
	if s.sent = tick; err != nil || rows.N == 0 {
		return err
	}
	return s.to.Change(tick, reading.Scaled(s.query.output, rows), true)
}

// evaluate applies the query to the source's changes at a tick at which the memberships have not changed.
func (m *memberships) evaluate(tick ids.Tick, rows *record.Delta) (*record.Delta, error) {
	memory := m.s.memory
	watch := func(more int64) error { return memory.Add(max(more, 0)) }
	return subscribe.Difference(m.s.query.output, memory, func(add func(*record.Delta, int64) error) error {
		for _, sign := range []int64{-1, 1} { // the joins and aggregates of an ad hoc query accept no removals
			inputs := map[int]*record.Delta{}
			for op, columns := range m.guard.sources {
				if in := withSign(rows, columns, sign); in.N > 0 {
					inputs[op] = in
				}
			}
			if len(inputs) == 0 {
				continue
			}
			ops, err := dataflow.New(m.guard.ops, operator.Env{Mode: dataflow.AdHoc, Watch: watch})
			for op := 0; op < len(m.guard.ops) && err == nil; op++ {
				if in := cmp.Or(inputs[op], m.rows[op]); in != nil {
					err = ops.Push(op, in)
				}
			}
			if err != nil {
				return err
			}
			out, err := ops.EndTick(tick, operator.NoMarks)
			if err == nil {
				err = add(out, sign)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// queryAt runs an ad hoc plan at a tick.
func (m *memberships) queryAt(ctx context.Context, p *plan.Plan, tick ids.Tick, emit func(*record.Delta) error) error {
	cfg := &m.s.hub.cfg
	wait, cancel := retry.WithinDeadline(ctx, cfg.StatementTimeout)
	defer cancel()
	l, err := cfg.Gateway.Readable(wait, reading.InputsOf(p), tick, 0, cfg.MaxStaleness)
	if err != nil {
		return err
	}
	l.Tick = tick
	return cfg.Gateway.Query(ctx, p, l, emit)
}

// retrying repeats queries that a failover has interrupted, for up to the statement timeout.
func (m *memberships) retrying(ctx context.Context, query func() error) error {
	cfg := &m.s.hub.cfg
	for until := time.Now().Add(cfg.StatementTimeout); ; {
		err := query()
		if err == nil {
			return nil
		}
		if why := m.s.allowed(); why != nil { // a changed catalog explains the error
			return why
		}
		if !fault.Retryable(err) || fault.HasReason(err, views.ReasonTickNotRetained) || time.Now().After(until) || cfg.Scope.Serving().Err() != nil || retry.Pause(ctx, retry.Soon) != nil {
			return err
		}
	}
}
