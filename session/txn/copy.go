package txn

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/dml"
	"github.com/millrace/millrace/sql/syntax"
)

// CopyTarget appends COPY's rows to a stream, or inserts them into a table. Outside a transaction it spools them until Commit, so that a slow or
// failing client blocks nobody and leaves nothing behind. Close must be called last.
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

	spool *spool // nil in a transaction; a block has rows with the given columns, or the records for a stream
	rows  int64  // in the spool
}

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
			return fault.New(fault.Conflict, "column %q of table %q was dropped or converted during COPY", t.given[k].Name, o.Name)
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

// Append adds rows. It does not retain them.
func (t *CopyTarget) Append(ctx context.Context, rows *record.Delta) error {
	ctx = t.wr.reader.LimitMemory(ctx)
	if err := cmp.Or(t.permitted(), t.wr.Throttle(ctx)); err != nil {
		return err
	}
	t.rows += int64(rows.N)
	switch {
	case !t.isTable():
		return t.appendRecords(ctx, rows)
	case t.spool != nil:
		return t.spoolRows(rows)
	}
	own := record.NewDelta(t.given, rows.N) // the transaction may retain them
	own.AppendAll(rows)
	return t.whileBound(ctx, func() error { return t.insert(ctx, own) })
}

// Commit writes the spooled rows. In a transaction it does nothing.
func (t *CopyTarget) Commit(ctx context.Context) error {
	if t.spool == nil || t.rows == 0 {
		return nil
	}
	ctx = t.wr.reader.LimitMemory(ctx)
	if err := t.permitted(); err != nil {
		return err
	}
	if t.isTable() {
		return t.whileBound(ctx, func() error { return t.commitRows(ctx) })
	}
	return t.commitRecords(ctx)
}

// Close discards the rows that have not been committed.
func (t *CopyTarget) Close() error {
	if t.spool == nil {
		return nil
	}
	return t.spool.end()
}

func (t *CopyTarget) isTable() bool { return len(t.stream.PrimaryKey) > 0 }

// complete adds the omitted columns to rows.
func (t *CopyTarget) complete(ctx context.Context, rows *record.Delta) (*record.Delta, error) {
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
	return full, t.number(ctx, full)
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
	if !wr.tc.InBlock() {
		t.spool = &spool{}
		t.spool.space, t.spool.end = wr.engine.gateway.NewSpill()
	}
	return t, nil
}
