package pruning

import (
	"cmp"
	"hash/fnv"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/plan"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// Shape is the part of a stream's definition on which its summaries depend. It is not safe for concurrent use.
type Shape struct {
	def        *streamv1.Stream
	width      uint32
	signatures map[uint32]uint64 // by the number of schemas
}

// ShapeOf returns the shape of a stream with the given number of partitions, or nil if it cannot have summaries.
func ShapeOf(def *streamv1.Stream, partitions int) *Shape {
	if isTable(def) || shadowsHidden(def) || partitions <= 0 {
		return nil
	}
	return &Shape{def: def, width: uint32(partitions), signatures: map[uint32]uint64{}}
}

func isTable(def *streamv1.Stream) bool { return len(def.PrimaryKey) > 0 }

// shadowsHidden reports whether a declared column has, or had, the name of a hidden one, and so is decoded in its place.
func shadowsHidden(def *streamv1.Stream) bool {
	hidden := []string{plan.ColOffset, plan.ColTick, plan.ColTime, plan.ColTimestamp, plan.ColPartition, plan.ColKey, plan.ColWatermark}
	shadows := func(c *millracev1.Column) bool { return slices.Contains(hidden, c.Name) }
	return slices.ContainsFunc(def.Columns, shadows) ||
		slices.ContainsFunc(def.Schemas, func(s *millracev1.Schema) bool { return slices.ContainsFunc(s.Columns, shadows) })
}

// Columns returns the columns from which summaries are built.
func (h *Shape) Columns() []string {
	if h.def.WatermarkColumn == "" {
		return []string{plan.ColKey, plan.ColTimestamp}
	}
	return []string{plan.ColKey, plan.ColTimestamp, h.def.WatermarkColumn}
}

// Signature identifies the definition. Summaries must be built again if it changes, unless the change only affects later batches.
func (h *Shape) Signature() uint64 { return h.signature(h.schemas()) }

func (h *Shape) schemas() uint32 { return uint32(max(len(h.def.Schemas), 1)) }

// empty returns a summary without rows.
func (h *Shape) empty() *Summary {
	s := &Summary{Mark: math.MinInt64, first: noOffset, lowest: noOffset, width: h.width, schemas: h.schemas(), signature: h.Signature()}
	for c := range s.ranges {
		s.ranges[c] = noValue
	}
	return s
}

// accepts reports whether a stored summary describes the rows as this definition decodes them.
func (h *Shape) accepts(s *Summary) bool {
	return s.schemas > 0 && s.schemas <= h.schemas() && s.signature == h.signature(s.schemas)
}

// signature hashes everything that may affect how batches with the first n schemas are decoded. A batch keeps its schema, so adding
// or dropping a column leaves the summaries valid. Fields are removed by name, so that a new field counts until it is listed here.
func (h *Shape) signature(n uint32) uint64 {
	if sum, ok := h.signatures[n]; ok {
		return sum
	}
	def := proto.CloneOf(h.def)
	def.Name, def.RetentionUs, def.RetentionBytes, def.IdleUs, def.QuietAfterUs, def.WatermarkDelayUs = "", 0, 0, 0, 0, 0
	def.MaxBehindUs, def.EarlierTimeRules = 0, nil
	def.Truncated, def.Topic, def.Avro = false, nil, nil // Avro schemas are pinned before a record is decoded, and never change
	if len(def.Schemas) == 0 {
		def.Schemas = []*millracev1.Schema{{Columns: def.Columns, Checks: def.Checks, Reading: def.Reading, MaxAheadUs: def.MaxAheadUs}}
		for i, c := range def.Columns {
			c.Number = cmp.Or(c.Number, uint32(i+1)) // as the first ALTER numbers them
		}
	}
	def.Schemas = def.Schemas[:n]
	if first := def.Schemas[0]; first.Message != "" { // as before the message was first changed
		def.DescriptorSet, def.Message, first.DescriptorSet, first.Message = first.DescriptorSet, first.Message, nil, ""
	}
	if def.Log == 0 { // a stream over another one's log decodes all batches with its current columns
		def.Columns = slices.DeleteFunc(slices.Clone(def.Columns), func(c *millracev1.Column) bool { return c.Name != def.Key && c.Name != def.WatermarkColumn })
		def.Schema, def.Checks, def.Reading = 0, nil, nil
	}
	encoded, _ := proto.MarshalOptions{Deterministic: true}.Marshal(def) // the definition came from the same encoding
	sum := fnv.New64a()
	sum.Write(encoded)
	h.signatures[n] = sum.Sum64()
	return h.signatures[n]
}
