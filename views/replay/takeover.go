package replay

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// takeover gives a stage the state of the previous version, by the same steps as views/transfer.go.
type takeover struct {
	*stage
	steps    *inherit.Stage
	transfer *inherit.Transfer
	tick     ids.Tick
	output   *rowSet
}

// wants reports whether the stage needs the rows of an input at present.
func (t *stage) wants(leaf int) bool {
	return t.view.previous == nil || !slices.Contains(t.view.steps[t.Index].Skipped, leaf)
}

// hold keeps the rows of an input for the backfill of a version that waits.
func (t *stage) hold(leaf int, rows *record.Delta) error {
	if t.held[leaf] == nil {
		t.held[leaf] = t.replay.newRowSet(t.Ops[leaf].Schema)
	}
	return t.held[leaf].add(rows, 1)
}

// takeOver ends the last tick of the previous version, whose stages have all ended it.
func (t *stage) takeOver(tick ids.Tick) (err error) {
	old, steps := t.view.previous, &t.view.steps[t.Index]
	x := &takeover{t, steps, inherit.NewTransfer(*steps, t.Ops, old.Plan, old), tick, t.replay.newRowSet(t.Schema)}
	defer x.transfer.Close()
	defer x.output.free()
	for _, step := range []func() error{x.copyState, x.emit, x.backfill, x.emit, x.finish, x.passOn} {
		if err := step(); err != nil {
			return err
		}
	}
	t.fragment, err = dataflow.New(t.Ops, t.env()) // without suspended operators
	return err
}

func (x *takeover) copyState() (err error) {
	for done := false; !done; {
		if done, err = x.transfer.CopyState(x.state); err != nil {
			return err
		}
	}
	env := x.env()
	x.steps.Configure(&env)
	x.fragment, err = dataflow.New(x.Ops, env)
	return err
}

func (x *takeover) emit() (err error) {
	for done := false; !done && err == nil; {
		var rows *record.Delta
		if rows, done, err = x.transfer.Emit(x.fragment, x.state); rows != nil {
			err = x.collect(rows)
		} else if !done && err == nil {
			err = x.end(operator.PhasePiece, operator.NoMarks)
		}
	}
	return err
}

func (x *takeover) backfill() error {
	for _, in := range x.Inputs {
		held := x.held[in.Leaf]
		if held == nil {
			continue
		}
		err := held.each(func(rows *record.Delta) error {
			if err := x.fragment.Push(in.Leaf, rows); err != nil {
				return err
			}
			return x.end(operator.PhasePiece, operator.NoMarks)
		})
		if held.free(); err != nil {
			return err
		}
	}
	return nil
}

func (x *takeover) finish() error {
	for {
		if err := x.end(operator.PhaseLast, x.marks.At(x.tick)); err != nil || !x.fragment.Backlog() {
			return err
		}
	}
}

// end ends a piece of the backfill, or its last step.
func (x *takeover) end(phase operator.Phase, marks operator.Marks) error {
	x.fragment.SetPhase(phase)
	rows, err := x.fragment.EndTick(x.tick, marks)
	if err != nil {
		return err
	}
	defer x.fragment.Release()
	if x.view.count(x.fragment); x.steps.DiscardsOutput() {
		return nil
	}
	return x.collect(rows)
}

func (x *takeover) collect(rows *record.Delta) error {
	if !x.Last {
		return x.output.add(rows, 1)
	}
	rows = x.changes(rows)
	return cmp.Or(x.view.remember(rows), x.output.add(rows, 1))
}

// passOn sends the output to the next stages. The last stage starts the version, and publishes how its rows differ from the previous ones.
func (x *takeover) passOn() error {
	if !x.Last {
		return x.output.each(func(rows *record.Delta) error { return x.send(x.tick, rows) })
	}
	v, old := x.view, x.view.previous.rows
	v.previous = nil
	err := old.each(func(rows *record.Delta) error {
		seen, err := v.translation.Apply(rows)
		if err != nil {
			return err
		}
		return x.output.add(seen, -1)
	})
	if old.free(); err != nil {
		return err
	}
	return x.output.each(func(rows *record.Delta) error { return v.publish(x.tick, rows) })
}
