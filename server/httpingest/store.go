package httpingest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/autoschema"
	"github.com/millrace/millrace/record/formats"
)

// outcome is the result of appending the records of a request to one stream.
type outcome struct {
	stream string
	Appended
	rejected []autoschema.Rejection // in the order of the request
}

// items returns the number of the request's items that were rejected. One item, such as a histogram, can have several rows.
func (o outcome) items() int {
	return len(slices.CompactFunc(slices.Clone(o.rejected), sameItem))
}

func sameItem(a, b autoschema.Rejection) bool { return a.At != 0 && a.At == b.At }

// describe explains the rejections to the sender. unit is what its request consists of, such as "line".
func (o outcome) describe(unit string) string {
	first := o.rejected[0]
	if first.At != 0 {
		unit = fmt.Sprint(unit, " ", first.At)
	} else {
		unit = "one " + unit
	}
	text := fmt.Sprintf("%s was rejected by stream %q: %v", unit, o.stream, first.Err)
	if more := o.items() - 1; more > 0 {
		text += fmt.Sprintf("; %d more were rejected", more)
	}
	return text
}

// batch is the records of a request for one stream, and the ones that were rejected so far.
type batch struct {
	values   [][]byte
	at       []int // for each value, as in row
	rejected []autoschema.Rejection
	encoded  bool // the values are in the stream's format, and not JSON objects
}

func (b *batch) add(value []byte, at int) { b.values, b.at = append(b.values, value), append(b.at, at) }

func (b *batch) reject(at int, err error) {
	b.rejected = append(b.rejected, autoschema.Rejection{At: at, Err: err})
}

// byStream groups rows by their streams, and returns the names in the order of their first rows.
func byStream(rows []autoschema.Row) (names []string, parts map[string][]autoschema.Row) {
	parts = map[string][]autoschema.Row{}
	for _, r := range rows {
		if parts[r.To] == nil {
			names = append(names, r.To)
		}
		parts[r.To] = append(parts[r.To], r)
	}
	return names, parts
}

// store appends rows to a stream, which it creates with the given shape if necessary. rejected are the records that the protocol's parser left out.
// An error applies to all rows; a problem with one row is a rejection.
func (s *Server) store(ctx context.Context, opts options, name string, sh *autoschema.Shape, rows []autoschema.Row, rejected []autoschema.Rejection) (outcome, error) {
	if len(rows) == 0 {
		return outcome{stream: name, rejected: rejected}, nil
	}
	t, err := s.streams.open(ctx, name, sh, rows)
	if err != nil {
		return outcome{}, err
	}
	if t.Def.Format == formats.Raw {
		return outcome{}, rawTargetError(t.Def.Name, sh)
	}
	t.IgnoreUnknown, t.Timed = opts.ignoreUnknown, sh.Event != ""
	b := batch{rejected: rejected}
	var buf []byte
	for i := range rows {
		grown, err := t.AppendRecord(buf, &rows[i])
		if err != nil {
			b.reject(rows[i].At, err)
			continue
		}
		b.add(grown[len(buf):len(grown):len(grown)], rows[i].At)
		if buf = grown; int64(len(buf)) > parsedBytes*s.cfg.MaxBytes { // series repeat their labels in each record
			return outcome{}, autoschema.ErrTooManyRows
		}
	}
	return s.append(ctx, t, b)
}

func rawTargetError(name string, sh *autoschema.Shape) error {
	remedy := "use another stream name"
	if !sh.Open {
		remedy = "choose another stream with the parameter ?stream=NAME or the header " + streamHeader
	}
	return fault.New(fault.Conflict, "%q is a Kafka topic or a stream of format raw, so it has no columns for these records; %s", name, remedy)
}

// append appends JSON objects in the stream's format, or any bytes to a raw stream.
func (s *Server) append(ctx context.Context, t *autoschema.Target, b batch) (outcome, error) {
	b = s.withinLimit(b)
	if t.Def.Format != formats.Raw {
		var err error
		if b, err = encode(t, b); err != nil {
			return outcome{}, err
		}
		b = s.withinLimit(b) // another format can be larger
	}
	slices.SortStableFunc(b.rejected, func(x, y autoschema.Rejection) int { return cmp.Compare(x.At, y.At) })
	out := outcome{stream: t.Def.Name, rejected: b.rejected}
	if len(b.values) == 0 && len(b.rejected) == 0 {
		return out, nil
	}
	records := make([]*millracev1.Record, len(b.values))
	for i, v := range b.values {
		records[i] = &millracev1.Record{Value: v}
	}
	// Even without records this checks the privilege, and rejections must not reveal columns to a role that lacks it.
	var err error
	if key := idempotencyKey(ctx, t.Def.Id); key != "" && len(records) > 0 {
		out.Appended, err = s.backend.AppendOnce(ctx, t.Def.Name, records, key)
	} else {
		out.Tick, err = s.backend.Append(ctx, t.Def.Name, records)
	}
	return out, err
}

// withinLimit rejects the records that are too large. The node would refuse the whole append for one of them.
func (s *Server) withinLimit(b batch) batch {
	kept := batch{values: b.values[:0], at: b.at[:0], rejected: b.rejected, encoded: b.encoded}
	for i, v := range b.values {
		if len(v) > s.cfg.MaxRecord {
			kept.reject(b.at[i], fault.New(fault.TooLarge, "the record has %d bytes, and the limit is %d (--max-record)", len(v), s.cfg.MaxRecord))
		} else {
			kept.add(v, b.at[i])
		}
	}
	return kept
}

// encode converts JSON objects to the stream's format, and rejects those that its columns cannot read. Records that need no conversion are
// stored as dead letters.
func encode(t *autoschema.Target, b batch) (batch, error) {
	var payload formats.BatchBuilder
	for _, v := range b.values {
		payload.Add(nil, false, v)
	}
	unchanged, def := b.encoded || t.Def.Format == formats.JSON, t.Def
	var columns []string
	if !unchanged {
		def = proto.CloneOf(t.Def)
		def.Format = formats.JSON
		for _, c := range t.Def.Columns {
			columns = append(columns, c.Name)
		}
	}
	dec, err := dataflow.NewDecoder(def, columns)
	if err != nil {
		return b, err
	}
	unread := map[int]bool{}
	rows, now := record.NewDelta(dec.Schema(), 0), time.Now().UnixMicro()
	meta := formats.Meta{Tick: ids.Tick(now), TimeMicros: now, Schema: t.Def.Schema}
	err = dec.Decode(payload.Payload(), meta, rows, func(i ids.Offset, _ []byte, _ bool, _ []byte, err error) {
		unread[int(i)] = true
		b.rejected = append(b.rejected, autoschema.Rejection{At: b.at[i], Err: err, DeadLetter: unchanged})
	})
	if b.encoded && fault.HasReason(err, formats.ReasonNewSchema) { // the first reader of the record fetches its schema
		return b, nil
	}
	if err != nil || unchanged {
		return b, err
	}
	enc, err := formats.NewEncoder(t.Def)
	if err != nil {
		return b, err
	}
	enc.UnsetNulls()
	encoded, next := batch{rejected: b.rejected}, 0
	for i, at := range b.at {
		if unread[i] || next == rows.N {
			continue
		}
		if value, err := enc.Encode(nil, rows, next); err != nil {
			encoded.reject(at, err)
		} else {
			encoded.add(value, at)
		}
		next++
	}
	return encoded, nil
}
