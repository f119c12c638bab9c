package partition

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/partition/tiering"
)

// maxReadAhead is how many blocks a sequential reader has in flight. That allows 300 MB/s at a latency of 50 ms.
const maxReadAhead = 16

// cold delivers the batches of the segment that holds s.next, which is below the local start.
func (s *scan) cold(x replica.Extent) error {
	g, err := s.reader.tier.SegmentAt(s.Partition, s.Stream, s.Next)
	if err != nil {
		return err
	}
	if g == nil || g.Name == "" {
		return s.reader.notArchived(s.Partition, s.Stream, s.Next, x, g)
	}
	s.kept = false
	defer func() { s.archivedFile = nil }()
	for i := g.BlockOf(s.Next); i < len(g.Blocks) && s.Next < x.Local && !s.finished; i++ {
		if s.Next >= s.To {
			s.finished, s.reached = true, max(s.reached, s.To)
			break
		}
		b, window, err := s.reader.tier.Block(s.Context, g, i, s.Wake)
		if err != nil {
			if now, _ := s.reader.tier.SegmentAt(s.Partition, s.Stream, s.Next); now != nil && now.Name != g.Name {
				return nil // an erasure has replaced the segment
			}
			return s.reader.unlessExpired(s.Partition, s.Stream, s.Next, err)
		}
		s.rebuilt, s.archivedFile = b.Rebuilt, b.File
		for j := b.Search(func(h *logformat.Header) bool { return h.End() > s.Next }); j < b.Len() && !s.finished; j++ {
			head, payload := b.Batch(j)
			if err := s.give(&head, payload); err != nil {
				return err
			}
		}
		if s.Next >= g.Last[i].End() {
			s.reader.tier.Consumed(g, i)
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
			next, _ := s.reader.tier.SegmentAt(s.Partition, s.Stream, g.End) // the read itself reports an error
			if next == nil || next.Name == "" {
				return
			}
			g, i = next, next.BlockOf(g.End)
		}
		if !s.reader.tier.Prefetch(g, i, window) {
			return
		}
		i++
	}
}

// unlessExpired returns err, or nil if retention has removed the offset since the read began. The caller then looks at the log again.
func (rd *Reader) unlessExpired(p ids.PartitionID, stream ids.StreamID, o ids.Offset, err error) error {
	now, xerr := rd.replicas.extent(p, stream)
	switch {
	case xerr != nil:
		return xerr
	case o < now.Start || o >= now.End:
		return nil
	}
	return err
}

// notArchived reports an offset below the local start that no segment holds, which only a forced recovery can leave. g is its entry, if any.
func (rd *Reader) notArchived(p ids.PartitionID, stream ids.StreamID, o ids.Offset, x replica.Extent, g *logformat.Segment) error {
	first, end, lost := o, x.Local, error(fault.New(fault.Corrupted, "no segment holds them"))
	if g != nil {
		first, end = g.Base, g.End
	}
	if err := rd.unlessExpired(p, stream, o, lost); err != lost {
		return err
	}
	return rd.tier.ReportLost(p, stream, first, end, lost)
}

// search returns the first batch in [start, end), which are committed, for which keep is true. keep is false for all batches before it and true for all
// after it. If the batch is archived, search fetches its block.
func (rd *Reader) search(p ids.PartitionID, stream ids.StreamID, start, end ids.Offset, keep func(*logformat.Header) bool) (logformat.Position, error) {
	for {
		x, err := rd.replicas.extent(p, stream)
		if err != nil {
			return logformat.Position{}, err
		}
		if start = max(start, x.Start); start < min(x.Local, end) {
			if at, found, err := rd.searchCold(p, stream, start, x, keep); err != nil || found {
				if at.Base >= end {
					at = logformat.Position{Base: end}
				}
				return at, err
			}
		}
		at, err := logformat.Search(rd.store, p, stream, min(max(start, x.Local), end), end, keep)
		if err != nil {
			return at, err
		}
		// An eviction would have hidden batches that are still in the log.
		if now, err := rd.replicas.extent(p, stream); err != nil || now.Local == x.Local && now.Start == x.Start {
			return at, err
		}
	}
}

// searchCold is search for the batches from start up to the local start.
func (rd *Reader) searchCold(p ids.PartitionID, stream ids.StreamID, start ids.Offset, x replica.Extent, keep func(*logformat.Header) bool) (at logformat.Position, found bool, err error) {
	wanted := func(b *logformat.Header) bool { return b.End() > start && keep(b) }
	g, i, err := rd.tier.SearchBlocks(p, stream, start, x.Local, wanted)
	if err != nil || g == nil {
		return at, false, err
	}
	if g.Name == "" {
		return at, false, rd.notArchived(p, stream, max(start, g.Base), x, g)
	}
	b, err := rd.tier.Headers(rd.stopCtx, g, i)
	if err != nil {
		return at, false, rd.unlessExpired(p, stream, g.End-1, err)
	}
	head, _ := b.Batch(b.Search(wanted))
	return logformat.Position{Base: head.Base, Bytes: head.StreamBytes, LSN: head.LSN}, true, nil
}

// Segments calls fn for each segment that this node's replica of a partition names. Errors as Read, and those of fn.
func (rd *Reader) Segments(p ids.PartitionID, fn func(tiering.SegmentFile) error) error {
	for _, x := range rd.replicas.streams(p) {
		var own error
		if err := rd.tier.SegmentsFrom(p, x.Stream, x.Start, visitFiles(fn, &own)); err != nil {
			return err
		}
		if own != nil {
			return own
		}
	}
	return nil
}

// visitFiles adapts fn to SegmentsFrom, and stores its error in err.
func visitFiles(fn func(tiering.SegmentFile) error, err *error) func(*logformat.Segment) bool {
	return func(g *logformat.Segment) bool {
		if g.Name != "" {
			*err = fn(tiering.SegmentFile{Name: g.Name, Size: int64(g.Size), SHA256: g.Sha256})
		}
		return *err == nil
	}
}
