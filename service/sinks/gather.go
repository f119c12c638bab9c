package sinks

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/subscribe"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// gathering takes whole ticks from a Feed into the next batch while the one before is written. The feed waits while it is full.
type gathering struct {
	ctx    context.Context
	work   *Work
	parts  []*record.Delta // of a tick that isn't whole
	behind map[int64]int64 // of that tick, by partition: the offsets after what the work's query or subscribe.IsPosition has consumed
	note   func(failed string)

	mu    sync.Mutex
	next  *batch
	rows  int           // at which next is full; 0 for fullRows
	room  chan struct{} // buffered: a batch was taken
	ready chan struct{} // buffered: the next batch is full

	// The first batch may have to end at the tick of an interrupted commit.
	until   ids.Tick    // that tick, until the feed has reached it
	resumed chan *batch // buffered: receives that batch; nil after take has returned it
}

func newGathering(ctx context.Context, w *Work, after ids.Tick, note func(failed string)) *gathering {
	return &gathering{
		ctx: ctx, work: w, behind: map[int64]int64{}, note: note, next: newBatch(w, after), room: make(chan struct{}, 1), ready: make(chan struct{}, 1),
	}
}

// resumeAt makes the first batch end at a tick, unless that is 0. It must be called before the feed starts.
func (g *gathering) resumeAt(tick ids.Tick) {
	if g.until = tick; tick != 0 {
		g.resumed = make(chan *batch, 1)
	}
}

// reached ends the batch of an interrupted commit once all changes up to its tick are in. The caller holds g.mu.
func (g *gathering) reached(tick ids.Tick) {
	if g.until == 0 || tick < g.until {
		return
	}
	g.next.tick, g.next.resumed = g.until, true
	g.resumed <- g.next
	g.next, g.until = newBatch(g.work, g.until), 0
}

func (g *gathering) limitRows(rows int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.rows = rows
}

// large reports whether the next batch has reached its limits. The caller holds g.mu.
func (g *gathering) large() bool {
	return g.next.rows.N >= cmp.Or(g.rows, fullRows) || g.next.rows.Bytes() >= fullBytes
}

// full reports whether the feed must wait. The batch of an interrupted commit gets all the ticks that it had before.
func (g *gathering) full() bool { return g.until == 0 && g.large() }

// Change implements Changes.
func (g *gathering) Change(tick ids.Tick, rows *record.Delta, last bool) error {
	if g.work.Stream && subscribe.IsPosition(rows) {
		passed(g.behind, rows)
		rows = nil
	}
	if rows != nil && rows.N > 0 && g.work.Query != nil {
		passed(g.behind, rows)
		made, failed, err := g.work.Query(tick, rows)
		if err != nil {
			return err
		}
		if failed != "" {
			g.note(failed)
		}
		rows = made
	}
	if rows != nil && rows.N > 0 {
		g.parts = append(g.parts, rows)
	}
	if !last {
		return nil
	}
	if err := g.awaitRoom(); err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.reached(tick - 1)
	for _, d := range g.parts {
		g.next.add(tick, d)
	}
	g.next.tick = tick
	clear(g.parts)
	g.parts = g.parts[:0]
	for partition, offset := range g.behind { // also of offsets that gave no row
		g.next.next[partition] = max(g.next.next[partition], offset)
	}
	clear(g.behind)
	if g.reached(tick); g.large() {
		g.next.pack()
	}
	if g.full() {
		ring(g.ready)
	}
	return nil
}

// Progress implements Changes.
func (g *gathering) Progress(tick ids.Tick) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.reached(tick)
	g.next.tick = max(g.next.tick, tick)
	return nil
}

func (g *gathering) awaitRoom() error {
	for {
		g.mu.Lock()
		full := g.full()
		g.mu.Unlock()
		if !full {
			return nil
		}
		select {
		case <-g.room:
		case <-g.ctx.Done():
			return g.ctx.Err()
		}
	}
}

// take returns the next batch after a time, as soon as it is full, or together with a request that arrives.
func (g *gathering) take(ctx context.Context, wait time.Duration, requests <-chan *request) (b *batch, r *request, err error) {
	if g.resumed != nil {
		select {
		case b = <-g.resumed:
			g.resumed, wait = nil, min(wait, saveEvery)
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		}
	}
	timer := time.NewTimer(max(wait, 0))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-g.ready:
	case r = <-requests:
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if b != nil {
		if b.supersede(g.next); g.full() {
			ring(g.ready)
		}
		return b, r, nil
	}
	b = g.next
	g.next = newBatch(g.work, b.tick)
	select {
	case <-g.ready: // it was of this batch
	default:
	}
	ring(g.room)
	return b, r, nil
}

func ring(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
