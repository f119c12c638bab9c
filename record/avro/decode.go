package avro

import (
	"encoding/binary"
	"encoding/hex"
	"encoding/json/jsontext"
	"fmt"
	"math"
	"slices"
	"strconv"
)

const (
	// maxJSON bounds the JSON of one value, in bytes.
	maxJSON = 64 << 20
	// Values such as null take no bytes, so the input's size alone does not bound the work. These bound the values that one input may contain.
	freeValues, valuesPerByte = 10_000, 256
)

// Decoder converts values of one writer schema to JSON. Times become text, decimals numbers, bytes \x and hexadecimal digits, and a union the
// value of its branch. A field that only the writer has is kept, and one that only the reader has gets its default or is omitted.
// A Decoder is not safe for concurrent use.
type Decoder struct {
	// EnumDefaults replaces a symbol that the reader's enum lacks with that enum's default.
	EnumDefaults bool

	writer, reader *Type
	target         *Target
	plans          map[planKey]*recordPlan

	in, out []byte
	budget  int
	limit   int   // of out, in bytes
	err     error // the first one
}

// NewDecoder returns a decoder for the writer's schema. reader supplies defaults and aliases, and may be nil.
func NewDecoder(writer, reader *Type, target *Target) *Decoder {
	return &Decoder{writer: writer, reader: reader, target: target, plans: map[planKey]*recordPlan{}}
}

// AppendJSON appends the one value that data contains.
func (d *Decoder) AppendJSON(dst, data []byte) ([]byte, error) {
	dst, rest, err := d.appendFirst(dst, data, maxJSON)
	if len(rest) > 0 {
		err = fmt.Errorf("%d bytes follow the value", len(rest))
	}
	return dst, err
}

// appendFirst appends the value that data starts with, and returns the rest. It fails once dst has more than limit bytes.
func (d *Decoder) appendFirst(dst, data []byte, limit int) (out, rest []byte, err error) {
	d.in, d.out, d.err, d.budget, d.limit = data, dst, nil, freeValues+valuesPerByte*len(data), limit
	d.value(d.writer, d.reader, d.target, 0)
	dst, d.out = d.out, nil
	return dst, d.in, d.err
}

func (d *Decoder) fail(format string, args ...any) {
	if d.err == nil {
		d.err = fmt.Errorf(format, args...)
	}
	d.in = nil
}

func (d *Decoder) long() int64 {
	v, n := binary.Varint(d.in)
	if n <= 0 {
		d.fail("a number is truncated or too long")
		return 0
	}
	d.in = d.in[n:]
	return v
}

func (d *Decoder) next(n int64) []byte {
	if n < 0 || n > int64(len(d.in)) {
		d.fail("a value of %d bytes exceeds the remaining %d", n, len(d.in))
		return nil
	}
	out := d.in[:n]
	d.in = d.in[n:]
	return out
}

// index reads the position of one of n symbols or branches.
func (d *Decoder) index(n int) (int, bool) {
	i := d.long()
	if i < 0 || i >= int64(n) {
		d.fail("index %d is out of range for an enum or union of %d members", i, n)
	}
	return int(i), d.err == nil
}

// enter accounts for a value, and reports whether decoding continues.
func (d *Decoder) enter(depth int) bool {
	if d.budget--; depth > maxDepth {
		d.fail("nesting exceeds %d levels", maxDepth)
	} else if d.budget < 0 || len(d.out) > d.limit {
		d.fail("the value is too large when it is decoded")
	}
	return d.err == nil
}

func (d *Decoder) value(w, r *Type, t *Target, depth int) {
	if !d.enter(depth) {
		return
	}
	if w.Kind == Union {
		if i, ok := d.index(len(w.Branches)); ok {
			d.value(w.Branches[i], r, t, depth+1)
		}
		return
	}
	r = counterpart(w, r)
	switch w.Kind {
	case Null:
		d.out = append(d.out, "null"...)
	case Boolean:
		if b := d.next(1); d.err == nil {
			d.out = strconv.AppendBool(d.out, b[0] != 0)
		}
	case Int, Long:
		d.integer(w, r, t)
	case Float:
		if b := d.next(4); d.err == nil {
			d.float(float64(math.Float32frombits(binary.LittleEndian.Uint32(b))), 32)
		}
	case Double:
		if b := d.next(8); d.err == nil {
			d.float(math.Float64frombits(binary.LittleEndian.Uint64(b)), 64)
		}
	case String, Bytes:
		d.bytes(w, r, t, d.next(d.long()))
	case Fixed:
		d.bytes(w, r, t, d.next(int64(w.Size)))
	case Enum:
		d.symbol(w, r)
	case Record:
		d.record(w, d.plan(w, r, t), depth)
	case Array, Map:
		d.collection(w, r, t, depth)
	}
}

// skip reads a value that no column needs.
func (d *Decoder) skip(w *Type, depth int) {
	if !d.enter(depth) {
		return
	}
	switch w.Kind {
	case Boolean:
		d.next(1)
	case Int, Long, Enum:
		d.long()
	case Float:
		d.next(4)
	case Double:
		d.next(8)
	case String, Bytes:
		d.next(d.long())
	case Fixed:
		d.next(int64(w.Size))
	case Union:
		if i, ok := d.index(len(w.Branches)); ok {
			d.skip(w.Branches[i], depth+1)
		}
	case Record:
		for i := range w.Fields {
			d.skip(w.Fields[i].Type, depth+1)
		}
	case Array, Map:
		d.blocks(func() {
			if w.Kind == Map {
				d.next(d.long())
			}
			d.skip(w.Elem, depth+1)
		})
	}
}

