package txn

import (
	"bytes"
	"context"
	"slices"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/ring"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// inserts computes the records of INSERT.
func (c *changeStatement) inserts(ctx context.Context, snap *reading.Snapshot, rows *record.Delta) (map[ids.PartitionID]*write, error) {
	if len(c.ch.Numbered) > 0 {
		var err error
		if rows, err = c.number(ctx, rows); err != nil {
			return nil, err
		}
		c.counted = rows
	}
	if len(c.ch.Random) > 0 {
		rows = c.randomize(rows)
		c.counted = rows
	}
	rows, err := generate(c.generated, c.ch.Table.Name, rows)
	if err == nil {
		rows, err = c.enc.AsStored(rows)
	}
	if err == nil {
		err = c.wr.checkPolicies(ctx, c.ch.Inserted, snap, rows, nil)
	}
	if err != nil {
		return nil, err
	}
	keys := make([][]byte, rows.N)
	for i := range rows.N {
		for _, k := range c.key {
			if rows.Cols[k].Null(i) {
				return nil, notNull(c.ch.Table, k)
			}
		}
		if err := c.check(rows, i); err != nil { // before the key lookup, as in PostgreSQL
			return nil, err
		}
		keys[i] = c.keyOf(rows, i)
	}
	found, err := c.findConflicts(ctx, snap, rows, keys)
	if err != nil {
		return nil, err
	}
	updates, err := c.updates(ctx, snap, found)
	if err != nil {
		return nil, err
	}
	out := map[ids.PartitionID]*write{}
	var moves []rowMove
	for i, key := range keys {
		from, at := rows, i
		was, wasAt := found.of(i)
		switch again := found.again(i, was, wasAt); {
		case was == nil && !again:
			if found.exists(i) { // ON CONFLICT names another constraint
				return nil, c.duplicate(KeyText(c.ch.Table, rows, i, c.key))
			}
		case c.ch.OnConflict == syntax.ConflictNothing:
			continue
		case again:
			return nil, fault.SQL(fault.Invalid, "21000", "ON CONFLICT DO UPDATE command cannot affect row a second time: key %s", KeyText(c.ch.Table, rows, i, c.key))
		default:
			if from, at = updates.row(i); from == nil {
				continue
			}
			key = c.keyOf(was, wasAt)
		}
		found.write(key, from, at)
		w := writeOf(out, ring.Partition(key, c.partitions))
		if w.rows++; w.changed == nil && c.own == nil {
			w.changed = make([]keyValue, 0, 1+(rows.N+rows.N/8)/c.partitions)
		}
		var value []byte
		if was == nil {
			value, err = c.checkedRow(w, from, at, i, 0)
		} else {
			value, err = c.row(w, from, at, i, 1)
		}
		if err != nil {
			return nil, err
		}
		c.own.note(was, wasAt, from, at)
		if was != nil { // DO UPDATE may change the key
			if to := c.keyOf(from, at); !bytes.Equal(to, key) {
				moves = append(moves, rowMove{from: key, to: to, value: value, was: was, wasAt: wasAt, is: from, isAt: at})
				continue
			}
		}
		c.put(w, key, value, was, wasAt, from, at)
	}
	if err := c.move(ctx, snap, out, moves, found.written); err != nil {
		return nil, err
	}
	return out, c.computeReturning(out, snap.Tick)
}

// updatedRows is the result of DO UPDATE for the conflicting rows.
type updatedRows struct {
	rows   *record.Delta // the table's columns
	update []bool
	at     map[int]int // the position in rows of each input row
}

// row returns the updated version of input row i, or nil if WHERE excludes it.
func (u *updatedRows) row(i int) (*record.Delta, int) {
	at, ok := u.at[i]
	if !ok || !u.update[at] {
		return nil, 0
	}
	return u.rows, at
}

// updates computes DO UPDATE for the rows that are in conflict.
func (c *changeStatement) updates(ctx context.Context, snap *reading.Snapshot, found *conflicts) (*updatedRows, error) {
	out := &updatedRows{at: map[int]int{}}
	if c.ch.Conflict == nil {
		return out, nil
	}
	in := record.NewDelta(c.ch.Conflict.Input, 0)
	n := len(c.ch.Table.Columns)
	for i := range found.keys {
		was, at := found.of(i)
		if was == nil {
			continue
		}
		in.Cols[0].AppendInt(int64(i))
		for k := range n {
			in.Cols[1+k].AppendFrom(&was.Cols[k], at)
			in.Cols[1+n+k].AppendFrom(&found.rows.Cols[k], i)
		}
		in.N++
	}
	// This comes first, so that the statement's expressions never see a hidden row.
	if err := c.wr.checkPolicies(ctx, c.ch.Existing, snap, &record.Delta{N: in.N, Cols: in.Cols[1:]}, nil); err != nil {
		return nil, err
	}
	d, err := c.computeUpdates(ctx, snap, in)
	if err != nil || d == nil {
		return out, err
	}
	out.update = d.Cols[1].Bools
	if out.rows, err = c.enc.AsStored(&record.Delta{N: d.N, Cols: d.Cols[2:]}); err != nil {
		return nil, err
	}
	for i := range d.N {
		out.at[int(d.Cols[0].Ints[i])] = i
	}
	return out, c.wr.checkPolicies(ctx, c.ch.Updated, snap, out.rows, out.update)
}

// conflictQueryBytes is about how much of the conflicting rows one query of a dml.ConflictUpdate gets, whose plan contains them.
const conflictQueryBytes = 256 << 10

// computeUpdates returns the output of the dml.ConflictUpdate for its input, or nil if that has no rows.
func (c *changeStatement) computeUpdates(ctx context.Context, snap *reading.Snapshot, in *record.Delta) (*record.Delta, error) {
	u := c.ch.Conflict
	if u.Exprs != nil {
		return compute(u.Exprs, in, snap.Tick)
	}
	memory := c.wr.engine.memory.Begin(ctx)
	defer memory.End()
	out, rows := record.NewDelta(u.Reads.Output, 0), make([]int32, in.N)
	for i := range rows {
		rows[i] = int32(i)
	}
	for some := range slices.Chunk(rows, 1+int(conflictQueryBytes*int64(in.N)/max(in.Bytes(), 1))) {
		p, err := u.Plan(in.Gathered(some))
		if err != nil {
			return nil, err
		}
		err = c.wr.engine.gateway.Query(ctx, p, snap, func(d *record.Delta) error {
			out.AppendAll(&record.Delta{N: d.N, Cols: d.Cols})
			return memory.Add(d.Bytes())
		})
		if err != nil {
			return nil, err
		}
	}
	return out, nil
}

// computeReturning computes RETURNING of the rows that are written.
func (c *changeStatement) computeReturning(writes map[ids.PartitionID]*write, tick ids.Tick) (err error) {
	for _, w := range writes {
		if w.fresh == nil {
			continue
		}
		if w.returned, err = compute(c.ch.Returning, w.fresh, tick); err != nil {
			return err
		}
	}
	return nil
}

// rowCheck is a CHECK constraint or the predicate of a unique index, with the positions of its columns in the table.
type rowCheck struct {
	*expr.Condition
	at    []int
	index bool // an index predicate, which rows need not satisfy
}

func newRowCheck(table *sql.Object, cond *expr.Condition) *rowCheck {
	c := &rowCheck{Condition: cond}
	for _, name := range cond.Columns() {
		c.at = append(c.at, table.Columns.Index(name))
	}
	return c
}

// row projects row i of d to the columns of the condition.
func (c *rowCheck) row(d *record.Delta, i int) *record.Delta {
	row := &record.Delta{N: 1, Cols: make([]record.Column, len(c.at))}
	for k, col := range c.at {
		row.Cols[k] = record.NewColumn(d.Cols[col].Type, 1)
		row.Cols[k].AppendFrom(&d.Cols[col], i)
	}
	return row
}

// holds evaluates an index predicate. Errors count as false, because check has already rejected such rows.
func (c *rowCheck) holds(d *record.Delta, i int) bool {
	if c.Condition == nil {
		return false
	}
	holds, err := c.Holds(c.row(d, i))
	return holds && err == nil
}

func rowChecks(table *sql.Object) (out []*rowCheck, err error) {
	conditions, err := expr.Conditions(table.Stream)
	if err != nil {
		return nil, err
	}
	for _, cond := range conditions {
		out = append(out, newRowCheck(table, cond))
	}
	for _, u := range table.Uniques {
		if u.Where == nil {
			continue
		}
		cond, err := expr.NewCondition(table.Name, u.Where)
		if err != nil {
			return nil, err
		}
		c := newRowCheck(table, cond)
		c.index = true
		out = append(out, c)
	}
	return out, nil
}

// check checks row i of d against NOT NULL and CHECK constraints.
func (c *changeStatement) check(d *record.Delta, i int) error {
	for k, col := range c.ch.Table.Stream.Columns {
		values := &d.Cols[k]
		if col.NotNull && (values.Null(i) || values.Type == record.JSONB && string(values.At(i)) == "null") { // a record cannot distinguish JSON null from NULL
			return notNull(c.ch.Table, k)
		}
	}
	for _, check := range c.checks {
		row := check.row(d, i)
		if check.index {
			if _, err := check.Holds(row); err != nil {
				return err
			}
			continue
		}
		if err := check.Check(row); err != nil {
			return err
		}
	}
	return nil
}
