package partition

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// A summary describes the rows in a range of a log, so that queries can skip the range (cluster/pruning). This package only stores
// summaries, and deletes them when their batches are removed or rewritten. They are derived data of one replica, and any of them may be
// missing. Only those of archived batches are replicated and backed up, in their segment's entry.
//
// Summaries belong to the stream that decodes the rows, which may read another stream's log.

// StoredSummary is an encoded summary with its place in the log.
type StoredSummary struct {
	End   ids.Offset // of its range
	Level uint8      // distinguishes ranges of different lengths
	Value []byte
}

// Summaries reads and writes the summaries of one stream in one partition.
type Summaries struct {
	owner  *Files
	hd     *hosted
	stream ids.StreamID
	// The log's identity when the summaries were opened. What was built from an earlier log must not be stored.
	version replica.LogVersion
	it      *storage.Iter // open between Get and Release

	log      ids.StreamID
	local    ids.Offset           // the log's local start
	archived []*logformat.Segment // the last entries that Get has read, the newest first
}

// Summaries returns the summaries of a stream. Call it before reading the batches from which summaries are built. It returns nil if
// the log cannot have any now: it is not here, or it is a compacted topic.
func (fs *Files) Summaries(p ids.PartitionID, stream ids.StreamID) *Summaries {
	hd := fs.replicas.slot(p)
	if hd == nil {
		return nil
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	l := hd.r.Log(hd.r.Catalog().LogOf(stream))
	if !hd.r.Files().CanSummarize(l.Stream) {
		return nil
	}
	return &Summaries{owner: fs, hd: hd, stream: stream, version: l.Version, log: l.Stream, local: l.Local}
}

// Get returns the summary of a level whose range ends at an offset, or nil. It is valid until the next call. Call Release after a
// series of calls.
func (s *Summaries) Get(end ids.Offset, level uint8) (value []byte, err error) {
	p := s.hd.r.ID()
	if s.it == nil {
		if s.it, err = s.owner.store.Iter(logformat.SummaryKey(p, s.stream, 0, 0), logformat.SummaryKey(p, s.stream+1, 0, 0)); err != nil {
			return nil, err
		}
	}
	if key := logformat.SummaryKey(p, s.stream, end, level); s.it.SeekGE(key) && bytes.Equal(s.it.Key(), key) {
		value = s.it.Value()
	}
	if err := s.it.Error(); err != nil || value != nil || end > s.local {
		return value, err
	}
	g, err := s.segmentAt(end - 1)
	if g == nil {
		return nil, err
	}
	for _, sum := range g.Summaries {
		if ids.StreamID(sum.Stream) == s.stream && ids.Offset(sum.End) == end && sum.Level == uint32(level) {
			return sum.Value, nil
		}
	}
	return nil, nil
}

// cachedSegments bounds Summaries.archived. A walk alternates between the ends of one range of each level.
const cachedSegments = 6

func (s *Summaries) segmentAt(o ids.Offset) (*logformat.Segment, error) {
	for _, g := range s.archived {
		if g.Base <= o && o < g.End {
			return g, nil
		}
	}
	g, err := s.owner.tier.SegmentAt(s.hd.r.ID(), s.log, o)
	if g != nil {
		s.archived = slices.Insert(s.archived[:min(len(s.archived), cachedSegments-1)], 0, g)
	}
	return g, err
}

// Release frees what Get holds of the store.
func (s *Summaries) Release() {
	if s.it != nil {
		_ = s.it.Close() // Get has returned the same error
		s.it = nil
	}
}

// Put stores summaries without waiting for the disk. It drops them if the log has changed in the meantime, or the disk is nearly full.
func (s *Summaries) Put(summaries []StoredSummary) {
	if len(summaries) == 0 || s.owner.store.Room() != nil || s.owner.writes.err() != nil {
		return
	}
	muts := make([]logformat.Mutation, len(summaries))
	for i, sum := range summaries {
		muts[i] = logformat.Mutation{Key: logformat.SummaryKey(s.hd.r.ID(), s.stream, sum.End, sum.Level), Value: sum.Value}
	}
	s.hd.Update(func(r *replica.Replica) { r.Files().PutDerived(s.stream, s.version, muts) })
}

// maxSegmentSummaries bounds the summaries in a segment's entry, which every read of the segment decodes.
const maxSegmentSummaries = 256

// segmentSummaries returns the summaries whose ranges end within a segment, after building those that are missing. With them, another
// replica can skip the segment's blocks without having read them. If there are too many, those of the shortest ranges are omitted.
func (fs *Files) segmentSummaries(ctx context.Context, l *replica.LogState, base, end ids.Offset) (out []*internalv1.SegmentSummary, err error) {
	if fs.links.Files == nil {
		return nil, nil
	}
	for _, stream := range slices.Sorted(maps.Keys(l.Catalog.Streams)) {
		if l.Catalog.LogOf(stream) != l.Stream {
			continue
		}
		fs.links.Files.Summarize(ctx, l.Partition, stream, base, end)
		it, err := fs.store.Iter(logformat.SummaryKey(l.Partition, stream, base+1, 0), logformat.SummaryKey(l.Partition, stream, end+1, 0))
		if err != nil {
			return nil, err
		}
		for ok := it.First(); ok; ok = it.Next() {
			_, at, _ := logformat.ParseSummaryKey(it.Key())
			level := it.Key()[len(it.Key())-1]
			out = append(out, &internalv1.SegmentSummary{Stream: uint64(stream), End: uint64(at), Level: uint32(level), Value: bytes.Clone(it.Value())})
		}
		if err := it.Close(); err != nil {
			return nil, err
		}
	}
	for level := uint32(0); len(out) > maxSegmentSummaries; level++ {
		out = slices.DeleteFunc(out, func(s *internalv1.SegmentSummary) bool { return s.Level == level })
	}
	return out, nil
}

// Sync waits until Get can see what was Put, or ctx ends.
func (s *Summaries) Sync(ctx context.Context) { s.hd.awaitWrites(ctx) }

// trimSummaries deletes the summaries of dropped streams, and of ranges that retention has removed.
func (fs *Files) trimSummaries(hd *hosted) error {
	p := hd.r.ID()
	it, err := fs.store.Iter(logformat.SummaryKey(p, 0, 0, 0), logformat.SummaryKey(p, ^ids.StreamID(0), 0, 0))
	if err != nil {
		return err
	}
	defer it.Close()
	for ok := it.First(); ok; {
		stream, end, isSummary := logformat.ParseSummaryKey(it.Key())
		if !isSummary {
			return fault.New(fault.Corrupted, "partition %d: unexpected key %x among the summaries", p, it.Key())
		}
		first, next := bytes.Clone(it.Key()), logformat.SummaryKey(p, stream+1, 0, 0)
		hd.Update(func(r *replica.Replica) { r.Files().TrimSummaries(stream, first, end) })
		ok = it.SeekGE(next)
	}
	return it.Error()
}
