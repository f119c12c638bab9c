package protobuf

import (
	"bytes"
	"encoding/base64"
	"errors"
	"math"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/millrace/millrace/record"
)

// jsonWriter writes fields in protobuf's JSON mapping, with the original field names. So that SQL can compute with the result, it includes the
// defaults of absent fields, and writes 64-bit integers as numbers.
type jsonWriter struct {
	files    *Files
	messages map[protoreflect.MessageDescriptor]*jsonMessage // bounded by the files
	left     *budget

	emit  bool // otherwise it only validates
	out   []byte
	depth int
	slots []slot // a stack, because messages may be recursive
}

type jsonMessage struct {
	known  wellKnown
	layout layout
	fields []*jsonField
	size   int // the estimated bytes of its fields
}

type jsonField struct {
	location
	desc     protoreflect.FieldDescriptor
	kind     protoreflect.Kind
	repeated bool
	isMap    bool
	isNull   bool   // of type google.protobuf.NullValue
	key      string // its name as a member of an object
	enum     names
	size     int
	message  *jsonMessage // set at its first use

	hasDefault  bool
	defaultBits uint64
	defaultData []byte
}

func (w *jsonWriter) field(desc protoreflect.FieldDescriptor, at location) *jsonField {
	f := &jsonField{location: at, desc: desc, kind: desc.Kind(), repeated: desc.Cardinality() == protoreflect.Repeated, isMap: desc.IsMap(), key: `"` + desc.TextName() + `":`}
	if desc.Enum() != nil {
		f.enum, f.isNull = enumNames(desc.Enum()), desc.Enum().FullName() == "google.protobuf.NullValue"
	}
	if f.hasDefault = f.repeated || hasDefault(desc); !f.repeated && desc.Message() == nil {
		f.defaultBits, f.defaultData = defaultOf(desc)
	}
	f.size = valueBytes + len(f.key) + f.enum.longest() + len(f.defaultData)
	return f
}

func (w *jsonWriter) message(desc protoreflect.MessageDescriptor) *jsonMessage {
	m := w.messages[desc]
	if m == nil {
		m = &jsonMessage{known: wellKnownOf(desc)}
		for _, f := range fieldsOf(desc) {
			m.fields = append(m.fields, w.field(f, m.layout.locate(f)))
			m.size += m.fields[len(m.fields)-1].size
		}
		if w.messages == nil {
			w.messages = map[protoreflect.MessageDescriptor]*jsonMessage{}
		}
		w.messages[desc] = m
	}
	return m
}

func (w *jsonWriter) begin(emit bool) {
	if cap(w.out) > maxKeptBytes {
		w.out = nil
	}
	w.emit, w.out = emit, w.out[:0]
}

func (w *jsonWriter) put(s string) {
	if w.emit {
		w.out = append(w.out, s...)
	}
}

// separate precedes a member or an element.
func (w *jsonWriter) separate() {
	if w.emit && w.out[len(w.out)-1] != '{' && w.out[len(w.out)-1] != '[' {
		w.out = append(w.out, ',')
	}
}

// writeField writes a field of the scanned message b, or its default.
func (w *jsonWriter) writeField(f *jsonField, b []byte, s *slot) error {
	switch {
	case f.repeated:
		return w.writeRepeated(f, b, s)
	case s.count == 0:
		return w.writeValue(f, f.defaultBits, f.defaultData)
	}
	bits, data, err := f.last(b, s, f.kind == protoreflect.MessageKind || f.kind == protoreflect.GroupKind, w.left)
	if err != nil {
		return err
	}
	return w.writeValue(f, bits, data)
}

func (w *jsonWriter) writeRepeated(f *jsonField, b []byte, s *slot) error {
	brackets := "[]"
	if f.isMap {
		brackets = "{}"
	}
	w.put(brackets[:1])
	all := f.values(b, s)
	for all.next() {
		w.separate()
		if err := w.left.charge(f.size); err != nil {
			return err
		}
		if err := w.writeValue(f, all.bits, all.data); err != nil {
			return err
		}
	}
	w.put(brackets[1:])
	return all.err
}

