package formats

import (
	"bytes"
	"math"
	"slices"
	"strconv"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/millrace/millrace/internal/excerpt"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
)

// Encoder writes rows as records of one stream. It is not for concurrent use.
type Encoder struct {
	// Tick is one that the records will be stamped no lower than: event times too far ahead of it are refused. 0: they aren't.
	Tick ids.Tick

	ahead  ahead
	cols   []declared
	reads  *record.Reading // how the records are read
	names  [][]byte        // JSON: each column's name as a JSON string
	layout *rowLayout      // nil: EncodeRow writes no binary rows
	fields []protoColumn
	pb     *protobufMessage
	avro   *avroEncoder
	format string
	text   []byte
	event  int   // the column of the stream's WATERMARK, whose times must be possible; -1: there is none
	width  int   // of the rows
	stored []int // the columns of the rows that records contain; nil: all
}

// NewEncoder returns an encoder for s. An invalid definition is fault.Invalid.
func NewEncoder(s *millracev1.Stream) (*Encoder, error) {
	cols, err := declaredColumns(s)
	if err != nil {
		return nil, err
	}
	e := &Encoder{cols: cols, format: s.Format, ahead: aheadOf(s)}
	if e.reads, err = record.ReadingOf(s); err != nil {
		return nil, err
	}
	e.event = slices.IndexFunc(cols, func(c declared) bool { return c.Name == s.WatermarkColumn })
	if e.width = len(cols); e.event >= 0 && ComputedColumn(s) == e.event {
		for i := range cols {
			if i != e.event {
				e.stored = append(e.stored, i)
			}
		}
		cols = slices.Delete(cols, e.event, e.event+1)
		e.cols = cols
	}
	switch s.Format {
	case JSON:
		for _, c := range cols {
			e.names = append(e.names, record.AppendJSONString(nil, []byte(c.Name)))
		}
		if len(s.PrimaryKey) > 0 && e.stored == nil {
			e.layout = newRowLayout(cols)
		}
	case CSV:
	case Avro:
		if e.avro, err = newAvroEncoder(s, cols); err != nil {
			return nil, err
		}
	case Protobuf:
		if e.pb, err = newProtobufMessage(s); err != nil {
			return nil, err
		}
		for _, c := range cols {
			col, err := e.pb.column(s, c)
			if err != nil {
				return nil, err
			}
			e.fields = append(e.fields, col)
		}
	case Raw:
		if err := checkRaw(s, cols); err != nil {
			return nil, err
		}
	default:
		return nil, unknownFormat(s)
	}
	return e, nil
}

// Encode appends row i of d, whose columns are all the declared ones in order, as the value of a record. What the
// format can't hold, such as NULL in a protobuf field without presence, is fault.Invalid.
func (e *Encoder) Encode(dst []byte, d *record.Delta, i int) ([]byte, error) {
	if err := e.check(d, i); err != nil {
		return dst, err
	}
	if e.stored != nil {
		d = d.Only(e.stored)
	}
	switch e.format {
	case JSON:
		return e.json(dst, d, i), nil
	case CSV:
		return e.csv(dst, d, i), nil
	case Avro:
		return e.avro.encode(dst, d, i)
	case Raw:
		if d.Cols[0].Null(i) {
			return dst, record.ColumnError(e.cols[0].Name, fault.SQL(fault.Invalid, "23502", "NULL cannot be stored: SQL cannot write a record without a value in format raw"))
		}
		return append(dst, d.Cols[0].At(i)...), nil
	}
	return e.protobuf(dst, d, i)
}

// check rejects a row that the stream's records cannot have in any format.
func (e *Encoder) check(d *record.Delta, i int) error {
	if len(d.Cols) != e.width {
		return fault.New(fault.Internal, "the row has %d columns, but the stream has %d", len(d.Cols), e.width)
	}
	if e.event >= 0 && !d.Cols[e.event].Null(i) {
		if err := e.ahead.check(d.Cols[e.event].Ints[i], e.Tick); err != nil {
			return err
		}
	}
	if e.reads.AllowsExtendedValues() {
		return nil
	}
	if e.stored != nil {
		d = d.Only(e.stored)
	}
	for k := range d.Cols {
		if c := &d.Cols[k]; c.Type.Varlen() && !c.Null(i) && record.IsLater(c.Type, c.At(i)) {
			return fault.SQL(fault.Unsupported, "0A000", "column %s: %v", excerpt.Quote(e.cols[k].Name), record.ExtendedValueError(c.Type))
		}
	}
	return nil
}

