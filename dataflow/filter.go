package dataflow

import (
	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// filter passes the rows for which its predicate is true.
type filter struct {
	pred kernel.Expression
	in   *operator.Link
	out  *operator.Link
	errs *kernel.Faults
	is   kernel.Vector // of pred
	rows []int32
	kept record.Delta
}

func newFilter(b *operator.Builder) (operator.Operator, error) {
	if err := b.CheckSchema(0); err != nil {
		return nil, err
	}
	pred, err := expr.Compile(&b.Op.Filter.Pred, b.In.Schema, b.Env.Statement(), b.Faults)
	if err != nil {
		return nil, err
	}
	if pred.Typ() != record.Boolean {
		return nil, operator.Defect("operator %d has a filter of type %s instead of boolean", b.Index, pred.Typ())
	}
	b.Out.Distinct, b.Out.Ordered = b.In.Distinct, b.In.Ordered
	return &filter{pred: pred, in: b.In, out: b.Out, errs: b.Faults}, nil
}

func (f *filter) Push(in *record.Delta) error { return f.errs.InParts(f, in, f.in.Need) }

func (f *filter) Evaluate(in *record.Delta) { f.is = f.pred.Eval(in) }

func (f *filter) Pass(in *record.Delta) error {
	v := f.is
	if v.Scalar() {
		if !v.IsTrue(0) {
			return nil
		}
		return f.out.Emit(in)
	}
	f.rows = v.TrueRows(f.rows[:0])
	if len(f.rows) == in.N {
		return f.out.Emit(in)
	}
	f.kept.Gather(in, f.rows, f.out.Need)
	return f.out.Emit(&f.kept)
}

func (f *filter) Trim() {
	f.pred.Trim()
	for c := range f.kept.Cols {
		f.kept.Cols[c].Trim()
	}
}

func (f *filter) EndTick(ids.Tick, operator.Marks) error {
	f.Trim()
	return nil
}
