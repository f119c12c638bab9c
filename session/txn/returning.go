package txn

import (
	"slices"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/dml"
)

// returnedRows holds the rows of RETURNING until the statement has committed.
type returnedRows struct {
	ch     *dml.Change
	tick   ids.Tick
	memory *reading.Holding
	rows   []returnedRow
	seen   int64 // the rows inserted into a stream so far
}

// returnedRow is row i of d. at is its position among the statement's rows.
type returnedRow struct {
	at int64
	d  *record.Delta
	i  int
}

// add keeps the rows of d, whose first column is their position.
func (r *returnedRows) add(d *record.Delta) error {
	if d == nil || d.N == 0 {
		return nil
	}
	if err := r.memory.Add(d.Bytes()); err != nil {
		return err
	}
	rest := &record.Delta{N: d.N, Cols: d.Cols[1:]}
	for i := range d.N {
		r.rows = append(r.rows, returnedRow{d.Cols[0].Ints[i], rest, i})
	}
	return nil
}

// inserted computes RETURNING for rows that go into a stream.
func (r *returnedRows) inserted(d *record.Delta) error {
	if r.ch.Returning == nil {
		return nil
	}
	in := record.NewDelta(r.ch.Returning.Input, d.N)
	for i := range d.N {
		for range d.Weight(i) {
			appendOrdered(in, r.seen, &d.Cols, i)
			r.seen++
		}
	}
	out, err := compute(r.ch.Returning, in, r.tick)
	if err != nil {
		return err
	}
	return r.add(out)
}

// appendOrdered appends a position, row i of cols and further values to d.
func appendOrdered(d *record.Delta, at int64, cols *[]record.Column, i int, more ...int64) {
	d.Cols[0].AppendInt(at)
	own := len(d.Cols) - len(more)
	for c := range d.Cols[1:own] {
		d.Cols[1+c].AppendFrom(&(*cols)[c], i)
	}
	for c, v := range more {
		d.Cols[own+c].AppendInt(v)
	}
	d.N++
}

// send writes the rows in their order.
func (r *returnedRows) send(out result.Output) error {
	if r.ch.Returned == nil || out == nil {
		return nil
	}
	slices.SortStableFunc(r.rows, func(a, b returnedRow) int { return int(a.at - b.at) })
	rows := record.NewDelta(r.ch.Returned, len(r.rows))
	for _, row := range r.rows {
		rows.AppendRow(row.d, row.i, 1)
	}
	if err := out.Schema(r.ch.Returned); err != nil {
		return err
	}
	return out.Rows(rows)
}

// compute evaluates r over rows. The result is nil if it is empty.
func compute(r *bind.RowExprs, rows *record.Delta, tick ids.Tick) (*record.Delta, error) {
	frag, err := dataflow.New(r.Ops(), operator.Env{Mode: dataflow.AdHoc, NowTick: tick})
	if err != nil {
		return nil, err
	}
	if err := frag.Push(0, rows); err != nil {
		return nil, err
	}
	return frag.EndTick(tick, operator.NoMarks)
}
