package dataflow

import (
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// union passes on the rows of all its inputs (UNION ALL).
type union struct{ out *operator.Link }

func newUnion(b *operator.Builder) (operator.Operator, error) {
	for _, in := range b.Inputs {
		one := *b
		one.In = in
		if err := one.CheckSchema(0); err != nil {
			return nil, err
		}
	}
	return &union{b.Out}, nil
}

func (u *union) Push(in *record.Delta) error { return u.out.Emit(in) }

func (u *union) EndTick(ids.Tick, operator.Marks) error { return nil }
