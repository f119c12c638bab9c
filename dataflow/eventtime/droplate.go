package eventtime

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// dropLate drops and counts the rows at or below their watermark.
type dropLate struct {
	time, watermark int
	event           int // or -1: rows without a time are kept
	ties            bool
	out             *operator.Link
	errs            *kernel.Faults
	rows            []int32
	kept            record.Delta
}

// NewDropLate builds the operator that drops and counts late rows.
func NewDropLate(b *operator.Builder) (operator.Operator, error) {
	p := b.Op.DropLate
	if err := b.CheckSchema(0); err != nil {
		return nil, err
	}
	columns := []int{p.Time}
	if p.Watermark >= 0 {
		columns = append(columns, p.Watermark)
	}
	if p.Event != 0 {
		columns = append(columns, p.Event-1)
	}
	for _, c := range columns {
		if err := b.CheckTimeColumn(c); err != nil {
			return nil, err
		}
	}
	b.Out.Distinct, b.Out.Ordered = b.In.Distinct, b.In.Ordered
	return &dropLate{time: p.Time, watermark: p.Watermark, event: p.Event - 1, ties: p.Ties, out: b.Out, errs: b.Faults}, nil
}

func (d *dropLate) Push(in *record.Delta) error {
	times := &in.Cols[d.time]
	var marks *record.Column
	if d.watermark >= 0 {
		marks = &in.Cols[d.watermark]
	}
	d.rows = d.rows[:0]
	for i, at := range times.Ints[:in.N] {
		switch {
		case times.Null(i):
			if d.event < 0 {
				break
			}
			if in.Cols[d.event].Null(i) {
				d.errs.LeaveOut(ErrNullTime, in.Appears(i))
			}
			continue
		case lateRow(at, marks, i, d.ties):
			d.errs.Late(LateCount(in, i))
			continue
		}
		d.rows = append(d.rows, int32(i))
	}
	if len(d.rows) == in.N {
		return d.out.Emit(in)
	}
	d.kept.Gather(in, d.rows, d.out.Need)
	return d.out.Emit(&d.kept)
}

// lateRow reports whether a dropLate drops row i, whose time is at.
func lateRow(at int64, marks *record.Column, i int, ties bool) bool {
	return IsLate(at, marks, i) && !(ties && at == marks.Ints[i])
}

func (d *dropLate) EndTick(ids.Tick, operator.Marks) error {
	for c := range d.kept.Cols {
		d.kept.Cols[c].Trim()
	}
	return nil
}
