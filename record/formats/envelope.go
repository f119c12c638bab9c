package formats

import (
	"bytes"
	"encoding/binary"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/jsonscan"
)

// Envelope takes a record out of what serializers of Kafka's world put around it:
//
//   - Confluent's, with a schema registry: a byte 0, the schema's number in four bytes, and the record. JSON cannot begin so. Avro and protobuf
//     records keep that prefix, because it determines how they are decoded; only the protobuf records of 0.5.0 lose it.
//   - Kafka Connect's JsonConverter: {"schema": {...}, "payload": record}. A stream that has a column of one of these names gets them as they are.
//
// It isn't for concurrent use.
type Envelope struct {
	format string
	legacy bool // protobuf without Reading.protobuf_defaults
	whole  bool // the stream has a column for what is in a converter's
	json   jsonscan.Reader
}

// NewEnvelope returns the Envelope for a stream's records.
func NewEnvelope(s *streamv1.Stream) *Envelope {
	return &Envelope{format: s.Format, legacy: s.Format == Protobuf && !s.Reading.GetProtobufDefaults(), whole: slices.ContainsFunc(s.Columns, func(c *millracev1.Column) bool { return c.Name == "schema" || c.Name == "payload" })}
}

const schemaHeadBytes = 5 // of Confluent's serializers: 0 and the schema's number

// Open returns the record in value, nil for none, and value itself where nothing is around it. An error, fault.Invalid, says that the record is of
// another format.
func (e *Envelope) Open(value []byte) ([]byte, error) {
	// Most records are objects whose first member is not called "schema", which is an envelope in no format.
	if len(value) == 0 || len(value) > 3 && value[0] == '{' && value[1] == '"' && (value[2] != 's' || value[3] != 'c') {
		return value, nil
	}
	numbered := value[0] == 0 && len(value) > schemaHeadBytes
	switch {
	case e.legacy && numbered:
		return afterIndexes(value[schemaHeadBytes:])
	case e.format == "json" && numbered:
		if rest := bytes.TrimLeft(value[schemaHeadBytes:], " \t\r\n"); len(rest) > 0 && rest[0] == '{' {
			return rest, nil
		}
		return nil, fault.SQL(fault.Invalid, "22P02", "the record is not JSON: it is Avro or protobuf, written with schema %d of a schema registry; use format = "+
			"'protobuf' or format = 'avro', or a source whose registry has a schema that matches the record", binary.BigEndian.Uint32(value[1:]))
	case e.format == "json" && string(value) == "null": // as Connect writes deletions without schemas
		return nil, nil
	case e.format == "json" && !e.whole:
		return e.payload(value), nil
	}
	return value, nil
}

// afterIndexes passes over the place of a message's type in its schema: a number of indexes, and these.
func afterIndexes(b []byte) ([]byte, error) {
	count, n := protowire.ConsumeVarint(b)
	for left := protowire.DecodeZigZag(count); n >= 0; left-- {
		if b = b[n:]; left <= 0 {
			return b, nil
		}
		_, n = protowire.ConsumeVarint(b)
	}
	return nil, fault.SQL(fault.Invalid, "22P03", "the record is truncated within its schema registry header")
}

// payload returns the payload of an object that has a schema and a payload, and nothing else.
func (e *Envelope) payload(value []byte) []byte {
	if rest := bytes.TrimLeft(value, "{ \t\r\n"); !bytes.HasPrefix(rest, []byte(`"schema"`)) {
		return value // as most are, which costs them little
	}
	e.json.Reset(value)
	dec := e.json.Decoder
	if t, err := dec.ReadToken(); err != nil || t.Kind() != '{' {
		return value
	}
	var payload []byte
	for _, name := range []string{`"schema"`, `"payload"`} {
		if got, err := dec.ReadValue(); err != nil || string(got) != name {
			return value
		}
		v, err := dec.ReadValue()
		if err != nil || name == `"schema"` && v[0] != '{' && v[0] != 'n' {
			return value
		}
		payload = v
	}
	if t, err := dec.ReadToken(); err != nil || t.Kind() != '}' || e.json.End() != nil {
		return value
	}
	if payload[0] == 'n' {
		return nil
	}
	return payload
}
