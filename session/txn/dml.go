package txn

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/ring"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/dml"
	"github.com/millrace/millrace/sql/syntax"
)

// Change runs INSERT, UPDATE, DELETE or TRUNCATE on a table. out, unless it is nil, receives the rows of RETURNING. In a transaction the changes
// are buffered until COMMIT.
func (wr *Writer) Change(ctx context.Context, st syntax.Statement, out result.Output) (string, error) {
	memory := wr.engine.memory.Begin(ctx)
	defer memory.End()
	c, err := wr.changeCompiled(ctx, st, memory)
	if c == nil && err == nil {
		c, err = wr.runChange(ctx, func(c sql.Catalog) (*dml.Change, error) { return wr.engine.statements.PlanChange(st, c) }, nil, memory)
	}
	if err != nil {
		return "", err
	}
	return c.tag(), c.returned.send(out)
}

// planChange plans and authorizes a change, once no other session has locked its table.
func (wr *Writer) planChange(ctx context.Context, plan func(sql.Catalog) (*dml.Change, error)) (*changeStatement, error) {
	for {
		ch, err := resolve.Plan(ctx, wr.names, plan)
		if err != nil {
			return nil, err
		}
		if err := cmp.Or(wr.tc.Writable(string(ch.Kind)), wr.auth.CheckNotInternal(ctx, ch.Table.Name)); err != nil {
			return nil, err
		}
		if waited, err := wr.awaitTable(ctx, ch.Table.Stream.Id); err != nil {
			return nil, err
		} else if !waited { // otherwise the holder may have altered or dropped the table
			c := newChangeStatement(wr, ch)
			c.plan, c.seed = plan, newSeed()
			return c, c.prepare()
		}
	}
}

// runChange executes a change over the rows of its plan, or over the given rows.
func (wr *Writer) runChange(ctx context.Context, plan func(sql.Catalog) (*dml.Change, error), given *record.Delta, memory *reading.Holding) (*changeStatement, error) {
	c, err := wr.planChange(ctx, plan)
	if err != nil {
		return nil, err
	}
	if err := wr.tc.commitBeforeView(ctx, c.ch.Plan); err != nil {
		return nil, err
	}
	limited, cancel := retry.WithinDeadline(ctx, wr.engine.limits.StatementTimeout)
	defer cancel()
	c.copied, c.given, c.returned.memory = given, given, memory
	wr.drawn = &statementNumbers{at: map[uint64]int{}}
	defer func() { wr.drawn = nil }()
	if wr.tc.tx.status == txOpen {
		return c, c.runInTransactionReplanning(limited)
	}
	if err = c.run(limited); errors.Is(err, errNeedsBulk) {
		err = c.runBulk(ctx) // it may take much longer than the wait for a tick
	}
	return c, err
}

func newChangeStatement(wr *Writer, ch *dml.Change) *changeStatement {
	return &changeStatement{wr: wr, ch: ch, scratch: make([]byte, 0, 128), returned: returnedRows{ch: ch}, partitions: wr.catalog.Snapshot().PartitionsOf(ch.Table.Stream)}
}

// takeTurn waits until no other statement on this node is retrying a change of the table.
func (c *changeStatement) takeTurn(ctx context.Context) (done func(), err error) {
	w := c.wr.engine.tables.writer(ids.StreamID(c.ch.Table.Stream.Id))
	select {
	case <-w.turn:
	case <-ctx.Done():
		return nil, fault.Wrap(fault.KindOfContext(ctx), ctx.Err(), "table %q: waiting for concurrent changes", c.ch.Table.Name)
	}
	return func() { w.turn <- struct{}{} }, nil
}