func (e *Encoder) json(dst []byte, d *record.Delta, i int) []byte {
	dst = append(dst, '{')
	for k := range d.Cols {
		if k > 0 {
			dst = append(dst, ',')
		}
		dst = e.jsonValue(append(append(dst, e.names[k]...), ':'), &d.Cols[k], k, i)
	}
	return append(dst, '}')
}

// jsonValue appends value i of c, which is column k.
func (e *Encoder) jsonValue(dst []byte, c *record.Column, k, i int) []byte {
	switch {
	case !c.Null(i) && needsText(c, i):
		e.text = record.AppendText(e.text[:0], c, i)
		return record.AppendJSONString(dst, e.text)
	case c.Type.Elem() == record.Row:
		return e.cols[k].Field.AppendJSON(dst, c.Value(i))
	}
	return record.AppendJSON(dst, c, i)
}

// needsText reports whether value i, which is not NULL, must be written as a string with its text, because its JSON would not decode to it.
func needsText(c *record.Column, i int) bool {
	return !inRFC3339(c, i) || c.Type == record.ArrayOf(record.JSONB) && record.IsLater(c.Type, c.At(i))
}

// AppendExactJSON appends value i of a column, which is not NULL, so that a JSON record decodes to the same value. Unlike an Encoder, it also keeps
// the JSON document null.
func AppendExactJSON(dst []byte, f record.Field, c *record.Column, i int) []byte {
	switch v := c.Value(i); {
	case c.Type == record.JSONB && string(v.Bytes) == "null":
		return append(dst, record.JSONNull...)
	case needsText(c, i) || c.Type != record.JSONB && hasAmbiguousJSON(v):
		return record.AppendJSONString(dst, record.AppendText(nil, c, i))
	default:
		return f.AppendJSON(dst, v)
	}
}

// hasAmbiguousJSON reports whether a value contains the JSON document null, or a JSONB array of several dimensions.
func hasAmbiguousJSON(v record.Value) bool {
	switch {
	case v.Null:
	case v.Type == record.JSONB:
		return string(v.Bytes) == "null"
	case v.Type == record.Row:
		for _, field := range record.FieldsOf(v.Bytes) {
			if hasAmbiguousJSON(field) {
				return true
			}
		}
	case v.Type == record.ArrayOf(record.JSONB) && record.IsLater(v.Type, v.Bytes):
		return true
	case v.Type == record.ArrayOf(record.JSONB) || v.Type == record.ArrayOf(record.Row):
		elems := record.ElementsOf(v.Type, v.Bytes)
		for k := range elems.N {
			if hasAmbiguousJSON(elems.Value(k)) {
				return true
			}
		}
	}
	return false
}

// inRFC3339 tells whether value i, if it has times at all, has them in the years 1 to 9999.
func inRFC3339(c *record.Column, i int) bool {
	switch c.Type {
	case record.TimestampTZ, record.Timestamp:
		return c.Ints[i] >= -62135596800*record.MicrosPerSecond && c.Ints[i] < 253402300800*record.MicrosPerSecond
	case record.ArrayOf(record.TimestampTZ), record.ArrayOf(record.Timestamp), record.ArrayOf(record.Row):
		elems := record.ElementsOf(c.Type, c.At(i))
		for k := range elems.N {
			if !elems.Null(k) && !inRFC3339(&elems, k) {
				return false
			}
		}
	case record.Row:
		for _, f := range record.FieldsOf(c.At(i)) {
			one := record.NewColumn(f.Type, 1)
			if one.AppendValue(f); !f.Null && !inRFC3339(&one, 0) {
				return false
			}
		}
	}
	return true
}

func (e *Encoder) csv(dst []byte, d *record.Delta, i int) []byte {
	for k := range d.Cols {
		if k > 0 {
			dst = append(dst, ',')
		}
		c := &d.Cols[k]
		if c.Null(i) {
			continue
		}
		e.text = record.AppendText(e.text[:0], c, i)
		dst = AppendCSVField(dst, e.text)
	}
	return dst
}

