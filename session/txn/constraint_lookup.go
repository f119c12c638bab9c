package txn

import (
	"context"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/dml"
	"github.com/millrace/millrace/sql/syntax"
)

// constraintChecker looks up rows by their facts and checks constraints. It reads one tick, with uncommitted changes on top.
type constraintChecker struct {
	wr            *Writer
	c             *catalogcache.Snapshot
	snap          *reading.Snapshot
	changes       *changeSet
	rules         map[uint64]*keyRules // by the log of the table
	readers       map[uint64]*changeStatement
	inTransaction bool       // deferred constraints wait for COMMIT
	final         bool       // this is the check at COMMIT, after all referential actions
	events        []keyEvent // changed rows whose referential actions have not run yet
	seen          []keyEvent // changed rows whose referential actions have run
}

// newChecker fails with errOtherRules unless the changes and the running statement, whose rules may be nil, have the current constraints. The
// numbers of facts are only valid within one version of them.
func (wr *Writer) newChecker(snap *reading.Snapshot, changes *changeSet, statement *keyRules) (*constraintChecker, error) {
	c, stored := wr.catalog.Snapshot(), *snap
	if !changes.hasCurrentRules(c) || statement != nil && !statement.isCurrent(c, statement.table) {
		return nil, errOtherRules
	}
	stored.Own = nil
	return &constraintChecker{wr: wr, c: c, snap: &stored, changes: changes, rules: map[uint64]*keyRules{}, readers: map[uint64]*changeStatement{}}, nil
}

func (k *constraintChecker) rulesOf(log uint64) (*keyRules, error) {
	if r := k.rules[log]; r != nil {
		return r, nil
	}
	table, err := k.c.CurrentTable(log)
	if err != nil {
		return nil, err
	}
	rows := k.c.Views[ids.StreamID(table.ID)]
	if rows.SwapIndex != 0 && k.snap.Tick < ids.Tick(rows.CreatedTick) {
		return nil, reading.ReplacedInTransaction(table.Name)
	}
	if err := k.changes.checkSameRows(rows); err != nil {
		return nil, err
	}
	r := rulesOf(k.c, table)
	if r == nil {
		r = &keyRules{table: table, name: k.c.ShortName(table.Name)}
	}
	k.rules[log] = r
	return r, nil
}

// reader returns a changeStatement that looks up a table's rows by primary key.
func (k *constraintChecker) reader(table *sql.Object) (*changeStatement, error) {
	if c := k.readers[table.ID]; c != nil {
		return c, nil
	}
	c := newChangeStatement(k.wr, &dml.Change{Table: table, Kind: dml.ChangeUpdate})
	k.readers[table.ID] = c
	return c, c.prepare()
}

// holders calls found for each row whose fact has one of the values, including uncommitted rows.
func (k *constraintChecker) holders(ctx context.Context, r *keyRules, fact int, values map[string]bool, found func(value string, d *record.Delta, i int) error) error {
	if len(values) == 0 {
		return nil
	}
	reader, err := k.reader(r.table)
	if err != nil {
		return err
	}
	own := k.changes.of(r.table.ID)
	check := func(d *record.Delta) error {
		for i := range d.N {
			value := r.valueOf(fact, d, i)
			if !values[value] || own.row(string(reader.keyOf(d, i))) != nil {
				continue
			}
			if err := found(value, d, i); err != nil {
				return err
			}
		}
		return nil
	}
	all := make([]string, 0, len(values))
	for v := range values {
		all = append(all, v)
	}
	for part := range slices.Chunk(all, reading.MaxKeysPerRead) {
		if err := k.stored(ctx, reader, r, fact, part, check); err != nil {
			return err
		}
	}
	// Stored rows that the changes override were skipped above. Their new versions count instead.
	rows, err := own.holders(r, fact, all)
	if err != nil || rows == nil {
		return err
	}
	for i := range rows.N {
		if err := found(r.valueOf(fact, rows, i), rows, i); err != nil {
			return err
		}
	}
	return nil
}

