package series

import (
	"maps"
	"math"
	"slices"
	"strings"
	"unsafe"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record/sample"
)

// Span describes the samples that become visible in a range of a log.
type Span struct {
	From, End        ids.Offset
	MinTime, MaxTime int64 // microseconds since 1970; MinTime is the greater one if there is no sample
}

// Overlaps reports whether a sample may be between two times, inclusive.
func (s Span) Overlaps(minTime, maxTime int64) bool {
	return s.MinTime <= maxTime && minTime <= s.MaxTime
}

// Head has the samples of a range of a log in memory. Methods that do not change it may run concurrently.
type Head struct {
	Span
	entries    []entry
	byKey      map[string]uint32 // the newest entry of each series
	last       uint32            // the entry of the previous record
	histograms map[uint32][]byte // by entry

	symbols  []headSymbol
	bySymbol map[string]map[string]uint32 // by name and value
	labels   []uint32                     // symbols, for one entry after another

	batches []batch
	runs    []run
	schema  uint32 // of the last batch
	mixed   bool   // some batch has another schema, or is not canonical

	samples, sampleBytes, otherBytes int
}

// entry is a chunk with the key and labels of its series. Entries are numbered in the order of their first samples.
type entry struct {
	openChunk
	key              string // empty for a companion, which has no records
	minTime, maxTime int64
	start            int64
	labelsFrom       uint32
	labelsTo         uint32
	companion        uint32 // an entry of the companion series plus 1, or 0
	next             uint32 // the entry that continues the series, or 0
	seen             uint32 // how many samples the head had with the last one of this entry
	native           bool
}

type headSymbol struct {
	labels.Label
	entries []uint32
}

// mapEntryBytes estimates the memory of an entry in a map from strings to numbers.
const mapEntryBytes = 40

// NewHead returns an empty head that begins at an offset.
func NewHead(from ids.Offset) *Head {
	return &Head{
		Span:  Span{from, from, math.MaxInt64, math.MinInt64},
		byKey: map[string]uint32{}, histograms: map[uint32][]byte{}, bySymbol: map[string]map[string]uint32{},
	}
}

// Bytes estimates the head's memory.
func (h *Head) Bytes() int {
	return h.sampleBytes + h.otherBytes + cap(h.entries)*int(unsafe.Sizeof(entry{})) + cap(h.symbols)*int(unsafe.Sizeof(headSymbol{})) +
		cap(h.batches)*int(unsafe.Sizeof(batch{})) + cap(h.runs)*int(unsafe.Sizeof(run{})) + 10*cap(h.labels)
}

// Samples returns the number of samples.
func (h *Head) Samples() int { return h.samples }

// Series returns the number of series.
func (h *Head) Series() int { return len(h.byKey) }

// Reached returns a time that all series with recently added samples have reached. Unlike MaxTime, it does not follow the fastest clock.
func (h *Head) Reached() int64 {
	reached := h.MaxTime
	for i := range h.entries {
		if e := &h.entries[i]; e.next == 0 && h.samples-int(e.seen) < h.Series() {
			reached = min(reached, e.maxTime)
		}
	}
	return reached
}

// EndedBefore returns the number of series that have no sample from a time on.
func (h *Head) EndedBefore(micros int64) (n int) {
	for i := range h.entries {
		if e := &h.entries[i]; e.next == 0 && e.maxTime < micros {
			n++
		}
	}
	return n
}

// Full reports whether the head has reached the limits of a file. The headers of its batches must fit into one block of an archived segment, and
// the file into the cache of such blocks.
func (h *Head) Full() bool {
	return h.samples >= 16<<20 || len(h.batches) >= 32<<10 || h.sampleBytes >= 48<<20 || h.Bytes() >= 256<<20
}

// find returns the newest entry with a key. A sender repeats its series in the same order, which usually saves the lookup.
func (h *Head) find(key []byte) (id uint32, found bool) {
	if id = h.last + 1; !h.mixed && int(id) < len(h.entries) && h.entries[id].next == 0 && h.entries[id].key == string(key) {
		return id, true
	}
	id, found = h.byKey[string(key)]
	return id, found
}

// addSeries adds the first entry of a series.
func (h *Head) addSeries(text []byte, key *sample.Key, native bool) uint32 {
	series, companion := key.Series(native)
	e := entry{key: string(text), start: key.Start, native: native}
	if e.start == 0 && key.HasDeltas() {
		e.start = sample.FirstDelta
	}
	if !companion.IsEmpty() {
		name := companion.String() // no key begins with a brace
		id, found := h.byKey[name]
		if !found {
			id = h.addEntry(name, entry{}, companion)
		}
		e.companion = id + 1
	}
	return h.addEntry(e.key, e, series)
}

func (h *Head) addEntry(name string, e entry, series labels.Labels) uint32 {
	e.labelsFrom = uint32(len(h.labels))
	series.Range(func(l labels.Label) { h.labels = append(h.labels, h.symbolOf(l)) })
	e.labelsTo = uint32(len(h.labels))
	id := h.open(e)
	h.byKey[name] = id
	h.otherBytes += len(name) + mapEntryBytes
	return id
}

