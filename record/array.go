package record

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/excerpt"
	"github.com/millrace/millrace/internal/fault"
)

// An array's bytes are the number of its elements as a varint, a bit for each element, least significant first, set
// for NULL, and then the elements that aren't NULL as AppendRow encodes them. In front of one with several dimensions stand their
// number, added to MaxArray, and their lengths, all varints; its elements are in PostgreSQL's order, the last dimension's beside each other.

const (
	MaxArray     = 1 << 20 // an array's elements
	MaxArrayDims = 6       // its dimensions, as in PostgreSQL
)

// AppendArray appends the bytes of an array with the values of elems, a column of its elements.
func AppendArray(dst []byte, elems *Column) []byte {
	return appendArrayRange(dst, elems, 0, elems.N)
}

// AppendShaped is AppendArray for an array whose dimensions have these lengths, whose product is the number of its elements.
func AppendShaped(dst []byte, dims []int, elems *Column) []byte {
	if len(dims) > 1 && elems.N > 0 {
		dst = binary.AppendUvarint(dst, uint64(MaxArray+len(dims)))
		for _, n := range dims {
			dst = binary.AppendUvarint(dst, uint64(n))
		}
	}
	return AppendArray(dst, elems)
}

// ArrayDims returns the lengths of an array's dimensions; an empty one has none.
func ArrayDims(src []byte) ([]int, error) {
	n, _, err := arrayHead(src)
	if err != nil || n == 0 {
		return nil, err
	}
	first, size := binary.Uvarint(src)
	if first <= MaxArray {
		return []int{n}, nil
	}
	dims := make([]int, 0, first-MaxArray)
	for range first - MaxArray {
		src = src[size:]
		var length uint64
		length, size = binary.Uvarint(src)
		dims = append(dims, int(length))
	}
	return dims, nil
}

// shapeOf returns the dimensions of an array that has several, else nil.
func shapeOf(src []byte) []int {
	if first, _ := binary.Uvarint(src); first <= MaxArray {
		return nil
	}
	dims, _ := ArrayDims(src)
	return dims
}

func appendArrayRange(dst []byte, elems *Column, from, to int) []byte {
	dst = binary.AppendUvarint(dst, uint64(to-from))
	nulls := len(dst)
	for range (to - from + 7) >> 3 {
		dst = append(dst, 0)
	}
	for i := from; i < to; i++ {
		if elems.Null(i) {
			k := i - from
			dst[nulls+k>>3] |= 1 << (k & 7)
			continue
		}
		dst = appendStored(dst, elems, i)
	}
	return dst
}

// AppendReshaped appends an array with the dimensions of src, and elems in place of its elements, which are as many.
func AppendReshaped(dst, src []byte, elems *Column) []byte {
	return AppendShaped(dst, shapeOf(src), elems)
}

// DecodeArray appends the elements of an array, of all its dimensions, to elems, a column of their type. Bytes that are no array of it are
// fault.Corrupted, and then nothing was appended.
func DecodeArray(src []byte, elems *Column) error {
	n, rest, err := arrayHead(src)
	if err != nil {
		return err
	}
	before := elems.N
	nulls := rest
	rest = rest[(n+7)>>3:]
	for k := range n {
		if nulls[k>>3]&(1<<(k&7)) != 0 {
			elems.AppendNull()
			continue
		}
		size := elems.appendStored(rest)
		if size < 0 {
			elems.Truncate(before)
			return badArray(elems.Type)
		}
		rest = rest[size:]
	}
	if len(rest) > 0 {
		elems.Truncate(before)
		return badArray(elems.Type)
	}
	return nil
}

// ArrayLen returns the number of an array's elements.
func ArrayLen(src []byte) (int, error) {
	n, _, err := arrayHead(src)
	return n, err
}

// arrayHead returns the number of an array's elements and what follows it.
func arrayHead(src []byte) (n int, rest []byte, err error) {
	v, size := binary.Uvarint(src)
	product := uint64(0)
	if v > MaxArray+1 && v <= MaxArray+MaxArrayDims && size > 0 {
		product = 1
		for range v - MaxArray {
			src = src[size:]
			if v, size = binary.Uvarint(src); size <= 0 || v == 0 || v > MaxArray {
				return 0, nil, errBadArray
			}
			product = min(product*v, MaxArray+1)
		}
		src = src[size:]
		v, size = binary.Uvarint(src)
	}
	if size <= 0 || v > MaxArray || int(v+7)>>3 > len(src)-size || product > 0 && v != product {
		return 0, nil, errBadArray
	}
	return int(v), src[size:], nil
}

