package partition

import (
	"context"
	"sort"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/storage"
)

const (
	// maxReadAhead is how many blocks a sequential reader has in flight. That allows 300 MB/s at a latency of 50 ms.
	maxReadAhead = 16
	// maxColdWait bounds the wait for one block, including the wait for other readers' requests.
	maxColdWait = 30 * time.Second
)

// ReadReady is Read for a caller that must not wait for the archive. It stops after maxTick, unless that is 0. When it reaches a block that is not in
// memory, it requests the block and returns an error with ReasonArchivePending. wake is called when the request has ended, and must not block.
func (h *Host) ReadReady(p ids.PartitionID, stream ids.StreamID, from ids.Offset, maxBytes int, maxTick ids.Tick, wake func(), fn func(*Batch) (more bool, err error)) error {
	return (&scan{h: h, p: p, stream: stream, next: from, left: maxBytes, maxTick: maxTick, fn: fn, wake: wake}).run(false)
}

// cold delivers the batches of the segment that holds s.next, which is below the local start.
func (s *scan) cold(x extent) error {
	g, err := s.h.segmentAt(s.p, s.stream, s.next)
	if err != nil {
		return err
	}
	if g == nil || g.Name == "" {
		return s.h.notArchived(s.p, s.stream, s.next, x, g)
	}
	s.kept = false
	for i := g.blockOf(s.next); i < len(g.Blocks) && s.next < x.local && !s.finished; i++ {
		if s.to != 0 && s.next >= s.to {
			s.finished = true
			break
		}
		b, window, err := s.h.block(s.ctx, g, i, s.wake)
		if err != nil {
			return s.h.unlessExpired(s.p, s.stream, s.next, err)
		}
		for j := b.search(func(h *header) bool { return h.end() > s.next }); j < len(b.starts) && !s.finished; j++ {
			head, payload := b.batch(j)
			if err := s.give(&head, payload); err != nil {
				return err
			}
		}
		if s.next >= g.last[i].end() {
			s.h.blocks.consumed(blockID{g.Name, i})
			s.readAhead(g, i+1, x.local, min(2*window+1, maxReadAhead))
		}
	}
	return nil
}

// readAhead requests the blocks from the i-th of g on. The window doubles with each block that is read to its end, and is stored with the requested
// blocks. It thus grows across calls, while a seek costs one request.
func (s *scan) readAhead(g *segment, i int, local ids.Offset, window int) {
	for range window {
		before := &g.last[i-1]
		if before.end() >= local || s.to != 0 && before.end() >= s.to || s.maxTick != 0 && before.tick > s.maxTick {
			return
		}
		if i == len(g.Blocks) {
			next, _ := s.h.segmentAt(s.p, s.stream, g.end) // the read itself reports an error
			if next == nil || next.Name == "" {
				return
			}
			g, i = next, next.blockOf(g.end)
		}
		if !s.h.blocks.prefetch(g, i, window) {
			return
		}
		i++
	}
}

// block returns the i-th block of a segment and its read-ahead window. With wake it does not wait; see ReadReady. ctx may be nil.
func (h *Host) block(ctx context.Context, g *segment, i int, wake func()) (b *block, window int, err error) {
	c, ready, err := h.blocks.request(g, i, wake)
	if err != nil {
		return nil, 0, err
	}
	if !ready && wake != nil {
		return nil, 0, fault.New(fault.Unavailable, "offset %d is being fetched from the archive", g.Blocks[i].Base).WithReason(ReasonArchivePending)
	}
	if !ready {
		if ctx == nil {
			ctx = h.stopCtx
		}
		timeout := time.NewTimer(maxColdWait)
		defer timeout.Stop()
		select {
		case <-c.done:
		case <-ctx.Done():
			return nil, 0, fault.Wrap(fault.KindOfContext(ctx), ctx.Err(), "reading from the archive")
		case <-timeout.C:
			return nil, 0, archiveUnavailable(context.DeadlineExceeded)
		}
	}
	return c.block, int(c.window.Load()), c.err
}

func archiveUnavailable(err error) error {
	if isCold(err) {
		return fault.Wrap(fault.Unavailable, err, "archived records cannot be read").WithReason(ReasonArchiveUnavailable)
	}
	return fault.Wrap(fault.Unavailable, err, "archived records cannot be read now; retry, and see millrace cluster archive").WithReason(ReasonArchiveUnavailable)
}

// unlessExpired returns err, or nil if retention has removed the offset since the read began. The caller then looks at the log again.
func (h *Host) unlessExpired(p ids.PartitionID, stream ids.StreamID, o ids.Offset, err error) error {
	now, xerr := h.extent(p, stream, o)
	switch {
	case xerr != nil:
		return xerr
	case o < now.start || o >= now.end:
		return nil
	}
	return err
}

// notArchived reports an offset below the local start that no segment holds, which only a forced recovery can leave. g is its entry, if any.
func (h *Host) notArchived(p ids.PartitionID, stream ids.StreamID, o ids.Offset, x extent, g *segment) error {
	lost := damage{p: p, stream: stream, first: o, end: x.local, err: fault.New(fault.Corrupted, "no segment holds them")}
	if g != nil {
		lost.first, lost.end = g.base, g.end
	}
	if err := h.unlessExpired(p, stream, o, lost.err); err != lost.err {
		return err
	}
	return h.damage.report(lost)
}