// writeValue writes one value of a field, or one entry of a map.
func (w *jsonWriter) writeValue(f *jsonField, bits uint64, data []byte) error {
	switch {
	case f.kind == protoreflect.MessageKind || f.kind == protoreflect.GroupKind:
		if f.message == nil {
			f.message = w.message(f.desc.Message())
		}
		if f.isMap {
			return w.within(f.message, data, (*jsonWriter).writeEntry)
		}
		return w.within(f.message, data, (*jsonWriter).writeMessage)
	case f.kind == protoreflect.StringKind:
		return w.writeString(data)
	case w.emit:
		w.out = appendJSONScalar(w.out, f, bits, data)
	}
	return nil
}

func (w *jsonWriter) writeString(s []byte) error {
	err := record.CheckText(s)
	if err == nil && w.emit {
		w.out = record.AppendJSONString(w.out, s)
	}
	return err
}

func appendJSONScalar(dst []byte, f *jsonField, bits uint64, data []byte) []byte {
	switch f.kind {
	case protoreflect.BytesKind:
		return appendBase64(dst, data)
	case protoreflect.BoolKind:
		return strconv.AppendBool(dst, bits != 0)
	case protoreflect.FloatKind:
		return appendJSONFloat(dst, float64(math.Float32frombits(uint32(bits))), 32)
	case protoreflect.DoubleKind:
		return appendJSONFloat(dst, math.Float64frombits(bits), 64)
	}
	if f.isNull {
		return append(dst, "null"...)
	}
	if name, ok := f.enum[int32(bits)]; ok {
		return record.AppendJSONString(dst, name)
	}
	return appendInteger(dst, f.kind, integerOf(f.kind, bits))
}

func appendBase64(dst, data []byte) []byte {
	return append(base64.StdEncoding.AppendEncode(append(dst, '"'), data), '"')
}

func appendJSONFloat(dst []byte, f float64, size int) []byte {
	switch {
	case math.IsNaN(f):
		return append(dst, `"NaN"`...)
	case math.IsInf(f, 1):
		return append(dst, `"Infinity"`...)
	case math.IsInf(f, -1):
		return append(dst, `"-Infinity"`...)
	}
	return strconv.AppendFloat(dst, f, 'g', -1, size)
}

// within scans a nested message, and calls write for it.
func (w *jsonWriter) within(m *jsonMessage, b []byte, write func(*jsonWriter, *jsonMessage, []byte, []slot) error) error {
	if w.depth == maxDepth {
		return errTooDeep
	}
	base := len(w.slots)
	w.slots = slices.Grow(w.slots, m.layout.slots)[:base+m.layout.slots]
	slots := w.slots[base:]
	err := w.left.charge(m.size)
	if err == nil {
		err = m.layout.scan(b, slots)
	}
	if err == nil {
		w.depth++
		err = write(w, m, b, slots)
		w.depth--
	}
	w.slots = w.slots[:base]
	return err
}

func (w *jsonWriter) writeEntry(m *jsonMessage, b []byte, slots []slot) error {
	key, value := m.fields[0], m.fields[1]
	quote := `"`
	if key.kind == protoreflect.StringKind {
		quote = ""
	}
	w.put(quote)
	if err := w.writeField(key, b, &slots[key.slot]); err != nil {
		return err
	}
	w.put(quote)
	w.put(":")
	return w.writeField(value, b, &slots[value.slot])
}

func (w *jsonWriter) writeMessage(m *jsonMessage, b []byte, slots []slot) error {
	switch m.known {
	case knownTimestamp, knownDuration:
		return w.writeTime(m.known, b)
	case knownWrapper, knownStruct:
		return w.writeField(m.fields[0], b, &slots[0])
	case knownValue:
		for _, f := range m.fields {
			if slots[f.slot].count > 0 {
				return w.writeField(f, b, &slots[f.slot])
			}
		}
		w.put("null")
		return nil
	case knownAny:
		return w.writeAny(bytesAt(b, slots[0].bits), bytesAt(b, slots[1].bits))
	case knownFieldMask:
		return w.writeFieldMask(m.fields[0].values(b, &slots[0]))
	}
	w.put("{")
	err := w.writeMembers(m, b, slots)
	w.put("}")
	return err
}

