package replay

import (
	"cmp"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// receiver is a stage that is taking over the state of the previous version. It implements inherit.Receiver.
type receiver struct {
	*stage
	steps  *inherit.Stage
	tick   ids.Tick
	output *rowSet
}

// wants reports whether the stage needs the rows of an input at present.
func (t *stage) wants(leaf int) bool {
	return t.view.previous == nil || !t.view.steps[t.Index].Skips(leaf)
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
	old := t.view.previous
	x := &receiver{t, &t.view.steps[t.Index], tick, t.replay.newRowSet(t.Schema)}
	defer x.output.free()
	transfer := inherit.NewTransfer(*x.steps, t.Ops, old.Plan, old)
	defer transfer.Close()
	t.fragment = nil // it was built over empty state
	for _, step := range []func() error{
		func() error { return transfer.RunUntil(inherit.SendingLateRows, x) },
		x.backfill,
		func() error { return transfer.RunUntil(inherit.Done, x) },
		x.finish,
		x.passOn,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	t.fragment, err = dataflow.New(t.Ops, t.env()) // without suspended operators
	return err
}

func (x *receiver) State() opstate.State { return x.state }

func (x *receiver) Fragment() (_ *dataflow.Fragment, err error) {
	if x.fragment == nil {
		env := x.env()
		x.steps.Configure(&env)
		x.fragment, err = dataflow.New(x.Ops, env)
	}
	return x.fragment, err
}

func (x *receiver) EndPiece() error { return x.end(operator.PhasePiece, operator.NoMarks) }

// HasMatches is always true, because the joins of a replay store their right rows.
func (x *receiver) HasMatches(int, *record.Delta) (bool, error) { return true, nil }

func (x *receiver) backfill() error {
	for _, in := range x.Inputs {
		held := x.held[in.Leaf]
		if held == nil {
			continue
		}
		err := held.each(func(rows *record.Delta) error {
			if err := x.fragment.Push(in.Leaf, rows); err != nil {
				return err
			}
			return x.EndPiece()
		})
		if held.free(); err != nil {
			return err
		}
	}
	return nil
}

func (x *receiver) finish() error {
	for {
		if err := x.end(operator.PhaseLast, x.marks.At(x.tick)); err != nil || !x.fragment.Backlog() {
			return err
		}
	}
}

// end ends a piece of the backfill, or its last step.
func (x *receiver) end(phase operator.Phase, marks operator.Marks) error {
	x.fragment.SetPhase(phase)
	rows, err := x.fragment.EndTick(x.tick, marks)
	if err != nil {
		return err
	}
	defer x.fragment.Release()
	if x.view.count(x.fragment); x.steps.DiscardsOutput() {
		return nil
	}
	return x.AddOutput(rows)
}

func (x *receiver) AddOutput(rows *record.Delta) error {
	if !x.Last {
		return x.output.add(rows, 1)
	}
	rows = x.changes(rows)
	return cmp.Or(x.view.remember(rows), x.output.add(rows, 1))
}

// passOn sends the output to the next stages. The last stage starts the version, and publishes how its rows differ from the previous ones.
func (x *receiver) passOn() error {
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
