package dataflow

import (
	"slices"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// SetPhase applies to the following calls of EndTick. A new fragment is in PhaseLive.
func (f *Fragment) SetPhase(p operator.Phase) { f.phase = p }

// Backlog reports whether the last EndTick, in PhaseLast, left work for another one.
func (f *Fragment) Backlog() bool { return f.current == operator.PhasePiece }

// Inject passes rows to the readers of a suspended operator, as its output in the current tick. It does not retain rows.
func (f *Fragment) Inject(op int, rows *record.Delta) error {
	for lo := 0; lo < rows.N && f.err == nil; lo += pushedRows {
		f.sink.Begin()
		f.chunk.Slice(rows, lo, min(lo+pushedRows, rows.N))
		if f.err = f.links[op].Emit(&f.chunk); f.err == nil {
			f.err = f.errs.Failed()
		}
	}
	return f.err
}

// filtered returns the port that applies the filter of an operator's input to the rows of a link, or to if there is no such filter.
func (f *Fragment) filtered(op, input int, from *operator.Link, to operator.Port) operator.Port {
	at := slices.IndexFunc(f.filters, func(x operator.InputFilter) bool { return x.Op == op && x.Input == input })
	if at < 0 {
		return to
	}
	var kept record.Delta
	return operator.PortFunc(func(in *record.Delta) error {
		rows, err := f.filters[at].Pick(in)
		switch {
		case err != nil || len(rows) == 0:
			return err
		case len(rows) == in.N:
			return to.Push(in)
		}
		kept.Gather(in, rows, from.Need)
		return to.Push(&kept)
	})
}

// beginEnd prepares the end of a tick.
func (f *Fragment) beginEnd(tick ids.Tick) error {
	if f.current = f.phase; f.retain == nil {
		return nil
	}
	return f.retain.Advance(tick)
}

// noteBacklog follows an operator's EndTick. While it has a backlog, the operators after it have not seen all rows.
func (f *Fragment) noteBacklog(op operator.Operator) {
	if f.current == operator.PhaseLast && operator.HasBacklog(op) {
		f.current = operator.PhasePiece
	}
}