// AppendCSVField appends a field that isn't NULL, in quotes if it needs them: an empty one does, as an empty field
// without quotes is NULL.
func AppendCSVField(dst, field []byte) []byte {
	plain := len(field) > 0
	for _, c := range field {
		if c == ',' || c == '"' || c == '\n' || c == '\r' {
			plain = false
		}
	}
	if plain {
		return append(dst, field...)
	}
	dst = append(dst, '"')
	for _, c := range field {
		if c == '"' {
			dst = append(dst, '"')
		}
		dst = append(dst, c)
	}
	return append(dst, '"')
}

func (e *Encoder) protobuf(dst []byte, d *record.Delta, i int) ([]byte, error) {
	start := len(dst)
	for k := range d.Cols {
		v, f := d.Cols[k].Value(i), &e.fields[k]
		var err error
		switch {
		case v.Null && f.zero.Null:
		case v.Null:
			err = fault.SQL(fault.Invalid, "23502", "NULL cannot be stored: the protobuf field does not track presence; declare it optional in the message")
		case f.kind == protoJSON:
			dst, err = e.protoJSON(dst, f, v)
		case f.kind == protoTime:
			dst, err = appendProtoTime(dst, f, v)
		default:
			dst, err = e.protoScalar(dst, f, v)
		}
		if err != nil {
			return dst[:start], record.ColumnError(e.cols[k].Name, err)
		}
	}
	return dst, nil
}

func appendProtoTime(dst []byte, f *protoColumn, v record.Value) ([]byte, error) {
	micros := v.Int
	if v.Type == record.IntervalT {
		// A Duration has no months and days: they are counted as when intervals are compared.
		var ok bool
		if micros, ok = v.Interval.TotalMicros(); !ok {
			return dst, record.IntervalRangeError(string(record.AppendTextValue(nil, v)))
		}
	}
	if v.Type == record.TimestampTZ && record.IsInfinite(micros) {
		return dst, fault.SQL(fault.Invalid, "22008", "a %s cannot be infinite", timestampFullName)
	}
	seconds := micros / record.MicrosPerSecond
	if v.Type == record.TimestampTZ && micros%record.MicrosPerSecond < 0 { // nanos are never negative
		seconds--
	}
	var body [32]byte
	b := protowire.AppendTag(body[:0], 1, protowire.VarintType)
	b = protowire.AppendVarint(b, uint64(seconds))
	b = protowire.AppendTag(b, 2, protowire.VarintType)
	b = protowire.AppendVarint(b, uint64((micros-seconds*record.MicrosPerSecond)*record.NanosPerMicro))
	dst = protowire.AppendTag(dst, f.field.Number(), protowire.BytesType)
	return protowire.AppendBytes(dst, b), nil
}

func (e *Encoder) protoJSON(dst []byte, f *protoColumn, v record.Value) ([]byte, error) {
	e.text = record.AppendJSONString(append(e.text[:0], '{'), []byte(f.field.TextName()))
	e.text = append(append(append(e.text, ':'), v.Bytes...), '}')
	m := dynamicpb.NewMessage(e.pb.desc)
	opt := protojson.UnmarshalOptions{AllowPartial: true, Resolver: e.pb.types}
	if err := opt.Unmarshal(e.text, m); err != nil {
		return dst, fault.Wrap(fault.Invalid, err, "the JSON value does not match the field's type")
	}
	out, err := proto.MarshalOptions{AllowPartial: true, Deterministic: true}.MarshalAppend(dst, m)
	if err != nil {
		return dst, fault.Wrap(fault.Invalid, err, "the JSON value does not match the field's type")
	}
	return out, nil
}

