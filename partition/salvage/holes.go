package salvage

import (
	"cmp"
	"io"
	"maps"
	"math"
	"slices"
	"sort"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/sealing"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/storage"
)

const (
	lostRecords  = "readers skip these records, but views that have read them keep their effect; in a table, older versions of their rows may return"
	lostSegments = "the archive's list of these records is lost, so reads of them fail until retention or TRUNCATE removes them"

	// maxBlanks bounds the blank records of one filler. Its further offsets have no record at all.
	maxBlanks = 1 << 20
)

// gap is a run of LSNs without index entries, which a sweep has deleted or the store has lost.
type gap struct {
	first, last logformat.LSN
	term        logformat.Term // of the entry before it
	tick        ids.Tick       // this and the rest are of the entry after it
	time        int64
	bytes       uint64
}

// hole is the offsets between two batches of a stream.
type hole struct{ before, after logformat.Header }

// findHoles reads the index, restores or blanks the batches that only the index has, and collects the gaps and the holes.
func (s *pass) findHoles() error {
	return s.eachEntry(func(head *logformat.Header) error {
		st := s.stream(head.Stream)
		live := head.End() > st.Start && (st.stored || head.Base == st.last.End())
		stored, exists, err := s.header(head.Stream, head.Base)
		if err != nil {
			return err
		}
		replaced := stored.LSN != 0 && !stored.SameBatch(*head)
		if replaced || head.Term.Less(s.last.Term) || live && st.last.LSN != 0 && head.Base < st.last.End() { // its truncation was lost
			if s.batch.Delete(logformat.IndexKey(s.p, head.LSN)); !replaced {
				s.batch.Delete(storage.LogKey(s.p, head.Stream, head.Base))
			}
			return nil
		}
		if head.LSN > s.last.LSN+1 {
			s.gaps = append(s.gaps, gap{s.last.LSN + 1, head.LSN - 1, cmp.Or(s.last.Term, head.Term), head.Tick, head.TimeMicros, head.TotalBytes})
		}
		if s.last = *head; !live {
			return nil
		}
		// A segment log may begin at any offset.
		if head.Base > st.last.End() && !(logformat.IsSegmentLog(head.Stream) && head.StreamBytes == 0) {
			s.holes = append(s.holes, hole{st.last, *head})
		}
		if st.last = *head; exists {
			return nil
		}
		return s.recreate(*head)
	})
}

// recreate stores a batch of which only the header is left. Its records may still be in a column file.
func (s *pass) recreate(head logformat.Header) error {
	var rebuilt *sealing.Rebuilt
	_, err := logformat.NextColumnFile(s.store, s.p, head.Stream, head.Base, func(file io.ReaderAt, size int64) (err error) {
		rebuilt, err = sealing.Rebuild(file, size, head.Base, head.Base+1, 1)
		return err
	})
	if err := unlessDamage(err); err != nil {
		return err
	}
	// The file may also have batches that it does not reproduce. Only the original checksum rules that out.
	if raw := rebuilt.Unverified(); raw != nil {
		unsealed := head
		if payload, err := unsealed.Unseal(make([]byte, logformat.StubLen), raw); err == nil && unsealed.Form == logformat.Original {
			s.put(unsealed, payload)
			return nil
		}
	}
	return s.blank(head, lostRecords)
}

// blank stores a batch without its records, and reports them as lost unless the header determines them.
func (s *pass) blank(head logformat.Header, detail string) (err error) {
	payload := head.Regenerate()
	switch {
	case payload != nil:
	case logformat.IsSegmentLog(head.Stream):
		last := logformat.Header{Partition: s.p, Stream: logformat.OwnerOf(head.Stream), Base: head.Base, Count: head.Count, LSN: head.LSN, Tick: head.Tick, TimeMicros: head.TimeMicros}
		payload, err = proto.Marshal(&internalv1.Segment{Blocks: []*internalv1.SegmentBlock{{Base: uint64(head.Base), LastHeader: last.Bytes(0)}}})
		payload = head.Rewrite(payload)
		s.lose(head.Stream, head.Base, head.End(), lostSegments)
	default:
		payload, err = head.Blank()
		s.lose(head.Stream, head.Base, head.End(), detail)
	}
	s.put(head, payload)
	return err
}

