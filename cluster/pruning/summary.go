package pruning

import (
	"encoding/binary"
	"math"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/record"
)

// Summary describes the rows that become visible in a range of a log. A transaction's rows count at its commit marker.
type Summary struct {
	Rows uint64     // excludes dead letters and aborted records
	Dead uint64     // dead letters
	End  ids.Offset // the range ends before this offset; less than the end of its block if the log ended there
	// Mark is the highest event time that the rows contribute to the watermark; math.MinInt64 if there is none.
	Mark int64

	first      ids.Offset // where the first batch becomes visible; noOffset if there is none
	lowest     ids.Offset // the lowest first offset of a batch, which for a transaction may precede the range
	ranges     [Partition]Range
	eventNulls bool   // a row has no event time
	keys       uint64 // the keyBit of each row's key
	width      uint32 // the number of partitions for keyBit; 0: the keys are unknown
	schemas    uint32 // the stream had this many schemas
	signature  uint64 // of the stream's definition; see Shape
}

const noOffset = ^ids.Offset(0)

// add includes a batch that becomes visible at an offset. Its rows are those from index `from` on in the columns of Shape.Columns.
func (s *Summary) add(at ids.Offset, b *logformat.Batch, cols []record.Column, from int) {
	s.first, s.lowest = min(s.first, at), min(s.lowest, b.BaseOffset)
	keys, timestamps := &cols[0], &cols[1]
	if keys.N == from {
		return
	}
	s.Rows += uint64(keys.N - from)
	s.include(Offset, Range{int64(b.BaseOffset), int64(b.BaseOffset) + int64(b.Count) - 1})
	s.include(Tick, Range{int64(b.Tick), int64(b.Tick)})
	s.include(Time, Range{b.TimeMicros, b.TimeMicros})
	for i := from; i < keys.N; i++ {
		if !keys.Null(i) {
			s.keys |= keyBit(keys.At(i), s.width)
		}
	}
	s.includeColumn(Timestamp, timestamps, from)
	if len(cols) > 2 {
		s.eventNulls = s.includeColumn(Event, &cols[2], from) || s.eventNulls
	} else {
		s.include(Event, anyValue)
	}
}

func (s *Summary) include(c Column, r Range) { s.ranges[c] = s.ranges[c].hull(r) }

// includeColumn includes the values from an index on, and reports whether one of them is NULL.
func (s *Summary) includeColumn(c Column, values *record.Column, from int) (nulls bool) {
	r := noValue
	for i := from; i < values.N; i++ {
		if values.Null(i) {
			nulls = true
		} else {
			r = Range{min(r.Min, values.Ints[i]), max(r.Max, values.Ints[i])}
		}
	}
	s.include(c, r)
	return nulls
}

// merge includes the summary of the range that follows.
func (s *Summary) merge(o *Summary) {
	switch {
	case o.Rows == 0:
	case s.Rows == 0:
		s.width = o.width
	case s.width != o.width:
		s.width = 0
	}
	s.Rows, s.Dead, s.End, s.Mark = s.Rows+o.Rows, s.Dead+o.Dead, o.End, max(s.Mark, o.Mark)
	s.first, s.lowest = min(s.first, o.first), min(s.lowest, o.lowest)
	s.eventNulls, s.keys = s.eventNulls || o.eventNulls, s.keys|o.keys
	for c, r := range o.ranges {
		s.include(Column(c), r)
	}
}

// summaryVersion is the first byte of a stored summary. Raise it when the encoding changes, or when a release decodes existing
// records differently: summaries of another version are ignored and rebuilt.
const summaryVersion = 1

// encode stores offsets relative to the end, and each Max relative to its Min, which keeps a summary at about 80 bytes.
func (s *Summary) encode() []byte {
	out := binary.LittleEndian.AppendUint64(append(make([]byte, 0, 128), summaryVersion), s.signature)
	nulls := uint64(0)
	if s.eventNulls {
		nulls = 1
	}
	for _, v := range [...]uint64{
		uint64(s.End), uint64(s.End - s.first), uint64(s.End - s.lowest), s.Rows, s.Dead, nulls, s.keys, uint64(s.width), uint64(s.schemas),
	} {
		out = binary.AppendUvarint(out, v)
	}
	for _, r := range s.ranges {
		out = binary.AppendUvarint(binary.AppendUvarint(out, uint64(r.Min)), uint64(r.Max-r.Min))
	}
	return binary.AppendUvarint(out, uint64(s.ranges[Event].Max-s.Mark))
}

// decode reports whether src is a summary of this version.
func (s *Summary) decode(src []byte) bool {
	if len(src) < 9 || src[0] != summaryVersion {
		return false
	}
	signature, src := binary.LittleEndian.Uint64(src[1:]), src[9:]
	var v [9 + 2*len(s.ranges) + 1]uint64
	for i := range v {
		var n int
		if v[i], n = binary.Uvarint(src); n <= 0 {
			return false
		}
		src = src[n:]
	}
	*s = Summary{
		End: ids.Offset(v[0]), first: ids.Offset(v[0] - v[1]), lowest: ids.Offset(v[0] - v[2]), Rows: v[3], Dead: v[4],
		eventNulls: v[5] == 1, keys: v[6], width: uint32(v[7]), schemas: uint32(v[8]), signature: signature,
	}
	for c := range s.ranges {
		s.ranges[c] = Range{int64(v[9+2*c]), int64(v[9+2*c] + v[10+2*c])}
	}
	s.Mark = s.ranges[Event].Max - int64(v[len(v)-1])
	return len(src) == 0 && v[5] <= 1 && v[7] <= math.MaxInt32 && v[8] <= math.MaxUint32
}
