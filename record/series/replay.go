package series

import (
	"iter"
	"slices"
	"sort"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/record/sample"
)

// Replay restores the order of the log for consecutive canonical batches of a file. It can be reused.
type Replay struct {
	// Load ends with the batch that reaches MaxSamples, or MaxBytes of payloads. 0 is no limit.
	MaxSamples, MaxBytes int
	Only                 []bool // if not nil, the entries whose samples are loaded. Payloads is then unavailable.
	Step                 func() // if not nil, it is called often

	End     ids.Offset // of the range that is loaded
	Bytes   int        // of its payloads
	Samples []Replayed
	Entries []uint32 // those that have samples, in ascending order

	batches    []replayedBatch
	last       []int32          // for each entry, its last sample plus 1
	keys       [][]byte         // of the Entries
	histograms map[int32][]byte // by sample
}

// Replayed is a sample of a Replay.
type Replayed struct {
	Time  int64
	Value float64
	Entry int32 // in Entries. Until the sample is decoded, this is its position in its entry.

	previous int32 // the entry's previous sample plus 1
}

type replayedBatch struct {
	base     ids.Offset
	from, to int // in Samples
}

// Load decodes the first batches that begin from `from` up to `to`. Errors: those of the file; Corrupted.
func (r *Replay) Load(f *File, from, to ids.Offset) error {
	if err := r.loadOrder(f, from, to); err != nil {
		return err
	}
	slices.Sort(r.Entries)
	if err := r.loadSamples(f); err != nil || r.Only != nil {
		return err
	}
	var text []byte
	r.keys = r.keys[:0]
	return f.eachKey(r.Entries, func(key []byte) {
		if len(key) > cap(text)-len(text) {
			text = make([]byte, 0, max(len(key), pageBytes))
			r.step()
		}
		text = append(text, key...)
		r.keys = append(r.keys, text[len(text)-len(key):])
	})
}

func (r *Replay) step() {
	if r.Step != nil {
		r.Step()
	}
}

// loadOrder links the samples of each entry, so that each chunk is decoded once.
func (r *Replay) loadOrder(f *File, from, to ids.Offset) error {
	r.End, r.Samples, r.batches, r.Entries, r.histograms = to, r.Samples[:0], r.batches[:0], r.Entries[:0], map[int32][]byte{}
	r.last = append(r.last[:0], make([]int32, f.entries)...)
	r.Bytes = 0
	return f.eachBatch(from, to, func(b batch, runs []run) bool {
		if r.MaxSamples > 0 && len(r.Samples) >= r.MaxSamples || r.MaxBytes > 0 && r.Bytes >= r.MaxBytes {
			r.End = b.at
			return false
		}
		if b.bytes == 0 {
			return true
		}
		first := len(r.Samples)
		for _, run := range runs {
			for i := range int(run.length) {
				if entry, position := run.at(i); r.Only == nil || r.Only[entry] {
					r.link(entry, position)
				}
			}
		}
		r.batches, r.Bytes = append(r.batches, replayedBatch{b.at, first, len(r.Samples)}), r.Bytes+b.bytes
		r.step()
		return true
	})
}

func (r *Replay) link(entry uint32, position int) {
	if r.last[entry] == 0 {
		r.Entries = append(r.Entries, entry)
	}
	r.Samples = append(r.Samples, Replayed{Entry: int32(position), previous: r.last[entry]})
	r.last[entry] = int32(len(r.Samples))
}

func (r *Replay) loadSamples(f *File) error {
	var decoded Samples
	index := int32(0)
	return f.eachEntry(r.Entries, func(e *entryView) error {
		chunk := e.Chunk
		chunk.Count = min(chunk.Count, int(r.Samples[r.last[e.id]-1].Entry)+1) // the later samples are not needed
		if err := chunk.Decode(&decoded); err != nil {
			return err
		}
		for i := r.last[e.id] - 1; i >= 0; i = r.Samples[i].previous - 1 {
			s := &r.Samples[i]
			if int(s.Entry) >= chunk.Count {
				return errDamaged
			}
			if len(decoded.Histograms) > 0 {
				r.histograms[i] = slices.Clone(decoded.Histograms[s.Entry])
			}
			s.Time, s.Value, s.Entry = decoded.Times[s.Entry], decoded.Values[s.Entry], index
		}
		if index++; index%64 == 0 {
			r.step()
		}
		return nil
	})
}

// Entries returns the number of entries.
func (f *File) Entries() int { return f.entries }

// Keys calls fn with the key of each entry in order, which is empty if the entry has no records. Errors: as Replay.Load.
func (f *File) Keys(fn func(key []byte)) error { return f.eachKey(allEntries(f), fn) }

// eachKey calls fn with the keys of some entries, which must be in ascending order.
func (f *File) eachKey(wanted []uint32, fn func(key []byte)) error {
	for len(wanted) > 0 {
		i := sort.Search(len(f.keyPages), func(i int) bool { return f.keyPages[i].first > int64(wanted[0]) }) - 1
		if i < 0 {
			return errDamaged
		}
		content, err := f.readPage(f.keyPages[i].extent)
		if err != nil {
			return err
		}
		in, before := input{rest: content}, len(wanted)
		for entry := uint32(f.keyPages[i].first); len(in.rest) > 0 && len(wanted) > 0; entry++ {
			if key := in.bytes(); entry == wanted[0] {
				fn(key)
				wanted = wanted[1:]
			}
		}
		if in.bad || len(wanted) == before {
			return errDamaged
		}
	}
	return nil
}

// Payloads yields the first offset and the uncompressed payload of each loaded batch. A payload is valid until the next one.
func (r *Replay) Payloads() iter.Seq2[ids.Offset, []byte] {
	return func(yield func(ids.Offset, []byte) bool) {
		var codec sample.Codec
		var payload formats.BatchBuilder
		var record []byte
		for _, b := range r.batches {
			payload.Reset()
			for i := b.from; i < b.to; i++ {
				if s := &r.Samples[i]; len(r.keys[s.Entry]) > 0 {
					record = codec.Append(record[:0], sample.Point{Time: s.Time, Value: s.Value, Histogram: r.histograms[int32(i)]}, r.keys[s.Entry])
					payload.Add(nil, false, record)
				}
			}
			if !yield(b.base, payload.Payload()) {
				return
			}
		}
	}
}
