package ingest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

// maxSchemaLookups bounds the schemas that one request may look up in the registry. A record with yet another one counts as a dead letter.
const maxSchemaLookups = 16

// countDeadLetters notes how many of a request's records do not decode, for its response.
func (ap *Appender) countDeadLetters(ctx context.Context, def *streamv1.Stream, r *request) (err error) {
	if r.records.Count() == 0 {
		return nil
	}
	pool := &ap.batcher.parsersOf(def).validators
	d, _ := pool.Get().(*formats.Decoder)
	if d == nil {
		if d, err = dataflow.NewDecoder(def, nil); err != nil {
			return err
		}
	}
	d.AvroSource = ap.registeredSchemas(ctx)
	// The records have no tick yet, and the clock is close to it.
	now := time.Now().UnixMicro()
	meta := formats.Meta{Tick: ids.Tick(now), TimeMicros: now, Schema: def.Schema}
	err = d.Decode(r.records.Payload(), meta, &record.Delta{}, func(i ids.Offset, _ []byte, _ bool, _ []byte, why error) {
		if r.deadLetters++; r.deadLetters == 1 {
			r.deadLetterError = fmt.Sprintf("record %d: %s", i, strings.ToValidUTF8(why.Error(), "?"))
		}
	})
	d.AvroSource = nil
	pool.Put(d)
	return err
}

// registeredSchemas returns the source of schemas for records that are about to be appended. Unlike that of a reader, it does not pin the absence of a
// schema, which would make dead letters of later records.
func (ap *Appender) registeredSchemas(ctx context.Context) formats.AvroSource {
	var asked []uint32
	var pins *millracev1.Avro
	return func(stream uint64, id uint32, _ ids.Tick) (_ *millracev1.Avro, err error) {
		if len(asked) < maxSchemaLookups && !slices.Contains(asked, id) {
			asked = append(asked, id)
			pins, err = ap.Avro.Pin(ctx, stream, id)
		}
		return pins, err
	}
}
