package window

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/rowtree"
	"github.com/millrace/millrace/dataflow/sorting"
	"github.com/millrace/millrace/dataflow/sortkey"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// externalWindow computes the functions of a single partition that does not fit in memory. It sorts the rows on disk, and then reads them with
// a cursor for each bound of each frame, so its memory depends on neither the frames nor the peer groups.
type externalWindow struct {
	w      *window // supplies the functions and the buffers for their results
	env    operator.Env
	sorter *sorting.KeySorter
	rows   storedRows
	buf    []byte
}

// NewExternal builds the operator for a plan.Window of an ad hoc query that receives a single partition. It requires Env.Spill.
func NewExternal(b *operator.Builder) (operator.Operator, error) {
	w, err := New(b)
	if err != nil {
		return nil, err
	}
	schema := append(slices.Clone(b.In.Schema), record.Field{Type: record.BigInt})
	return &externalWindow{w: w.(*window), env: b.Env, sorter: sorting.NewKeySorter(b, b.Env.SpillAfter), rows: storedRows{out: b.Out, schema: schema}}, nil
}

func (x *externalWindow) Push(in *record.Delta) error {
	for i := range in.N {
		x.buf = x.buf[:0]
		for k := range x.w.order {
			x.buf = sortkey.AppendValue(x.buf, &in.Cols[x.w.order[k].Col], i, &x.w.order[k])
		}
		n := len(x.buf)
		x.buf = record.AppendRow(x.buf, in, x.w.part.cols, i)
		if err := x.sorter.Add(rowtree.Key{Order: x.buf[:n], Row: x.buf[n:]}, in.Weight(i)); err != nil {
			return err
		}
	}
	return nil
}

func (x *externalWindow) EndTick(ids.Tick, operator.Marks) (err error) {
	if x.rows.run, err = x.env.Spill.NewRun(); err != nil {
		return err
	}
	cursors := 1 // each may hold another block
	for i := range x.w.funcs {
		cursors += 3 + 3*x.w.funcs[i].partCount()
	}
	err = x.rows.write(x.sorter, int(min(x.env.SpillAfter/int64(cursors), maxBlockBytes)))
	if err == nil && x.rows.n > 0 {
		err = x.emit()
	}
	return cmp.Or(err, x.rows.run.Close())
}

// emit computes the functions block by block.
func (x *externalWindow) emit() error {
	current, err := x.rows.open()
	if err != nil {
		return err
	}
	var funcs []*externalFunc
	for i := range x.w.funcs {
		funcs = append(funcs, newExternalFunc(&x.w.funcs[i], current))
	}
	results := x.w.results[0]
	for _, block := range x.rows.blocks {
		if current.seek(block.first); x.rows.err != nil {
			return x.rows.err
		}
		for i, f := range funcs {
			results[i].Reset()
			err := f.computeBlock(&results[i])
			if err := cmp.Or(x.rows.err, err); err != nil {
				return err
			}
		}
		rows := record.Delta{N: current.rows.N, Cols: slices.Concat(current.rows.Cols[:len(x.w.part.cols)], results)}
		if err := x.w.out.Emit(&rows); err != nil {
			return err
		}
	}
	return nil
}

// span is the places from lo up to, but excluding, hi.
type span struct{ lo, hi int }

// externalFunc is one function of an externalWindow.
type externalFunc struct {
	*windowFunc
	current    *cursor // at the block whose results are computed
	start, end movingBound
	excluded   *excludedBounds // nil without EXCLUDE
	frames     []frameParts    // of the block's rows

	lower, upper, found valueCounter
	sums                *rangeSums
	folded              span
	tiledFrom           int // ntile's first row with a number
}

func newExternalFunc(f *windowFunc, current *cursor) *externalFunc {
	x, s, frame := &externalFunc{windowFunc: f, current: current, folded: span{-1, -1}}, current.of, f.plan.Frame
	switch f.plan.Name {
	case "rank", "percent_rank", "cume_dist":
		frame = plan.Frame{Mode: "groups"} // the row's peers
	case "row_number", "dense_rank", "ntile", "lag", "lead":
		frame = plan.Frame{Mode: "rows"} // the row itself
	}
	x.start = movingBound{FrameBound: frame.Start, mode: frame.Mode, order: f.order, zone: f.zone, rows: s.newCursor()}
	x.end = movingBound{FrameBound: frame.End, mode: frame.Mode, order: f.order, zone: f.zone, rows: s.newCursor(), end: 1}
	for _, c := range []*valueCounter{&x.lower, &x.upper, &x.found} {
		c.f, c.rows = f.plan, s.newCursor()
	}
	if frame.Exclude != "" {
		x.excluded = newExcludedBounds(f.plan, s)
	}
	if f.agg != nil {
		x.sums = &rangeSums{f: f, rows: s.newCursor()}
	}
	return x
}

