package series

import (
	"encoding/binary"
	"math/bits"
	"slices"
)

// A file's entries are stored in groups, each of which is a page. An entry is relative to the previous one of its group, which usually has the same
// times and most of the same labels:
//
//	flags and number of labels; for each 7 labels, a mask of the symbols that differ, and their differences;
//	[samples, least time, greatest time, times]; [start]; [compressed histograms]; values
const (
	groupEntries = 16
	maskLabels   = 7
	// maxReadBytes is the size from which a read includes no further group.
	maxReadBytes = 1 << 20
)

const (
	hasTimes = 1 << iota
	hasStart
	hasHistograms
	entryFlags = iota
)

// groupWriter has the state within a group.
type groupWriter struct {
	symbols []uint32
	times   []int64
	samples Samples
	encoded []byte
}

// writeGroups writes all entries. numbers has the file's number for each symbol of the head.
func (w *writer) writeGroups(numbers []uint32) error {
	var g groupWriter
	for first := 0; first < w.entries; first += groupEntries {
		from := len(w.out)
		g.symbols, g.times = g.symbols[:0], g.times[:0]
		for id := first; id < min(first+groupEntries, w.entries); id++ {
			if err := w.writeEntry(&g, uint32(id), numbers); err != nil {
				return err
			}
		}
		w.out = appendChecksum(w.out, from)
		w.groups = append(w.groups, int64(len(w.out)-w.body))
		w.step()
	}
	return nil
}

// writeEntry converts an entry from the encoding of a head.
func (w *writer) writeEntry(g *groupWriter, id uint32, numbers []uint32) error {
	e, chunk := &w.head.entries[id], w.head.chunk(id)
	if err := chunk.Decode(&g.samples); err != nil {
		return err
	}
	symbols := w.head.labels[e.labelsFrom:e.labelsTo]
	flags := len(w.out) // the low bits of a varint are in its first byte
	w.out = g.appendSymbols(appendCount(w.out, len(symbols)<<entryFlags), symbols, numbers)
	if !slices.Equal(g.samples.Times, g.times) {
		w.out[flags] |= hasTimes
		g.times = append(g.times[:0], g.samples.Times...)
		g.encoded = appendInts(g.encoded[:0], g.times)
		w.out = binary.AppendVarint(binary.AppendVarint(appendCount(w.out, chunk.Count), e.minTime-w.MinTime), w.MaxTime-e.maxTime)
		w.out = appendBytes(w.out, g.encoded)
	}
	if e.start != 0 {
		w.out[flags] |= hasStart
		w.out = binary.AppendVarint(w.out, e.start)
	}
	if e.native {
		w.out[flags] |= hasHistograms
		g.encoded = appendCompressed(g.encoded[:0], chunk.Histograms)
		w.out = appendBytes(w.out, g.encoded)
	}
	g.encoded = appendFloats(g.encoded[:0], g.samples.Values, int(e.scale))
	w.out = appendBytes(w.out, g.encoded)
	return nil
}

// resized returns symbols with another length. New ones are 0.
func resized(symbols []uint32, n int) []uint32 {
	if n <= len(symbols) {
		return symbols[:n]
	}
	return append(symbols, make([]uint32, n-len(symbols))...)
}

func (g *groupWriter) appendSymbols(dst []byte, symbols, numbers []uint32) []byte {
	g.symbols = resized(g.symbols, len(symbols))
	mask := 0
	for i, s := range symbols {
		if i%maskLabels == 0 {
			mask, dst = len(dst), append(dst, 0)
		}
		if numbers[s] != g.symbols[i] {
			dst[mask] |= 1 << (i % maskLabels)
			dst, g.symbols[i] = binary.AppendVarint(dst, int64(numbers[s])-int64(g.symbols[i])), numbers[s]
		}
	}
	return dst
}

// readEntry turns the view of an entry into that of the next one.
func (f *File) readEntry(in *input, e *entryView) {
	flags := in.count(maskLabels * len(in.rest) << entryFlags)
	e.symbols = resized(e.symbols, flags>>entryFlags)
	for first := 0; first < len(e.symbols); first += maskLabels {
		for mask := uint(in.count(1<<min(maskLabels, len(e.symbols)-first) - 1)); mask != 0; mask &= mask - 1 {
			e.symbols[first+bits.TrailingZeros(mask)] += uint32(in.varint())
		}
	}
	if flags&hasTimes != 0 {
		e.Count, e.minTime, e.maxTime, e.Times = in.count(maxSamples), f.MinTime+in.varint(), f.MaxTime-in.varint(), in.bytes()
	}
	if e.Start = 0; flags&hasStart != 0 {
		e.Start = in.varint()
	}
	if e.Histograms = nil; flags&hasHistograms != 0 {
		e.Histograms = in.bytes()
	}
	e.Values = in.bytes()
}

func (f *File) eachEntry(wanted []uint32, fn func(*entryView) error) (err error) {
	var (
		fetched extent
		buf     []byte
		in      input
		view    entryView
	)
	for i, id := range wanted {
		if group := f.groupOf(id); i == 0 || id/groupEntries != view.id/groupEntries {
			if i == 0 || group.to > fetched.to {
				fetched = f.nextRead(wanted[i:])
				if buf, err = f.read(fetched, buf); err != nil {
					return err
				}
			}
			if in.rest, err = checked(buf[group.from-fetched.from : group.to-fetched.from]); err != nil {
				return err
			}
			view = entryView{id: id - id%groupEntries, symbols: view.symbols[:0]}
			f.readEntry(&in, &view)
		}
		for ; view.id < id; view.id++ {
			f.readEntry(&in, &view)
		}
		if in.bad {
			return errDamaged
		}
		if err := fn(&view); err != nil {
			return err
		}
	}
	return nil
}

func (f *File) groupOf(entry uint32) extent {
	return extent{f.groups[entry/groupEntries], f.groups[entry/groupEntries+1]}
}

// nextRead returns the extent of the first entry's group, and of the groups of further entries that are close to it.
func (f *File) nextRead(wanted []uint32) extent {
	read := f.groupOf(wanted[0])
	for _, id := range wanted[1:] {
		next := f.groupOf(id)
		if next.from-read.to > f.Gap || read.to-read.from >= maxReadBytes {
			break
		}
		read.to = next.to
	}
	return read
}
