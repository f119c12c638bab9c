package fanout

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/subscribe"
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// progressEvery is how often a subscription reports progress, and is authorized again while nothing changes.
const progressEvery = 5 * time.Second

// keptRows is the size of a tick after which a subscription discards its operators, whose buffers have grown.
const keptRows = 64

// Subscriber receives whole ticks in order.
type Subscriber interface {
	// Change passes a part of the snapshot or of a tick's net change. rows may be nil, and must be neither modified nor kept. last marks the final part.
	Change(tick ids.Tick, rows *record.Delta, last bool) error
	// Progress reports that there are no further changes up to tick.
	Progress(tick ids.Tick) error
}

// Start says where a subscription begins.
type Start struct {
	After    ids.Tick   // send only the changes after this tick; 0 selects a starting tick
	AsOf     ids.Tick   // the starting tick; 0 selects the newest
	MinTick  ids.Tick   // the lower bound of the newest tick
	Snapshot *plan.Plan // computes the rows at the starting tick; nil omits them
}

// subscription is one running call of Subscribe.
type subscription struct {
	hub     *Hub
	query   *Query
	allowed func() error
	to      Subscriber
	group   *group   // nil unless it runs in Together
	sent    ids.Tick // the subscriber has all changes up to this tick
	ops     *dataflow.Fragment
	memory  *reading.Holding
	picked  record.Delta // see pick
	members *memberships // nil unless the query has a guard
}

// Subscribe sends the rows and then the changes of a query, until ctx ends or an error occurs. It calls allowed before it sends rows, after each
// change of the catalog and every few seconds, and ends if that returns an error.
func (h *Hub) Subscribe(ctx context.Context, q *Query, start Start, allowed func() error, to Subscriber) error {
	leave, err := h.subscribers.Acquire(ctx)
	if err != nil {
		return err
	}
	defer leave()
	f, err := h.acquire(ctx, q.source)
	if err != nil {
		return err
	}
	defer h.release(f)
	s := &subscription{hub: h, query: q, allowed: allowed, to: to, sent: start.After, memory: h.cfg.Memory.Begin(ctx)}
	wake := make(chan struct{}, 1)
	if p, ok := to.(*groupPart); ok {
		s.group, wake = p.group, p.wake
	}
	m, joined := f.add(q, wake)
	defer f.remove(q, m)
	if q.guard != nil {
		s.allowed = func() error { return cmp.Or(allowed(), q.checkCurrent(h.cfg.Catalog.Snapshot())) }
		s.members = &memberships{s: s, guard: q.guard, wake: make(chan struct{}, 1)}
		defer s.members.close()
		watched, err := s.members.watch(ctx)
		if err != nil {
			return err
		}
		start.MinTick = max(start.MinTick, watched)
	}

	if start.After == 0 {
		// A snapshot that is no older than the feed leaves no gap to catch up on.
		start.MinTick = max(start.MinTick, joined)
		if err := s.begin(ctx, start); err != nil {
			return err
		}
	}
	if s.members != nil {
		if err := s.members.start(ctx); err != nil {
			return err
		}
	}
	if err := s.catchUp(ctx, joined); err != nil {
		return err
	}
	return s.follow(ctx, f, m)
}

// begin chooses the starting tick and sends the snapshot.
func (s *subscription) begin(ctx context.Context, start Start) error {
	relations := s.query.relations()
	l, err := s.hub.newestOfAll(ctx, relations, max(start.MinTick, start.AsOf))
	if err == nil && s.group != nil {
		if start.AsOf, err = s.group.agree(ctx, l.Tick); err == nil {
			l, err = s.hub.newestOfAll(ctx, relations, start.AsOf)
		}
	}
	if err != nil {
		return err
	}
	if start.AsOf > 0 {
		if err := s.hub.checkSince(ctx, relations, start.AsOf); err != nil {
			return err
		}
		l.Tick = start.AsOf
	}
	if s.sent = l.Tick; start.Snapshot == nil {
		return nil
	}
	err = s.hub.cfg.Gateway.Query(ctx, start.Snapshot, l, func(rows *record.Delta) error {
		if err := s.allowed(); err != nil {
			return err
		}
		return s.to.Change(s.sent, reading.Scaled(s.query.output, rows), false)
	})
	if err != nil {
		return err
	}
	return s.to.Change(s.sent, nil, true)
}

