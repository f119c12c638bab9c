package catalog

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
)

const (
	// maxAvroBytes bounds a definition with its pinned schemas. It leaves room for ALTER.
	maxAvroBytes = maxDefinition * 3 / 4
	// maxAvroLaneBytes bounds the copies of that definition in all lanes of a stream, which every node holds in memory.
	maxAvroLaneBytes = 32 << 20
)

// pinAvroSchemas adds to a stream's Avro schemas. The first entry that covers an ID at a tick stays in force, because a reader may have used it.
func pinAvroSchemas(w *workingState, c *internalv1.PinAvroSchemas) error {
	at := streamIndex(w.st, c.Stream)
	if at < 0 || w.st.Streams[at].Stream.Avro == nil || isLane(w.st.Streams[at]) {
		return fault.SQL(fault.NotFound, sqlUndefined, "the stream or table was dropped")
	}
	old := w.st.Streams[at]
	def := editStream(old)
	pins := def.Stream.Avro
	pins.Subject = cmp.Or(c.Subject, pins.Subject)
	hasRoom := func(m proto.Message) bool {
		pins.Full = pins.Full || proto.Size(def)+proto.Size(m) > min(maxAvroBytes, maxAvroLaneBytes/(1+lanesOf(def.Stream.Topic)))
		return !pins.Full
	}
	for _, s := range c.Schemas {
		if formats.PinnedAvro(pins, s.Id) != nil || !hasRoom(s) {
			continue
		}
		s = proto.CloneOf(s)
		s.AfterTick = uint64(formats.AvroGapEnd(pins, s.Id))
		pins.Schemas = append(pins.Schemas, s)
		slices.SortFunc(pins.Schemas, func(a, b *millracev1.AvroSchema) int { return cmp.Compare(a.Id, b.Id) })
	}
	for _, g := range c.Gaps {
		if slices.ContainsFunc(pins.Gaps, func(old *millracev1.AvroGap) bool { return containsGap(old, g) }) || !hasRoom(g) {
			continue
		}
		pins.Gaps = append(slices.DeleteFunc(pins.Gaps, func(old *millracev1.AvroGap) bool { return containsGap(g, old) }), proto.CloneOf(g))
	}
	if !proto.Equal(old.Stream, def.Stream) {
		setStream(w, at, def)
	}
	return nil
}

func containsGap(outer, inner *millracev1.AvroGap) bool {
	return outer.FirstId <= inner.FirstId && inner.LastId <= outer.LastId && inner.ThroughTick <= outer.ThroughTick
}
