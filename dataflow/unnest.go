package dataflow

import (
	"math"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// unnest repeats each row for each element of a set-returning function of it.
type unnest struct {
	series  *expr.Series
	outer   bool
	out     *operator.Link
	errs    *kernel.Faults
	most    int64 // elements of a row
	in      *record.Delta
	width   int     // columns of the input
	rows    []int32 // of in, one for each element gathered
	weights []int64
	each    int // bytes of the row that is being repeated; see batch.VarlenBytes
	size    int // the same of rows
	buf     record.Delta
	more    error // what emit returned
}

var errElements = fault.SQL(fault.TooLarge, "54000", "a set-returning function returned too many rows (%d or more)", expr.MaxElements)

func newUnnest(b *operator.Builder) (operator.Operator, error) {
	p := b.Op.Unnest
	u := &unnest{outer: p.Outer, out: b.Out, errs: b.Faults, width: len(b.In.Schema), most: expr.MaxElements}
	if b.Env.Mode == kernel.AdHoc && !b.Op.Lenient && p.Func != plan.RowsFrom {
		u.most = math.MaxInt64 // the statement's time and memory are bounded
	}
	var err error
	if u.series, err = expr.NewSeries(p, b.In.Schema, b.Env.Statement(), b.Faults); err != nil {
		return nil, err
	}
	if err := b.CheckSchema(len(u.series.Elements)); err != nil {
		return nil, err
	}
	for i := range u.series.Elements {
		if t := u.series.Elements[i].Type; b.Out.Schema[u.width+i].Type != t {
			return nil, operator.Defect("operator %d gives elements of type %s as %s", b.Index, t, b.Out.Schema[u.width+i].Type)
		}
	}
	u.buf.Cols = make([]record.Column, len(b.Out.Schema))
	return u, nil
}

func (u *unnest) Push(in *record.Delta) error {
	u.in = in
	u.series.Eval(in)
	for i := range in.N {
		if err := u.row(i); err != nil {
			return err
		}
	}
	return u.flush()
}

// row gathers the elements of row i.
func (u *unnest) row(i int) error {
	n := int64(0)
	u.each = batch.VarlenBytes(u.in, i, u.out.Need)
	err := u.series.Each(i, func() bool {
		n++
		u.more = u.gathered(i)
		return u.more == nil && n < u.most
	})
	switch {
	case u.more != nil:
		return u.more
	case err == nil && n == u.most:
		err = errElements
	}
	if err != nil {
		u.errs.Fail(err, u.in.Appears(i))
	}
	if n > 0 || !u.outer {
		return nil
	}
	for c := range u.series.Elements {
		u.series.Elements[c].AppendNull()
	}
	return u.gathered(i)
}

func (u *unnest) gathered(i int) error {
	u.rows = append(u.rows, int32(i))
	if u.in.Weights != nil {
		u.weights = append(u.weights, u.in.Weights[i])
	}
	if u.size += u.each; len(u.rows) < batch.ChunkRows && u.size < batch.ChunkBytes && len(u.series.Elements[0].Bytes) < buffer.KeptBytes {
		return nil
	}
	return u.flush()
}

// flush emits the buffered rows.
func (u *unnest) flush() error {
	if len(u.rows) == 0 {
		return nil
	}
	for c := range u.buf.Cols {
		switch to := &u.buf.Cols[c]; {
		case c >= u.width:
			*to = u.series.Elements[c-u.width]
		case u.out.Need[c]:
			to.Gather(&u.in.Cols[c], u.rows)
		default:
			to.Type = u.in.Cols[c].Type
		}
	}
	u.buf.N, u.buf.Weights = len(u.rows), nil
	if u.in.Weights != nil {
		u.buf.Weights = u.weights
	}
	err := u.out.Emit(&u.buf)
	u.rows, u.weights, u.size = u.rows[:0], u.weights[:0], 0
	for c := range u.series.Elements {
		u.series.Elements[c].Reset()
	}
	return err
}

func (u *unnest) EndTick(ids.Tick, operator.Marks) error {
	u.in = nil
	u.series.Trim()
	for c := range u.width {
		u.buf.Cols[c].Trim()
	}
	return nil
}

// needOfUnnest marks what an unnest reads.
func needOfUnnest(p *plan.Unnest, need, out []bool, mark func(int)) {
	copyNeed(need, out)
	for i := range p.Args {
		operator.EachColumn(&p.Args[i], mark)
	}
}