// open appends an entry without its samples.
func (h *Head) open(e entry) uint32 {
	id := uint32(len(h.entries))
	e.openChunk, e.minTime, e.maxTime = openChunk{}, math.MaxInt64, math.MinInt64
	h.entries = append(h.entries, e)
	for _, s := range h.labels[e.labelsFrom:e.labelsTo] {
		h.symbols[s].entries = append(h.symbols[s].entries, id)
	}
	return id
}

func (h *Head) symbolOf(l labels.Label) uint32 {
	values := h.bySymbol[l.Name]
	id, found := values[l.Value]
	if found {
		return id
	}
	l = labels.Label{Name: strings.Clone(l.Name), Value: strings.Clone(l.Value)} // they are parts of all the series' labels
	if values == nil {
		values = map[string]uint32{}
		h.bySymbol[l.Name] = values
		h.otherBytes += 8 * mapEntryBytes
	}
	id = uint32(len(h.symbols))
	values[l.Value], h.symbols = id, append(h.symbols, headSymbol{Label: l})
	h.otherBytes += len(l.Name) + len(l.Value) + mapEntryBytes
	return id
}

// addRecord adds a sample to the series of an entry, and one to its companion.
func (h *Head) addRecord(id uint32, p sample.Point) {
	if h.last = h.addSample(id, p); h.entries[h.last].companion == 0 {
		return
	}
	companion := h.entries[h.last].companion - 1
	for h.entries[companion].next != 0 {
		companion = h.entries[companion].next
	}
	h.entries[h.last].companion = companion + 1
	// The points of one OTLP request often differ by microseconds.
	if c := &h.entries[companion]; c.count == 0 || p.Time < c.time || p.Time-c.time >= 1e6 {
		h.addSample(companion, sample.Point{Time: p.Time, Value: 1})
	}
}

// addSample returns the entry that has received the sample, which is a new one if the given one is full.
func (h *Head) addSample(id uint32, p sample.Point) uint32 {
	e := &h.entries[id]
	if e.count == maxSamples || e.native && len(h.histograms[id]) >= maxHistogramBytes {
		next := h.open(*e)
		h.entries[id].next = next
		if id, e = next, &h.entries[next]; e.key != "" {
			h.byKey[e.key] = id
		}
	}
	h.noteOrder(id, int(e.count))
	before := cap(e.data)
	if e.add(p); e.native {
		before += cap(h.histograms[id])
		h.histograms[id] = appendBytes(h.histograms[id], p.Histogram)
		before -= cap(h.histograms[id])
	}
	h.samples, h.sampleBytes = h.samples+1, h.sampleBytes+cap(e.data)-before
	e.minTime, e.maxTime, e.seen = min(e.minTime, p.Time), max(e.maxTime, p.Time), uint32(h.samples)
	h.MinTime, h.MaxTime = min(h.MinTime, p.Time), max(h.MaxTime, p.Time)
	return id
}

func (h *Head) chunk(id uint32) Chunk {
	e := &h.entries[id]
	return Chunk{Count: int(e.count), Start: e.start, Values: e.data, Histograms: h.histograms[id]}
}

// Snapshot returns a copy for Seal, which later additions do not affect. It shares most of the head's memory.
func (h *Head) Snapshot() *Head {
	c := *h
	c.entries, c.symbols, c.histograms, c.byKey, c.bySymbol = slices.Clone(h.entries), slices.Clone(h.symbols), maps.Clone(h.histograms), nil, nil
	return &c
}

func (h *Head) span() Span { return h.Span }

func (h *Head) size() int { return len(h.entries) }

func (h *Head) names() []string { return slices.Collect(maps.Keys(h.bySymbol)) }

func (h *Head) countValues(name string) int { return len(h.bySymbol[name]) }

func (h *Head) eachValue(name, prefix string, exact bool, fn func(value string, s symbolRef)) error {
	if !exact {
		for value, id := range h.bySymbol[name] {
			fn(value, symbolRef{id, len(h.symbols[id].entries)})
		}
	} else if id, found := h.bySymbol[name][prefix]; found {
		fn(prefix, symbolRef{id, len(h.symbols[id].entries)})
	}
	return nil
}

func (h *Head) postings(symbol uint32) ([]uint32, error) { return h.symbols[symbol].entries, nil }

func (h *Head) label(symbol uint32) (labels.Label, error) { return h.symbols[symbol].Label, nil }

func (h *Head) eachEntry(wanted []uint32, fn func(*entryView) error) error {
	var view entryView
	for _, id := range wanted {
		e := &h.entries[id]
		view = entryView{h.chunk(id), id, h.labels[e.labelsFrom:e.labelsTo], e.minTime, e.maxTime}
		if err := fn(&view); err != nil {
			return err
		}
	}
	return nil
}

func (h *Head) samplesBelow(offset ids.Offset) ([]uint16, error) {
	counts := make([]uint16, len(h.entries))
	for _, b := range h.batches {
		if b.at < offset {
			countSamples(counts, h.runs[b.runsFrom:b.runsTo])
		}
	}
	return counts, nil
}
