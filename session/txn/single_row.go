package txn

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// A statement about one row, by primary key, does not wait for a new tick. It reads an already closed tick, provided that the primary confirms that
// the row is unchanged since (reading.Gateway.AsNow). A transaction that begins this way has a tick that may be older than writes that it must see.
// Its first read of another kind advances the tick, if the rows that it has changed are still the same there (checkAdvance).

// newestSeen returns the newest tick whose writes the session must see in a relation.
func (rd *Reader) newestSeen(relation uint64) ids.Tick {
	return max(rd.Seen, rd.MinTick, rd.engine.written.Newest(), rd.strictTickOf(reading.Input{Object: relation}), 1)
}

// mayReadAsNow reports whether the session's settings let a query outside a transaction read an already closed tick.
func (rd *Reader) mayReadAsNow() bool {
	return rd.tc.DefaultIsolation != Serializable && rd.MaxStaleness >= time.Second
}

// isSingleRow reports whether a plan looks up or inserts one row by primary key, and does not depend on the tick.
func isSingleRow(p *plan.Plan, table *sql.Object) bool {
	if readsTick(p) || p.ReadsSystem() {
		return false
	}
	if len(reading.InputsOf(p)) > 0 {
		return reading.LooksForOne(p, table)
	}
	ops := p.Stages[0].Ops
	multiplies := func(op plan.Op) bool { return op.Kind != plan.OpProject && op.Kind != plan.OpFilter } // such as generate_series
	return len(p.Stages) == 1 && ops[0].Values != nil && len(ops[0].Values.Rows) == 1 && !slices.ContainsFunc(ops[1:], multiplies)
}

// unchangedLayout returns the layout for changing or locking one row in a transaction whose tick is not final yet. It returns nil if the ordinary
// path is required.
func (rd *Reader) unchangedLayout(ctx context.Context, table *sql.Object) *reading.Layout {
	switch tx := &rd.tc.tx; {
	case tx.isolation == Serializable || tx.compound != nil || tx.changes.undoing:
		return nil
	case tx.tick == 0:
		return rd.withOwnWrites(table, rd.engine.gateway.AsNow(ctx, table, 0, rd.newestSeen(table.ID)))
	default:
		return rd.withOwnWrites(table, rd.engine.gateway.AsNow(ctx, table, tx.tick, tx.mustSee))
	}
}

// withOwnWrites adds the transaction's changes to a layout. It returns nil if they were made before the table's rows were rebuilt, because the read
// would miss them. The ordinary path then reports the conflict.
func (rd *Reader) withOwnWrites(table *sql.Object, l *reading.Layout) *reading.Layout {
	if rd.tc.tx.changes.checkSameRows(rd.catalog.Snapshot().Views[ids.StreamID(table.ID)]) != nil {
		return nil
	}
	if own := rd.tc.tx.visible(); l != nil && own != nil {
		l.Own = own
	}
	return l
}

// pinnedLayout returns the layout for key lookups in a transaction whose tick is final, or nil if the ordinary path is required.
func (rd *Reader) pinnedLayout(ctx context.Context, table *sql.Object) *reading.Layout {
	if rd.tc.tx.status != txOpen || rd.tc.tx.tick == 0 || rd.tc.tx.mustSee != 0 || rd.MinTick > rd.tc.tx.tick {
		return nil
	}
	l := rd.engine.gateway.At(ctx, table, rd.tc.tx.tick)
	if r := rd.tc.trackedReads(); l != nil && r != nil {
		l.Reads = r
	}
	return rd.withOwnWrites(table, l)
}

// singleRowLayout returns the layout for a query of one row by primary key, or nil if the ordinary path is required. now allows an already closed
// tick.
func (rd *Reader) singleRowLayout(ctx context.Context, p *plan.Plan, now bool) *reading.Layout {
	in := reading.InputsOf(p)
	if len(in) != 1 || p.ReadsSystem() {
		return nil
	}
	table := rd.catalog.Snapshot().Objects[ids.StreamID(in[0].Object)]
	switch {
	case table == nil || !reading.LooksForOne(p, table):
		return nil
	case rd.tc.tx.status == txOpen && rd.tc.tx.tick != 0 && rd.tc.tx.mustSee == 0:
		return rd.pinnedLayout(ctx, table)
	case rd.tc.tx.status == txOpen:
		if !now || readsTick(p) {
			return nil
		}
		return rd.unchangedLayout(ctx, table)
	case !now || !rd.mayReadAsNow() || readsTick(p):
		return nil
	case table.Kind != syntax.ObjectTable:
		return rd.engine.gateway.ViewAsNow(p, rd.newestSeen(table.ID))
	}
	return rd.engine.gateway.AsNow(ctx, table, 0, rd.newestSeen(table.ID))
}

// isSingleRow reports whether the statement reads only one row, by primary key.
func (c *changer) isSingleRow() bool {
	if c.ch.PolicyReads != nil { // its checks may read other rows
		return false
	}
	ch := c.ch
	return c.rules == nil && c.given == nil && ch.Returning == nil && ch.Conflict == nil && ch.OnConflict == syntax.ConflictError && !ch.Truncate && isSingleRow(ch.Plan, ch.Table)
}

// autocommitLayout returns the layout of a single-row statement outside a transaction, or nil.
func (c *changer) autocommitLayout(ctx context.Context) *reading.Layout {
	if c.wr.tc.DefaultIsolation == Serializable || !c.isSingleRow() {
		return nil
	}
	return c.wr.engine.gateway.AsNow(ctx, c.ch.Table, 0, c.wr.reader.newestSeen(c.ch.Table.ID))
}

// transactionLayout returns the layout of a single-row statement in a transaction, or of key lookups at its final tick. Otherwise it returns nil.
func (c *changer) transactionLayout(ctx context.Context) *reading.Layout {
	switch byKey := c.given == nil && len(reading.InputsOf(c.ch.Plan)) == 0 || reading.LooksForOne(c.ch.Plan, c.ch.Table); {
	case c.wr.tc.tx.tick != 0 && c.wr.tc.tx.mustSee == 0 && byKey && !c.ch.Plan.ReadsSystem(): // that layout has no functions such as nextval
		return c.wr.reader.pinnedLayout(ctx, c.ch.Table)
	case c.wr.tc.tx.tick != 0 && c.wr.tc.tx.mustSee == 0 || !c.isSingleRow():
		return nil
	}
	return c.wr.reader.unchangedLayout(ctx, c.ch.Table)
}

// checkAdvance checks that the rows which the transaction has changed are the same at l's tick. The errors are those of COMMIT.
func (wr *Writer) checkAdvance(ctx context.Context, l *reading.Layout, from ids.Tick) error {
	for _, t := range wr.tc.tx.changes.tables {
		c, err := wr.newTableCommit(t, from)
		if err != nil {
			return err
		}
		stored := *l
		stored.Own, stored.Reads = nil, nil
		if err := c.checkRows(ctx, &stored, t.rows); reading.IsReplaced(err) {
			return reading.ReplacedInTransaction(t.table.Name)
		} else if err != nil {
			return err
		}
	}
	return nil
}
