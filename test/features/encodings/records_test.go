package encodings

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// avroValue is the type of an Avro field and a value of it.
type avroValue struct {
	schema string
	data   []byte
}

func avroLong(n int64) []byte      { return binary.AppendVarint(nil, n) }
func avroBytes(s string) []byte    { return append(avroLong(int64(len(s))), s...) }
func littleEndian(data any) []byte { return must(binary.Append(nil, binary.LittleEndian, data)) }

func logical(base, name string) string {
	return fmt.Sprintf(`{"type": %q, "logicalType": %q}`, base, name)
}

func decimalOf(scale int) string {
	return fmt.Sprintf(`{"type": "bytes", "logicalType": "decimal", "precision": 12, "scale": %d}`, scale)
}

// avroOf returns a value in Avro's own types for its column, and as a string if Avro has none.
func avroOf(v value) []avroValue {
	one := func(schema string, data ...[]byte) []avroValue { return []avroValue{{schema, slices.Concat(data...)}} }
	switch v.declaration {
	case "REAL":
		return append(one(`"float"`, littleEndian(float32(parsed[float64](v)))), one(`"double"`, littleEndian(parsed[float64](v)))...)
	case "REAL[]":
		return one(`{"type": "array", "items": "float"}`, avroLong(2), littleEndian([]float32{19.99, 0.1}), avroLong(0))
	case "DOUBLE PRECISION":
		return one(`"double"`, littleEndian(parsed[float64](v)))
	case "SMALLINT", "INTEGER":
		return one(`"int"`, avroLong(parsed[int64](v)))
	case "BIGINT":
		return one(`"long"`, avroLong(parsed[int64](v)))
	case "NUMERIC":
		return one(decimalOf(4), avroBytes(string(binary.BigEndian.AppendUint32(nil, 12300_4500))))
	case "NUMERIC(6, 2)":
		return one(decimalOf(3), avroBytes(string(binary.BigEndian.AppendUint16(nil, 1_005))))
	case "BOOLEAN":
		return one(`"boolean"`, []byte{1})
	case "BYTEA":
		return one(`"bytes"`, avroBytes("\x00\xff"))
	case "UUID":
		return append(one(logical("string", "uuid"), avroBytes(v.text)),
			one(`{"type": "fixed", "name": "ID", "size": 16, "logicalType": "uuid"}`, must(hex.DecodeString(strings.ReplaceAll(v.text, "-", ""))))...)
	case "DATE":
		return one(logical("int", "date"), avroLong(-1))
	case "TIME(1)":
		return append(one(logical("int", "time-millis"), avroLong(36_000_250)), one(logical("long", "time-micros"), avroLong(36_000_250_000))...)
	case "TIMESTAMP(0)":
		return one(logical("long", "local-timestamp-millis"), avroLong(time.Date(2026, 3, 1, 10, 0, 0, 6e8, time.UTC).UnixMilli()))
	case "TIMESTAMPTZ":
		at := parsed[time.Time](v)
		return append(one(logical("long", "timestamp-micros"), avroLong(at.UnixMicro())), one(logical("long", "timestamp-nanos"), avroLong(at.UnixNano()))...)
	case "INTERVAL":
		return one(`{"type": "fixed", "name": "Span", "size": 12, "logicalType": "duration"}`, littleEndian([]uint32{1, 2, 25 * 3_600_000}))
	case "JSONB":
		return one(`{"type": "record", "name": "Document", "fields": [{"name": "b", "type": "int"}, {"name": "a", "type": {"type": "array", "items": "boolean"}}]}`,
			avroLong(1), avroLong(1), []byte{1}, avroLong(0))
	case "TEXT[]":
		return one(`{"type": "array", "items": ["null", "string"]}`, avroLong(2), avroLong(1), avroBytes("a b"), avroLong(0), avroLong(0))
	}
	if strings.HasPrefix(v.declaration, "STRUCT") {
		return one(`{"type": "record", "name": "Row", "fields": [{"name": "r", "type": "float"}, {"name": "n", "type": "double"}, {"name": "s", "type": "string"}]}`,
			littleEndian(float32(19.99)), littleEndian(1.005), avroBytes("a b"))
	}
	return one(`"string"`, avroBytes(v.text))
}

// protobufValue is the type of a protobuf field, and a value of it without the tag.
type protobufValue struct {
	kind    descriptorpb.FieldDescriptorProto_Type
	wire    protowire.Type
	data    []byte
	message *string
}

