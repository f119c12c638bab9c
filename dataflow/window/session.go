package window

import (
	"math"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/eventtime"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// rowSessions appends to each row the session that it is in: a window over the rows of equal keys in the order of their times,
// of which a tick reads the sessions that it changes, and their neighbours. Rows are never forgotten.
type rowSessions struct {
	*window
	time      int
	watermark int // or -1
	gap       int64
	errs      *kernel.Faults
	rows      []int32
	kept      record.Delta
	need      []bool
	last      [2]placeRange // the session that was looked at last in each version of the rows
}

// placeRange is places of a part that was numbered so many times.
type placeRange struct{ numbered, lo, hi int }

// NewSession builds the operator that appends each row's session window.
func NewSession(b *operator.Builder) (operator.Operator, error) {
	p := b.Op.Session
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
	for _, c := range p.Keys {
		if err := b.CheckColumn(c, record.Unknown); err != nil {
			return nil, err
		}
	}
	if p.Gap <= 0 || p.Gap > eventtime.MaxTime {
		return nil, operator.Defect("operator %d has sessions with a gap of %d microseconds", b.Index, p.Gap)
	}
	w := makeWindow(b, p.Keys, []plan.SortKey{{Col: p.Time}})
	s := &rowSessions{window: w, time: p.Time, watermark: p.Watermark, gap: p.Gap, errs: b.Faults, need: batch.AllNeeded(b.In.Schema)}
	w.instead = s.sessions
	w.reaches = []reach{{frames: s}}
	return s, nil
}

// Push leaves out rows without a time, and late ones.
func (s *rowSessions) Push(in *record.Delta) error {
	times := &in.Cols[s.time]
	var marks *record.Column
	if s.watermark >= 0 {
		marks = &in.Cols[s.watermark]
	}
	s.rows = s.rows[:0]
	for i := range in.N {
		if times.Null(i) {
			s.errs.LeaveOut(eventtime.ErrNullTime, in.Appears(i))
			continue
		}
		at := times.Ints[i]
		// The session's end would wrap around, and lie before its begin.
		if at > math.MaxInt64-s.gap || record.IsInfinite(at) {
			s.errs.Fail(eventtime.ErrOutOfRange, in.Appears(i))
			continue
		}
		if eventtime.IsLate(at+s.gap, marks, i) {
			s.errs.Late(eventtime.LateCount(in, i))
			continue
		}
		s.rows = append(s.rows, int32(i))
	}
	switch len(s.rows) {
	case 0:
		return nil
	case in.N:
		return s.window.Push(in)
	}
	s.kept.Gather(in, s.rows, s.need)
	return s.window.Push(&s.kept)
}

func (s *rowSessions) EndTick(tick ids.Tick, marks operator.Marks) error {
	for c := range s.kept.Cols {
		s.kept.Cols[c].Trim()
	}
	return s.window.EndTick(tick, marks)
}

// reads implements frames: a row's session depends on all of its rows.
func (s *rowSessions) reads(p *placedRows, i int) (lo, hi int) {
	last := &s.last[0]
	if p == &s.part.is {
		last = &s.last[1]
	}
	if last.numbered == p.numbered && last.lo <= i && i < last.hi {
		return last.lo, last.hi
	}
	at := func(i int) int64 { return p.data.Cols[s.time].Ints[p.place[i]] }
	lo, hi = i, i+1
	for lo > 0 && at(lo)-at(lo-1) < s.gap {
		lo--
	}
	for hi < len(p.place) && at(hi)-at(hi-1) < s.gap {
		hi++
	}
	*last = placeRange{p.numbered, lo, hi}
	return lo, hi
}

// sessions appends the beginnings and ends of the sessions of the rows from `from` on, before to. These are whole sessions.
func (s *rowSessions) sessions(p *placedRows, from, to int, out []record.Column) {
	for from < to {
		lo, hi := s.reads(p, from)
		times := p.data.Cols[s.time].Ints
		for ; from < min(hi, to); from++ {
			out[0].AppendInt(times[p.place[lo]])
			out[1].AppendInt(times[p.place[hi-1]] + s.gap)
		}
	}
}
