package dataflow

import (
	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// values is constant rows. They appear at the first tick that the fragment ends, in partition 0 only. To an ad-hoc query they come in
// their order, equal ones too: INSERT numbers them by it.
//
// State: (op) is there once they have appeared.
type values struct {
	rows  [][]kernel.Expression
	out   *operator.Link
	once  bool
	state opstate.State // nil: nothing is kept
	key   []byte
}

func newValues(b *operator.Builder) (operator.Operator, error) {
	b.Out.Ordered = !b.Persistent
	v := &values{out: b.Out, once: b.Env.Partition != 0, key: []byte{b.Index}}
	if b.Persistent && !v.once {
		v.state = b.Env.State
		_, ok, err := v.state.Get(v.key)
		if err != nil {
			return nil, err
		}
		v.once = ok
	}
	for r, row := range b.Op.Values.Rows {
		if len(row) != len(b.Out.Schema) {
			return nil, operator.Defect("operator %d has %d values in row %d for %d columns", b.Index, len(row), r, len(b.Out.Schema))
		}
		var exprs []kernel.Expression
		for i := range row {
			e, err := expr.Compile(&row[i], nil, b.Env.Statement(), b.Faults)
			if err != nil {
				return nil, err
			}
			if e.Typ() != b.Out.Schema[i].Type {
				return nil, operator.Defect("operator %d has %s in column %d (%s)", b.Index, e.Typ(), i, b.Out.Schema[i].Type)
			}
			exprs = append(exprs, e)
		}
		v.rows = append(v.rows, exprs)
	}
	return v, nil
}

func (v *values) Push(*record.Delta) error {
	return operator.Defect("a VALUES operator received input rows")
}

// NextDue tells of rows that haven't appeared.
func (v *values) NextDue() (int64, bool) { return operator.NoWatermark, !v.once }

func (v *values) EndTick(ids.Tick, operator.Marks) error {
	if v.once {
		return nil
	}
	v.once = true
	if v.state != nil {
		if err := v.state.Set(v.key, nil); err != nil {
			return err
		}
	}
	none := &record.Delta{N: 1}
	out := record.NewDelta(v.out.Schema, min(len(v.rows), batch.ChunkRows))
	for _, row := range v.rows {
		for i, e := range row {
			out.Cols[i].AppendFrom(e.Eval(none).Col, 0)
		}
		if out.N++; out.N == batch.ChunkRows {
			if err := v.out.Emit(out); err != nil {
				return err
			}
			out.Reset()
		}
	}
	return v.out.Emit(out)
}