func (w *jsonWriter) writeMembers(m *jsonMessage, b []byte, slots []slot) error {
	for _, f := range m.fields {
		if s := &slots[f.slot]; s.count > 0 || f.hasDefault {
			w.separate()
			w.put(f.key)
			if err := w.writeField(f, b, s); err != nil {
				return err
			}
		}
	}
	return nil
}

// writeAny writes the content of an Any by its type. If the type is unknown, or the content does not decode, it writes the bytes instead.
func (w *jsonWriter) writeAny(url, content []byte) (err error) {
	if len(url)+len(content) == 0 {
		w.put("{}")
		return nil
	}
	w.put(`{"@type":`)
	if err := w.writeString(url); err != nil {
		return err
	}
	start, desc := len(w.out), w.files.find(protoreflect.FullName(url[bytes.LastIndexByte(url, '/')+1:]))
	if desc != nil && w.message(desc).known == ordinary {
		err = w.within(w.message(desc), content, (*jsonWriter).writeMembers)
	} else if desc != nil {
		w.put(`,"value":`)
		err = w.within(w.message(desc), content, (*jsonWriter).writeMessage)
	}
	if errors.Is(err, errTooLarge) {
		return err
	}
	if (desc == nil || err != nil) && w.emit {
		w.out = appendBase64(append(w.out[:start], `,"value":`...), content)
	}
	w.put("}")
	return nil
}

// writeFieldMask writes the paths in camel case, separated by commas.
func (w *jsonWriter) writeFieldMask(paths values) error {
	var text []byte
	for first := true; paths.next(); first = false {
		if !first {
			text = append(text, ',')
		}
		for i, c := range paths.data {
			if i > 0 && paths.data[i-1] == '_' && 'a' <= c && c <= 'z' {
				text[len(text)-1] = c - 'a' + 'A'
			} else {
				text = append(text, c)
			}
		}
	}
	return w.writeString(text)
}

// The ranges that the definitions of Timestamp and Duration allow, in seconds.
const minTimestamp, maxTimestamp, maxDuration = -62135596800, 253402300799, 315576000000

func (w *jsonWriter) writeTime(known wellKnown, b []byte) error {
	seconds, nanos, _ := readTime(b) // the scan has validated it
	switch {
	case known == knownTimestamp && (seconds < minTimestamp || seconds > maxTimestamp || nanos < 0 || nanos > maxNanos):
		return record.TimestampRangeError(strconv.FormatInt(seconds, 10) + " seconds")
	case known == knownDuration && (seconds < -maxDuration || seconds > maxDuration || max(nanos, -nanos) > maxNanos || seconds > 0 && nanos < 0 || seconds < 0 && nanos > 0):
		return record.IntervalRangeError(strconv.FormatInt(seconds, 10) + " seconds")
	case !w.emit:
	case known == knownTimestamp:
		w.out = time.Unix(seconds, 0).UTC().AppendFormat(append(w.out, '"'), "2006-01-02T15:04:05")
		w.out = append(appendFraction(w.out, nanos), `Z"`...)
	default:
		if w.put(`"`); seconds < 0 || nanos < 0 {
			w.put("-")
		}
		w.out = append(appendFraction(strconv.AppendInt(w.out, max(seconds, -seconds), 10), max(nanos, -nanos)), `s"`...)
	}
	return nil
}

// appendFraction appends the fraction of a second with 0, 3, 6 or 9 digits.
func appendFraction(dst []byte, nanos int64) []byte {
	if nanos == 0 {
		return dst
	}
	start := len(dst)
	dst = strconv.AppendInt(dst, 1e9+nanos, 10)
	dst[start] = '.'
	for bytes.HasSuffix(dst, []byte("000")) {
		dst = dst[:len(dst)-3]
	}
	return dst
}
