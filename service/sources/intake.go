package sources

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/sourcerow"
)

const (
	// sourceInterval and captureInterval are the minimum times between two commits. The first unit after a pause is committed at once.
	sourceInterval  = 200 * time.Millisecond
	captureInterval = 25 * time.Millisecond
	// sourceIdle and captureIdle replace them while only positions change. VERIFY TABLE waits for a capture's position.
	sourceIdle  = 5 * time.Second
	captureIdle = time.Second

	// pendingBytes is the size of the complete units at which the connector has to wait for the writer.
	pendingBytes = 8 << 20
	// headerBytes is the overhead of a header in a batch.
	headerBytes = 8
	// rejectedBytes bounds the part of an oversized record that its dead letter keeps, and the reason of a dead letter.
	rejectedBytes = 1 << 10
)

// units are complete units that are committed together.
type units struct {
	entries spool
	splits  connect.Positions // that have moved
	tables  []tableProgress   // of a capture, after the last unit
	urgent  bool              // they change more than positions

	resets    []reset       // in the order of the entries
	discarded map[int]int64 // by target: the offset from which its entries are void
	unchanged map[int]bool  // the targets with records that refer to stored values

	layouts map[int]*sourcerow.Layout // by target: that of all its binary rows
}

// adopt reports whether binary rows with a layout can be added for a target.
func (u *units) adopt(target int, l *sourcerow.Layout) bool {
	if known := u.layouts[target]; known != nil {
		return known == l || bytes.Equal(known.Encoded, l.Encoded)
	}
	u.layouts[target] = l
	return true
}

// reset is an entry that makes the earlier records of its target irrelevant.
type reset struct {
	target int
	offset int64
}

// intake collects what a connector reads until the writer takes it.
type intake struct {
	*task
	ctx      context.Context // of Read
	interval time.Duration
	idle     time.Duration
	limit    int64         // see pendingBytes
	wake     chan struct{} // for the writer

	mu        sync.Mutex
	pending   *units
	spare     []byte        // the memory of the previous spool
	taken     chan struct{} // closed when the writer takes pending
	open      bool          // a unit has begun
	unitStart int64         // offset of its first entry
	moved     bool          // pending has something to commit
	broken    bool          // a call has failed, so the current unit must never be completed
	failure   error         // the error of that call, if it could not return it
	finished  bool
	waiting   bool   // the writer is idle
	ready     *units // handed over to the writer
	lastTake  time.Time
	splits    connect.Positions // including those that are not committed
	capture   captureProgress
}

func newIntake(ctx context.Context, t *task, at *checkpoint, capture bool) *intake {
	in := &intake{
		task: t, ctx: ctx, interval: sourceInterval, idle: sourceIdle, limit: min(pendingBytes, t.runner.MaxTransaction/4),
		wake: make(chan struct{}, 1), splits: at.copySplits(),
	}
	if capture {
		in.interval, in.idle, in.capture = captureInterval, captureIdle, newCaptureProgress(t.job, at)
	}
	in.renew()
	return in
}

func (in *intake) renew() {
	in.pending = &units{
		entries: spool{dir: in.runner.TempDir, tail: in.spare}, splits: connect.Positions{}, discarded: map[int]int64{}, unchanged: map[int]bool{},
		layouts: map[int]*sourcerow.Layout{},
	}
	in.spare, in.taken, in.unitStart, in.moved = nil, make(chan struct{}), 0, false
}

// begin opens a unit unless one is open. It applies backpressure between units only, so a unit of any size makes progress. The caller holds the lock.
func (in *intake) begin(ctx context.Context) error {
	in.running()
	for !in.open && in.pending.entries.size() >= in.limit && ctx.Err() == nil && in.ctx.Err() == nil {
		taken := in.taken
		in.mu.Unlock()
		select {
		case <-taken:
		case <-ctx.Done():
		case <-in.ctx.Done():
		}
		in.mu.Lock()
	}
	in.open = true
	err := cmp.Or(in.ctx.Err(), ctx.Err())
	in.broken = in.broken || err != nil
	return err
}

// send adds records to the current unit. The caller holds the lock.
func (in *intake) send(ctx context.Context, target int, records []connect.Record) error {
	if err := in.begin(ctx); err != nil {
		return err
	}
	now := time.Now().UnixMilli()
	for i := range records {
		r := &records[i]
		e := entry{target: target, millis: now, key: r.Key, value: r.Value, jsonBytes: r.JSONBytes, oldKey: r.OldKey, headers: r.Headers, unchanged: r.Unchanged}
		if !r.Time.IsZero() {
			e.millis = r.Time.UnixMilli()
		}
		size := sizeOf(r)
		if r.Layout != nil && (size > in.runner.MaxRecord || !in.pending.adopt(target, r.Layout)) {
			if err := e.restoreJSON(r.Layout); err != nil {
				in.broken = true
				return err
			}
		}
		switch {
		case size > in.runner.MaxRecord && r.Consumed && len(r.Value) > 0:
			if err := in.addParts(e, size); err != nil {
				return err
			}
			continue
		case r.Invalid != nil:
			e.kind, e.reason = entryRejected, r.Invalid.Error()
		case size > in.runner.MaxRecord:
			e.kind, e.reason = entryRejected, fmt.Sprintf("a record of %d bytes is over the limit of %d: %s", size, in.runner.MaxRecord, in.placeOf(r))
		case len(r.Unchanged) > 0:
			in.pending.unchanged[target] = true
		}
		if err := in.add(&e); err != nil {
			return err
		}
	}
	return nil
}

