package series

import (
	"encoding/binary"
	"math"
	"sort"

	"github.com/millrace/millrace/internal/ids"
)

// batch lists the samples of one of the log's batches, in the order of its records.
type batch struct {
	at               ids.Offset // where it becomes visible
	bytes            int        // of its uncompressed payload; 0 unless all records are canonical
	runsFrom, runsTo uint32
	checksum         uint32 // of that payload; not stored
}

// run is consecutive records: the samples at one position of consecutive entries, as in a scrape, or else consecutive samples of one entry.
type run struct {
	entry    uint32
	length   uint16
	position uint8
	vertical bool // the samples belong to one entry
}

// at returns the entry and the position of the run's i-th sample.
func (r run) at(i int) (entry uint32, position int) {
	if r.vertical {
		return r.entry, int(r.position) + i
	}
	return r.entry + uint32(i), int(r.position)
}

// noteOrder adds a sample to the last batch.
func (h *Head) noteOrder(entry uint32, position int) {
	b := &h.batches[len(h.batches)-1]
	if b.runsTo > b.runsFrom {
		r := &h.runs[b.runsTo-1]
		if r.length == 1 {
			r.vertical = r.entry == entry
		}
		if e, p := r.at(int(r.length)); e == entry && p == position && r.length < math.MaxUint16 {
			r.length++
			return
		}
	}
	h.runs = append(h.runs, run{entry: entry, length: 1, position: uint8(position)})
	b.runsTo++
}

func countSamples(counts []uint16, runs []run) {
	for _, r := range runs {
		for i := range int(r.length) {
			entry, position := r.at(i)
			counts[entry] = uint16(position + 1)
		}
	}
}

// appendBatch encodes a batch that follows one at an offset. Each run is relative to the previous one.
func appendBatch(dst []byte, previous ids.Offset, b batch, runs []run) []byte {
	dst = appendCount(appendCount(binary.AppendUvarint(dst, uint64(b.at-previous)), b.bytes), len(runs))
	var last run
	for _, r := range runs {
		shape := 2 * int(r.length)
		if r.vertical {
			shape++
		}
		dst = binary.AppendVarint(dst, int64(r.entry)-int64(last.entry))
		dst, last = appendCount(appendCount(dst, shape), int(r.position^last.position)), r
	}
	return dst
}

// eachBatch calls fn for the batches that become visible from `from` up to `to`, until it returns false. fn must not keep the runs.
func (f *File) eachBatch(from, to ids.Offset, fn func(b batch, runs []run) bool) error {
	first := sort.Search(len(f.orderPages), func(i int) bool { return ids.Offset(f.orderPages[i].first) >= from })
	var runs []run
	for _, page := range f.orderPages[max(first-1, 0):] {
		content, err := f.readPage(page.extent)
		if err != nil {
			return err
		}
		for in, at := (input{rest: content}), ids.Offset(page.first); len(in.rest) > 0; {
			at += ids.Offset(in.uvarint())
			b := batch{at: at, bytes: in.count(maxBatchBytes)}
			if runs = f.readRuns(&in, runs[:0]); in.bad || at >= to || at >= from && !fn(b, runs) {
				return in.err()
			}
		}
	}
	return nil
}

func (f *File) readRuns(in *input, runs []run) []run {
	var r run
	for range in.count(len(in.rest)) {
		step, shape := in.varint(), in.count(2*math.MaxUint16+1)
		r = run{r.entry + uint32(step), uint16(shape / 2), r.position ^ uint8(in.uvarint()), shape%2 == 1}
		if entry, position := r.at(int(r.length) - 1); int(max(entry, r.entry)) >= f.entries || position >= maxSamples {
			in.fail()
		}
		runs = append(runs, r)
	}
	return runs
}

func (f *File) samplesBelow(offset ids.Offset) ([]uint16, error) {
	return cached(f, cachedCounts, int64(offset), func() ([]uint16, int, error) {
		counts := make([]uint16, f.entries)
		err := f.eachBatch(f.From, offset, func(_ batch, runs []run) bool { countSamples(counts, runs); return true })
		return counts, 2 * len(counts), err
	})
}
