package spill

import (
	"math"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// rankInPieces emits the result of a top-N for a partition that has a single key. A row's rank within a piece is no higher than its rank among all
// rows, so each piece is reduced to its own first rows. This is repeated until the rest fits in memory or stops shrinking.
func (w *wrapper) rankInPieces(runs []run) error {
	t, rows := w.resume.TopN, &runs[0]
	if t.Limit < 0 || t.Limit > math.MaxInt64-t.Offset {
		return w.process(*rows)
	}
	reduce := &plan.Op{Kind: plan.OpTopN, Inputs: w.resume.Inputs, Schema: w.evicted[0].schema,
		TopN: &plan.TopN{Func: t.Func, Keys: t.Keys, Order: t.Order, Limit: t.Limit + t.Offset, AppendOnly: t.AppendOnly}}
	for shrinks := true; shrinks && rows.bytes > w.limit; {
		before := rows.bytes
		pieces, err := w.split(rows, w.limit)
		if err != nil {
			return err
		}
		for i := range pieces {
			if err := w.reducePiece(reduce, pieces[i:i+1], rows); err != nil {
				return err
			}
		}
		shrinks = rows.bytes < before-before/4
	}
	return w.process(*rows)
}

// reducePiece appends the result of op over a run to another run, and closes the first one.
func (w *wrapper) reducePiece(op *plan.Op, piece []run, to *run) error {
	x, err := w.newInstance(op, w.resumeInputs, func(d *record.Delta) error { return w.writeRows(to, d) })
	if err != nil {
		return err
	}
	if err := w.load(x, 0, &piece[0]); err != nil {
		return err
	}
	if err := x.finish(); err != nil {
		return err
	}
	return closeRuns(piece)
}