// follow sends the ticks that a feed queues.
func (s *subscription) follow(ctx context.Context, f *feed, m *member) error {
	ticker := time.NewTicker(progressEvery)
	defer ticker.Stop()
	for report := true; ; {
		changed := s.hub.cfg.Catalog.NextState()
		if err := s.allowed(); err != nil {
			return err
		}
		if err := s.drain(ctx, f, m); err != nil {
			return err
		}
		var watched <-chan struct{}
		if s.members != nil {
			if err := s.members.await(ctx, 0); err != nil {
				return err
			}
			watched = s.members.wake
		}
		if s.group != nil && uint64(s.sent) < s.group.wanted.Load() || s.members != nil && len(s.members.suspects) > 0 {
			f.wakeAfter(m, s.sent)
		}
		if report || s.group != nil {
			if err := s.to.Progress(s.sent); err != nil {
				return err
			}
		}
		report = false
		select {
		case <-m.wake:
		case <-watched:
		case <-changed:
		case <-ticker.C:
			report = true
		case <-ctx.Done():
			return s.ended(ctx)
		}
	}
}

func (s *subscription) ended(ctx context.Context) error {
	return fault.Wrap(fault.KindOfContext(ctx), ctx.Err(), "subscription to %q ended", s.query.source.Name)
}

// drain sends all changes that the feed has routed so far, and returns the feed's error if it has ended.
func (s *subscription) drain(ctx context.Context, f *feed, m *member) error {
	queue, done, dropped, ended := f.take(m)
	if dropped {
		if err := s.catchUp(ctx, done); err != nil {
			return err
		}
	}
	for _, t := range queue {
		if err := s.send(ctx, t.tick, t.rows); err != nil {
			return err
		}
	}
	return cmp.Or(s.send(ctx, done, nil), ended)
}

// send applies the query to the routed rows of a tick and sends the result, unless the subscriber already has that tick. rows may be nil.
func (s *subscription) send(ctx context.Context, tick ids.Tick, rows *record.Delta) (err error) {
	if s.members != nil && tick > s.sent {
		if err := s.members.advance(ctx, tick); err != nil {
			return err
		}
	}
	if tick <= s.sent {
		return nil
	}
	if s.sent = tick; rows == nil {
		return nil
	}
	defer s.memory.End()
	defer s.forgetPicked()
	if err := s.allowed(); err != nil {
		return err
	}
	if s.members != nil {
		rows, err = s.members.evaluate(tick, rows)
	} else {
		rows, err = s.evaluate(tick, s.pick(rows))
	}
	if err != nil || rows.N == 0 {
		return err
	}
	return s.to.Change(tick, reading.Scaled(s.query.output, removalsFirst(rows)), true)
}

// pick returns the query's columns of some rows, which are valid until forgetPicked.
//
// Sending an event should allocate nothing. During a garbage collection, each goroutine that allocates has to do a minimum of marking work. With
// thousands of subscribers, that would stop all events until the collection ends.
func (s *subscription) pick(rows *record.Delta) *record.Delta {
	s.picked.N, s.picked.Weights, s.picked.Cols = rows.N, rows.Weights, s.picked.Cols[:0]
	for _, col := range s.query.pick {
		s.picked.Cols = append(s.picked.Cols, rows.Cols[col])
	}
	return &s.picked
}

func (s *subscription) forgetPicked() {
	clear(s.picked.Cols)
	s.picked.Weights = nil
}