// changeStatement executes one INSERT, UPDATE or DELETE on a table.
type changeStatement struct {
	wr         *Writer
	plan       func(sql.Catalog) (*dml.Change, error)
	ch         *dml.Change
	copied     *record.Delta // the rows of COPY; otherwise nil
	given      *record.Delta // rows to insert instead of the plan's: copied, or counted in a retry; may be nil
	returned   returnedRows
	enc        *formats.Encoder
	generated  *dml.Generated // the table's generated columns; may be nil
	checks     []*rowCheck
	key        []int // the primary key's columns in the order of the record's key
	partitions int   // only groups the statement's writes; commitSet places them
	changed    int64
	want       int64         // the number of input rows of an INSERT
	seed       []byte        // for random UUIDs
	numbers    rowNumbers    // the identity values drawn for an INSERT
	counted    *record.Delta // the rows of an INSERT with their identity and random values; may be nil
	own        *ownWrites    // collects the changes in a transaction or under constraints; otherwise nil
	reads      *readSet      // the reads of a serializable statement outside a transaction; otherwise nil
	rules      *keyRules     // nil if the table has no UNIQUE or foreign key constraints
	notBulk    bool          // a bulk transaction was tried, and is impossible
	keyed      *changeSet    // the changes to commit, if there are rules and no transaction

	arena     arena // holds keys and records
	scratch   []byte
	keyValues []record.Value
}

// replan plans the statement again after a concurrent ALTER.
func (c *changeStatement) replan(ctx context.Context) error {
	if err := c.wr.catalog.Sync(ctx); err != nil {
		return err
	}
	ch, err := resolve.Plan(ctx, c.wr.names, c.plan)
	if err != nil {
		return err
	}
	c.ch, c.returned.ch = ch, ch
	// What was evaluated has the old columns. If the table has lost its last constraint, own would also collect rows that nothing commits.
	c.given, c.counted, c.numbers, c.own, c.keyed = c.copied, nil, nil, nil, nil
	return c.prepare()
}

func (c *changeStatement) prepare() (err error) {
	c.key = reading.PrimaryKeyOf(c.ch.Table)
	c.rules = rulesOf(c.wr.catalog.Snapshot(), c.ch.Table)
	if c.checks, err = rowChecks(c.ch.Table); err != nil {
		return err
	}
	if c.generated, err = dml.PlanGenerated(c.ch.Table); err != nil {
		return err
	}
	c.enc, err = c.wr.encoder.of(c.ch.Table)
	return err
}

// tableEncoder keeps the encoder of the table that a session has changed last.
type tableEncoder struct {
	table *sql.Object
	enc   *formats.Encoder
}

func (e *tableEncoder) of(table *sql.Object) (*formats.Encoder, error) {
	if e.table != table {
		enc, err := formats.NewEncoder(table.Stream)
		if err != nil {
			return nil, err
		}
		e.table, e.enc = table, enc
	}
	return e.enc, nil
}

func (c *changeStatement) tag() string {
	switch {
	case c.ch.Truncate:
		return "TRUNCATE TABLE"
	case c.ch.Kind == dml.ChangeInsert:
		return fmt.Sprintf("INSERT 0 %d", c.changed)
	}
	return fmt.Sprintf("%s %d", c.ch.Kind, c.changed)
}

// write is what a statement changes in one partition.
type write struct {
	changed  []keyValue
	rows     int64
	fresh    *record.Delta // the written rows with their positions, as input for INSERT's RETURNING
	returned *record.Delta // the rows of RETURNING with their positions
}

// keyValue is the new record of a key. A nil value deletes the row.
type keyValue struct {
	key, value []byte
}

// errOtherRules means that the table's columns or constraints changed after the statement was planned. Outside a transaction, the statement
// is planned again.
var errOtherRules = fault.SQL(fault.Conflict, "40001", "the constraints of a table changed before the transaction committed; retry the transaction").
	WithReason("SERIALIZATION_FAILURE")

// commit commits the changes if the table's columns and constraints are unchanged. They either commit before a job fills a new column or validates
// a new constraint, or are computed with it.
func (c *changeStatement) commit(ctx context.Context, writes map[ids.PartitionID]*write, tick ids.Tick) (again bool, err error) {
	now, err := c.wr.catalog.Covering(ctx, tick) // the primaries accept the rows unless the definition has changed after tick
	if err != nil {
		return false, err
	}
	if err := c.checkTableLocks(ctx, now, tick); err != nil {
		return false, err
	}
	defer c.wr.engine.writers.begin(now)()
	if table, err := now.CurrentTable(c.ch.Table.Stream.Id); err != nil || table.Stream.Schema != c.ch.Table.Stream.Schema || !c.rules.same(rulesOf(now, table)) {
		return false, errOtherRules
	}
	if c.rules != nil {
		return c.appendKeyed(ctx, writes, tick)
	}
	return c.append(ctx, writes, tick)
}

