package shipping

import (
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/graph"
)

// Target is the stage that computes a shard on the primary.
type Target interface {
	// StoredBytes estimates the shard's size. It is called during Writer.Commit, and before the target first runs.
	StoredBytes() int64
	// Background reports whether the shard may be sent after the others, because it is in its backfill.
	Background() bool
	// BackgroundPart returns the part of Config.BytesPerSecond that the shard may use now, above 0 and up to 1.
	BackgroundPart() float64
	// TryPause acquires the target's lock and returns it for the caller to unlock, or returns nil if the target is busy. If flushed is true,
	// the stored state is that of the tick done.
	TryPause() (done ids.Tick, flushed bool, held sync.Locker)
	// Fail stops the view on this node. It must not block.
	Fail(err error)
}

// Writer commits the flushes of one target. They are shipped once the writer has been passed to Shipper.Configure.
type Writer struct {
	shipper *Shipper
	key     Key
	view    *graph.View
	target  Target
	origin  uint64 // distinguishes this backfill from those of other writers
	mark    Mark   // as stored; guarded by the target's lock
}

// NewWriter returns a writer that continues from a shard's stored mark.
func (s *Shipper) NewWriter(k Key, view *graph.View, stored Mark, target Target) *Writer {
	return &Writer{shipper: s, key: k, view: view, target: target, origin: rand.Uint64(), mark: stored}
}

// Tick returns the tick of the stored mark. The caller holds the target's lock.
func (w *Writer) Tick() ids.Tick { return w.mark.Tick }

// Followed reports whether the shard is shipped to other replicas.
func (w *Writer) Followed() bool {
	l := w.shard()
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.followed
}

// Commit commits a batch with its mark, and queues it for the replicas. The resulting state is that of tick, and retains the changes
// above floor. changesState is false if the batch has no operator state and no new rows. The caller holds the target's lock.
func (w *Writer) Commit(b *storage.Batch, tick, floor ids.Tick, changesState bool) error {
	s, k, head := w.shipper, w.key, Mark{Created: w.view.Created, Tick: tick, Floor: floor, stateID: w.mark.stateID}
	if changesState || head.stateID == 0 || !w.mark.Live() {
		head.stateID = rand.Uint64()
	}
	if tick < head.Created {
		head.Tick, head.Origin = w.mark.Tick+1, w.origin
	}
	l := w.shard()
	if l == nil {
		return w.commitAs(head, b)
	}
	l.mu.Lock()
	kept := shardBatch{from: l.head, to: head}
	most := s.cfg.BacklogBytes
	if !head.Live() {
		most /= pastShare
	}
	if l.followed && l.head.Tick > 0 && int64(b.Len()) <= most {
		kept.changes = b.Changes()
	}
	if err := w.commitAs(head, b); err != nil {
		l.mu.Unlock()
		return err
	}
	l.head = head
	l.size.Store(w.target.StoredBytes())
	if kept.changes == nil {
		l.first, l.ring = l.next()+1, nil // whoever needs this one needs a copy
	} else {
		l.ring = append(l.ring, kept)
	}
	followed, number, size := l.followed, l.next()-1, int64(len(kept.changes))
	l.mu.Unlock()
	if size > 0 {
		s.keep(backlogEntry{l, number, size}, head.Live())
	}
	if followed {
		s.hot(k)
	}
	return nil
}

// commitAs commits a batch together with the mark of what is stored afterwards. Called with mu held.
func (w *Writer) commitAs(head Mark, b *storage.Batch) error {
	if err := writeMark(b, w.key, head); err != nil {
		return err
	}
	if err := w.shipper.deps.Store.Commit(b, false); err != nil {
		return err
	}
	w.mark = head
	return nil
}

// Withdraw stops shipping the shard, so that it can be deleted.
func (w *Writer) Withdraw() {
	s := w.shipper
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dismiss(slices.Values([]ids.StreamID{w.key.View}), func(l *shard) bool { return l.writer == w })
}

// shard returns the writer's shard, or nil if it is not being shipped.
func (w *Writer) shard() *shard {
	w.shipper.mu.Lock()
	defer w.shipper.mu.Unlock()
	if l := w.shipper.shards[w.key.View][w.key]; l != nil && l.writer == w {
		return l
	}
	return nil
}