// stored reads a superset of the stored rows with the values: by primary key, by an index, or by a full scan.
func (k *constraintChecker) stored(ctx context.Context, reader *changeStatement, r *keyRules, fact int, values []string, check func(*record.Delta) error) error {
	columns := r.facts[fact]
	if sameSet(columns, reader.key) {
		rows := record.NewDelta(r.table.Columns, len(values))
		keys := make([][]byte, len(values))
		for i, v := range values {
			r.appendRow(rows, fact, v)
			keys[i] = reader.keyOf(rows, i)
		}
		found, err := reader.existing(ctx, k.snap, rows, keys, true)
		if err != nil || len(found.At) == 0 {
			return err
		}
		return check(found.Rows)
	}
	schema := r.table.Columns
	scan := reader.tableScan()
	ops := []plan.Op{{Kind: plan.OpScan, Schema: schema, Scan: scan}}
	if scan.Index = r.indexRead(fact, values); scan.Index == nil && len(values) <= reading.MaxKeyTerms {
		ops = append(ops, plan.Op{Kind: plan.OpFilter, Inputs: []int{0}, Schema: schema, Filter: &plan.Filter{Pred: r.oneOf(fact, values)}})
	}
	p := &plan.Plan{Version: plan.AdHocVersion, Output: schema, Stages: []plan.Stage{
		{Ops: ops, Exchange: &plan.Exchange{Key: []int{}, Gather: true}},
		{Ops: []plan.Op{{Kind: plan.OpInput, Schema: schema, Input: &plan.Input{}}}},
	}}
	return k.wr.engine.gateway.Query(ctx, p, k.snap, check)
}

func sameSet(a, b []int) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(c int) bool { return !slices.Contains(b, c) })
}

// indexRead returns an index lookup for the values, or nil if no index fits.
func (r *keyRules) indexRead(fact int, values []string) *plan.IndexRead {
	columns := r.facts[fact]
	for _, ix := range r.table.Indexes {
		if len(ix.Columns) < len(columns) || !sameSet(ix.Columns[:len(columns)], columns) {
			continue
		}
		read := &plan.IndexRead{ID: ix.ID, Name: ix.Name, AmongColumns: len(columns)}
		for _, c := range ix.Columns {
			read.Columns = append(read.Columns, r.table.Columns[c].Name)
		}
		for _, v := range values {
			key, parts := []byte(nil), r.values(fact, v)
			for _, c := range ix.Columns[:len(columns)] {
				key = record.AppendOrderedValue(key, parts[slices.Index(columns, c)])
			}
			read.Among = append(read.Among, key)
		}
		return read
	}
	return nil
}

// oneOf returns a predicate that matches any of the values.
func (r *keyRules) oneOf(fact int, values []string) plan.Expr {
	var any []plan.Expr
	for _, v := range values {
		var all []plan.Expr
		for i, part := range r.values(fact, v) {
			c := r.facts[fact][i]
			t := r.table.Columns[c].Type
			col := plan.Expr{Kind: plan.ExprCol, Type: t, Col: c}
			if part.Null {
				all = append(all, plan.Expr{Kind: plan.ExprIsNil, Type: record.Boolean, Args: []plan.Expr{col}})
				continue
			}
			all = append(all, plan.Expr{Kind: plan.ExprCall, Func: "eq", Type: record.Boolean, Args: []plan.Expr{col, {Kind: plan.ExprConst, Type: t, Const: &part}}})
		}
		any = append(any, reading.Logical(plan.ExprAnd, all))
	}
	return reading.Logical(plan.ExprOr, any)
}

// holders returns the changed rows that have one of the values, or nil.
func (t *tableChanges) holders(r *keyRules, fact int, values []string) (*record.Delta, error) {
	if t == nil {
		return nil, nil
	}
	var out []*changedRow
	taken := map[*changedRow]bool{}
	for _, v := range values {
		for _, i := range t.byFact[factOf{fact, v}] {
			// A row that was changed again or rolled back leaves a stale entry.
			if i < len(t.rows) && len(t.rows[i].has) > fact && t.rows[i].has[fact] == v && !taken[t.rows[i]] {
				taken[t.rows[i]] = true
				out = append(out, t.rows[i])
			}
		}
	}
	if len(out) == 0 {
		return nil, nil
	}
	dec, err := dataflow.NewDecoder(t.table.Stream, syntax.NamesOf(r.table.Columns))
	if err != nil {
		return nil, err
	}
	var b formats.BatchBuilder
	for _, row := range out {
		if err := b.AddRow(t.table.Stream, row.value); err != nil {
			return nil, err
		}
	}
	rows := record.NewDelta(dec.Schema(), len(out))
	return rows, dec.Decode(b.Payload(), formats.Meta{Schema: t.table.Stream.Schema}, rows, nil)
}