// confirms reports whether a successful commit validates everything that the statement has read: all inserted keys are new, or the one row that its
// condition selects exists.
func (c *changeStatement) confirms(writes map[ids.PartitionID]*write, err error) bool {
	if err != nil {
		return false
	}
	rows := int64(0)
	for _, w := range writes {
		rows += w.rows
	}
	if p := c.ch.PolicyReads; p != nil && len(reading.InputsOf(p)) > 1 {
		return false
	}
	if u := c.ch.Conflict; u != nil && u.Reads != nil {
		return false
	}
	in := reading.InputsOf(c.ch.Plan)
	if c.ch.Kind == dml.ChangeInsert {
		return len(in) == 0 && rows == c.want
	}
	return len(in) == 1 && rows == 1 && c.fixesKey()
}

// fixesKey reports whether the statement's condition fixes the whole primary key.
func (c *changeStatement) fixesKey() bool {
	for i := range c.ch.Plan.Stages {
		for j := range c.ch.Plan.Stages[i].Ops {
			if s := c.ch.Plan.Stages[i].Ops[j].Scan; s != nil && s.Object == c.ch.Table.ID {
				return len(s.KeyPrefix) == len(c.key)
			}
		}
	}
	return false
}

// readPlan returns a plan with all inputs of the statement: its query and the table.
func (c *changeStatement) readPlan() *plan.Plan {
	p := *c.ch.Plan
	p.Stages = append(p.Stages[:len(p.Stages):len(p.Stages)], c.tablePlan().Stages...)
	if u := c.ch.Conflict; u != nil && u.Reads != nil {
		p.Stages = append(p.Stages, u.Reads.Stages...)
	}
	return withPolicyReads(&p, c.ch)
}

// tablePlan returns a plan that scans the table.
func (c *changeStatement) tablePlan() *plan.Plan {
	return scanOf(c.ch.Table)
}

func scanOf(table *sql.Object) *plan.Plan {
	return &plan.Plan{Stages: []plan.Stage{{Ops: []plan.Op{{Kind: plan.OpScan, Scan: tableScan(table)}}}}}
}

func (c *changeStatement) tableScan() *plan.Scan { return tableScan(c.ch.Table) }

func tableScan(table *sql.Object) *plan.Scan {
	scan := &plan.Scan{Kind: plan.ScanView, Object: table.ID, Name: table.Name}
	for _, f := range table.Columns {
		scan.Columns = append(scan.Columns, f.Name)
	}
	return scan
}

// existing looks up the stored rows with the keys of rows at the snapshot's tick. whole selects all columns instead of only the key.
func (c *changeStatement) existing(ctx context.Context, snap *reading.Snapshot, rows *record.Delta, keys [][]byte, whole bool) (*reading.KeyedRows, error) {
	return c.wr.engine.gateway.ReadKeys(ctx, c.wr.tc.latest(snap), reading.KeyLookup{Table: c.ch.Table, Key: c.key, Rows: rows, Records: keys, Whole: whole})
}

