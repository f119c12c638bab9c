package partition

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
)

// maxReadAhead is how many blocks a sequential reader has in flight. That allows 300 MB/s at a latency of 50 ms.
const maxReadAhead = 16

// cold delivers the batches of the segment that holds s.next, which is below the local start.
func (s *scan) cold(x replica.Extent) error {
	g, err := s.h.tier.SegmentAt(s.Partition, s.Stream, s.Next)
	if err != nil {
		return err
	}
	if g == nil || g.Name == "" {
		return s.h.notArchived(s.Partition, s.Stream, s.Next, x, g)
	}
	s.kept = false
	defer func() { s.archivedFile = nil }()
	for i := g.BlockOf(s.Next); i < len(g.Blocks) && s.Next < x.Local && !s.finished; i++ {
		if s.Next >= s.To {
			s.finished, s.reached = true, max(s.reached, s.To)
			break
		}
		b, window, err := s.h.tier.Block(s.Context, g, i, s.Wake)
		if err != nil {
			if now, _ := s.h.tier.SegmentAt(s.Partition, s.Stream, s.Next); now != nil && now.Name != g.Name {
				return nil // an erasure has replaced the segment
			}
			return s.h.unlessExpired(s.Partition, s.Stream, s.Next, err)
		}
		s.rebuilt, s.archivedFile = b.Rebuilt, b.File
		for j := b.Search(func(h *logformat.Header) bool { return h.End() > s.Next }); j < b.Len() && !s.finished; j++ {
			head, payload := b.Batch(j)
			if err := s.give(&head, payload); err != nil {
				return err
			}
		}
		if s.Next >= g.Last[i].End() {
			s.h.tier.Consumed(g, i)
			s.readAhead(g, i+1, x.Local, min(2*window+1, maxReadAhead))
		}
	}
	return nil
}

// readAhead requests the blocks from the i-th of g on. The window doubles with each block that is read to its end, and is stored with the requested
// blocks. It thus grows across calls, while a seek costs one request.
func (s *scan) readAhead(g *logformat.Segment, i int, local ids.Offset, window int) {
	for range window {
		before := &g.Last[i-1]
		if before.End() >= local || before.End() >= s.To || before.Tick > s.MaxTick {
			return
		}
		if i == len(g.Blocks) {
			next, _ := s.h.tier.SegmentAt(s.Partition, s.Stream, g.End) // the read itself reports an error
			if next == nil || next.Name == "" {
				return
			}
			g, i = next, next.BlockOf(g.End)
		}
		if !s.h.tier.Prefetch(g, i, window) {
			return
		}
		i++
	}
}

// unlessExpired returns err, or nil if retention has removed the offset since the read began. The caller then looks at the log again.
func (h *Host) unlessExpired(p ids.PartitionID, stream ids.StreamID, o ids.Offset, err error) error {
	now, xerr := h.extent(p, stream)
	switch {
	case xerr != nil:
		return xerr
	case o < now.Start || o >= now.End:
		return nil
	}
	return err
}

// notArchived reports an offset below the local start that no segment holds, which only a forced recovery can leave. g is its entry, if any.
func (h *Host) notArchived(p ids.PartitionID, stream ids.StreamID, o ids.Offset, x replica.Extent, g *logformat.Segment) error {
	first, end, lost := o, x.Local, error(fault.New(fault.Corrupted, "no segment holds them"))
	if g != nil {
		first, end = g.Base, g.End
	}
	if err := h.unlessExpired(p, stream, o, lost); err != lost {
		return err
	}
	return h.tier.ReportLost(p, stream, first, end, lost)
}

// search returns the first batch in [start, end), which are committed, for which keep is true. keep is false for all batches before it and true for all
// after it. If the batch is archived, search fetches its block.
func (h *Host) search(p ids.PartitionID, stream ids.StreamID, start, end ids.Offset, keep func(*logformat.Header) bool) (logformat.Position, error) {
	for {
		x, err := h.extent(p, stream)
		if err != nil {
			return logformat.Position{}, err
		}
		if start = max(start, x.Start); start < min(x.Local, end) {
			if at, found, err := h.searchCold(p, stream, start, x, keep); err != nil || found {
				if at.Base >= end {
					at = logformat.Position{Base: end}
				}
				return at, err
			}
		}
		at, err := logformat.Search(h.store, p, stream, min(max(start, x.Local), end), end, keep)
		if err != nil {
			return at, err
		}
		// An eviction would have hidden batches that are still in the log.
		if now, err := h.extent(p, stream); err != nil || now.Local == x.Local && now.Start == x.Start {
			return at, err
		}
	}
}

// searchCold is search for the batches from start up to the local start.
func (h *Host) searchCold(p ids.PartitionID, stream ids.StreamID, start ids.Offset, x replica.Extent, keep func(*logformat.Header) bool) (at logformat.Position, found bool, err error) {
	wanted := func(b *logformat.Header) bool { return b.End() > start && keep(b) }
	g, i, err := h.tier.SearchBlocks(p, stream, start, x.Local, wanted)
	if err != nil || g == nil {
		return at, false, err
	}
	if g.Name == "" {
		return at, false, h.notArchived(p, stream, max(start, g.Base), x, g)
	}
	b, err := h.tier.Headers(h.stopCtx, g, i)
	if err != nil {
		return at, false, h.unlessExpired(p, stream, g.End-1, err)
	}
	head, _ := b.Batch(b.Search(wanted))
	return logformat.Position{Base: head.Base, Bytes: head.StreamBytes, LSN: head.LSN}, true, nil
}

// endedFrom calls fn for the transactions whose markers are at an offset or later, by marker, until it returns false. It does not contact the archive.
//
// After each evicted segment, fn also gets a committed transaction without records, which has the last stable offset at that point. Callers stop on
// that offset, and would otherwise visit all segments of a log that has no transactions.
func (h *Host) endedFrom(p ids.PartitionID, s ids.StreamID, from ids.Offset, fn func(marker ids.Offset, t *logformat.EndedTransaction) bool) error {
	for more := true; more; {
		local, err := h.endedLocal(p, s, from, fn)
		if err != nil || local <= from {
			return err
		}
		err = h.tier.SegmentsFrom(p, s, from, func(g *logformat.Segment) bool {
			for _, t := range g.Transactions {
				if marker := ids.Offset(t.Marker); more && marker >= from && marker < local {
					more = fn(marker, &logformat.EndedTransaction{Producer: t.Producer, First: ids.Offset(t.First), Stable: ids.Offset(t.Stable), Commits: t.Commits})
				}
			}
			if more && g.End <= local {
				more = fn(g.End, &logformat.EndedTransaction{First: g.End, Stable: ids.Offset(g.Stable), Commits: true})
			}
			return more && g.End < local
		})
		if err != nil {
			return err
		}
		from = local
	}
	return nil
}