func sizeOf(r *connect.Record) int {
	size := len(r.Key) + cmp.Or(r.JSONBytes, len(r.Value))
	for _, h := range r.Headers {
		size += len(h.Name) + len(h.Value) + headerBytes
	}
	return size
}

// addParts stores an oversized record as several dead letters, because no other copy of it may remain.
func (in *intake) addParts(e entry, size int) error {
	parts, sum := slices.Collect(slices.Chunk(e.value, in.runner.MaxRecord-2*rejectedBytes)), crc32.ChecksumIEEE(e.value)
	for i, part := range parts {
		e.kind, e.value, e.headers = entryRejected, part, nil
		e.reason = fmt.Sprintf("a record of %d bytes is over the limit of %d: message %08x, part %d of %d", size, in.runner.MaxRecord, sum, i+1, len(parts))
		if err := in.add(&e); err != nil {
			return err
		}
	}
	return nil
}

// placeOf describes where a record is in the other system.
func (in *intake) placeOf(r *connect.Record) string {
	if r.Split != "" {
		return fmt.Sprintf("partition %s, offset %d", r.Split, r.Place)
	}
	if position := in.capture.position + showPositions(in.splits); position != "" {
		return "after position " + position
	}
	return "before the first position"
}

func (in *intake) add(e *entry) error {
	p := in.pending
	if e.kind == entryTruncate || e.kind == entryBeginSnapshot {
		p.resets = append(p.resets, reset{e.target, p.entries.size()})
	}
	p.entries.tail = e.appendTo(p.entries.tail)
	err := p.entries.spill(spoolMemory)
	in.broken = in.broken || err != nil
	return err
}

// rollback discards the entries from an offset on. The caller holds the lock.
func (in *intake) rollback(offset int64) {
	in.pending.entries.truncate(offset)
	in.pending.resets = slices.DeleteFunc(in.pending.resets, func(r reset) bool { return r.offset >= offset })
}

// end completes the current unit. The caller holds the lock.
func (in *intake) end() {
	in.running()
	in.open, in.unitStart = false, in.pending.entries.size()
	if in.unitStart > 0 {
		in.pending.urgent, in.moved = true, true
	}
	// A busy connector opens its next unit before the writer gets the lock, so the connector hands the units over itself.
	in.handOver()
	in.notify()
}

func (in *intake) notify() {
	select {
	case in.wake <- struct{}{}:
	default:
	}
}

// handOver passes the pending units to the writer if it is idle and they are due. Otherwise it returns the time until they are due, or 0 if that does
// not depend on time. The caller holds the lock.
func (in *intake) handOver() time.Duration {
	if !in.waiting || in.open || !in.moved {
		return 0
	}
	wait := in.idle
	if in.pending.urgent {
		wait = in.interval
	}
	if wait -= time.Since(in.lastTake); wait > 0 && !in.finished && in.pending.entries.size() < in.limit {
		return wait
	}
	in.ready, in.waiting, in.lastTake = in.pending, false, time.Now()
	in.ready.tables = in.capture.completed()
	close(in.taken)
	in.renew()
	return 0
}

// take waits for units to commit. It returns nil after the last ones. previous is what take returned before, and is recycled.
func (in *intake) take(ctx context.Context, previous *units) (*units, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.waiting = true; previous != nil {
		previous.entries.reset()
		in.spare = previous.entries.tail
	}
	for {
		var due <-chan time.Time
		if wait := in.handOver(); wait > 0 {
			due = time.After(wait)
		}
		if ready := in.ready; ready != nil || in.finished {
			in.ready = nil
			return ready, nil
		}
		in.mu.Unlock()
		select {
		case <-in.wake:
		case <-due:
		case <-ctx.Done():
		}
		in.mu.Lock()
		if err := ctx.Err(); err != nil {
			return nil, err
		}
	}
}

// finish discards an incomplete unit, which will be read again, and lets the writer commit the rest.
func (in *intake) finish() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.rollback(in.unitStart)
	in.open, in.finished = false, true
	in.notify()
}

// close releases the spools. The writer has ended.
func (in *intake) close() {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.pending.entries.reset(); in.ready != nil {
		in.ready.entries.reset()
	}
}
