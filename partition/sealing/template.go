package sealing

import (
	"bytes"
	"encoding/binary"
	"math"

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
	loaded bool
}

// sourcesOf lists the columns of a file, with the fields of a JSONB column in its place. It reuses the vectors of dst.
func sourcesOf(dst []source, file *columnar.Reader) []source {
	spare := dst[:cap(dst)]
	dst = dst[:0]
	add := func(s source) {
		if len(dst) < len(spare) {
			s.Vector = spare[len(dst)].Vector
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

// expand appends the text of a template for a row, which is negative if the record has none. It returns false if the template is
// invalid, needs a value that the row lacks, or takes dst beyond limit bytes. If want is not nil, it also returns false as soon as the
// text differs from want, and dst must be empty.
func expand(dst, template []byte, sources []source, row int32, limit int, want []byte) ([]byte, bool) {
	for {
		length, n := uvarint(template)
		if n <= 0 || length > uint64(len(template)-n) {
			return dst, false
		}
		if template = template[n:]; length == 0 {
			dst = append(dst, template...)
			return dst, len(dst) <= limit && (want == nil || bytes.Equal(dst, want))
		}
		done := len(dst)
		dst, template = append(dst, template[:length-1]...), template[length-1:]
		number, n := uvarint(template)
		if n <= 0 || n == len(template) || number >= uint64(len(sources)) || !sources[number].loaded || row < 0 {
			return dst, false
		}
		method := template[n]
		options, m := uvarint(template[n+1:])
		if m <= 0 || options > math.MaxUint32 {
			return dst, false
		}
		template = template[n+1+m:]
		var ok bool
		if dst, ok = sources[number].append(dst, row, spelling{method, uint32(options)}); !ok || len(dst) > limit {
			return dst, false
		}
		if want != nil && !bytes.HasPrefix(want[done:], dst[done:]) {
			return dst, false
		}
	}
}

// uvarint is binary.Uvarint with a fast path for one byte.
func uvarint(b []byte) (uint64, int) {
	if len(b) > 0 && b[0] < 0x80 {
		return uint64(b[0]), 1
	}
	return binary.Uvarint(b)
}