// fillers returns the headers of batches that continue a stream up to an offset. A view cannot resume within a batch, so one ends at each mark.
// sample is any batch of the stream. The caller sets the fields that depend on the LSN.
func (s *pass) fillers(id ids.StreamID, before, sample logformat.Header, to ids.Offset) (out []logformat.Header) {
	generated := sample.LSN != 0 && sample.Flags == 0 && sample.Regenerate() != nil
	from, tick := before.End(), before.Tick
	for _, end := range append(slices.Sorted(maps.Keys(s.marks[id])), to) {
		for from < end && end <= to {
			tick = max(tick, s.marks[id][end])
			head := logformat.Header{
				Partition: s.p, Stream: id, Base: from, Count: uint32(min(end-from, math.MaxInt32)), Tick: tick,
				StreamBytes: before.BytesAfter(), HighestTimestamp: before.HighestTimestamp,
			}
			if !sample.Flags.Has(logformat.FlagControl) {
				head.Schema = sample.Schema
			}
			if payload := formats.GeneratedPayload(head.Count); generated {
				head.Uncompressed, head.PayloadLen, head.PayloadCRC = uint32(len(payload)), uint32(len(payload)), formats.Checksum(payload)
			} else {
				head.Uncompressed = logformat.MinBlankBytes * min(head.Count, maxBlanks) // readers of internal streams expect no compression
			}
			out, from = append(out, head), head.End()
			s.stream(id).filled = max(s.stream(id).filled, from)
		}
	}
	return out
}

// fillHoles gives each filler the latest free LSN before the stream's next batch. Holes that begin later choose first, so that all find one. A late
// tick is the safe choice: a view that has passed a tick must not find another batch of it.
func (s *pass) fillHoles() error {
	slices.SortStableFunc(s.holes, func(a, b hole) int { return cmp.Compare(b.before.LSN, a.before.LSN) })
	for _, h := range s.holes {
		i := sort.Search(len(s.gaps), func(i int) bool { return s.gaps[i].first > h.after.LSN }) - 1
		for _, head := range slices.Backward(s.fillers(h.after.Stream, h.before, h.after, h.after.Base)) {
			for i >= 0 && s.gaps[i].last < s.gaps[i].first {
				i--
			}
			if i < 0 || s.gaps[i].last < h.before.LSN {
				return fault.New(fault.Corrupted, "stream %d lacks the offsets from %d to %d, but the index lacks no entry there", head.Stream, head.Base, head.End()-1)
			}
			g := &s.gaps[i]
			head.LSN, head.Term, head.Tick, head.TimeMicros, head.TotalBytes = g.last, g.term, g.tick, g.time, g.bytes
			g.last--
			if err := s.blank(head, lostRecords); err != nil {
				return err
			}
		}
	}
	return nil
}

// fillEnds extends each log to the highest offset that anything refers to. New records at such offsets would be skipped or hidden.
func (s *pass) fillEnds() error {
	for id := range s.marks {
		s.stream(id)
	}
	var all []logformat.Header
	for _, id := range slices.Sorted(maps.Keys(s.streams)) {
		st := s.streams[id]
		end, err := logformat.LastColumnFile(s.store, s.p, id, math.MaxInt64)
		if err != nil {
			return err
		}
		for mark := range s.marks[id] {
			end = max(end, mark)
		}
		all = append(all, s.fillers(id, st.last, st.last, max(end, st.Next))...)
	}
	slices.SortStableFunc(all, func(a, b logformat.Header) int { return cmp.Compare(a.Tick, b.Tick) })
	for _, head := range all {
		head.LSN, head.Term = max(s.last.LSN, s.hard.Base)+1, cmp.Or(s.last.Term, s.hard.BaseTerm, logformat.Term{Epoch: 1, Boot: 1})
		head.Tick, head.TimeMicros = max(head.Tick, s.last.Tick), cmp.Or(s.last.TimeMicros, int64(head.Tick))
		head.TotalBytes = max(s.last.TotalBytes+uint64(s.last.PayloadLen), s.hard.BaseBytes)
		s.last, s.streams[head.Stream].last = head, head
		if err := s.blank(head, lostRecords); err != nil {
			return err
		}
	}
	return nil
}
