package series

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record/formats"
)

// verifyPasses is the number of parts in which a file is verified. Each pass decodes all chunks, and needs 24 bytes for each of its samples.
const verifyPasses = 12

// writer writes a head as a file.
type writer struct {
	directory
	head *Head
	out  []byte
	body int // where the header ends
	step func()
}

// Seal appends the head to a column file without rows. It rebuilds the batches from the result, and returns the checksums of those that came out
// unchanged, by their offsets. Only those may be removed from the log. It calls step often.
func (h *Head) Seal(columns []byte, step func()) (file []byte, rebuilt map[ids.Offset]uint32, err error) {
	if file, err = h.write(columns, step); err == nil {
		rebuilt, err = h.verify(file, step)
	}
	if err != nil {
		return nil, nil, fault.New(fault.Internal, "cannot store the samples from offset %d: %v", h.From, err) // the disk is not to blame
	}
	return file, rebuilt, nil
}

func (h *Head) write(columns []byte, step func()) ([]byte, error) {
	w := &writer{head: h, body: len(columns) + headerLen, step: step}
	w.directory = directory{Span: h.Span, Uniform: !h.mixed, Schema: h.schema, entries: len(h.entries), values: map[string]int{}, groups: []int64{0}}
	w.out = make([]byte, w.body, w.body+h.sampleBytes/2)
	order, numbers := make([]uint32, len(h.symbols)), make([]uint32, len(h.symbols))
	for i := range order {
		order[i] = uint32(i)
	}
	slices.SortFunc(order, func(a, b uint32) int { return compareLabels(h.symbols[a].Label, h.symbols[b].Label) })
	for number, symbol := range order {
		numbers[symbol] = uint32(number)
	}
	if err := w.writeGroups(numbers); err != nil {
		return nil, err
	}
	w.writeSymbols(order)
	w.writeKeys()
	w.writeOrder()
	last := w.writePage(w.directory.append(nil))
	header := append(append(w.out[:0], columns...), magic, formatVersion)
	header = binary.LittleEndian.AppendUint64(header, xxhash.Sum64(w.out[w.body:]))
	appendChecksum(binary.LittleEndian.AppendUint64(header, uint64(last.from)), len(columns))
	return w.out, nil
}

func (w *writer) writePage(content []byte) extent {
	from := len(w.out)
	w.out = appendChecksum(appendCompressed(w.out, content), from)
	w.step()
	return extent{int64(from - w.body), int64(len(w.out) - w.body)}
}

func (w *writer) writeKeys() {
	var page []byte
	first := 0
	for i := range w.entries {
		if page = appendBytes(page, w.head.entries[i].key); len(page) >= pageBytes || i == w.entries-1 {
			w.keyPages = append(w.keyPages, numberedPage{w.writePage(page), int64(first)})
			page, first = page[:0], i+1
		}
	}
}

func (w *writer) writeOrder() {
	var page []byte
	var first, previous ids.Offset
	for i, b := range w.head.batches {
		if len(page) == 0 {
			first, previous = b.at, b.at
		}
		page, previous = appendBatch(page, previous, b, w.head.runs[b.runsFrom:b.runsTo]), b.at
		if len(page) >= pageBytes || i == len(w.head.batches)-1 {
			w.orderPages = append(w.orderPages, numberedPage{w.writePage(page), int64(first)})
			page = page[:0]
		}
	}
}

func (h *Head) verify(file []byte, step func()) (map[ids.Offset]uint32, error) {
	f, err := Open(bytes.NewReader(file), int64(len(file)), nil)
	if err != nil {
		return nil, err
	}
	original, rebuilt := map[ids.Offset]batch{}, map[ids.Offset]uint32{}
	for _, b := range h.batches {
		original[b.at] = b
	}
	r := Replay{MaxSamples: max(h.samples/verifyPasses, 64<<10), Step: step}
	for from := h.From; from < h.End; from = r.End {
		if err := r.Load(f, from, h.End); err != nil {
			return nil, err
		}
		for base, raw := range r.Payloads() {
			if b := original[base]; len(raw) == b.bytes && formats.Checksum(raw) == b.checksum {
				rebuilt[base] = b.checksum
			}
			step()
		}
	}
	return rebuilt, nil
}