func (e *Encoder) protoScalar(dst []byte, f *protoColumn, v record.Value) ([]byte, error) {
	num := f.field.Number()
	kind := f.field.Kind()
	switch kind {
	case protoreflect.StringKind:
		dst = protowire.AppendTag(dst, num, protowire.BytesType)
		e.text = record.AppendTextValue(e.text[:0], v)
		return protowire.AppendBytes(dst, e.text), nil
	case protoreflect.BytesKind:
		return protowire.AppendBytes(protowire.AppendTag(dst, num, protowire.BytesType), v.Bytes), nil
	case protoreflect.DoubleKind:
		return protowire.AppendFixed64(protowire.AppendTag(dst, num, protowire.Fixed64Type), math.Float64bits(v.Float)), nil
	case protoreflect.FloatKind:
		return protowire.AppendFixed32(protowire.AppendTag(dst, num, protowire.Fixed32Type), math.Float32bits(float32(v.Float))), nil
	}
	if v.Type == record.TimestampTZ && e.reads != nil {
		n, ok := e.reads.ToEpoch(v.Int)
		if !ok {
			return dst, fault.SQL(fault.Invalid, "22008", "the time %s cannot be stored exactly in the numeric field; set a finer time_unit",
				excerpt.Quote(string(record.AppendTextValue(nil, v))))
		}
		v.Int = n
	}
	bits, err := protoInteger(f.field, v)
	if err != nil {
		return dst, err
	}
	dst = protowire.AppendTag(dst, num, f.wire)
	switch f.wire {
	case protowire.Fixed32Type:
		return protowire.AppendFixed32(dst, uint32(bits)), nil
	case protowire.Fixed64Type:
		return protowire.AppendFixed64(dst, bits), nil
	}
	return protowire.AppendVarint(dst, bits), nil
}

// protoInteger returns the bits of v on the wire of an integer, boolean or enum field, if it is in the field's range.
func protoInteger(fd protoreflect.FieldDescriptor, v record.Value) (uint64, error) {
	kind := fd.Kind()
	unsigned64 := kind == protoreflect.Uint64Kind || kind == protoreflect.Fixed64Kind
	n := v.Int
	switch {
	case v.Type == record.Text: // an enum's name
		e := fd.Enum().Values().ByName(protoreflect.Name(v.Bytes))
		if e != nil {
			return uint64(int64(e.Number())), nil
		}
		parsed, err := record.ParseText(record.BigInt, string(v.Bytes))
		if err != nil || parsed.Int < math.MinInt32 || parsed.Int > math.MaxInt32 {
			return 0, fault.SQL(fault.Invalid, "22P02", "the enum %s has no value %s", fd.Enum().FullName(), excerpt.Quote(string(v.Bytes)))
		}
		n = parsed.Int
	case v.Type == record.Numeric:
		whole, fraction, _ := bytes.Cut(v.Bytes, []byte(".")) // NaN and the infinities fail to parse below
		if len(bytes.TrimRight(fraction, "0")) > 0 {
			return 0, rangeOfField(fd, string(v.Bytes))
		}
		if unsigned64 {
			u, err := strconv.ParseUint(string(whole), 10, 64)
			if err != nil {
				return 0, rangeOfField(fd, string(v.Bytes))
			}
			return u, nil
		}
		parsed, err := strconv.ParseInt(string(whole), 10, 64)
		if err != nil {
			return 0, rangeOfField(fd, string(v.Bytes))
		}
		n = parsed
	}
	return integerBits(fd, n)
}

// integerBits returns n's bits on the wire, if the field's kind can hold it.
func integerBits(fd protoreflect.FieldDescriptor, n int64) (uint64, error) {
	least, most := int64(math.MinInt64), int64(math.MaxInt64)
	switch fd.Kind() {
	case protoreflect.Int32Kind, protoreflect.Sint32Kind, protoreflect.Sfixed32Kind, protoreflect.EnumKind:
		least, most = math.MinInt32, math.MaxInt32
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		least, most = 0, math.MaxUint32
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		least = 0
	}
	if n < least || n > most {
		return 0, rangeOfField(fd, string(record.AppendTextValue(nil, record.Value{Type: record.BigInt, Int: n})))
	}
	switch fd.Kind() {
	case protoreflect.Sint32Kind, protoreflect.Sint64Kind:
		return protowire.EncodeZigZag(n), nil
	}
	return uint64(n), nil
}

func rangeOfField(fd protoreflect.FieldDescriptor, s string) error {
	return fault.SQL(fault.Invalid, "22003", "%s is out of range for the field's type %s", excerpt.Quote(s), fd.Kind())
}
