package partition

import (
	"context"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/storage"
)

// logWriter puts the writes of all replicas on disk: it gathers what waits into one batch, writes its large payloads, commits it with one fsync,
// and tells the replicas. Each group is at one of these steps while the next one is at the step before.
//
// What learners copy goes behind what commits wait for, a little of it in each group: with many copies under way, megabytes
// of them would stand before every commit that this node has a part in. A replica's own writes keep their order.
type logWriter struct {
	store      *storage.Store
	groupBytes int
	maxQueued  int
	// written is called for each replica of a group that is on disk, with the number of its last write.
	written func(group []groupEnd)
	// refused is called with the error of a commit that may succeed later, and with nil once it did.
	refused func(error)
	// broken is called when no write will succeed any more.
	broken func(error)

	mu     sync.Mutex
	queue  []queuedWrite
	copies []queuedWrite // of replicas that have nothing in queue
	bytes  [2]int        // of the payloads in both
	room   chan struct{} // closed when bytes fall; nil while nobody waits
	notify chan struct{}
}

// copyShare is which part of a group may be copies.
const copyShare = 8

// The two queues, as indexes.
const (
	queueCommits = iota
	queueCopies
)

type queuedWrite struct {
	hd *hosted
	logformat.Write
	joined bool // the next one goes into the same group: both are there after a crash, or neither
}

// groupEnd says that a replica's writes up to op are in a group.
type groupEnd struct {
	hd *hosted
	op uint64
}

type writeGroup struct {
	batch *storage.Batch
	ends  []groupEnd
	index map[*hosted]int // of ends
	// prepared gets true once the large payloads are on the disk.
	prepared chan bool
	large    bool // it has such payloads
}

func (g *writeGroup) awaitPrepared() bool { return !g.large || <-g.prepared }

func newLogWriter(store *storage.Store, groupBytes, maxQueued int) *logWriter {
	return &logWriter{store: store, groupBytes: groupBytes, maxQueued: maxQueued, notify: make(chan struct{}, 1)}
}

// enqueue takes a replica's writes; the caller holds its lock, so that they stay in order. copies: nobody waits for them
// yet. It never blocks: who produces writes is bounded elsewhere.
func (w *logWriter) enqueue(hd *hosted, writes []logformat.Write, copies bool) {
	w.mu.Lock()
	to, n := &w.queue, queueCommits
	if copies && hd.queued[queueCommits] == 0 {
		to, n = &w.copies, queueCopies
	} else if hd.queued[queueCopies] > 0 {
		w.promote(hd)
	}
	for _, x := range writes {
		*to = append(*to, queuedWrite{hd: hd, Write: x})
		w.bytes[n] += x.Size()
	}
	hd.queued[n] += len(writes)
	w.mu.Unlock()
	select {
	case w.notify <- struct{}{}:
	default:
	}
}

// enqueueTogether takes what some replicas have to write, whose locks the caller holds, for one group.
func (w *logWriter) enqueueTogether(all []*hosted) {
	w.mu.Lock()
	for _, hd := range all {
		if hd.queued[queueCopies] > 0 {
			w.promote(hd)
		}
	}
	for _, hd := range all {
		fx := hd.r.Effects()
		for _, x := range fx.Writes {
			w.queue = append(w.queue, queuedWrite{hd: hd, Write: x, joined: true})
			w.bytes[queueCommits] += x.Size()
		}
		hd.queued[queueCommits] += len(fx.Writes)
		clear(fx.Writes)
		fx.Writes = fx.Writes[:0]
	}
	if n := len(w.queue); n > 0 {
		w.queue[n-1].joined = false
	}
	w.mu.Unlock()
	select {
	case w.notify <- struct{}{}:
	default:
	}
}

// promote moves a replica's copies to the other queue, since something that is waited for comes behind them. mu is held.
func (w *logWriter) promote(hd *hosted) {
	kept := w.copies[:0]
	for _, q := range w.copies {
		if q.hd != hd {
			kept = append(kept, q)
			continue
		}
		w.queue = append(w.queue, q)
		w.bytes[queueCopies] -= q.Size()
		w.bytes[queueCommits] += q.Size()
	}
	clear(w.copies[len(kept):])
	w.copies = kept
	hd.queued[queueCommits] += hd.queued[queueCopies]
	hd.queued[queueCopies] = 0
}

