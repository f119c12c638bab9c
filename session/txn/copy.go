package txn

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/dml"
	"github.com/millrace/millrace/sql/syntax"
)

// CopyTarget appends COPY's rows to a stream, or inserts them into a table.
type CopyTarget struct {
	wr       *Writer
	object   *sql.Object
	stream   *streamv1.Stream // the stream, or the log of the table
	enc      *formats.Encoder
	all      record.Schema // all columns of the relation
	given    record.Schema // the columns that COPY lists, in its order
	at       []int         // their positions in all
	defaults *record.Delta // one row with the defaults of the other columns

	underPolicies bool // set by permitted

	seen [copyAhead]ids.Tick // the session's tick before each of the last batches, oldest first
}

// copyAhead is the number of batches that COPY may write before the table has applied them.
const copyAhead = 3

// Columns returns the columns that COPY's rows have, in order.
func (t *CopyTarget) Columns() record.Schema { return t.given }

// copyObject returns the relation on which COPY needs INSERT.
func copyObject(def *streamv1.Stream) access.Object {
	if len(def.PrimaryKey) > 0 {
		return access.Object{Class: access.Relation, Name: def.Name, Kind: "table"}
	}
	return access.Object{Class: access.Relation, Name: def.Name, Kind: "stream"}
}

// permitted checks INSERT. It is called for each batch, because COPY may run for hours.
func (t *CopyTarget) permitted() (err error) {
	t.underPolicies, err = t.wr.catalog.Policy().CheckAppend(t.wr.auth.Current(), copyObject(t.stream))
	return err
}

// bind adopts the relation's current columns, and evaluates their defaults. It fails if a column that COPY lists has been dropped or replaced.
func (t *CopyTarget) bind(ctx context.Context) error {
	var o *sql.Object
	p, err := resolve.Plan(ctx, t.wr.names, func(c sql.Catalog) (*plan.Plan, error) {
		var ok bool
		if o, ok = c.Lookup(t.stream.Name); !ok || o.Stream.GetId() != t.stream.Id {
			return nil, fault.SQL(fault.NotFound, "42P01", "unknown stream or table %q", t.stream.Name)
		}
		return dml.PlanDefaults(o, t.wr.names.Locale)
	})
	if err != nil {
		return err
	}
	for k, i := range t.at {
		if t.at[k] = columnWithNumber(o.Stream, columnNumber(t.stream, i)); t.at[k] < 0 {
			return fault.New(fault.Conflict, "column %q of table %q was dropped or converted during COPY; the earlier batches remain", t.given[k].Name, o.Name)
		}
	}
	t.object, t.stream, t.all = o, o.Stream, catalogcache.SchemaOf(o.Stream.Columns)
	snap, err := t.wr.reader.Snapshot(ctx, p)
	if err != nil {
		return err
	}
	t.defaults = record.NewDelta(p.Output, 1)
	return t.wr.engine.gateway.Query(ctx, p, snap, func(d *record.Delta) error {
		t.defaults.AppendRow(d, 0, 1)
		return nil
	})
}

// number draws a number for each row in the omitted columns whose DEFAULT uses a sequence.
func (t *CopyTarget) number(ctx context.Context, rows *record.Delta) error {
	var among []int
	for i, c := range t.stream.Columns {
		if !slices.Contains(t.at, i) && c.Default != "" {
			among = append(among, i)
		}
	}
	p, at, err := dml.PlanVolatileDefaults(t.object, among, rows.N)
	if err != nil || p == nil {
		return err
	}
	snap, err := t.wr.reader.Snapshot(ctx, p)
	if err != nil {
		return err
	}
	numbers := record.NewDelta(p.Output, rows.N)
	err = t.wr.engine.gateway.Query(ctx, p, snap, func(d *record.Delta) error {
		for i := range d.N {
			numbers.AppendRow(d, i, 1)
		}
		return nil
	})
	for k, i := range at {
		rows.Cols[i] = numbers.Cols[k]
	}
	return err
}

