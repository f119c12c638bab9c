package registry

import (
	"context"
	"math"
	"strings"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
)

// TopicOf returns the topic that a subject is named after. Privileges on the topic apply to the subject.
func TopicOf(subject string) string {
	return strings.TrimSuffix(strings.TrimSuffix(subject, "-value"), "-key")
}

// Subject is a snapshot of a subject, for the definition of a stream or table.
type Subject struct {
	Format string                   // of the records that the latest schema describes
	ID     uint32                   // of the latest schema
	Avro   []*millracev1.AvroSchema // the newest versions, latest first; empty for other formats

	latest *Schema
}

// maxEagerVersions bounds Subject.Avro. Earlier versions are pinned when a record needs them.
const maxEagerVersions = 4

var streamFormats = map[string]string{typeAvro: formats.Avro, typeJSON: formats.JSON, typeProtobuf: formats.Protobuf}

// Subject returns a subject, or nil if it has no version that is not deleted.
func (r *Registry) Subject(ctx context.Context, name string) (out *Subject, err error) {
	err = r.read(ctx, true, func(c *content) error {
		versions := c.versions(name, false)
		if len(versions) == 0 {
			return nil
		}
		id := versions[len(versions)-1].id
		out = &Subject{Format: streamFormats[c.schemas[id].Type], ID: uint32(id), latest: c.schemas[id]}
		for i := len(versions) - 1; i >= 0 && len(out.Avro) < maxEagerVersions && out.Format == formats.Avro; i-- {
			out.Avro = append(out.Avro, avroPin(versions[i].id, c.schemas[versions[i].id]))
		}
		return nil
	})
	return out, err
}

// pinOf returns the copy of a schema for the definition of a stream with a format. A schema of another format has only its ID.
func pinOf(id uint32, s *Schema, format string) (pin *millracev1.AvroSchema, err error) {
	pin = &millracev1.AvroSchema{Id: id}
	switch {
	case streamFormats[s.Type] != format:
	case s.Type == typeAvro:
		pin = avroPin(int(id), s)
	default:
		pin.DescriptorSet, err = descriptorSet(s)
	}
	return pin, err
}

func avroPin(id int, s *Schema) *millracev1.AvroSchema {
	return &millracev1.AvroSchema{Id: uint32(id), Text: s.Text, References: textsOf(s.uses)}
}

func textsOf(uses []named) (out []string) {
	for _, u := range uses {
		out = append(out, u.Text)
	}
	return out
}

// cached returns the schema with an ID if this node has loaded it. Deleting a subject does not unassign its IDs.
func (r *Registry) cached(id uint32) *Schema {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.content.schemas[int(id)]
}

// fetch returns the schema with an ID or, if there is none, the widest range of unassigned IDs around it.
// It sees every registration that was acknowledged before the call.
func (r *Registry) fetch(ctx context.Context, id uint32) (schema *Schema, gap *millracev1.AvroGap, err error) {
	err = r.read(ctx, true, func(c *content) error {
		if schema = c.schemas[int(id)]; schema != nil {
			return nil
		}
		gap = &millracev1.AvroGap{LastId: math.MaxUint32}
		for other := range c.schemas {
			if other := uint32(other); other < id {
				gap.FirstId = max(gap.FirstId, other+1)
			} else {
				gap.LastId = min(gap.LastId, other-1)
			}
		}
		return nil
	})
	return schema, gap, err
}

// AddUnlisted stores an Avro schema that belongs to no subject, so that consumers can decode what SQL writes with it.
// Such IDs count down from the highest, which keeps them clear of the IDs that an import brings.
func (r *Registry) AddUnlisted(ctx context.Context, text string) (*millracev1.AvroSchema, error) {
	schema, id := &Schema{Type: typeAvro, Text: text}, 0
	err := r.change(ctx, func(c *content) (*Entry, error) {
		if id = c.unlisted[schema.identity()]; id != 0 {
			return nil, nil
		}
		for id = maxID - len(c.unlisted); c.schemas[id] != nil; {
			id--
		}
		return &Entry{Kind: kindUnlisted, ID: id, Schema: schema}, c.room(schema)
	})
	return &millracev1.AvroSchema{Id: uint32(id), Text: text}, err
}
