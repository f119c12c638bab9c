package formats

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/avro"
)

// An Avro or protobuf record names its writer schema by an ID of the schema registry. Decoding never asks the registry, whose content changes: it uses
// the copies that are pinned in the stream's definition (millracev1.Avro). The first reader that meets an ID has it pinned through Raft, either
// as a schema or, if it is not registered, as a gap up to a tick. No record is read before that, so all readers agree on it at all times.

// AvroSource returns a stream's pinned schemas once they cover an ID at a tick. An error of kind Unavailable means that they do not yet.
type AvroSource func(stream uint64, id uint32, tick ids.Tick) (*millracev1.Avro, error)

// avroHeadBytes is the size of the prefix that serializers write: a zero and the schema ID.
const avroHeadBytes = 5

// AvroID returns the schema ID in a record's prefix, and whether the record has such a prefix.
func AvroID(value []byte) (uint32, bool) {
	if len(value) < avroHeadBytes || value[0] != 0 {
		return 0, false
	}
	return binary.BigEndian.Uint32(value[1:]), true
}

// PinnedAvro returns the pinned schema with an ID, or nil.
func PinnedAvro(a *millracev1.Avro, id uint32) *millracev1.AvroSchema {
	i, ok := slices.BinarySearchFunc(a.GetSchemas(), id, func(s *millracev1.AvroSchema, id uint32) int { return cmp.Compare(s.Id, id) })
	if !ok {
		return nil
	}
	return a.Schemas[i]
}

// AvroGapEnd returns the last tick at which an ID is pinned as unregistered, or 0.
func AvroGapEnd(a *millracev1.Avro, id uint32) (through ids.Tick) {
	for _, g := range a.GetGaps() {
		if g.FirstId <= id && id <= g.LastId {
			through = max(through, ids.Tick(g.ThroughTick))
		}
	}
	return through
}

// AvroCovers reports whether the pins determine how a record with a schema ID is read at a tick.
func AvroCovers(a *millracev1.Avro, id uint32, tick ids.Tick) bool {
	return PinnedAvro(a, id) != nil || a.GetFull() || max(tick, 1) <= AvroGapEnd(a, id)
}

// AvroPending is the error of a reader that has to wait until a schema is pinned.
func AvroPending(stream string, id uint32) error {
	return fault.New(fault.Unavailable, "schema %d of stream %q has not been fetched from the schema registry yet; retry", id, stream).WithReason(ReasonNewSchema)
}

// UsesRegistry reports whether the records of a stream name schemas of the cluster's registry.
func UsesRegistry(s *streamv1.Stream) bool {
	return s.Format == Avro || s.Format == Protobuf && s.Reading.GetProtobufRegistry()
}

// pinnedSchemas is what one decoder knows of a stream's pinned schemas.
type pinnedSchemas struct {
	stream  *streamv1.Stream
	current *millracev1.Avro // the stream's, or newer ones
	tick    ids.Tick         // of the current record; 0: it is about to be appended
}

// pinsOf returns nil unless the stream UsesRegistry.
func pinsOf(s *streamv1.Stream) *pinnedSchemas {
	if !UsesRegistry(s) {
		return nil
	}
	return &pinnedSchemas{stream: s, current: s.Avro}
}

// prepare makes sure that the pins cover the next record. Its error concerns the reader, and does not make the record a dead letter.
func (p *pinnedSchemas) prepare(value []byte, tick ids.Tick, source AvroSource) error {
	p.tick = tick
	id, ok := AvroID(value)
	if !ok || AvroCovers(p.current, id, tick) {
		return nil
	}
	if source == nil {
		return AvroPending(p.stream.Name, id)
	}
	pins, err := source(p.stream.Id, id, tick)
	if err == nil {
		p.current = pins
	}
	return err
}

// inForce reports whether a schema was registered before the current record was first read.
func (p *pinnedSchemas) inForce(s *millracev1.AvroSchema) bool {
	return p.tick == 0 || p.tick > ids.Tick(s.AfterTick)
}

// unknown is the error for a record whose schema is not pinned, or not inForce.
func (p *pinnedSchemas) unknown(id uint32) error {
	if p.current.GetFull() && PinnedAvro(p.current, id) == nil {
		return fault.SQL(fault.Invalid, "54000", "schema %d exceeds the size limit for the schemas of one stream; create another stream", id)
	}
	return fault.SQL(fault.Invalid, "22P03", "schema %d was not in the cluster's schema registry when the record was first read", id)
}

// parsePinned parses the pinned schema with an ID.
func parsePinned(a *millracev1.Avro, id uint32) (*avro.Type, error) {
	s := PinnedAvro(a, id)
	if s.GetText() == "" {
		return nil, fault.SQL(fault.Invalid, "22P03", "schema %d is not an Avro schema", id)
	}
	t, err := avro.Parse(s.Text, s.References)
	if err != nil {
		return nil, fault.SQL(fault.Invalid, "22P03", "schema %d is invalid: %v", id, err)
	}
	return t, nil
}