var errBadArray = fault.New(fault.Corrupted, "stored array cannot be decoded")

func badArray(t Type) error {
	return fault.New(fault.Corrupted, "stored array cannot be decoded as %s", ArrayOf(t))
}

// ElementsOf returns the elements of an array of type t, or none if its bytes are damaged. DecodeArray reports the damage.
func ElementsOf(t Type, src []byte) Column {
	c := NewColumn(t.Elem(), 0)
	if DecodeArray(src, &c) != nil {
		c.Reset()
	}
	return c
}

// compareArrays compares as PostgreSQL does: element by element, NULL last and equal to NULL, then by length, then by dimensions. Unlike there, an
// array of several dimensions sorts behind a longer one that begins with the same elements: see orderedShapeEnd.
func compareArrays(t Type, a, b []byte) int {
	x, y := ElementsOf(t, a), ElementsOf(t, b)
	dimsX, dimsY := shapeOf(a), shapeOf(b)
	for i := 0; ; i++ {
		mark := orderedMark(&x, dimsX, i)
		if c := cmp.Compare(mark, orderedMark(&y, dimsY, i)); c != 0 {
			return c
		}
		switch mark {
		case orderedNull:
		case orderedValue:
			if c := Compare(x.Value(i), y.Value(i)); c != 0 {
				return c
			}
		default:
			return cmp.Or(cmp.Compare(len(dimsX), len(dimsY)), slices.Compare(dimsX, dimsY))
		}
	}
}

// hasForms tells whether equal values of a scalar type may look different.
func hasForms(t Type) bool {
	return t == Double || t == Numeric || t == IntervalT || t == JSONB || t == Row
}

// HasForms tells whether equal values of t may look different: 1.0 and 1.00, 0 and -0, 1 day and 24 hours.
func (t Type) HasForms() bool { return hasForms(t.Elem()) }

// What follows the last element in an array's ordered encoding.
const (
	orderedArrayEnd byte = 0x00 // sorts below what an element begins with
	// orderedShapeEnd stands there if the array has several dimensions, which come behind it. There is no byte between orderedArrayEnd and what an element
	// begins with.
	orderedShapeEnd byte = 0x02
)

// orderedMark returns what element i begins with in an array's ordered encoding, or what stands in its place at the end.
func orderedMark(elems *Column, dims []int, i int) byte {
	switch {
	case i < elems.N && elems.Null(i):
		return orderedNull
	case i < elems.N:
		return orderedValue
	case dims != nil:
		return orderedShapeEnd
	}
	return orderedArrayEnd
}

func appendOrderedArray(dst []byte, t Type, src []byte) []byte {
	c, dims := ElementsOf(t, src), shapeOf(src)
	for i := range c.N {
		dst = AppendOrdered(dst, &c, i)
	}
	if dims == nil {
		return append(dst, orderedArrayEnd)
	}
	dst = append(dst, orderedShapeEnd, byte(len(dims)))
	for _, n := range dims {
		dst = binary.BigEndian.AppendUint32(dst, uint32(n))
	}
	return dst
}

// decodeOrderedArray appends the bytes of the array that src begins with.
func decodeOrderedArray(dst []byte, t Type, src []byte) (out, rest []byte, ok bool) {
	c := NewColumn(t.Elem(), 0)
	for len(src) > 0 && src[0] != orderedArrayEnd && src[0] != orderedShapeEnd {
		var err error
		if src, err = DecodeOrdered(src, &c); err != nil || c.N > MaxArray {
			return dst, nil, false
		}
	}
	switch {
	case len(src) == 0:
		return dst, nil, false
	case src[0] == orderedArrayEnd:
		return AppendArray(dst, &c), src[1:], true
	case len(src) < 2 || len(src) < 2+4*int(src[1]):
		return dst, nil, false
	}
	dims := make([]int, src[1])
	src = src[2:]
	for d := range dims {
		dims[d], src = int(binary.BigEndian.Uint32(src)), src[4:]
	}
	start := len(dst)
	dst = AppendShaped(dst, dims, &c)
	_, _, err := arrayHead(dst[start:]) // which checks the dimensions
	return dst, src, err == nil && shapeOf(dst[start:]) != nil
}

// AppendNormal appends the array or row that stands for all that are equal to src.
func AppendNormal(dst []byte, t Type, src []byte) []byte {
	var out []byte
	var ok bool
	switch {
	case !t.HasForms():
		return append(dst, src...)
	case t == Row:
		out, _, ok = decodeOrderedRow(dst, appendOrderedRow(nil, src))
	default:
		out, _, ok = decodeOrderedArray(dst, t, appendOrderedArray(nil, t, src))
	}
	if !ok {
		return append(dst, src...)
	}
	return out
}