// protobufOf is like avroOf, for the types that are neither arrays nor rows.
func protobufOf(v value) []protobufValue {
	text := protobufValue{kind: descriptorpb.FieldDescriptorProto_TYPE_STRING, wire: protowire.BytesType, data: protowire.AppendString(nil, v.text)}
	double := func() protobufValue {
		return protobufValue{kind: descriptorpb.FieldDescriptorProto_TYPE_DOUBLE, wire: protowire.Fixed64Type, data: littleEndian(parsed[float64](v))}
	}
	switch v.declaration {
	case "REAL":
		bits := math.Float32bits(float32(parsed[float64](v)))
		return []protobufValue{double(), {kind: descriptorpb.FieldDescriptorProto_TYPE_FLOAT, wire: protowire.Fixed32Type, data: littleEndian(bits)}}
	case "DOUBLE PRECISION":
		return []protobufValue{double()}
	case "SMALLINT", "INTEGER":
		return []protobufValue{{kind: descriptorpb.FieldDescriptorProto_TYPE_SINT32, data: protowire.AppendVarint(nil, protowire.EncodeZigZag(parsed[int64](v)))}}
	case "BIGINT":
		return []protobufValue{{kind: descriptorpb.FieldDescriptorProto_TYPE_INT64, data: protowire.AppendVarint(nil, parsed[uint64](v))}}
	case "BOOLEAN":
		return []protobufValue{{kind: descriptorpb.FieldDescriptorProto_TYPE_BOOL, data: []byte{1}}}
	case "BYTEA":
		return []protobufValue{{kind: descriptorpb.FieldDescriptorProto_TYPE_BYTES, wire: protowire.BytesType, data: protowire.AppendString(nil, "\x00\xff")}}
	case "TIMESTAMPTZ":
		data := protowire.AppendBytes(nil, must(proto.Marshal(timestamppb.New(parsed[time.Time](v)))))
		return []protobufValue{text, {descriptorpb.FieldDescriptorProto_TYPE_MESSAGE, protowire.BytesType, data, new(".google.protobuf.Timestamp")}}
	}
	if strings.HasSuffix(v.declaration, "[]") || strings.HasPrefix(v.declaration, "STRUCT") {
		return nil
	}
	return []protobufValue{text}
}

func parsed[T any](v value) (out T) {
	if err := json.Unmarshal([]byte(v.json), &out); err != nil {
		panic(err)
	}
	return out
}

// avroStream creates a stream with the column v, and appends a value to it.
func (s sender) avroStream(name, declaration string, v avroValue) {
	s.t.Helper()
	s.SQL("CREATE STREAM %s (v %s) WITH (format = 'avro', partitions = 1)", name, declaration)
	var schema struct{ ID uint32 }
	registered := s.post("/subjects/"+name+"-value/versions", map[string]any{"schema": `{"type": "record", "name": "Value", "fields": [{"name": "v", "type": ` + v.schema + `}]}`})
	if err := json.Unmarshal(registered, &schema); err != nil {
		s.t.Fatal(err)
	}
	s.produce(name, append(binary.BigEndian.AppendUint32([]byte{0}, schema.ID), v.data...))
}

// protobufStream is like avroStream.
func (s sender) protobufStream(name, declaration string, v protobufValue) {
	s.t.Helper()
	field := &descriptorpb.FieldDescriptorProto{
		Name: new("v"), Number: new(int32(1)), Type: v.kind.Enum(), TypeName: v.message, Label: descriptorpb.FieldDescriptorProto_LABEL_OPTIONAL.Enum(),
	}
	descriptor := must(proto.Marshal(&descriptorpb.FileDescriptorSet{File: []*descriptorpb.FileDescriptorProto{protodesc.ToFileDescriptorProto(timestamppb.File_google_protobuf_timestamp_proto), {
		Name: new("value.proto"), Dependency: []string{"google/protobuf/timestamp.proto"},
		MessageType: []*descriptorpb.DescriptorProto{{Name: new("Value"), Field: []*descriptorpb.FieldDescriptorProto{field}}},
	}}}))
	s.SQL("CREATE STREAM %s (v %s) WITH (format = 'protobuf', message = 'Value', descriptor = '%s', partitions = 1)", name, declaration, base64.StdEncoding.EncodeToString(descriptor))
	s.produce(name, append(protowire.AppendTag(nil, 1, v.wire), v.data...))
}

// compareRecords sends a value as Avro and as protobuf, and compares each result with the literal that a table has stored.
func (s sender) compareRecords(table string, v value) {
	s.t.Helper()
	compare := func(stream, encoding string) {
		s.t.Helper()
		s.Await("SELECT (SELECT count(*) FROM "+stream+") + (SELECT count(*) FROM dead_letters('"+stream+"'))", "[[1]]")
		groups := s.SQL("SELECT v, count(*) FROM (SELECT v FROM %s WHERE way = 'literal' UNION ALL SELECT v FROM %s) AS x GROUP BY v, v::text", table, stream)
		if len(groups) != 1 || groups[0][1] != "2" {
			s.t.Errorf("%s %s and its %s are stored as %v; dead letters: %v", v.declaration, v.text, encoding, groups, s.SQL("SELECT * FROM dead_letters('%s')", stream))
		}
	}
	for i, encoded := range avroOf(v) {
		stream := fmt.Sprint(table, "_avro", i)
		s.avroStream(stream, v.declaration, encoded)
		compare(stream, "Avro "+encoded.schema)
	}
	for i, encoded := range protobufOf(v) {
		stream := fmt.Sprint(table, "_protobuf", i)
		s.protobufStream(stream, v.declaration, encoded)
		compare(stream, "protobuf "+encoded.kind.String())
	}
}