// computeBlock appends the results for the current block.
func (f *externalFunc) computeBlock(out *record.Column) error {
	first := f.current.first
	f.frames = f.frames[:0]
	for i := first; f.current.has(i); i++ {
		parts := frameParts{{f.start.advance(f.current, i), f.end.advance(f.current, i)}}
		if x := f.excluded; x != nil {
			parts = exclude(f.plan.Frame.Exclude, parts[0], span{x.firstPeer.advance(f.current, i), x.afterPeers.advance(f.current, i)}, i)
		}
		f.frames = append(f.frames, parts)
	}
	if f.sums != nil {
		return f.sums.appendResults(f.frames, out)
	}
	for row, frame := range f.frames {
		if err := cmp.Or(f.computeRow(first+row, frame, out), f.account(out)); err != nil {
			return err
		}
	}
	return nil
}

func (f *externalFunc) computeRow(i int, parts frameParts, out *record.Column) error {
	if f.numbers >= 0 && (f.plan.Name != "ntile" || f.null || i == 0) {
		f.tiledFrom = i
		f.setNumber(f.current.value(f.numbers, i))
	}
	if f.excluded != nil {
		return f.computeRemaining(parts, out)
	}
	switch n, frame := f.current.of.n, parts[0]; f.plan.Name {
	case "row_number", "rank":
		out.AppendInt(int64(frame.lo) + 1)
	case "dense_rank":
		out.AppendInt(int64(f.current.group(i)) + 1)
	case "percent_rank":
		out.AppendFloat(float64(frame.lo) / float64(max(n-1, 1)))
	case "cume_dist":
		out.AppendFloat(float64(frame.hi) / float64(n))
	case "ntile":
		f.ntile(i-f.tiledFrom, n, out, 1)
	case "agg":
		return f.foldFrame(frame, out)
	default:
		f.appendValue(i, frame, out)
	}
	return nil
}

// computeRemaining is computeRow for a frame with EXCLUDE.
func (f *externalFunc) computeRemaining(parts frameParts, out *record.Column) error {
	c := f.found.rows
	if f.fold != nil {
		return f.foldParts(parts, func(place int) (*record.Delta, int) {
			if row := c.seek(place); c.of.err == nil {
				return c.rows, row
			}
			return nil, 0
		}, out, 1)
	}
	if place, ok := f.found.find(f.choose(f.excluded.counted(parts), 1)); ok {
		out.AppendFrom(c.value(f.plan.Args[0], place))
	} else {
		out.AppendNull()
	}
	return nil
}

// appendValue computes lag, lead, first_value, last_value and nth_value.
func (f *externalFunc) appendValue(i int, frame span, out *record.Column) {
	name, args, n := f.plan.Name, f.plan.Args, int64(f.current.of.n)
	lo, hi := f.lower.before(frame.lo), f.upper.before(frame.hi)
	number, shifts := int(max(min(f.number, n+1), -n-1)), name == "lag" || name == "lead"
	if name == "lag" {
		number = -number
	}
	wanted := -1 // among the counted rows
	switch {
	case f.null:
		out.AppendNull()
		return
	case shifts && number == 0: // the row itself, even if its value is NULL
		out.AppendFrom(f.current.value(args[0], i))
		return
	case shifts && number < 0:
		wanted = lo + number
	case shifts:
		wanted = hi + number - 1
	case lo >= hi && f.plan.IgnoreNulls:
	case number <= 0:
		f.errs.Fail(errNthValue, 1)
	case number > hi-lo:
	case name == "last_value":
		wanted = hi - 1
	default:
		wanted = lo + number - 1
	}
	if place, ok := f.found.find(wanted); ok {
		out.AppendFrom(f.found.rows.value(args[0], place))
	} else if shifts && len(args) > 1 {
		out.AppendFrom(f.current.value(args[1], i))
	} else {
		out.AppendNull()
	}
}

// foldFrame computes a user-defined aggregate. Consecutive frames with the same start extend one fold.
func (f *externalFunc) foldFrame(frame span, out *record.Column) error {
	if frame.lo != f.folded.lo {
		if err := f.fold.Resume(nil); err != nil {
			return err
		}
		f.folded = span{frame.lo, frame.lo}
	}
	for c := f.found.rows; f.folded.hi < frame.hi && c.of.err == nil; f.folded.hi++ {
		row := c.seek(f.folded.hi)
		f.foldRow(c.rows, row)
	}
	f.appendFolded(out, 1)
	return nil
}
