package textsearch

import (
	"bytes"
	"encoding/binary"
	"slices"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/fault"
)

// This file has the binary formats of PostgreSQL's protocol.

// The OIDs of the types in PostgreSQL.
const (
	VectorOID      = 3614
	VectorArrayOID = 3643
	QueryOID       = 3615
	QueryArrayOID  = 3645
)

// The types of the items of a query.
const (
	lexemeItem   = 1
	operatorItem = 2
)

// binaryOperators lists the operators by their numbers, from 1.
var binaryOperators = []kind{not, all, either, followedBy}

var errBinary = fault.SQL(fault.Invalid, "22P03", "incorrect binary data format of tsvector or tsquery")

// AppendBinary appends the binary format of the vector. That has PostgreSQL's limits, so it may drop positions of v.
func (v Vector) AppendBinary(dst []byte) []byte {
	v.limit()
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(v)))
	for _, e := range v {
		dst = binary.BigEndian.AppendUint16(append(append(dst, e.word...), 0), uint16(len(e.occurrences)))
		for _, o := range e.occurrences {
			dst = binary.BigEndian.AppendUint16(dst, uint16(o.weight)<<14|uint16(o.position))
		}
	}
	return dst
}

// AppendBinary appends the binary format of the query, in which an operator precedes its right operand, and that its left one.
func (q *Query) AppendBinary(dst []byte) []byte {
	return q.appendItems(binary.BigEndian.AppendUint32(dst, uint32(q.Size())))
}

func (q *Query) appendItems(dst []byte) []byte {
	switch {
	case q == nil:
		return dst
	case q.kind == lexeme:
		prefix := byte(0)
		if q.prefix {
			prefix = 1
		}
		return append(append(append(dst, lexemeItem, q.weights, prefix), q.word...), 0)
	}
	if dst = append(dst, operatorItem, byte(slices.Index(binaryOperators, q.kind)+1)); q.kind == followedBy {
		dst = binary.BigEndian.AppendUint16(dst, uint16(q.distance))
	}
	return q.left.appendItems(q.right.appendItems(dst))
}

type binaryReader struct {
	rest    []byte
	invalid bool
}

func (r *binaryReader) number(size int) (n int) {
	if r.invalid = r.invalid || len(r.rest) < size; r.invalid {
		return 0
	}
	for _, b := range r.rest[:size] {
		n = n<<8 | int(b)
	}
	r.rest = r.rest[size:]
	return n
}

func (r *binaryReader) word() string {
	word, rest, ended := bytes.Cut(r.rest, []byte{0})
	r.rest, r.invalid = rest, r.invalid || !ended || len(word) == 0 || !utf8.Valid(word)
	return string(word)
}

// DecodeVector reads the binary format of a vector. Errors: 22P03 and 54000.
func DecodeVector(data []byte) (v Vector, err error) {
	r := binaryReader{rest: data}
	n := r.number(4)
	if n > maxVectorSize {
		return nil, errVectorSize
	}
	for ; n > 0 && !r.invalid; n-- {
		e := entry{word: r.word()}
		for count := r.number(2); count > 0 && !r.invalid; count-- {
			bits := r.number(2)
			e.occurrences = append(e.occurrences, occurrence{int32(bits & postgresMaxPosition), uint8(bits >> 14)})
			r.invalid = r.invalid || bits&postgresMaxPosition == 0
		}
		v = append(v, e)
	}
	if r.invalid || len(r.rest) > 0 {
		return nil, errBinary
	}
	return v.canonical()
}

// DecodeQuery reads the binary format of a query. Errors: 22P03 and 54000.
func DecodeQuery(data []byte) (q *Query, err error) {
	if len(data) > 2*maxValueBytes {
		return nil, queryTooLarge(len(data), 2*maxValueBytes)
	}
	r := binaryReader{rest: data}
	size := r.number(4)
	if size > 0 {
		q = r.query()
	}
	if r.invalid || len(r.rest) > 0 || q.Size() != size {
		return nil, errBinary
	}
	return q, nil
}

func (r *binaryReader) query() *Query {
	item, number := r.number(1), r.number(1)
	switch {
	case item == lexemeItem && number < 1<<len(weightLetters):
		return &Query{kind: lexeme, size: 1, weights: uint8(number), prefix: r.number(1) != 0, word: r.word()}
	case item != operatorItem || number < 1 || number > len(binaryOperators):
		r.invalid = true
		return nil
	}
	k, distance := binaryOperators[number-1], 0
	if k == not {
		return newOperator(k, 0, r.query(), nil)
	}
	if k == followedBy {
		distance = r.number(2)
		r.invalid = r.invalid || distance > MaxDistance
	}
	right := r.query()
	return newOperator(k, distance, r.query(), right)
}
