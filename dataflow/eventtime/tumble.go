package eventtime

import (
	"math"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// tumble appends the window of each row and drops the rows that are late for it.
type tumble struct {
	time, watermark int
	size, offset    int64
	out             *operator.Link
	errs            *kernel.Faults
	need            []bool // of the input's columns
	rows            []int32
	kept            record.Delta
	windowed        record.Delta
	starts, ends    record.Column
}

// NewTumble builds the operator that appends each row's tumbling window.
func NewTumble(b *operator.Builder) (operator.Operator, error) {
	t := b.Op.Tumble
	if err := b.CheckSchema(2); err != nil {
		return nil, err
	}
	if err := b.CheckTimeColumn(t.Time); err != nil {
		return nil, err
	}
	if t.Watermark >= 0 {
		if err := b.CheckColumn(t.Watermark, record.TimestampTZ); err != nil {
			return nil, err
		}
	}
	n := len(b.In.Schema)
	as := b.In.Schema[t.Time].Type
	for _, f := range b.Out.Schema[n:] {
		if f.Type != as {
			return nil, operator.Defect("operator %d declares window column %s with invalid type %s", b.Index, f.Name, f.Type)
		}
	}
	if t.Size <= 0 {
		return nil, operator.Defect("operator %d has windows of %d microseconds", b.Index, t.Size)
	}
	b.Out.Distinct, b.Out.Ordered = b.In.Distinct, b.In.Ordered
	return &tumble{
		time: t.Time, watermark: t.Watermark, size: t.Size, offset: t.Offset, out: b.Out, errs: b.Faults, need: b.Out.Need[:n],
		starts: record.NewColumn(as, 0), ends: record.NewColumn(as, 0),
	}, nil
}

func (t *tumble) Push(in *record.Delta) error {
	t.starts.Ints, t.ends.Ints = buffer.Resize(t.starts.Ints, in.N), buffer.Resize(t.ends.Ints, in.N)
	t.rows = t.rows[:0]
	t.windows(in)
	rows := in
	if len(t.rows) < in.N {
		t.kept.Gather(in, t.rows, t.need)
		rows = &t.kept
	}
	t.starts.N, t.ends.N = rows.N, rows.N
	t.windowed.Cols = append(append(t.windowed.Cols[:0], rows.Cols...), t.starts, t.ends)
	t.windowed.N, t.windowed.Weights = rows.N, rows.Weights
	return t.out.Emit(&t.windowed)
}

// windows fills starts, ends and rows with the rows that belong to a window that is still open to them.
func (t *tumble) windows(in *record.Delta) {
	times := &in.Cols[t.time]
	var marks *record.Column
	if t.watermark >= 0 {
		marks = &in.Cols[t.watermark]
	}
	// Neighbours are often of the same window: a division is needed only when they aren't.
	start, end := int64(0), int64(math.MinInt64)
	for i := range in.N {
		if times.Null(i) {
			t.errs.LeaveOut(ErrNullTime, in.Appears(i))
			continue
		}
		at := times.Ints[i]
		if at < start || at >= end {
			var ok bool
			if start, end, ok = t.window(at); !ok {
				t.errs.Fail(ErrOutOfRange, in.Appears(i))
				start, end = 0, math.MinInt64
				continue
			}
		}
		if IsLate(end, marks, i) {
			t.errs.Late(LateCount(in, i))
			continue
		}
		t.starts.Ints[len(t.rows)], t.ends.Ints[len(t.rows)] = start, end
		t.rows = append(t.rows, int32(i))
	}
}

// window returns the window that holds time at.
func (t *tumble) window(at int64) (start, end int64, ok bool) {
	rel := at - t.offset
	if (at^t.offset)&(at^rel) < 0 {
		return 0, 0, false
	}
	n := rel % t.size
	if n < 0 {
		n += t.size
	}
	start = at - n
	end = start + t.size
	return start, end, start <= at && end > at
}

func (t *tumble) EndTick(ids.Tick, operator.Marks) error {
	for c := range t.kept.Cols {
		t.kept.Cols[c].Trim()
	}
	t.windowed.Cols = t.windowed.Cols[:0]
	return nil
}
