package expr

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/record"
)

// Projection is expressions whose results are columns with a value for each row, also where one stands for all of them.
type Projection struct {
	exprs  []kernel.Expression
	errs   *kernel.Faults
	spread []record.Column // of scalars, one value a row
	held   int             // bytes of spread that errs counts
}

// NewProjection returns the projection of exprs, which were compiled with errs.
func NewProjection(exprs []kernel.Expression, errs *kernel.Faults) *Projection {
	return &Projection{exprs: exprs, errs: errs, spread: make([]record.Column, len(exprs))}
}

// Eval sets out to the results, which are valid until the next eval or trim.
func (p *Projection) Eval(in *record.Delta, out []record.Column) {
	p.release()
	for i, e := range p.exprs {
		v := e.Eval(in)
		if v.Scalar() {
			p.broadcast(i, v.Col, in.N)
			v.Col = &p.spread[i]
		}
		out[i] = *v.Col
	}
}

// Trim implements kernel.Parted.
func (p *Projection) Trim() {
	p.release()
	for i, e := range p.exprs {
		e.Trim()
		p.spread[i].Trim()
	}
}

// broadcast makes column i n times the one value of src.
func (p *Projection) broadcast(i int, src *record.Column, n int) {
	size := n * len(src.Bytes)
	if !p.errs.Reserve(size) {
		p.errs.Fail(kernel.ErrResultSize, int64(n))
		src, size = kernel.NewConstant(src.Type, record.Value{Type: src.Type, Null: true}).Column(), 0
	}
	p.held += size
	broadcast(&p.spread[i], src, n)
}

// release gives up the constants that were written out.
func (p *Projection) release() {
	p.errs.Release(p.held)
	p.held = 0
}

// broadcast sets dst to n times the one value of src.
func broadcast(dst, src *record.Column, n int) {
	dst.Type = src.Type
	dst.Reset()
	if src.Null(0) {
		dst.Resize(n)
		dst.Validity = make(record.Bitmap, (n+7)>>3)
		dst.ZeroNulls()
		if dst.Type.Varlen() {
			clear(dst.Offsets)
		}
		return
	}
	dst.Resize(n)
	dst.Scale = src.Scale
	switch src.Type.Layout() {
	case record.LayoutBools:
		buffer.Fill(dst.Bools, src.Bools[0])
	case record.LayoutInts:
		buffer.Fill(dst.Ints, src.Ints[0])
	case record.LayoutFloats:
		buffer.Fill(dst.Floats, src.Floats[0])
	case record.LayoutIntervals:
		buffer.Fill(dst.Intervals, src.Intervals[0])
	case record.LayoutBytes:
		v := src.At(0)
		for i := range n {
			dst.Bytes = append(dst.Bytes, v...)
			dst.Offsets[i+1] = int32(len(dst.Bytes))
		}
	}
}
