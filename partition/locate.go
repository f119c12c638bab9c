package partition

import (
	"math"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// Bounds limits the offsets, ticks and append times of the records that a reader needs. All limits are inclusive. The tick of a
// transaction's record is that of its commit marker.
type Bounds struct {
	MinOffset, MaxOffset int64
	MinTick, MaxTick     int64
	MinTime, MaxTime     int64 // microseconds since the Unix epoch
}

// Location is the part of a log that may have records within Bounds.
type Location struct {
	// First is where the log's first batch begins, which may be below the log's start. If From is above the start, First is the start.
	First, End ids.Offset
	Start      ids.Offset // of the log; see Batch.HideBelow
	Local      ids.Offset // the batches below are only in the archive
	LastTick   ids.Tick   // of the log's last batch
	From, To   ids.Offset // the batches that begin in this range are needed
	// Markers are the commit markers at or after To whose transactions have records before To, in order.
	Markers []ids.Offset
}

// maxMarkers bounds Location.Markers. Beyond it, To is raised instead.
const maxMarkers = 1024

// Locate finds the part of a log within bounds, by searching the batch headers. Errors as Read.
func (rd *Reader) Locate(p ids.PartitionID, stream ids.StreamID, b Bounds) (Location, error) {
	log, err := rd.replicas.end(p, stream)
	loc := Location{Start: log.Start, First: log.End, End: log.End, LastTick: log.LastTick, From: log.End, To: log.End}
	if err != nil || log.Start == log.End {
		return loc, err
	}
	x, err := rd.replicas.extent(p, stream)
	// find returns the first batch from an offset on that satisfies a condition. An empty range or an earlier error saves the search.
	find := func(from, to ids.Offset, holds func(*logformat.Header) bool) ids.Offset {
		if from = max(from, log.Start); err != nil || from >= to {
			return to
		}
		var at logformat.Position
		at, err = rd.search(p, stream, from, to, holds)
		return at.Base
	}
	loc.First, loc.From, loc.Local = log.Start, log.Start, x.Local
	if b.MinOffset > 0 || b.MinTick > 0 || b.MinTime > 0 || !rd.beginsBatch(p, stream, log.Start, x.Local) {
		loc.From = find(log.Start, log.End, func(h *logformat.Header) bool {
			return int64(h.End()) > b.MinOffset && int64(h.Tick) >= b.MinTick && h.TimeMicros >= b.MinTime
		})
		loc.First = min(loc.First, loc.From)
	}
	visible := log.End
	if b.MaxTick < int64(log.LastTick) {
		visible = find(loc.From, log.End, func(h *logformat.Header) bool { return int64(h.Tick) > b.MaxTick })
	}
	if loc.To = visible; b.MaxOffset < int64(visible) || b.MaxTime < math.MaxInt64 {
		loc.To = find(loc.From, visible, func(h *logformat.Header) bool { return int64(h.Base) > b.MaxOffset || h.TimeMicros > b.MaxTime })
	}
	if err == nil && loc.To < visible {
		err = rd.findMarkers(p, stream, &loc, visible)
	}
	return loc, err
}

// beginsBatch reports whether a batch is known to begin at a log's start. It saves a search, which may need the archive.
func (rd *Reader) beginsBatch(p ids.PartitionID, stream ids.StreamID, start, local ids.Offset) bool {
	if start == 0 || start >= local {
		return start == 0
	}
	g, _ := rd.tier.SegmentAt(p, stream, start) // the search reports an error
	return g != nil && g.Name != "" && ids.Offset(g.Blocks[g.BlockOf(start)].Base) == start
}

// findMarkers sets loc.Markers to those below `visible`.
func (rd *Reader) findMarkers(p ids.PartitionID, stream ids.StreamID, loc *Location, visible ids.Offset) error {
	to := loc.To
	return rd.endedFrom(p, stream, to, func(marker ids.Offset, t *logformat.EndedTransaction) bool {
		if marker < visible && t.Commits && t.First < to {
			if loc.Markers = append(loc.Markers, marker); len(loc.Markers) > maxMarkers {
				loc.To, loc.Markers = marker+1, nil
			}
		}
		return marker < visible && t.Stable < to
	})
}

// BatchStart returns the first offset of the batch that contains an offset of the log. Errors as Read.
func (rd *Reader) BatchStart(p ids.PartitionID, stream ids.StreamID, offset ids.Offset) (ids.Offset, error) {
	at, err := rd.search(p, stream, offset, offset+1, func(*logformat.Header) bool { return true })
	return min(at.Base, offset), err
}