// evaluate runs the query's operators. As in a query, an expression that fails is an error.
func (s *subscription) evaluate(tick ids.Tick, rows *record.Delta) (_ *record.Delta, err error) {
	if s.query.ops == nil {
		return rows, nil
	}
	ops := s.ops
	if ops == nil {
		watch := func(more int64) error { return s.memory.Add(max(more, 0)) }
		if ops, err = dataflow.New(s.query.ops, operator.Env{Mode: dataflow.AdHoc, Watch: watch}); err != nil {
			return nil, err
		}
	}
	if s.ops = ops; rows.N > keptRows {
		s.ops = nil
	}
	if err := ops.Push(0, rows); err != nil {
		return nil, err
	}
	return ops.EndTick(tick, operator.NoMarks)
}

// removalsFirst orders a tick's rows so that a client can apply them one by one to a map by key.
func removalsFirst(rows *record.Delta) *record.Delta {
	firstAdded := slices.IndexFunc(rows.Weights, func(w int64) bool { return w >= 0 })
	if firstAdded < 0 || !slices.ContainsFunc(rows.Weights[firstAdded:], func(w int64) bool { return w < 0 }) {
		return rows
	}
	order := make([]int32, 0, rows.N)
	for _, removals := range []bool{true, false} {
		for i := range rows.N {
			if (rows.Weight(i) < 0) == removals {
				order = append(order, int32(i))
			}
		}
	}
	return rows.Gathered(order)
}

// catchUp sends the changes up to a tick, and possibly further ones, with a reader of the subscription's own.
func (s *subscription) catchUp(ctx context.Context, through ids.Tick) error {
	if s.sent >= through {
		return nil
	}
	source, err := s.currentSource(ctx)
	if err != nil {
		return err
	}
	leave, err := s.hub.awaitReader(ctx)
	if err != nil {
		return err
	}
	defer leave()
	r := &backlog{ctx: ctx, s: s, through: through}
	if err := s.hub.read(ctx, source, s.sent, r); !r.ended {
		return err
	}
	return r.err
}

// currentSource returns the object to catch up from. A view may have been replaced since the subscription began.
func (s *subscription) currentSource(ctx context.Context) (*sql.Object, error) {
	source, c := s.query.source, s.hub.cfg.Catalog.Snapshot()
	if source.Kind == syntax.ObjectStream {
		return source, s.hub.checkRetained(ctx, source, s.sent)
	}
	now := c.Objects[ids.StreamID(c.Newest(source.ID))]
	if now == nil {
		now = c.ByName[source.Name]
	}
	same := func(a, b record.Field) bool { return a.Name == b.Name && a.Type == b.Type }
	if n := len(source.Columns); now == nil || now.Plan == nil || len(now.Columns) < n || !slices.EqualFunc(now.Columns[:n], source.Columns, same) {
		return nil, fault.SQL(fault.Conflict, "0A000", "view %q was dropped, or replaced by one with other columns; subscribe again", source.Name).WithReason(subscribe.ReasonColumnsChanged)
	}
	return unscaled(now), nil
}

// backlog receives the ticks that a subscription reads itself.
type backlog struct {
	ctx     context.Context
	s       *subscription
	through ids.Tick
	parts   tickParts
	ended   bool
	err     error // of the subscription; kept from the reader, which would retry some errors
}

var errBacklogEnded = errors.New("the subscription no longer needs this reader")

// Narrows is as for a feed.
func (b *backlog) Narrows() {}

// Eager ends the backlog as soon as it has reached its tick, which a subscription with memberships waits for.
func (b *backlog) Eager() {}

// Change implements Subscriber.
func (b *backlog) Change(tick ids.Tick, rows *record.Delta, last bool) error {
	if b.ended {
		return errBacklogEnded
	}
	if rows != nil {
		b.parts.add(b.s.query.routed(rows))
	}
	if !last {
		return nil
	}
	b.err = b.s.send(b.ctx, tick, b.parts.take())
	if b.ended = b.err != nil || b.s.sent >= b.through; b.ended {
		return errBacklogEnded
	}
	return nil
}

// Progress implements Subscriber.
func (b *backlog) Progress(tick ids.Tick) error { return b.Change(tick, nil, true) }