// appendArrayText appends an array as PostgreSQL prints it: {1,NULL,"a b"}.
func appendArrayText(dst []byte, t Type, src []byte) []byte {
	var text []byte
	c := ElementsOf(t, src)
	return appendNested(dst, shapeOf(src), &c, "{}", func(dst []byte, i int) []byte {
		text = AppendText(text[:0], &c, i)
		return AppendArrayElement(dst, text)
	})
}

// appendNested appends elements between braces, those of each dimension again, and "NULL" or "null" for NULL; dims is nil for one dimension.
func appendNested(dst []byte, dims []int, c *Column, braces string, elem func(dst []byte, i int) []byte) []byte {
	if dims == nil {
		dims = []int{c.N}
	}
	null := "NULL"
	if braces == "[]" {
		null = "null"
	}
	i := 0
	var level func(dims []int)
	level = func(dims []int) {
		dst = append(dst, braces[0])
		for k := range dims[0] {
			if k > 0 {
				dst = append(dst, ',')
			}
			switch {
			case len(dims) > 1:
				level(dims[1:])
				continue
			case c.Null(i):
				dst = append(dst, null...)
			default:
				dst = elem(dst, i)
			}
			i++
		}
		dst = append(dst, braces[1])
	}
	level(dims)
	return dst
}

// AppendArrayElement appends an element of an array's text, in quotes if it needs them.
func AppendArrayElement(dst, text []byte) []byte {
	plain := len(text) > 0 && !bytes.EqualFold(text, []byte("null"))
	for _, b := range text {
		if b == '{' || b == '}' || b == ',' || b == '"' || b == '\\' || isSpace(b) {
			plain = false
		}
	}
	if plain {
		return append(dst, text...)
	}
	dst = append(dst, '"')
	for _, b := range text {
		if b == '"' || b == '\\' {
			dst = append(dst, '\\')
		}
		dst = append(dst, b)
	}
	return append(dst, '"')
}

// appendArrayJSON appends an array as a JSON array, of arrays if it has several dimensions.
func appendArrayJSON(dst []byte, t Type, src []byte) []byte {
	c := ElementsOf(t, src)
	return AppendArrayJSON(dst, src, &c, func(dst []byte, i int) []byte { return AppendJSON(dst, &c, i) })
}

// AppendArrayJSON appends the array src as a JSON array with elem's JSON of its elements, which c has.
func AppendArrayJSON(dst, src []byte, c *Column, elem func(dst []byte, i int) []byte) []byte {
	return appendNested(dst, shapeOf(src), c, "[]", elem)
}

func malformedArray(s string) error {
	return fault.SQL(fault.Invalid, "22P02", "malformed array literal: %s", excerpt.Quote(s))
}

// parseArray appends the bytes of the array of f's type that s is in PostgreSQL's syntax, and its elements by r.
func parseArray(dst []byte, f Field, s string, r *Reading) ([]byte, error) {
	f.Type = f.Type.Elem()
	p := arrayParser{text: s, rest: trimSpace(s), elem: f, reading: r, elems: NewColumn(f.Type, 0)}
	bounds, err := p.bounds()
	if err != nil {
		return dst, err
	}
	if len(p.rest) < 2 || p.rest[0] != '{' {
		return dst, malformedArray(s)
	}
	if err := p.level(0); err != nil {
		return dst, err
	}
	if p.rest != "" || bounds != nil && !slices.Equal(bounds, p.dims) {
		return dst, malformedArray(s)
	}
	return AppendShaped(dst, p.dims, &p.elems), nil
}

const raggedArray = "multidimensional arrays must have sub-arrays with matching dimensions"

// arrayShape is the dimensions of an array while it is read, braces within braces. depth counts the arrays around something.
type arrayShape struct {
	dims  []int // their lengths so far; the first array of each tells that of the others
	depth int   // how many there are, once an element has told
}

// begin is called where an array begins.
func (s *arrayShape) begin(depth int) (first bool) {
	if first = len(s.dims) == depth; first {
		s.dims = append(s.dims, 0)
	}
	return first
}

// end tells whether an array of n elements may end, for which begin has returned first.
func (s *arrayShape) end(depth, n int, first bool) bool {
	if first {
		s.dims[depth] = n
	}
	return s.dims[depth] == n
}

// takesArray tells whether an array may stand within so many.
func (s *arrayShape) takesArray(depth int) bool { return s.depth != depth && depth < MaxArrayDims }