// segmentAt returns the entry of a stream's segment log that covers an offset, or nil.
func (h *Host) segmentAt(p ids.PartitionID, stream ids.StreamID, o ids.Offset) (found *segment, err error) {
	err = h.segmentsFrom(p, stream, o, func(g *segment) bool {
		if g.base <= o {
			found = g
		}
		return false
	})
	return found, err
}

// segmentsFrom calls fn for the entries of a stream's segment log that end above an offset, in order, until it returns false.
func (h *Host) segmentsFrom(p ids.PartitionID, stream ids.StreamID, o ids.Offset, fn func(*segment) bool) error {
	return h.damaged(h.slot(p), h.segmentsIn(h.store, p, stream, o, fn))
}

func (h *Host) segmentsIn(r storage.Reader, p ids.PartitionID, stream ids.StreamID, o ids.Offset, fn func(*segment) bool) (err error) {
	s := &scan{h: h, p: p, stream: segmentLogOf(stream), next: o}
	it, err := r.Iter(logRange(p, s.stream))
	if err != nil {
		return err
	}
	defer func() {
		if cerr := it.Close(); err == nil {
			err = cerr
		}
	}()
	for ok := s.seek(it); ok; ok = it.Next() {
		head, payload, err := s.decode(it)
		if err != nil {
			return err
		}
		if head.end() <= o {
			continue
		}
		g, err := decodeSegment(&head, payload)
		if err != nil || !fn(g) {
			return err
		}
	}
	return it.Error()
}

// search returns the first batch in [start, end), which are committed, for which keep is true. keep is false for all batches before it and true for all
// after it. If the batch is archived, search fetches its block.
func (h *Host) search(p ids.PartitionID, stream ids.StreamID, start, end ids.Offset, keep func(*header) bool) (place, error) {
	for {
		x, err := h.extent(p, stream, 0)
		if err != nil {
			return place{}, err
		}
		if start = max(start, x.start); start < min(x.local, end) {
			if at, found, err := h.searchCold(p, stream, start, x, keep); err != nil || found {
				if at.base >= end {
					at = place{base: end}
				}
				return at, err
			}
		}
		at, err := h.searchLocal(p, stream, min(max(start, x.local), end), end, keep)
		if err != nil {
			return at, err
		}
		// An eviction would have hidden batches that are still in the log.
		if now, err := h.extent(p, stream, 0); err != nil || now.local == x.local && now.start == x.start {
			return at, err
		}
	}
}

// searchCold is search for the batches from start up to the local start.
func (h *Host) searchCold(p ids.PartitionID, stream ids.StreamID, start ids.Offset, x extent, keep func(*header) bool) (at place, found bool, err error) {
	wanted := func(b *header) bool { return b.end() > start && keep(b) }
	g, i, err := h.searchBlocks(p, stream, start, x.local, wanted)
	if err != nil || g == nil {
		return at, false, err
	}
	if g.Name == "" {
		return at, false, h.notArchived(p, stream, max(start, g.base), x, g)
	}
	b, _, err := h.block(h.stopCtx, g, i, nil)
	if err != nil {
		return at, false, h.unlessExpired(p, stream, g.end-1, err)
	}
	head, _ := b.batch(b.search(wanted))
	return place{head.base, head.streamBytes, head.lsn}, true, nil
}

// searchBlocks returns the first block of the segments in [lo, hi) whose last batch satisfies keep, or a nil segment. It does not contact the archive.
func (h *Host) searchBlocks(p ids.PartitionID, stream ids.StreamID, lo, hi ids.Offset, keep func(*header) bool) (found *segment, i int, err error) {
	for lo < hi {
		mid := lo + (hi-lo)/2
		var g *segment
		if err := h.segmentsFrom(p, stream, mid, func(next *segment) bool { g = next; return false }); err != nil {
			return nil, 0, err
		}
		switch {
		case g == nil:
			hi = mid
		case keep(g.newest()):
			found, hi = g, min(g.base, mid)
		default:
			lo = g.end
		}
	}
	if found == nil {
		return nil, 0, nil
	}
	return found, sort.Search(len(found.last), func(i int) bool { return keep(&found.last[i]) }), nil
}

// endedFrom calls fn for the transactions whose markers are at an offset or later, by marker, until it returns false. It does not contact the archive.
//
// After each evicted segment, fn also gets a committed transaction without records, which has the last stable offset at that point. Callers stop on
// that offset, and would otherwise visit all segments of a log that has no transactions.
func (h *Host) endedFrom(p ids.PartitionID, s ids.StreamID, from ids.Offset, fn func(marker ids.Offset, t *endedTransaction) bool) error {
	for more := true; more; {
		local, err := h.endedLocal(p, s, from, fn)
		if err != nil || local <= from {
			return err
		}
		err = h.segmentsFrom(p, s, from, func(g *segment) bool {
			for _, t := range g.Transactions {
				if marker := ids.Offset(t.Marker); more && marker >= from && marker < local {
					more = fn(marker, &endedTransaction{t.Producer, ids.Offset(t.First), ids.Offset(t.Stable), t.Commits})
				}
			}
			if more && g.end <= local {
				more = fn(g.end, &endedTransaction{first: g.end, stable: ids.Offset(g.Stable), commits: true})
			}
			return more && g.end < local
		})
		if err != nil {
			return err
		}
		from = local
	}
	return nil
}
