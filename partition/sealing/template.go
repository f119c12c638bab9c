package sealing

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/columnar"
)

// A template is a key, a value or the headers of a record, with placeholders for what the record's row has:
//
//	{ length of the text + 1, text, source, method, options }*, 0, text
//
// Numbers are varints.

// source is a column of a file, or a field of a JSONB column. Its number is its position in sourcesOf.
type source struct {
	*columnar.Column
	parent string // the JSONB column of a field
	columnar.Vector
	loaded   bool
	from, to int // the rows that are loaded
	spelled  []spelledValues
}

// sourcesOf lists the columns of a file, with the fields of a JSONB column in its place. It reuses the vectors of dst.
func sourcesOf(dst []source, file *columnar.Reader) []source {
	spare := dst[:cap(dst)]
	dst = dst[:0]
	add := func(s source) {
		if len(dst) < len(spare) {
			s.Vector, s.spelled = spare[len(dst)].Vector, spare[len(dst)].spelled[:0]
		}
		dst = append(dst, s)
	}
	for i := range file.Columns {
		c := &file.Columns[i]
		fields := c.Fields()
		if len(fields) == 0 {
			add(source{Column: c})
		}
		for k := range fields {
			add(source{Column: &fields[k], parent: c.Name})
		}
	}
	return dst
}

// sourceBytes returns about how much memory the values of sources take.
func sourceBytes(sources []source) (size int) {
	for i := range sources {
		size += cap(sources[i].Values.Bytes) + 8*cap(sources[i].Values.Ints)
		for _, s := range sources[i].spelled {
			size += cap(s.bytes) + 4*cap(s.offsets)
		}
	}
	return size
}

// append appends the source's value in a row. It returns false if that is NULL.
func (s *source) append(dst []byte, row int32, as spelling) ([]byte, bool) {
	i := s.Index(row)
	if s.Values.Null(i) {
		return dst, false
	}
	return as.append(dst, &s.Values, i), true
}

// placeholder stands for the bytes from `from` up to `to` of a text.
type placeholder struct {
	from, to int
	source   int
	spelling
}

// appendTemplate appends the template of a text. The placeholders must be in order.
func appendTemplate(dst, text []byte, placeholders []placeholder) []byte {
	done := 0
	for _, p := range placeholders {
		dst = append(binary.AppendUvarint(dst, uint64(p.from-done+1)), text[done:p.from]...)
		dst = binary.AppendUvarint(append(binary.AppendUvarint(dst, uint64(p.source)), p.method), uint64(p.options))
		done = p.to
	}
	return append(append(dst, 0), text[done:]...)
}

// program is a parsed template. It refers to the template's memory and to the sources.
type program struct {
	steps []step
	tail  []byte
	valid bool
}

// step is a text of a template with the placeholder that follows it.
type step struct {
	short [shortBytes]byte // the beginning of text
	text  []byte
	texts // see source.spelledAs
	codes []int32
	nulls record.Bitmap

	source *source
	spelling
}

// shortBytes is the length up to which expand copies a fixed number of bytes. Calls of memmove would take most of its time.
const shortBytes = 32

// parse replaces the program. It is not valid if the template is malformed, or needs a source that is not loaded. With often, it spells
// the sources in advance.
func (p *program) parse(template []byte, sources []source, often bool) {
	p.steps, p.tail, p.valid = p.steps[:0], nil, false
	for {
		length, n := binary.Uvarint(template)
		if n <= 0 || length > uint64(len(template)-n) {
			return
		}
		if template = template[n:]; length == 0 {
			p.tail, p.valid = template, true
			return
		}
		text, rest := template[:length-1], template[length-1:]
		number, n := binary.Uvarint(rest)
		if n <= 0 || n == len(rest) || number >= uint64(len(sources)) || !sources[number].loaded {
			return
		}
		options, m := binary.Uvarint(rest[n+1:])
		if m <= 0 || options > math.MaxUint32 {
			return
		}
		s, as := &sources[number], spelling{rest[n], uint32(options)}
		p.steps = append(p.steps, step{text: text, codes: s.Codes, nulls: s.Values.Validity, source: s, spelling: as})
		added := &p.steps[len(p.steps)-1]
		if copy(added.short[:], text); often {
			added.texts = s.spelledAs(as)
		}
		template = rest[n+1+m:]
	}
}

// expand appends the text for a row, which is negative if the record has none. It returns false if the program is not valid, needs a value that
// the row lacks, or takes dst beyond limit bytes. If want is not nil, it also returns false if the text differs from want, and dst must be empty.
// It may overwrite the spare capacity of dst.
func (p *program) expand(dst []byte, row int32, limit int, want []byte) ([]byte, bool) {
	if !p.valid || row < 0 && len(p.steps) > 0 {
		return dst, false
	}
	for k := 0; ; k++ {
		if hasVectors {
			n, left := expandVector(dst, p.steps[k:], int(row))
			dst, k = dst[:n], len(p.steps)-left
		} else {
			dst, k = p.expandShort(dst, k, row)
		}
		if k == len(p.steps) {
			break
		}
		s := &p.steps[k]
		i := s.source.Index(row)
		if len(dst) > limit || !s.nulls.Valid(i) || want != nil && !bytes.HasPrefix(want, dst) {
			return dst, false
		}
		if dst = append(dst, s.text...); s.offsets != nil {
			dst = append(dst, s.bytes[s.offsets[i]:s.offsets[i+1]]...)
		} else {
			dst = s.append(dst, &s.source.Values, i)
		}
		dst = slices.Grow(dst, 4*shortBytes)
	}
	dst = append(dst, p.tail...)
	return dst, len(dst) <= limit && (want == nil || bytes.Equal(dst, want))
}

// expandShort performs the steps from the k-th on while their texts and values are short, and returns the next step. It calls no function, so
// that its variables stay in registers.
func (p *program) expandShort(dst []byte, k int, row int32) ([]byte, int) {
	n, room := len(dst), dst[:cap(dst)]
	for steps := p.steps; k < len(steps); k++ {
		s, i := &steps[k], int(row)
		if len(s.codes) > 0 {
			i = int(s.codes[row])
		}
		if len(s.text) > shortBytes || i+1 >= len(s.offsets) || len(room)-n < 3*shortBytes || !s.nulls.Valid(i) {
			break
		}
		from := int(s.offsets[i])
		size := int(s.offsets[i+1]) - from
		if size > 2*shortBytes {
			break
		}
		copyShort((*[shortBytes]byte)(room[n:]), &s.short)
		n += len(s.text)
		copyShort((*[shortBytes]byte)(room[n:]), (*[shortBytes]byte)(s.bytes[from:from+shortBytes]))
		if size > shortBytes {
			copyShort((*[shortBytes]byte)(room[n+shortBytes:]), (*[shortBytes]byte)(s.bytes[from+shortBytes:from+2*shortBytes]))
		}
		n += size
	}
	return room[:n], k
}

// copyShort is an assignment, for which the compiler would call memmove.
func copyShort(to, from *[shortBytes]byte) {
	*(*[16]byte)(to[:]) = *(*[16]byte)(from[:])
	*(*[16]byte)(to[16:]) = *(*[16]byte)(from[16:])
}
