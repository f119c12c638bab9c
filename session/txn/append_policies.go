package txn

import (
	"context"
	"slices"
	"strings"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/dml"
	"github.com/millrace/millrace/sql/syntax"
)

// CheckBatch returns an error unless all records of a batch satisfy the INSERT policies of a stream. raw and m are as for formats.Decoder.Decode.
func (wr *Writer) CheckBatch(ctx context.Context, stream *streamv1.Stream, raw []byte, m formats.Meta) error {
	var o *sql.Object
	var columns []string
	check, err := resolve.Plan(ctx, wr.names, func(c sql.Catalog) (check *dml.PolicyCheck, err error) {
		if o, _ = c.Lookup(stream.Name); o == nil || o.Kind != syntax.ObjectStream || o.ID != stream.Id {
			return nil, fault.SQL(fault.NotFound, "42P01", "unknown stream %q", stream.Name)
		}
		check, columns, err = dml.PlanAppend(c, o)
		return check, err
	})
	if err != nil || check == nil {
		return err
	}
	if strings.Contains(o.Configs["cleanup.policy"], "compact") {
		return fault.New(fault.Denied, "permission denied for stream %s: it has row-level security and is compacted, so a record could replace one that the role "+
			"may not see; use a role with BYPASSRLS", o.Name).WithReason(access.ReasonRowSecurity)
	}
	m.TimeMicros = wr.catalog.Snapshot().Time().UnixMicro()
	rows, err := distinctRows(o, columns, raw, m)
	if err != nil || rows.N == 0 {
		return err
	}
	// A policy without subqueries has no inputs, and then needs no tick.
	p, err := check.Plan(rows.Gathered([]int32{0}))
	if err != nil {
		return err
	}
	snap, err := wr.reader.Snapshot(ctx, p)
	if err != nil {
		return err
	}
	return wr.checkPolicies(ctx, check, snap, rows, nil)
}

// distinctRows decodes a batch as its readers will, and returns one row for each combination of values in some columns. The other columns are NULL.
// A record that cannot be decoded is an error, because Kafka consumers and the readers of dead letters would receive it unchecked.
func distinctRows(stream *sql.Object, columns []string, raw []byte, m formats.Meta) (*record.Delta, error) {
	decoder, err := dataflow.NewDecoder(stream.Stream, columns)
	if err != nil {
		return nil, err
	}
	if m.Tick = ids.Tick(m.TimeMicros); stream.Stream.Avro != nil {
		m.Tick = 1 << 62 // after every period in which a schema's ID was not registered
	}
	var invalid error
	decoded := record.NewDelta(decoder.Schema(), 0)
	err = decoder.Decode(raw, m, decoded, func(_ ids.Offset, _ []byte, _ bool, _ []byte, err error) {
		if invalid == nil {
			invalid = err
		}
	})
	if fault.HasReason(err, formats.ReasonNewSchema) {
		invalid, err = err, nil
	}
	if err != nil {
		return nil, err
	}
	if invalid != nil {
		return nil, fault.SQL(fault.Invalid, "22000", "stream %q has row-level security, and a record cannot be checked against its policies: %v", stream.Name, invalid).
			WithReason("INVALID_RECORD")
	}
	all, seen := make([]int, len(columns)), map[string]bool{}
	for i := range all {
		all[i] = i
	}
	var key []byte
	var firsts []int32
	for i := range decoded.N {
		if key = record.AppendRow(key[:0], decoded, all, i); !seen[string(key)] {
			seen[string(key)], firsts = true, append(firsts, int32(i))
		}
	}
	distinct, rows := decoded.Gathered(firsts), record.NewDelta(stream.Columns, len(firsts))
	rows.N = len(firsts)
	for i, f := range stream.Columns {
		if at := slices.Index(columns, f.Name); at >= 0 {
			rows.Cols[i] = distinct.Cols[at]
			continue
		}
		for range rows.N {
			rows.Cols[i].AppendNull()
		}
	}
	return rows, nil
}
