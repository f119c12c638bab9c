package replica

import (
	"time"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/partition/logformat"
)

// entry is one batch of a log while it is in memory. Once it is in a tail nothing of it changes but waiters, payload
// (dropped), charged and sends.
type entry struct {
	logformat.Entry
	skipped logformat.LSN // of a received entry: the length of the gap before it
	at      time.Duration // when the primary took it
	charged bool          // counts among the bytes in flight
	lease   *buffer.Lease // of the payload; the tail and the recent batches each hold it
	sends   int           // messages that have had the payload
	waiters []waiter
	first   [1]waiter // room for the usual number
}

// entryMemory is about what an entry takes besides its payload: most of it where each batch has one small record.
const entryMemory = 640

// inMemory is what an entry takes.
func (e *entry) inMemory() int64 { return entryMemory + int64(e.PayloadLen) }

// waiter is who wants to know that an entry is committed.
type waiter struct {
	done      func(AppendResult, error)
	duplicate bool
}

func (e *entry) wait(w waiter) {
	if e.waiters == nil {
		e.waiters = e.first[:0]
	}
	e.waiters = append(e.waiters, w)
}

// pos is the position behind the entry, in bytes of all payloads of the partition.
func (e *entry) pos() uint64 { return e.TotalBytes + uint64(e.PayloadLen) }

// tail is the last entries of a log, contiguous: all that aren't committed, and those that are still to be sent.
type tail struct {
	first   logformat.LSN // of entries[head]
	entries []*entry
	head    int
}

func (t *tail) len() int { return len(t.entries) - t.head }

// at returns the entry at lsn, or nil when it isn't in the tail.
func (t *tail) at(lsn logformat.LSN) *entry {
	if lsn < t.first || lsn >= t.first+logformat.LSN(t.len()) {
		return nil
	}
	return t.entries[t.head+int(lsn-t.first)]
}

// push adds the entry that follows the last.
func (t *tail) push(e *entry) {
	if t.len() == 0 {
		t.entries, t.head, t.first = t.entries[:0], 0, e.LSN
	} else if t.head > 64 && t.head > len(t.entries)/2 {
		n := copy(t.entries, t.entries[t.head:])
		clear(t.entries[n:])
		t.entries, t.head = t.entries[:n], 0
	}
	t.entries = append(t.entries, e)
}

// drop removes the entries below lsn.
func (t *tail) drop(lsn logformat.LSN) {
	for t.len() > 0 && t.first < lsn {
		t.entries[t.head] = nil
		t.head++
		t.first++
	}
}

// truncate removes the entries behind end and returns them, in order; the result is valid until the next push.
func (t *tail) truncate(end logformat.LSN) []*entry {
	if t.len() == 0 || end >= t.first+logformat.LSN(t.len()) {
		return nil
	}
	keep := t.head
	if end >= t.first {
		keep += int(end - t.first + 1)
	}
	cut := t.entries[keep:]
	t.entries = t.entries[:keep]
	return cut
}

// reset empties the tail.
func (t *tail) reset() {
	clear(t.entries)
	*t = tail{entries: t.entries[:0]}
}
