package eventtime

import (
	"math"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// late lets the rows through that a windowed operator drops as late, with the window that they missed.
type late struct {
	of              plan.LateOf
	time, watermark int
	tumbling        tumble  // of LateOfTumble
	windows         Windows // of LateOfHop
	gap             int64   // of LateOfSession
	ties            bool    // of LateOfDropLate
	out             *operator.Link
	need            []bool // of the input's columns
	rows            []int32
	kept            record.Delta
	missed          record.Delta
	starts, ends    record.Column
}

// NewLate builds the operator that returns exactly the rows that another operator would drop as late.
func NewLate(b *operator.Builder) (operator.Operator, error) {
	p := b.Op.Late
	// Behind the input's columns stand the window's bounds, but for rows that were late without a window.
	more := 2
	if p.Of == plan.LateOfDropLate {
		more = 0
	}
	if err := b.CheckSchema(more); err != nil {
		return nil, err
	}
	for _, c := range []int{p.Time, p.Watermark} {
		if err := b.CheckTimeColumn(c); err != nil {
			return nil, err
		}
	}
	n := len(b.In.Schema)
	as := b.In.Schema[p.Time].Type
	for _, f := range b.Out.Schema[n:] {
		if f.Type != as {
			return nil, operator.Defect("operator %d declares window column %s with invalid type %s", b.Index, f.Name, f.Type)
		}
	}
	l := &late{of: p.Of, time: p.Time, watermark: p.Watermark, gap: p.Size, ties: p.Ties, out: b.Out, need: b.Out.Need[:n]}
	l.starts, l.ends = record.NewColumn(as, 0), record.NewColumn(as, 0)
	var err error
	switch {
	case p.Of == plan.LateOfDropLate:
	case p.Size <= 0 || p.Of == plan.LateOfSession && p.Size > MaxTime:
		err = operator.Defect("operator %d has windows of %d microseconds", b.Index, p.Size)
	case p.Of == plan.LateOfTumble:
		l.tumbling = tumble{size: p.Size, offset: p.Offset}
	case p.Of == plan.LateOfHop:
		l.windows, err = NewWindows(p.Size, p.Slide, p.Offset, p.Cumulate)
	case p.Of != plan.LateOfSession:
		err = operator.Defect("operator %d is for the late rows of %q", b.Index, p.Of)
	}
	b.Out.Distinct, b.Out.Ordered = b.In.Distinct, b.In.Ordered
	return l, err
}

// span returns what row i, whose time is at, missed; false: it isn't late.
func (l *late) span(at int64, marks *record.Column, i int) (start, end int64, ok bool) {
	switch l.of {
	case plan.LateOfTumble:
		start, end, ok = l.tumbling.window(at)
		return start, end, ok && IsLate(end, marks, i)
	case plan.LateOfHop:
		if !l.windows.InRange(at) {
			return 0, 0, false
		}
		first, last := l.windows.Ends(at)
		if first > last || !IsLate(first, marks, i) {
			return 0, 0, false
		}
		open := l.windows.After(first, marks.Ints[i])
		return l.windows.Start(first), min(open-l.windows.slide, last), true
	case plan.LateOfSession:
		if at > math.MaxInt64-l.gap {
			return 0, 0, false
		}
		return at, at + l.gap, IsLate(at+l.gap, marks, i)
	}
	return 0, 0, lateRow(at, marks, i, l.ties)
}

func (l *late) Push(in *record.Delta) error {
	times, marks := &in.Cols[l.time], &in.Cols[l.watermark]
	l.rows, l.starts.Ints, l.ends.Ints = l.rows[:0], l.starts.Ints[:0], l.ends.Ints[:0]
	for i := range in.N {
		if times.Null(i) {
			continue
		}
		start, end, ok := l.span(times.Ints[i], marks, i)
		if !ok {
			continue
		}
		l.rows = append(l.rows, int32(i))
		l.starts.Ints, l.ends.Ints = append(l.starts.Ints, start), append(l.ends.Ints, end)
	}
	if len(l.rows) == 0 {
		return nil
	}
	rows := in
	if len(l.rows) < in.N {
		l.kept.Gather(in, l.rows, l.need)
		rows = &l.kept
	}
	l.missed.Cols = append(l.missed.Cols[:0], rows.Cols...)
	if l.of != plan.LateOfDropLate {
		l.starts.N, l.ends.N = rows.N, rows.N
		l.missed.Cols = append(l.missed.Cols, l.starts, l.ends)
	}
	l.missed.N, l.missed.Weights = rows.N, rows.Weights
	return l.out.Emit(&l.missed)
}

func (l *late) EndTick(ids.Tick, operator.Marks) error {
	for c := range l.kept.Cols {
		l.kept.Cols[c].Trim()
	}
	l.missed.Cols = l.missed.Cols[:0]
	return nil
}