// Append writes rows. It does not retain them.
func (t *CopyTarget) Append(ctx context.Context, rows *record.Delta) error {
	ctx = t.wr.reader.LimitMemory(ctx)
	if err := cmp.Or(t.permitted(), t.wr.Throttle(ctx)); err != nil {
		return err
	}
	for {
		err := t.appendBound(ctx, rows)
		if !errors.Is(err, errOtherColumns) {
			return err
		}
		if err := t.bind(ctx); err != nil { // each further round needs another ALTER
			return err
		}
	}
}

// appendBound writes rows with the columns that bind has found.
func (t *CopyTarget) appendBound(ctx context.Context, rows *record.Delta) error {
	full := &record.Delta{N: rows.N, Cols: make([]record.Column, len(t.all))}
	for k, i := range t.at {
		full.Cols[i] = rows.Cols[k]
	}
	for i, f := range t.all {
		if !slices.Contains(t.at, i) {
			full.Cols[i] = record.NewColumn(f.Type, rows.N)
			for range rows.N {
				full.Cols[i].AppendFrom(&t.defaults.Cols[i], 0)
			}
		}
	}
	if err := t.number(ctx, full); err != nil {
		return err
	}
	if len(t.stream.PrimaryKey) > 0 {
		own := full
		if t.wr.tc.tx.status != txIdle { // a transaction may retain the rows
			own = record.NewDelta(t.all, rows.N)
			own.N = full.N
			for i := range own.Cols {
				own.Cols[i].AppendAll(&full.Cols[i])
			}
		}
		var number []int
		for i, c := range t.stream.Columns {
			if c.Identity != 0 && !slices.Contains(t.at, i) {
				number = append(number, i)
			}
		}
		t.wr.copyFrom = t.seen[0]
		defer func() { t.wr.copyFrom = 0 }()
		copy(t.seen[:], t.seen[1:])
		t.seen[copyAhead-1] = t.wr.reader.Seen
		return t.wr.insertRows(ctx, t.stream, own, number)
	}
	records := make([]*millracev1.Record, rows.N)
	for i := range records {
		value, err := t.enc.Encode(nil, full, i)
		if err != nil {
			return err
		}
		records[i] = &millracev1.Record{Value: value}
	}
	if t.underPolicies {
		var batch formats.BatchBuilder
		for _, r := range records {
			batch.Add(nil, false, r.Value)
		}
		if err := t.wr.CheckBatch(ctx, t.stream, batch.Payload(), formats.Meta{Schema: t.stream.Schema}); err != nil {
			return err
		}
	}
	return t.wr.write(ctx, t.stream, records)
}

// CopyInto authorizes COPY FROM and returns its target.
func (wr *Writer) CopyInto(ctx context.Context, relation string, columns []string) (*CopyTarget, error) {
	wr.reader.BeginStatement(false)
	if err := cmp.Or(wr.reader.Confirm(ctx), wr.reader.CatchUpCatalog(ctx)); err != nil {
		return nil, err
	}
	def, err := wr.catalog.Stream(ctx, relation)
	if err == nil {
		_, err = wr.catalog.Policy().CheckAppend(wr.auth.Current(), copyObject(def))
	}
	if err != nil {
		return nil, err
	}
	t := &CopyTarget{wr: wr, stream: def}
	if err := t.bind(ctx); err != nil {
		return nil, err
	}
	def = t.stream
	if t.enc, err = formats.NewEncoder(def); err != nil {
		return nil, err
	}
	t.enc.Tick, _ = wr.engine.leader.LastTick()
	if columns == nil {
		for i, f := range t.all {
			if f.Name != syntax.RowColumn && def.Columns[i].Generated == "" {
				columns = append(columns, f.Name)
			}
		}
	}
	for _, name := range columns {
		i := t.all.Index(name)
		if i < 0 {
			return nil, fault.SQL(fault.Invalid, "42703", "column %q of stream %q does not exist", name, relation)
		}
		if def.Columns[i].Generated != "" {
			return nil, fault.SQL(fault.Invalid, "42P10", "column %q is a generated column; generated columns cannot be used in COPY", name)
		}
		if slices.Contains(t.at, i) {
			return nil, fault.SQL(fault.Invalid, "42701", "column %q specified more than once", name)
		}
		t.at = append(t.at, i)
		t.given = append(t.given, t.all[i])
	}
	return t, nil
}
