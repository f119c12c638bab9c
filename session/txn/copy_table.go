package txn

import (
	"context"
	"errors"
	"slices"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/dml"
	"github.com/millrace/millrace/sql/syntax"
)

// copyStatementBytes bounds the memory of a COPY that runs as one ordinary INSERT.
const copyStatementBytes = 32 << 20

// errOtherColumns means that the rows of COPY do not have the table's current columns. Nothing has been written.
var errOtherColumns = errors.New("the table's columns have changed")

// whileBound calls write, and again with the table's new columns if these have changed. Each further round needs another ALTER.
func (t *CopyTarget) whileBound(ctx context.Context, write func() error) error {
	for {
		if err := write(); !errors.Is(err, errOtherColumns) {
			return err
		}
		if err := t.bind(ctx); err != nil {
			return err
		}
	}
}

// spoolRows adds rows for a table to the spool.
func (t *CopyTarget) spoolRows(rows *record.Delta) error {
	if most := t.wr.engine.limits.BulkBytes; t.spool.bytes+bulkRowOverhead*t.rows > most {
		return fault.SQL(fault.Exhausted, "53200", "COPY has more than %d MiB of rows, which is the limit with this --memory; nothing was loaded, so divide the input", most>>20)
	}
	return t.spool.add(record.MarshalDelta(make([]byte, 0, record.EncodedBytes(rows)), rows))
}

// eachRows visits the rows of each block in the spool.
func (t *CopyTarget) eachRows(visit func(*record.Delta) error) error {
	return t.spool.each(func(block []byte) error {
		rows, err := record.UnmarshalDelta(block, t.given)
		if err != nil {
			return err
		}
		return visit(rows)
	})
}

// commitRows inserts the spooled rows, as an ordinary statement if they fit in memory.
func (t *CopyTarget) commitRows(ctx context.Context) error {
	memory := t.wr.engine.memory.Begin(ctx)
	defer memory.End()
	size := t.spool.bytes + changeOverhead*t.rows
	if most := min(copyStatementBytes, memory.Limit()/2); size > most && t.wr.tc.DefaultIsolation == Serializable {
		return fault.SQL(fault.Exhausted, "53200", "a serializable COPY can load at most %d MiB; run SET default_transaction_isolation = 'repeatable read' first", most>>20)
	} else if size > most {
		return t.insertInBulk(ctx)
	}
	if err := memory.Add(size); err != nil { // other statements hold the node's memory, and a bulk transaction needs little
		if t.wr.tc.DefaultIsolation == Serializable {
			return err
		}
		return t.insertInBulk(ctx)
	}
	all := record.NewDelta(t.given, int(t.rows))
	if err := t.eachRows(func(rows *record.Delta) error { all.AppendAll(rows); return nil }); err != nil {
		return err
	}
	return t.insert(ctx, all)
}

// insert runs an INSERT of rows with the given columns.
func (t *CopyTarget) insert(ctx context.Context, rows *record.Delta) error {
	full, err := t.complete(ctx, rows)
	if err != nil {
		return err
	}
	memory := t.wr.engine.memory.Begin(ctx)
	defer memory.End()
	_, err = t.wr.runChange(ctx, t.planInsert, full, memory)
	return err
}

// planInsert returns the change that inserts rows with the columns that bind has found.
func (t *CopyTarget) planInsert(c sql.Catalog) (*dml.Change, error) {
	name := t.stream.Name
	o, ok := c.Lookup(name)
	if !ok || o.Kind != syntax.ObjectTable {
		return nil, fault.SQL(fault.NotFound, "42P01", "unknown table %q", name)
	}
	if err := t.wr.auth.Check(access.Insert, copyObject(t.stream)); err != nil {
		return nil, err
	}
	if !sameLayout(o.Stream, t.stream) {
		return nil, errOtherColumns
	}
	p, err := dml.PlanDefaults(o, t.wr.names.Locale)
	ch := &dml.Change{Table: o, Plan: p, Kind: dml.ChangeInsert, Random: dml.RandomColumns(o)}
	for i, column := range t.stream.Columns {
		if column.Identity != 0 && !slices.Contains(t.at, i) {
			ch.Numbered = append(ch.Numbered, i)
		}
	}
	return ch, err
}

// sameLayout reports whether two definitions of a table have the same columns in the same positions, whatever their names.
func sameLayout(a, b *streamv1.Stream) bool {
	if a.Id != b.Id || len(a.Columns) != len(b.Columns) {
		return false
	}
	for i := range a.Columns {
		if columnNumber(a, i) != columnNumber(b, i) {
			return false
		}
	}
	return true
}