// takesElement tells whether an element may stand within so many arrays.
func (s *arrayShape) takesElement(depth int) bool {
	if s.depth == 0 && len(s.dims) == depth {
		s.depth = depth
	}
	return s.depth == depth
}

type arrayParser struct {
	text, rest string
	elem       Field
	reading    *Reading
	elems      Column
	arrayShape
}

// bounds takes the [1:2][1:3]= that may stand in front of an array, and returns the lengths that it says.
func (p *arrayParser) bounds() ([]int, error) {
	if p.rest == "" || p.rest[0] != '[' {
		return nil, nil
	}
	head, body, ok := strings.Cut(p.rest, "=")
	if !ok {
		return nil, malformedArray(p.text)
	}
	var dims []int
	for head = trimSpace(head); head != ""; head = trimSpace(head) {
		var bound string
		if bound, head, ok = strings.Cut(head, "]"); !ok || bound == "" || bound[0] != '[' {
			return nil, malformedArray(p.text)
		}
		low, high, ok := strings.Cut(bound[1:], ":")
		if !ok {
			low, high = "1", low
		}
		from, err := strconv.Atoi(low)
		to, err2 := strconv.Atoi(high)
		switch {
		case err != nil || err2 != nil || to < from:
			return nil, malformedArray(p.text)
		case from != 1:
			return nil, fault.SQL(fault.Unsupported, "0A000", "arrays whose subscripts do not begin at 1 are not supported: %s", excerpt.Quote(p.text))
		}
		dims = append(dims, to)
	}
	p.rest = trimSpace(body)
	return dims, nil
}

// level takes the array that the rest begins with, which is an element of so many others.
func (p *arrayParser) level(depth int) error {
	first, n := p.begin(depth), 0
	p.rest = trimSpace(p.rest[1:])
	for done := strings.HasPrefix(p.rest, "}"); !done; n++ {
		if err := p.item(depth + 1); err != nil {
			return err
		}
		p.rest = trimSpace(p.rest)
		if done = strings.HasPrefix(p.rest, "}"); done {
			continue
		}
		if len(p.rest) < 2 || p.rest[0] != ',' {
			return malformedArray(p.text)
		}
		p.rest = trimSpace(p.rest[1:])
	}
	p.rest = trimSpace(p.rest[1:])
	if !p.end(depth, n, first) {
		return p.ragged()
	}
	return nil
}

// item takes an element within so many arrays, or an array of the next dimension.
func (p *arrayParser) item(depth int) error {
	array := strings.HasPrefix(p.rest, "{")
	switch {
	case array && depth == MaxArrayDims:
		return fault.SQL(fault.TooLarge, "54000", "number of array dimensions exceeds the maximum allowed (%d)", MaxArrayDims)
	case array && !p.takesArray(depth), !array && !p.takesElement(depth):
		return p.ragged()
	case array:
		return p.level(depth)
	case p.elems.N >= MaxArray:
		return fault.SQL(fault.TooLarge, "54000", "array size exceeds the maximum allowed (%d)", MaxArray)
	}
	return p.element()
}

func (p *arrayParser) ragged() error { return withAdvice(malformedArray(p.text), raggedArray) }

// element takes one element, quoted or not.
func (p *arrayParser) element() error {
	var text []byte
	i, quoted := 0, false
	if p.rest != "" && p.rest[0] == '"' {
		quoted = true
		for i = 1; ; i++ {
			if i >= len(p.rest) {
				return malformedArray(p.text)
			}
			if p.rest[i] == '"' {
				i++
				break
			}
			if p.rest[i] == '\\' {
				if i++; i >= len(p.rest) {
					return malformedArray(p.text)
				}
			}
			text = append(text, p.rest[i])
		}
	} else {
		for ; i < len(p.rest) && p.rest[i] != ',' && p.rest[i] != '}'; i++ {
			switch p.rest[i] {
			case '{', '"':
				return malformedArray(p.text)
			case '\\':
				if i++; i >= len(p.rest) {
					return malformedArray(p.text)
				}
			}
			text = append(text, p.rest[i])
		}
		text = bytes.TrimRight(text, " \t\n\v\f\r")
		if len(text) == 0 {
			return malformedArray(p.text)
		}
	}
	p.rest = p.rest[i:]
	if !quoted && bytes.EqualFold(text, []byte("null")) {
		p.elems.AppendNull()
		return nil
	}
	v, err := p.elem.parse(string(text), p.reading)
	if err != nil {
		return err
	}
	if len(p.elems.Bytes)+len(v.Bytes) > math.MaxInt32 {
		return fault.SQL(fault.TooLarge, "54000", "array is too large")
	}
	p.elems.AppendValue(v)
	return nil
}
