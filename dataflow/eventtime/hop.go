package eventtime

import (
	"math"
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// hop repeats each row for each window that holds it and isn't over, or gives it its pane and its first window.
type hop struct {
	time, watermark int
	windows         Windows
	panes           bool
	out             *operator.Link
	errs            *kernel.Faults
	need            []bool // of the input's columns
	rows            []int32
	kept            record.Delta
	windowed        record.Delta
	starts, ends    record.Column
}

// NewHop builds the operator that repeats each row for its hopping or cumulating windows.
func NewHop(b *operator.Builder) (operator.Operator, error) {
	p := b.Op.Hop
	if err := b.CheckSchema(2); err != nil {
		return nil, err
	}
	if err := b.CheckTimeColumn(p.Time); err != nil {
		return nil, err
	}
	if p.Watermark >= 0 {
		if err := b.CheckColumn(p.Watermark, record.TimestampTZ); err != nil {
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
	w, err := NewWindows(p.Size, p.Slide, p.Offset, p.Cumulate)
	if err != nil {
		return nil, err
	}
	if b.In.Distinct != nil {
		b.Out.Distinct = append(slices.Clone(b.In.Distinct), n+1)
	}
	b.Out.Ordered = b.In.Ordered
	h := &hop{time: p.Time, watermark: p.Watermark, windows: w, panes: p.Pane, out: b.Out, errs: b.Faults, need: b.Out.Need[:n]}
	h.starts, h.ends = record.NewColumn(as, 0), record.NewColumn(as, 0)
	return h, nil
}

func (h *hop) Push(in *record.Delta) error {
	times := &in.Cols[h.time]
	var marks *record.Column
	if h.watermark >= 0 {
		marks = &in.Cols[h.watermark]
	}
	h.clear()
	size := 0 // of the rows that are gathered; see batch.VarlenBytes
	// Neighbours are often of the same pane, and then in the same windows.
	pane, first, last, paneEnd := int64(0), int64(0), int64(0), int64(math.MinInt64)
	for i := range in.N {
		if times.Null(i) {
			h.errs.LeaveOut(ErrNullTime, in.Appears(i))
			continue
		}
		at := times.Ints[i]
		if at < pane || at >= paneEnd {
			if !h.windows.InRange(at) {
				h.errs.Fail(ErrOutOfRange, in.Appears(i))
				continue
			}
			pane = h.windows.PaneOf(at)
			paneEnd = pane + h.windows.pane
			first, last = h.windows.Ends(at)
		}
		open := first
		if first <= last && IsLate(first, marks, i) {
			open = h.windows.After(first, marks.Ints[i])
			h.errs.Late(LateCount(in, i))
		}
		if open > last {
			continue
		}
		if h.panes {
			h.add(i, pane, open)
			continue
		}
		each := batch.VarlenBytes(in, i, h.need)
		for end := open; end <= last; end += h.windows.slide {
			h.add(i, h.windows.Start(end), end)
			if size += each; len(h.rows) == batch.ChunkRows || size >= batch.ChunkBytes {
				if err := h.flush(in); err != nil {
					return err
				}
				size = 0
			}
		}
	}
	return h.flush(in)
}

func (h *hop) add(row int, start, end int64) {
	h.rows = append(h.rows, int32(row))
	h.starts.Ints = append(h.starts.Ints, start)
	h.ends.Ints = append(h.ends.Ints, end)
}

func (h *hop) clear() {
	h.rows, h.starts.Ints, h.ends.Ints = h.rows[:0], h.starts.Ints[:0], h.ends.Ints[:0]
}

// flush passes on the rows gathered so far.
func (h *hop) flush(in *record.Delta) error {
	if len(h.rows) == 0 {
		return nil
	}
	rows := in
	if !h.panes || len(h.rows) < in.N {
		h.kept.Gather(in, h.rows, h.need)
		rows = &h.kept
	}
	h.starts.N, h.ends.N = rows.N, rows.N
	h.windowed.Cols = append(append(h.windowed.Cols[:0], rows.Cols...), h.starts, h.ends)
	h.windowed.N, h.windowed.Weights = rows.N, rows.Weights
	err := h.out.Emit(&h.windowed)
	h.clear()
	return err
}

func (h *hop) EndTick(ids.Tick, operator.Marks) error {
	for c := range h.kept.Cols {
		h.kept.Cols[c].Trim()
	}
	h.windowed.Cols = h.windowed.Cols[:0]
	return nil
}
