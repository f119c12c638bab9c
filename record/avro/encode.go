package avro

import (
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Typed is a value that has a text form for a field of type string, and another form for other fields.
type Typed struct {
	Text  string
	Value any
	JSON  bool // Text is a JSON document and Value its content
}

// Duration is a value of the logical type duration.
type Duration struct{ Months, Days, Micros int64 }

// ErrNull reports a missing value for a field whose type does not include null.
var ErrNull = errors.New("the field cannot be null")

// maxEncoded bounds the values that one call of Append visits, which include attempts at a union's branches.
const maxEncoded = 10_000_000

// Append appends v in the binary encoding of t. v is nil, a bool, json.Number, float64, string, []byte, Time, Duration, Typed, or a []any or
// map[string]any of these. The JSON that a Decoder writes is accepted too. A record's missing field gets its default.
// Only times and floats are rounded; any other value that t cannot hold is an error.
func Append(dst []byte, t *Type, v any) ([]byte, error) {
	e := newEncoder(dst)
	if err := e.value(t, v, 0); err != nil {
		return dst, err
	}
	return e.out, nil
}

type encoder struct {
	out       []byte
	budget    int
	inDefault bool // bytes are written as in a schema's default: one code point for each
}

func newEncoder(dst []byte) *encoder { return &encoder{out: dst, budget: maxEncoded} }

func (e *encoder) long(n int64) { e.out = binary.AppendVarint(e.out, n) }

func (e *encoder) sized(b []byte) {
	e.long(int64(len(b)))
	e.out = append(e.out, b...)
}

func misfit(t *Type) error {
	name := string(t.Kind)
	if t.Logical != "" {
		name = t.Logical
	}
	return fmt.Errorf("the value does not fit the Avro type %s", name)
}

func (e *encoder) fieldDefault(f *Field, depth int) error {
	was := e.inDefault
	e.inDefault = true
	defer func() { e.inDefault = was }()
	return e.value(f.Type, f.Default, depth)
}

func (e *encoder) value(t *Type, v any, depth int) error {
	if e.budget--; depth > maxDepth || e.budget < 0 || len(e.out) > maxJSON {
		return errors.New("the value is too large or too deeply nested")
	}
	if t.Kind == Union {
		return e.union(t, v, depth)
	}
	if typed, ok := v.(Typed); ok {
		if v = typed.Value; t.Kind == String && typed.JSON == (t.Logical == LogicalJSON) {
			e.sized([]byte(typed.Text))
			return nil
		}
	}
	if (v == nil) != (t.Kind == Null) {
		if v == nil {
			return ErrNull
		}
		return misfit(t)
	}
	switch t.Kind {
	case Boolean:
		b, ok := v.(bool)
		if !ok {
			return misfit(t)
		}
		if e.out = append(e.out, 0); b {
			e.out[len(e.out)-1] = 1
		}
	case Int, Long:
		return e.integer(t, v)
	case Float, Double:
		return e.float(t, v)
	case String, Enum:
		return e.text(t, v)
	case Bytes, Fixed:
		return e.bytes(t, v)
	case Array:
		return e.array(t, v, depth)
	case Map, Record:
		object, ok := v.(map[string]any)
		if !ok {
			return misfit(t)
		}
		if t.Kind == Map {
			return e.entries(t, object, depth)
		}
		return e.record(t, object, depth)
	}
	return nil
}

// union takes the first branch that holds the value. A float, which may round it, is tried last.
func (e *encoder) union(t *Type, v any, depth int) error {
	start, err := len(e.out), misfit(t)
	for _, floats := range []bool{false, true} {
		for i, b := range t.Branches {
			if (b.Kind == Float) != floats {
				continue
			}
			e.long(int64(i))
			tried := e.value(b, v, depth+1)
			if tried == nil {
				return nil
			}
			if e.out = e.out[:start]; b.Kind != Null {
				err = tried
			}
		}
	}
	return err
}

func (e *encoder) integer(t *Type, v any) (err error) {
	unit, temporal := timeUnits[t.Logical]
	if text, ok := v.(string); ok && temporal {
		if v, err = unit.parse(text); err != nil {
			return misfit(t)
		}
	}
	var n int64
	switch v := v.(type) {
	case json.Number:
		whole, fraction, _ := strings.Cut(string(v), ".")
		if n, err = strconv.ParseInt(whole, 10, 64); err != nil || strings.Trim(fraction, "0") != "" {
			return misfit(t)
		}
	case Time:
		if !temporal {
			return misfit(t)
		}
		if n, err = unit.number(v); err != nil {
			return err
		}
	default:
		return misfit(t)
	}
	if t.Kind == Int && n != int64(int32(n)) {
		return fmt.Errorf("%d is out of range for the Avro type int", n)
	}
	e.long(n)
	return nil
}

func (e *encoder) float(t *Type, v any) (err error) {
	f, ok := v.(float64)
	switch v := v.(type) {
	case json.Number:
		f, err = v.Float64()
		ok = err == nil
	case string:
		f, err = strconv.ParseFloat(v, 64)
		ok = err == nil && (v == "NaN" || v == "Infinity" || v == "-Infinity")
	}
	switch {
	case !ok, t.Kind == Float && !math.IsInf(f, 0) && math.IsInf(float64(float32(f)), 0):
		return misfit(t)
	case t.Kind == Float:
		e.out = binary.LittleEndian.AppendUint32(e.out, math.Float32bits(float32(f)))
	default:
		e.out = binary.LittleEndian.AppendUint64(e.out, math.Float64bits(f))
	}
	return nil
}

func (e *encoder) text(t *Type, v any) error {
	text, ok := v.(string)
	switch i := slices.Index(t.Symbols, text); {
	case !ok, t.Logical == LogicalJSON && !json.Valid([]byte(text)):
		return misfit(t)
	case t.Kind == String:
		e.sized([]byte(text))
	case i < 0:
		return fmt.Errorf("enum %s has no symbol %.100q", t.Name, text)
	default:
		e.long(int64(i))
	}
	return nil
}

func (e *encoder) bytes(t *Type, v any) (err error) {
	var b []byte
	switch v := v.(type) {
	case []byte:
		b = v
	case json.Number:
		if t.Logical != "decimal" {
			return misfit(t)
		}
		b, err = decimalBytes(t, string(v))
	case Duration:
		parts := []int64{v.Months, v.Days, v.Micros / 1000}
		if t.Logical != "duration" || slices.Min(parts) < 0 || slices.Max(parts) > math.MaxUint32 {
			return misfit(t)
		}
		for _, n := range parts {
			b = binary.LittleEndian.AppendUint32(b, uint32(n))
		}
	case string:
		b, err = e.bytesOfText(t, v)
	default:
		return misfit(t)
	}
	switch {
	case err != nil:
		return err
	case t.Kind == Bytes:
		e.sized(b)
	case len(b) != t.Size:
		return misfit(t)
	default:
		e.out = append(e.out, b...)
	}
	return nil
}

func (e *encoder) bytesOfText(t *Type, text string) (b []byte, err error) {
	digits, escaped := strings.CutPrefix(text, `\x`)
	switch {
	case e.inDefault:
		for _, r := range text {
			if b = append(b, byte(r)); r > math.MaxUint8 {
				return nil, misfit(t)
			}
		}
		return b, nil
	case t.Logical == "uuid":
		digits = strings.ReplaceAll(text, "-", "")
	case !escaped || t.Logical != "":
		return nil, misfit(t)
	}
	if b, err = hex.DecodeString(digits); err != nil {
		return nil, misfit(t)
	}
	return b, nil
}

func (e *encoder) array(t *Type, v any, depth int) error {
	items, ok := v.([]any)
	if !ok {
		return misfit(t)
	}
	if len(items) > 0 {
		e.long(int64(len(items)))
	}
	for _, item := range items {
		if err := e.value(t.Elem, item, depth+1); err != nil {
			return err
		}
	}
	e.long(0)
	return nil
}

func (e *encoder) entries(t *Type, object map[string]any, depth int) error {
	if len(object) > 0 {
		e.long(int64(len(object)))
	}
	for _, key := range slices.Sorted(maps.Keys(object)) {
		e.sized([]byte(key))
		if err := e.value(t.Elem, object[key], depth+1); err != nil {
			return err
		}
	}
	e.long(0)
	return nil
}

// NoFieldError reports a value for which a record has no field.
type NoFieldError struct{ Record, Name string }

func (e *NoFieldError) Error() string {
	return fmt.Sprintf("record %s has no field %.100q", e.Record, e.Name)
}

func (e *encoder) record(t *Type, object map[string]any, depth int) error {
	names := slices.Sorted(maps.Keys(object))
	used := make([]bool, len(names))
	for i, at := range MatchFields(t, names) {
		f := &t.Fields[i]
		var err error
		switch {
		case at >= 0:
			used[at], err = true, e.value(f.Type, object[names[at]], depth+1)
		case f.HasDefault:
			err = e.fieldDefault(f, depth+1)
		default:
			err = e.value(f.Type, nil, depth+1)
		}
		if err != nil {
			return fmt.Errorf("field %q: %w", f.Name, err)
		}
	}
	for at, name := range names {
		if !used[at] && object[name] != nil {
			return &NoFieldError{t.Name, name}
		}
	}
	return nil
}
