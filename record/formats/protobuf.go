package formats

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/protobuf"
)

// maxProtobufWriters bounds the decoders that one protobufFormat keeps for the prefixes that it has seen.
const maxProtobufWriters = 64

// protobufFormat reads records that are one protobuf message. A message may follow the prefix of a serializer for a schema registry, which names its
// schema and its type. No message begins with the prefix's zero byte.
type protobufFormat struct {
	message *protobuf.Message
	columns []protobuf.Column
	reading *record.Reading
	plain   *protobuf.Decoder
	legacy  bool           // the Envelope has removed the prefix, if it counts
	pins    *pinnedSchemas // nil if the prefixes are those of another registry
	writers map[string]*protobufWriter
	last    *protobufWriter
}

// protobufWriter decodes the records with one prefix.
type protobufWriter struct {
	prefix  []byte
	pinned  *millracev1.AvroSchema
	decoder *protobuf.Decoder
	err     error // why they are dead letters
}

// MessageOf returns the message type of a stream with the format protobuf.
func MessageOf(s *streamv1.Stream) (*protobuf.Message, error) {
	if s.Message == "" || len(s.DescriptorSet) == 0 {
		return nil, fault.New(fault.Invalid, "stream %q: format protobuf needs a descriptor set and the full name of a message in it", s.Name)
	}
	return protobuf.Load(s.DescriptorSet, s.Message)
}

func newProtobufFormat(s *streamv1.Stream, cols []declared, r *record.Reading) (_ recordFormat, err error) {
	f := &protobufFormat{reading: r, legacy: !s.Reading.GetProtobufDefaults(), pins: pinsOf(s), writers: map[string]*protobufWriter{}}
	if f.message, err = MessageOf(s); err != nil {
		return nil, err
	}
	for i, c := range cols {
		if c.need != needNothing {
			f.columns = append(f.columns, protobuf.Column{Field: c.Field, At: i, Wanted: c.need == needValue})
		}
	}
	if f.legacy {
		f.plain, err = protobuf.NewLegacyDecoder(f.columns, f.message, r)
	} else {
		f.plain, err = protobuf.NewDecoder(f.columns, f.message, f.message, r)
	}
	return f, err
}

func (f *protobufFormat) read(value []byte, out []record.Value) error {
	d, message, err := f.open(value)
	if err != nil {
		return err
	}
	return d.Decode(message, out)
}

// open returns the message in a record, and its decoder.
func (f *protobufFormat) open(value []byte) (_ *protobuf.Decoder, message []byte, err error) {
	if len(value) == 0 || value[0] != 0 || f.legacy {
		return f.plain, value, nil
	}
	w := f.last
	if w == nil || !bytes.HasPrefix(value, w.prefix) {
		if w, err = f.writer(value); err != nil {
			return nil, nil, err
		}
	}
	if w.pinned != nil && !f.pins.inForce(w.pinned) {
		return nil, nil, f.pins.unknown(w.pinned.Id)
	}
	return w.decoder, value[len(w.prefix):], w.err
}

// writer returns the decoder for the prefix of a record.
func (f *protobufFormat) writer(value []byte) (*protobufWriter, error) {
	id, path, size := parseProtobufPrefix(value)
	if size < 0 {
		return nil, fault.SQL(fault.Invalid, "22P03", "the record begins with a zero byte, but not with the prefix of a serializer for a schema registry")
	}
	w := f.writers[string(value[:size])]
	if w == nil {
		w = &protobufWriter{prefix: slices.Clone(value[:size])}
		if f.pins != nil {
			// A client lacks the newest schemas. It finds the key of a record that it is about to append by the stream's own message.
			if w.pinned = PinnedAvro(f.pins.current, id); w.pinned == nil && f.pins.tick != 0 {
				return nil, f.pins.unknown(id)
			}
		}
		if len(f.writers) >= maxProtobufWriters {
			clear(f.writers)
		}
		if w.decoder, w.err = f.decoderFor(w.pinned, path); w.pinned == nil && f.pins != nil {
			return w, nil // it may be pinned later
		}
		f.writers[string(w.prefix)] = w
	}
	f.last = w
	return w, nil
}

// decoderFor returns the decoder for the message at a path in a schema. Without a schema, the path refers to the file of the stream's message.
func (f *protobufFormat) decoderFor(schema *millracev1.AvroSchema, path []int) (_ *protobuf.Decoder, err error) {
	files := f.message.Files()
	if schema != nil {
		if len(schema.DescriptorSet) == 0 {
			return nil, fault.SQL(fault.Invalid, "22P03", "schema %d is not a protobuf schema", schema.Id)
		}
		if files, err = protobuf.Parse(schema.DescriptorSet); err != nil {
			return nil, err
		}
	}
	named := files.At(path)
	at := slices.IndexFunc(named, func(m *protobuf.Message) bool { return m.Name() == f.message.Name() })
	switch {
	case len(named) == 0:
		return nil, fault.SQL(fault.Invalid, "22P03", "the record's prefix names the message at position %v of its .proto file, which is not %s", path, f.message.Name())
	case at < 0:
		return nil, fault.SQL(fault.Invalid, "22P03", "the record is a message of type %s, not %s", named[0].Name(), f.message.Name())
	case schema == nil:
		return f.plain, nil
	}
	d, err := protobuf.NewDecoder(f.columns, f.message, named[at], f.reading)
	if err != nil {
		return nil, fault.Wrap(fault.Invalid, err, "the record is written with schema %d", schema.Id)
	}
	return d, nil
}

// parseProtobufPrefix reads a schema ID and the path of a message within that schema. size is negative if the prefix is malformed.
func parseProtobufPrefix(value []byte) (id uint32, path []int, size int) {
	const maxPath = 32
	id, ok := AvroID(value)
	if !ok {
		return 0, nil, -1
	}
	// The path is a list of zigzag varints, after their number. An empty list stands for the first message.
	size = avroHeadBytes
	for len(path) == 0 || len(path) <= path[0] {
		v, n := protowire.ConsumeVarint(value[size:])
		if n < 0 || v&1 != 0 || len(path) > maxPath {
			return 0, nil, -1
		}
		path, size = append(path, int(v>>1)), size+n
	}
	if path[0] == 0 {
		return id, path, size
	}
	return id, path[1:], size
}
