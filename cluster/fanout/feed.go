package fanout

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// Bounds of the queues. An empty queue accepts one tick of any size, so a large tick alone never makes a subscriber catch up.
const (
	memberBytes = 1 << 20  // of one member
	totalBytes  = 64 << 20 // of all members on the node
	// columnBytes approximates the memory of a queued column, apart from its values.
	columnBytes = 256
)

// feed routes the changes of one source to its members.
type feed struct {
	key    feedKey
	stop   context.CancelFunc
	queued *atomic.Int64 // the bytes in all queues of the node
	parts  tickParts     // used only by the reader
	users  int           // guarded by Hub.mu

	mu      sync.Mutex
	done    ids.Tick // all ticks up to this one have been routed
	err     error    // why the reader has ended
	routes  map[string]*route
	waiting map[*member]bool // for the next tick, whether or not it has rows for them
}

// route holds the members that fix the same columns, by the values of those columns.
type route struct {
	columns []int
	members map[string][]*member
}

// member is a subscription's queue. All fields but wake are guarded by feed.mu.
type member struct {
	wake    chan struct{}
	queue   []queuedTick
	bytes   int64 // of the queue
	share   int64 // of feed.queued; rows that several members hold are counted there once
	dropped bool  // ticks were dropped since the last take
}

// queuedTick is the routed rows of one tick. Members share them and must not modify them.
type queuedTick struct {
	tick ids.Tick
	rows *record.Delta
}

func signal(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// add registers a query. The member receives the ticks after the returned one.
func (f *feed) add(q *Query, wake chan struct{}) (*member, ids.Tick) {
	f.mu.Lock()
	defer f.mu.Unlock()
	name := fmt.Sprint(q.route)
	r := f.routes[name]
	if r == nil {
		r = &route{columns: q.route, members: map[string][]*member{}}
		f.routes[name] = r
	}
	m := &member{wake: wake}
	r.members[q.key] = append(r.members[q.key], m)
	return m, f.done
}

func (f *feed) remove(q *Query, m *member) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.empty(m)
	delete(f.waiting, m)
	name := fmt.Sprint(q.route)
	r := f.routes[name]
	if r.members[q.key] = slices.DeleteFunc(r.members[q.key], func(other *member) bool { return other == m }); len(r.members[q.key]) == 0 {
		delete(r.members, q.key)
	}
	if len(r.members) == 0 {
		delete(f.routes, name)
	}
}

// empty clears a member's queue. f.mu is held.
func (f *feed) empty(m *member) {
	f.queued.Add(-m.share)
	m.queue, m.bytes, m.share = nil, 0, 0
}

// take returns a member's queue, which has all its ticks up to done unless some were dropped. The next take returns the ticks after done.
func (f *feed) take(m *member) (queue []queuedTick, done ids.Tick, dropped bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	queue, dropped, m.dropped = m.queue, m.dropped, false
	f.empty(m)
	return queue, f.done, dropped, f.err
}

// Narrows lets the feed continue with its own columns when columns are added to its view or table.
func (f *feed) Narrows() {}

// Eager gives the feed the progress that groups wait for.
func (f *feed) Eager() {}

// wakeAfter wakes a member once the feed has passed a tick, or possibly earlier.
func (f *feed) wakeAfter(m *member, tick ids.Tick) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.done > tick {
		signal(m.wake)
	} else {
		f.waiting[m] = true
	}
}

// advance notes that all ticks up to one have been routed. f.mu is held.
func (f *feed) advance(tick ids.Tick) {
	f.done = max(f.done, tick)
	for m := range f.waiting {
		signal(m.wake)
	}
	clear(f.waiting)
}

// Progress implements Subscriber.
func (f *feed) Progress(tick ids.Tick) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.advance(tick)
	return nil
}

// Change implements Subscriber.
func (f *feed) Change(tick ids.Tick, rows *record.Delta, last bool) error {
	if f.parts.add(rows); !last {
		return nil
	}
	rows = f.parts.take()
	f.mu.Lock()
	defer f.mu.Unlock()
	if rows != nil {
		for _, r := range f.routes {
			f.distribute(r, tick, rows)
		}
	}
	f.advance(tick)
	return nil
}

// distribute queues a tick's rows for the members of one route. f.mu is held.
func (f *feed) distribute(r *route, tick ids.Tick, rows *record.Delta) {
	if len(r.columns) == 0 {
		f.enqueue(r.members[""], queuedTick{tick, removalsFirst(rows)})
		return
	}
	var key []byte
	matches := map[string][]int32{}
	for i := range rows.N {
		if key = appendKey(key[:0], rows, r.columns, i); r.members[string(key)] != nil {
			matches[string(key)] = append(matches[string(key)], int32(i))
		}
	}
	for key, at := range matches {
		f.enqueue(r.members[key], queuedTick{tick, removalsFirst(rows.Gathered(at))})
	}
}

// enqueue adds a tick to the queues of members, and empties those that are full. f.mu is held.
func (f *feed) enqueue(members []*member, t queuedTick) {
	bytes := t.rows.Bytes() + columnBytes*int64(len(t.rows.Cols))
	share := bytes/int64(len(members)) + 1
	for _, m := range members {
		switch {
		case m.dropped:
		case len(m.queue) > 0 && (m.bytes+bytes > memberBytes || f.queued.Load()+share > totalBytes):
			f.empty(m)
			m.dropped = true
		default:
			m.queue, m.bytes, m.share = append(m.queue, t), m.bytes+bytes, m.share+share
			f.queued.Add(share)
		}
		signal(m.wake)
	}
}

// end records why the reader has ended, and wakes all members.
func (f *feed) end(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.err = err
	for _, r := range f.routes {
		for _, members := range r.members {
			for _, m := range members {
				signal(m.wake)
			}
		}
	}
}

// tickParts joins the parts in which a tick arrives.
type tickParts []*record.Delta

func (p *tickParts) add(rows *record.Delta) {
	if rows != nil && rows.N > 0 {
		*p = append(*p, rows)
	}
}

// take returns the rows that were added, or nil if there are none.
func (p *tickParts) take() *record.Delta {
	parts := *p
	*p = nil
	switch len(parts) {
	case 0:
		return nil
	case 1:
		return parts[0]
	}
	all := &record.Delta{Cols: make([]record.Column, len(parts[0].Cols))}
	for _, part := range parts {
		all.N += part.N
		for i := range part.N {
			all.Weights = append(all.Weights, part.Weight(i))
		}
	}
	for c := range all.Cols {
		all.Cols[c] = record.NewColumn(parts[0].Cols[c].Type, all.N)
		for _, part := range parts {
			all.Cols[c].AppendAll(&part.Cols[c])
		}
	}
	return all
}
