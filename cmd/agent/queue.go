package agent

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/record/formats"
)

const (
	// entryBytes is when an entry is written at once. One that is smaller is written after entryDelay.
	entryBytes = 512 << 10
	entryDelay = 200 * time.Millisecond
	// confirmDelay is entryDelay where a sender waits until its records are on disk. Some wait so after each event.
	confirmDelay = 10 * time.Millisecond
	// maxRecord bounds a record, bytes.
	maxRecord = 1 << 20
)

// errFull is the error of an input that can't wait while the queue has as much on disk as it may.
var errFull = errors.New("the buffer on disk is full")

// positions are where inputs go on, by names that they choose.
type positions map[string]json.RawMessage

// queue is what waits for one stream. Its methods may be called at once.
type queue struct {
	stream  string
	journal *journal

	mu      sync.Mutex
	records formats.BatchBuilder // of the entry that is begun
	at      positions            // that changed with them; nil: gone
	stored  []func()             // told when they are on disk
	begun   time.Time
	last    positions     // of all entries
	room    chan struct{} // closed and renewed when entries were sent
	more    chan struct{} // has one element when there is an entry to send
	awaited chan struct{} // has one element when somebody waits for what is begun
}

// openQueue opens the queue of a stream in a folder of its own, which is made if it is missing. limit is in bytes.
func openQueue(dir, stream string, limit int64) (*queue, error) {
	j, last, err := openJournal(dir, stream, limit)
	if err != nil {
		return nil, err
	}
	return &queue{stream: stream, journal: j, at: positions{}, last: last, room: make(chan struct{}), more: make(chan struct{}, 1), awaited: make(chan struct{}, 1)}, nil
}

// position returns where an input goes on; nil: it is new.
func (q *queue) position(name string) json.RawMessage {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.last[name]
}

// allPositions returns those of all inputs, as they were put.
func (q *queue) allPositions() positions {
	q.mu.Lock()
	defer q.mu.Unlock()
	out := maps.Clone(q.last)
	maps.Copy(out, q.at)
	maps.DeleteFunc(out, func(_ string, at json.RawMessage) bool { return at == nil })
	return out
}

// put adds records, and the positions behind them. It waits for room where wait is set, and fails with errFull otherwise; that and errors of the disk mean that
// nothing was added. stored, which may be nil, is called once all is on disk, not in every case before put returns.
func (q *queue) put(ctx context.Context, records [][]byte, at positions, wait bool, stored func()) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.journal.full() {
		if !wait {
			return errFull
		}
		room := q.room
		q.mu.Unlock()
		select {
		case <-room:
		case <-ctx.Done():
		}
		q.mu.Lock()
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	if q.records.Bytes() >= entryBytes { // the disk has failed: it must take these first
		if err := q.flush(); err != nil {
			return err
		}
	}
	if q.records.Count() == 0 && len(q.at) == 0 {
		q.begun = time.Now()
	}
	for _, r := range records {
		q.records.Add(nil, false, r)
	}
	maps.Copy(q.at, at)
	if stored != nil {
		q.stored = append(q.stored, stored)
		select {
		case q.awaited <- struct{}{}:
		default:
		}
	}
	if q.records.Bytes() >= entryBytes {
		// An error isn't the caller's, who would bring the records again: keep tries once more, and tells.
		_ = q.flush()
	}
	return nil
}

// flush writes the entry that is begun. It stays begun where the disk fails, and is written with the next one.
func (q *queue) flush() error {
	if q.records.Count() == 0 && len(q.at) == 0 { // what was put before is on disk
		q.tell()
		return nil
	}
	if err := q.journal.write(&q.records, q.at); err != nil {
		return err
	}
	for name, at := range q.at {
		if q.last[name] = at; at == nil {
			delete(q.last, name)
		}
	}
	q.tell()
	q.records.Reset()
	q.at = positions{}
	select {
	case q.more <- struct{}{}:
	default:
	}
	return nil
}

// tell calls those who wait for what is on disk by now.
func (q *queue) tell() {
	for _, f := range q.stored {
		f()
	}
	q.stored = nil
}

// keep writes entries in time until ctx ends, and then what is left. failed is told of errors of the disk.
func (q *queue) keep(ctx context.Context, failed func(error)) {
	tick := time.NewTicker(entryDelay / 2)
	defer tick.Stop()
	for ctx.Err() == nil {
		awaited := false
		select {
		case <-tick.C:
		case <-q.awaited:
			awaited = true
			_ = retry.Pause(ctx, confirmDelay)
		case <-ctx.Done():
		}
		q.mu.Lock()
		var err error
		if ctx.Err() != nil || awaited || time.Since(q.begun) >= entryDelay {
			err = q.flush()
		}
		q.mu.Unlock()
		if err != nil {
			failed(err)
			_ = retry.Pause(ctx, longPause)
		}
	}
}

// head returns the first entry that is on disk and not sent, and the producer's state before it; not ok: there is none.
func (q *queue) head(r *reader) (e entry, lines map[uint32]line, ok bool, err error) {
	q.mu.Lock()
	j := q.journal
	number := j.state.First
	lines = maps.Clone(j.state.Lines)
	var first uint64
	for _, s := range j.segments {
		if s.first <= number {
			first = s.first
		}
	}
	ok = number < j.next
	q.mu.Unlock()
	if ok {
		e, err = r.entry(j.path(first), first, number)
	}
	return e, lines, ok, err
}

// renew writes the producer's state before the first entry, where it has to begin anew.
func (q *queue) renew(lines map[uint32]line) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.journal.save(lines, q.last)
}

// placement returns how the first entry is split.
func (q *queue) placement() placement {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.journal.state.Placement
}

// place is renew for a new placement, which applies from the first entry on.
func (q *queue) place(by placement, lines map[uint32]line) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	before := q.journal.state
	q.journal.state.Placement = by
	err := q.journal.save(lines, q.last)
	if err != nil { // nothing may be sent by a placement that a crash would forget
		q.journal.state.Placement, q.journal.state.Lines = before.Placement, before.Lines
	}
	return err
}

// close writes what is left and where the sender is.
func (q *queue) close() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	err := errors.Join(q.flush(), q.journal.save(q.journal.state.Lines, q.last))
	if q.journal.out != nil {
		err = errors.Join(err, q.journal.out.Close())
	}
	return err
}

// waiting returns how many bytes are on disk.
func (q *queue) waiting() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.journal.bytes()
}

// sent takes the first entry out, with the state of the producer after it.
func (q *queue) sent(lines map[uint32]line) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	err := q.journal.pop(lines, q.last)
	close(q.room)
	q.room = make(chan struct{})
	return err
}