// evaluate computes the statement's records at the snapshot's tick.
func (c *changeStatement) evaluate(ctx context.Context, snap *reading.Snapshot) (map[ids.PartitionID]*write, error) {
	if c.given != nil {
		c.want = int64(c.given.N)
		return c.inserts(ctx, snap, c.given)
	}
	c.wr.drawn.rewind()
	rows := record.NewDelta(c.ch.Plan.Output, 0)
	memory := c.wr.engine.memory.Begin(ctx)
	defer memory.End()
	size := int64(0)
	err := c.wr.engine.gateway.Query(ctx, c.ch.Plan, snap, func(d *record.Delta) error {
		if size += d.Bytes() + changeOverhead*int64(d.N); size > memory.Limit() && c.allowsBulk() {
			return errNeedsBulk
		}
		if err := memory.Add(d.Bytes()); err != nil {
			return err
		}
		if !slices.ContainsFunc(d.Weights, func(w int64) bool { return w != 1 }) {
			rows.AppendAll(&record.Delta{N: d.N, Cols: d.Cols})
			return nil
		}
		for i := range d.N {
			for range d.Weight(i) {
				rows.AppendRow(d, i, 1)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if c.ch.Kind == dml.ChangeInsert {
		c.want = int64(rows.N)
		return c.inserts(ctx, snap, rows)
	}
	return c.changes(ctx, snap, rows)
}

// changes computes the records of UPDATE and DELETE. A row that the query returns more than once is changed once.
func (c *changeStatement) changes(ctx context.Context, snap *reading.Snapshot, rows *record.Delta) (map[ids.PartitionID]*write, error) {
	out := map[ids.PartitionID]*write{}
	var moves []rowMove
	seen := make(map[string]bool, rows.N)
	n := len(c.ch.Table.Columns)
	if err := c.wr.checkPolicies(ctx, c.ch.Existing, snap, rows, nil); err != nil {
		return nil, err
	}
	var become *record.Delta
	if c.ch.Kind != dml.ChangeDelete {
		var err error
		if become, err = c.enc.AsStored(&record.Delta{N: rows.N, Cols: rows.Cols[n : 2*n]}); err != nil {
			return nil, err
		}
		if err := c.wr.checkPolicies(ctx, c.ch.Updated, snap, become, nil); err != nil {
			return nil, err
		}
	}
	was := &record.Delta{N: rows.N, Cols: rows.Cols[:n]}
	returning := rows.Cols[len(rows.Cols)-len(c.ch.Returned):]
	for i := range rows.N {
		key := c.keyOf(rows, i)
		p := ring.Partition(key, c.partitions)
		if c.ch.Once && seen[string(key)] {
			return nil, errTwice
		}
		if seen[string(key)] {
			continue
		}
		seen[string(key)] = true
		w := writeOf(out, p)
		w.rows++
		if c.ch.Returned != nil {
			if w.returned == nil {
				w.returned = record.NewDelta(append(record.Schema{result.BigInt("")}, c.ch.Returned...), 0)
			}
			appendOrdered(w.returned, int64(i), &returning, i)
		}
		if c.ch.Kind == dml.ChangeDelete {
			c.own.note(was, i, nil, 0)
			c.put(w, key, nil, was, i, nil, 0)
			continue
		}
		value, err := c.row(w, become, i, i, 0)
		if err != nil {
			return nil, err
		}
		c.own.note(was, i, become, i)
		if to := c.keyOf(become, i); !bytes.Equal(to, key) { // check has rejected NULL keys
			moves = append(moves, rowMove{from: key, to: to, value: value, was: was, wasAt: i, is: become, isAt: i})
			continue
		}
		c.put(w, key, value, was, i, become, i)
	}
	return out, c.move(ctx, snap, out, moves, seen)
}

func writeOf(out map[ids.PartitionID]*write, p ids.PartitionID) *write {
	if out[p] == nil {
		out[p] = &write{}
	}
	return out[p]
}

// put records the new value of a key, which is nil for a deletion. The old row is was[wasAt] and the new row is is[isAt]; either may be nil.
func (c *changeStatement) put(w *write, key, value []byte, was *record.Delta, wasAt int, is *record.Delta, isAt int) {
	if c.own != nil {
		c.own.put(key, value, was, wasAt, is, isAt)
		return
	}
	w.changed = append(w.changed, keyValue{key, value})
}

// row checks and encodes row i of d, which has the table's columns. at is the row's position in the statement.
func (c *changeStatement) row(w *write, d *record.Delta, i, at int, replaced int64) ([]byte, error) {
	if err := c.check(d, i); err != nil {
		return nil, err
	}
	return c.checkedRow(w, d, i, at, replaced)
}

// checkedRow is row for a row that has passed check.
func (c *changeStatement) checkedRow(w *write, d *record.Delta, i, at int, replaced int64) (_ []byte, err error) {
	c.scratch, err = c.enc.EncodeRow(c.scratch[:0], d, i, c.wr.engine.limits.MaxRecordBytes)
	if err != nil {
		return nil, err
	}
	value := c.arena.copy(c.scratch)
	if c.ch.Returning != nil {
		if w.fresh == nil {
			w.fresh = record.NewDelta(c.ch.Returning.Input, 0)
		}
		appendOrdered(w.fresh, int64(at), &d.Cols, i, replaced)
	}
	if len(value) > c.wr.engine.limits.MaxRecordBytes {
		return nil, fault.New(fault.TooLarge, "record %d of the request has %d bytes, the limit is %d (--max-record)", i, len(value), c.wr.engine.limits.MaxRecordBytes).
			WithReason("RECORD_TOO_LARGE")
	}
	return value, nil
}

func notNull(table *sql.Object, col int) error {
	return fault.SQL(fault.Invalid, "23502", "null value in column %q of table %q violates its not-null constraint", table.Columns[col].Name, table.Name).
		WithRule(fault.Rule{Table: table.Name, Column: table.Columns[col].Name})
}

// duplicate returns the error for a duplicate primary key.
func (c *changeStatement) duplicate(key string) error {
	constraint := c.ch.Table.OwnKeyName()
	message := fmt.Sprintf("duplicate key value violates unique constraint %q", constraint)
	return fault.SQL(fault.Exists, "23505", "%s: key %s already exists", message, key).WithReason("DUPLICATE_KEY").
		WithRule(fault.Rule{Table: c.ch.Table.Name, Constraint: constraint, Message: message, Detail: "Key " + key + " already exists."})
}

// keyOf returns the key of the record of row i.
func (c *changeStatement) keyOf(d *record.Delta, i int) []byte {
	c.keyValues = c.keyValues[:0]
	for _, col := range c.key {
		c.keyValues = append(c.keyValues, d.Cols[col].Value(i))
	}
	c.scratch = record.AppendKey(c.scratch[:0], c.keyValues)
	return c.arena.copy(c.scratch)
}

// KeyText formats a key as PostgreSQL does: (a, b)=(1, x).
func KeyText(table *sql.Object, d *record.Delta, i int, key []int) string {
	var names, values bytes.Buffer
	for k, col := range key {
		if k > 0 {
			names.WriteString(", ")
			values.WriteString(", ")
		}
		names.WriteString(table.ColumnText(col))
		if d.Cols[col].Null(i) { // possible with NULLS NOT DISTINCT
			values.WriteString("null")
			continue
		}
		values.Write(record.AppendText(nil, &d.Cols[col], i))
	}
	return fmt.Sprintf("(%s)=(%s)", names.Bytes(), values.Bytes())
}

// append commits the changes atomically if no other writer has changed the same rows since tick. again reports such a conflict.
func (c *changeStatement) append(ctx context.Context, writes map[ids.PartitionID]*write, tick ids.Tick) (again bool, err error) {
	set, parts := c.wr.engine.newCommitSet(), sortedKeys(writes)
	for _, p := range parts {
		if err := set.addRows(c.ch.Table.Stream, tick, writes[p].changed); err != nil {
			return false, err
		}
	}
	if err := set.serialize(c.reads, tick); err != nil {
		return false, err
	}
	return c.applySet(ctx, set, writes)
}

// applySet commits the set and counts the statement's rows. again reports a conflict with a concurrent change.
func (c *changeStatement) applySet(ctx context.Context, set *commitSet, writes map[ids.PartitionID]*write) (again bool, err error) {
	tick, err := c.wr.apply(ctx, set)
	if commits.IsConflict(err) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	c.wr.reader.Acknowledge(tick)
	for _, p := range sortedKeys(writes) {
		c.changed += writes[p].rows
		if err := c.returned.add(writes[p].returned); err != nil {
			return false, err
		}
	}
	return false, nil
}