// separate starts another member or element of the object or array that began at start.
func (d *Decoder) separate(start int) {
	if len(d.out) > start {
		d.out = append(d.out, ',')
	}
}

func (d *Decoder) record(w *Type, p *recordPlan, depth int) {
	d.out = append(d.out, '{')
	start := len(d.out)
	for i := 0; i < len(p.fields) && d.err == nil; i++ {
		f := &p.fields[i]
		if f.member == nil {
			d.skip(w.Fields[i].Type, depth+1)
			continue
		}
		d.separate(start)
		d.out = append(d.out, f.member...)
		d.value(w.Fields[i].Type, f.reader, f.target, depth+1)
	}
	for _, member := range p.defaults {
		d.separate(start)
		d.out = append(d.out, member...)
	}
	d.out = append(d.out, '}')
}

func (d *Decoder) collection(w, r *Type, t *Target, depth int) {
	brackets := "[]"
	if w.Kind == Map {
		brackets = "{}"
	}
	if r != nil {
		r = r.Elem
	}
	if t != nil {
		t = t.Elem
	}
	d.out = append(d.out, brackets[0])
	start := len(d.out)
	d.blocks(func() {
		if d.separate(start); w.Kind == Map {
			d.text(d.next(d.long()))
			d.out = append(d.out, ':')
		}
		d.value(w.Elem, r, t, depth+1)
	})
	d.out = append(d.out, brackets[1])
}

// blocks calls item for each item of an array or a map.
func (d *Decoder) blocks(item func()) {
	for count := d.long(); count != 0; count = d.long() {
		if count < 0 { // the block's size in bytes follows
			count = -count
			d.long()
		}
		for ; count != 0 && d.err == nil; count-- {
			item()
		}
	}
}

func (d *Decoder) text(b []byte) {
	var err error
	if d.out, err = jsontext.AppendQuote(d.out, b); err != nil {
		d.fail("a string is not valid UTF-8")
	}
}

func (d *Decoder) symbol(w, r *Type) {
	i, ok := d.index(len(w.Symbols))
	if !ok {
		return
	}
	symbol := w.Symbols[i]
	if d.EnumDefaults && r != nil && r.DefaultSymbol != "" && !slices.Contains(r.Symbols, symbol) {
		symbol = r.DefaultSymbol
	}
	d.text([]byte(symbol))
}

func (d *Decoder) float(v float64, bits int) {
	switch {
	case math.IsNaN(v):
		d.out = append(d.out, `"NaN"`...)
	case math.IsInf(v, 1):
		d.out = append(d.out, `"Infinity"`...)
	case math.IsInf(v, -1):
		d.out = append(d.out, `"-Infinity"`...)
	default:
		d.out = strconv.AppendFloat(d.out, v, 'g', -1, bits)
	}
}

func (d *Decoder) integer(w, r *Type, t *Target) {
	v, logical := d.long(), w.Logical
	if w.Kind == Int && v != int64(int32(v)) {
		d.fail("%d is out of range for an int", v)
	}
	if logical == "" && r != nil {
		logical = r.Logical
	}
	if logical == "" || t.form() == FormNumber {
		d.out = strconv.AppendInt(d.out, v, 10)
		return
	}
	out, err := timeUnits[logical].appendTime(append(d.out, '"'), v)
	if d.out = append(out, '"'); err != nil {
		d.fail("%v", err)
	}
}

// bytes appends a string, bytes or a fixed.
func (d *Decoder) bytes(w, r *Type, t *Target, b []byte) {
	if d.err != nil {
		return
	}
	if w.Logical == "" && r != nil && r.Size == w.Size {
		w = r
	}
	switch form := t.form(); {
	case form == FormBytes:
	case w.Logical == LogicalJSON && form != FormText:
		if !jsontext.Value(b).IsValid() {
			d.fail("a string of logical type json is not valid JSON")
		}
		d.out = append(d.out, b...)
		return
	case w.Kind == String, form == FormText && w.Logical == "":
		d.text(b)
		return
	case w.Logical == "decimal" && len(b) > maxDigits:
		d.fail("a decimal exceeds %d bytes", maxDigits)
		return
	case w.Logical == "decimal":
		d.out = appendDecimal(d.out, b, w.Scale)
		return
	case w.Logical == "uuid":
		d.out = fmt.Appendf(d.out, `"%x-%x-%x-%x-%x"`, b[:4], b[4:6], b[6:8], b[8:10], b[10:])
		return
	case w.Logical == "duration":
		months, days, millis := binary.LittleEndian.Uint32(b), binary.LittleEndian.Uint32(b[4:]), binary.LittleEndian.Uint32(b[8:])
		d.out = fmt.Appendf(d.out, `"%d months %d days %d.%03d seconds"`, months, days, millis/1000, millis%1000)
		return
	}
	d.out = append(hex.AppendEncode(append(d.out, `"\\x`...), b), '"')
}