// wait returns once less than maxQueued bytes of a kind wait for the disk, or ctx ends.
func (w *logWriter) wait(ctx context.Context, copies bool) error {
	n := queueCommits
	if copies {
		n = queueCopies
	}
	for {
		w.mu.Lock()
		if w.bytes[n] < w.maxQueued {
			w.mu.Unlock()
			return nil
		}
		if w.room == nil {
			w.room = make(chan struct{})
		}
		room := w.room
		w.mu.Unlock()
		select {
		case <-room:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// groupsAhead is how many groups may be filled, being synced, or being told about at once, beyond the one in work. Two at a time have their large
// payloads written: while one waits for the disk, the next one's are copied.
const groupsAhead = 3

// run writes until ctx ends. What is queued then isn't written: nobody was told that it is safe.
func (w *logWriter) run(ctx context.Context) {
	free := make(chan *writeGroup, groupsAhead)
	filled, synced := make(chan *writeGroup), make(chan *writeGroup, 1)
	for range groupsAhead {
		free <- &writeGroup{batch: w.store.NewBatch(), index: map[*hosted]int{}, prepared: make(chan bool, 1)}
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		defer close(synced)
		for g := range filled {
			if !g.awaitPrepared() || !w.persist(ctx, func() error { return w.store.Commit(g.batch, true) }) {
				g.batch.Close()
				for g := range filled { // refuse the rest
					g.awaitPrepared()
					g.batch.Close()
				}
				return
			}
			synced <- g
		}
	})
	wg.Go(func() {
		for g := range synced {
			w.written(g.ends)
			g.reset()
			free <- g
		}
	})
	w.fill(ctx, free, filled, func(g *writeGroup) {
		wg.Go(func() { g.prepared <- w.persist(ctx, func() error { return w.store.Prepare(g.batch) }) })
	})
	close(filled)
	wg.Wait()
	close(free)
	for g := range free {
		g.batch.Close()
	}
}

func (g *writeGroup) reset() {
	g.batch.Reset()
	clear(g.ends)
	g.ends = g.ends[:0]
	clear(g.index)
}

// fill makes groups of what is queued. prepare starts to write a group's large payloads.
//
// A small group stays open until the previous commit ends. Otherwise it would have only the first write that arrived during that commit, and the
// others would wait for one more fsync.
func (w *logWriter) fill(ctx context.Context, free <-chan *writeGroup, filled chan<- *writeGroup, prepare func(*writeGroup)) {
	var queue []queuedWrite // taken from w.queue
	var g *writeGroup
	for next := 0; ; {
		if g == nil {
			select {
			case g = <-free:
			case <-ctx.Done():
				return
			}
		}
		if next == len(queue) {
			clear(queue)
			w.mu.Lock()
			queue, w.queue, next = w.queue, queue[:0], 0
			w.mu.Unlock()
		}
		first, extends := next, len(g.ends) > 0
		for next < len(queue) && (next == first || g.batch.Len() < w.groupBytes || queue[next-1].joined) {
			g.add(&queue[next])
			next++
		}
		w.release(queue[first:next])
		// Until a group without copies is committed, no tick closes. It is owed even while the disk is nearly full, so no copies may join it later.
		copies := !extends && w.addCopies(g)
		to, more := filled, w.notify
		if len(g.ends) == 0 {
			to = nil
		} else if !copies {
			g.batch.Owed()
		}
		if g.large = g.batch.Large() > 0; g.large || copies || to != nil && g.batch.Len() >= w.groupBytes {
			more = nil
		}
		if g.large {
			prepare(g)
		}
		select {
		case to <- g:
			g = nil
		case <-more:
		case <-ctx.Done():
			g.awaitPrepared()
			g.batch.Close()
			return
		}
	}
}

// release counts what has gone into a group.
func (w *logWriter) release(taken []queuedWrite) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range taken {
		w.bytes[queueCommits] -= taken[i].Size()
		taken[i].hd.queued[queueCommits]--
	}
	w.freed()
}

// addCopies puts a share of the copies into a group, and tells whether there were any.
func (w *logWriter) addCopies(g *writeGroup) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	n, limit := 0, g.batch.Len()+w.groupBytes/copyShare
	for n < len(w.copies) && g.batch.Len() < limit {
		q := &w.copies[n]
		g.add(q)
		w.bytes[queueCopies] -= q.Size()
		q.hd.queued[queueCopies]--
		n++
	}
	clear(w.copies[:n])
	if w.copies = w.copies[n:]; len(w.copies) == 0 {
		w.copies = nil
	}
	w.freed()
	return n > 0
}

// freed wakes those that wait for room. mu is held.
func (w *logWriter) freed() {
	if w.room != nil {
		close(w.room)
		w.room = nil
	}
}

// add puts one write into the group.
func (g *writeGroup) add(q *queuedWrite) {
	if i, ok := g.index[q.hd]; ok {
		g.ends[i].op = q.Op
	} else {
		g.index[q.hd] = len(g.ends)
		g.ends = append(g.ends, groupEnd{q.hd, q.Op})
	}
	logformat.Put(g.batch, &q.Write)
}

// Pauses between attempts to commit a group that the store refuses for now, such as when the disk is nearly full.
const (
	commitPauseMin = 20 * time.Millisecond
	commitPauseMax = time.Second
)

// persist does a step of getting a group to disk. A store that refuses for now is asked again, since the group's writes stand between all
// later ones and the disk; false: it never will be, or ctx has ended.
func (w *logWriter) persist(ctx context.Context, do func() error) bool {
	backoff := retry.Backoff{Min: commitPauseMin, Max: commitPauseMax}
	for refused := false; ; refused = true {
		err := do()
		if err == nil {
			if refused {
				w.refused(nil)
			}
			return true
		}
		if w.store.Healthy() != nil || fault.KindOf(err) != fault.Exhausted {
			w.broken(err)
			return false
		}
		w.refused(err)
		if backoff.Wait(ctx) != nil {
			return false
		}
	}
}
