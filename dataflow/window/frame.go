package window

import (
	"math"
	"slices"

	"github.com/millrace/millrace/dataflow/aggregate"
	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/expr/timefn"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// windowFunc is one function of a window.
type windowFunc struct {
	plan    *plan.WindowFunc
	order   []plan.SortKey
	zone    *record.Locale // of the frame; nil for UTC
	errs    *kernel.Faults
	number  int64            // the constant argument
	null    bool             // it is NULL
	after   bool             // a row changes all results after it: see prefixes
	agg     *aggregate.Slots // of a built-in aggregate, else nil
	fold    *windowFold      // of a user-defined aggregate, else nil
	running int              // after, of an aggregate: which one of the prefixes' sums it is
	slots   []int32
	numbers int            // the column that has the number instead; -1: it is a constant
	filled  filledPlaces   // of IGNORE NULLS
	out     *operator.Link // of the window
	held    int64          // bytes of results that Env.Watch was told of in the tick
	head    record.Column  // after, first_value and nth_value: the value, if it is of a row before the part

	calendar [4]farthestRows // for both bounds, in the rows as they were and as they are
}

var (
	errNtile    = fault.SQL(fault.Invalid, "22014", "argument of ntile must be greater than zero")
	errNthValue = fault.SQL(fault.Invalid, "22016", "argument of nth_value must be greater than zero")
)

func newWindowFunc(b *operator.Builder, p *plan.WindowFunc, out record.Type) (f windowFunc, err error) {
	f = windowFunc{plan: p, order: b.Op.Window.Order, errs: b.Faults, out: b.Out, number: 1, numbers: p.Number - 1, after: b.Op.Window.Reach(p) == plan.ReachAfter}
	if p.Type != out {
		return f, operator.Defect("operator %d writes %s as %s", b.Index, p.Type, out)
	}
	if len(p.Const) > 0 {
		f.number, f.null = p.Const[0].Int, p.Const[0].Null
	}
	if p.Number > 0 {
		if err := b.CheckColumn(f.numbers, record.BigInt); err != nil {
			return f, err
		}
	}
	result, args := record.BigInt, 0
	switch p.Name {
	case "row_number", "rank", "dense_rank", "ntile":
	case "percent_rank", "cume_dist":
		result = record.Double
	case "lag", "lead", "first_value", "last_value", "nth_value":
		args = 1
		for _, c := range p.Args {
			if err := b.CheckColumn(c, p.Type); err != nil {
				return f, err
			}
		}
		result = p.Type
	case "agg":
		if p.Agg == nil || p.Agg.Type != p.Type {
			return f, operator.Defect("operator %d has a window aggregate without its part of the plan", b.Index)
		}
		if p.Agg.Func == plan.AggUser {
			f.fold, err = newWindowFold(b, p.Agg)
		} else {
			f.agg, err = aggregate.NewSlots(b, *p.Agg)
		}
		if err != nil {
			return f, err
		}
		result = p.Type
	default:
		return f, fault.New(fault.Unsupported, "dataflow: window function %q does not exist", p.Name)
	}
	if len(p.Args) < args || result != p.Type {
		return f, operator.Defect("operator %d uses function %s returning %s, which does not exist", b.Index, p.Name, p.Type)
	}
	if f.zone, err = timefn.ResolveLocale(&record.Locale{Zone: p.Frame.Zone}); err != nil {
		return f, err
	}
	return f, f.checkFrame(b)
}

func (f *windowFunc) checkFrame(b *operator.Builder) error {
	frame := f.plan.Frame
	if !slices.Contains([]plan.Exclusion{"", plan.ExcludeRow, plan.ExcludeGroup, plan.ExcludeTies}, frame.Exclude) {
		return operator.Defect("operator %d has unknown frame exclusion %q", b.Index, frame.Exclude)
	}
	switch frame.Mode {
	case "rows", "groups":
		return nil
	case "range", "":
	default:
		return operator.Defect("operator %d has unknown frame mode %q", b.Index, frame.Mode)
	}
	for _, bound := range []plan.FrameBound{frame.Start, frame.End} {
		if bound.Unbounded || bound == (plan.FrameBound{}) {
			continue
		}
		if len(f.order) != 1 {
			return operator.Defect("operator %d has a RANGE offset with %d ordering columns", b.Index, len(f.order))
		}
		t := b.In.Schema[f.order[0].Col].Type
		if bound.Interval != (record.Interval{}) {
			if t != record.TimestampTZ {
				return fault.New(fault.Unsupported, "dataflow: RANGE with an interval offset is not supported for %s", t)
			}
		} else if bound.Distance != "" {
			if _, err := record.ParseText(t, bound.Distance); err != nil || t != record.Numeric && t != record.Double {
				return operator.Defect("operator %d has the RANGE offset %q over %s", b.Index, bound.Distance, t)
			}
		} else if t != record.BigInt && t != record.Double {
			return fault.New(fault.Unsupported, "dataflow: RANGE with a numeric offset is not supported for %s", t)
		}
	}
	return nil
}

// reads returns which places decide the result at place i: from lo on, before hi. Neither falls as i rises. With after it is all
// places before hi.
func (f *windowFunc) reads(p *placedRows, i int) (lo, hi int) {
	n := len(p.place)
	switch f.plan.Name {
	case "row_number", "rank", "dense_rank":
		return 0, i + 1
	case "lag", "lead":
		distance := f.number
		if f.plan.Name == "lag" {
			distance = -distance
		}
		return clampPlace(i, distance, 0, n), clampPlace(i, distance, 1, n)
	}
	lo, hi = f.frame(p, i)
	switch {
	case f.plan.Frame.Exclude != "":
	case f.plan.Name == "last_value" && f.plan.Frame.Start.Unbounded:
		lo = max(hi-1, 0)
	case f.plan.Name == "first_value" && f.plan.Frame.End.Unbounded:
		hi = min(lo+1, n)
	}
	return lo, hi
}

// compute appends the function's result at the places from `from` on, before to. Weight says whether the rows come or go: errors are
// counted once.
func (f *windowFunc) compute(p *placedRows, from, to int, out *record.Column, weight int64) error {
	if f.agg != nil {
		return f.aggregate(p, from, to, out, weight)
	}
	if f.fold != nil {
		return f.foldFrames(p, from, to, out, weight)
	}
	n := len(p.place)
	if f.plan.IgnoreNulls {
		f.filled.find(p, &p.data.Cols[f.plan.Args[0]])
	}
	first := 0 // ntile's first row with a number, which is that of all
	for i := from; i < to; i++ {
		lo, hi := p.peers(i)
		if f.numbers >= 0 && (f.plan.Name != "ntile" || f.null || i == from) {
			first = i
			f.setNumber(&p.data.Cols[f.numbers], int(p.place[i]))
		}
		switch f.plan.Name {
		case "row_number":
			out.AppendInt(p.ahead.rows + int64(i) + 1)
		case "rank":
			if p.group[i] == 0 && p.joined {
				out.AppendInt(p.ahead.rows - p.ahead.tail + 1)
			} else {
				out.AppendInt(p.ahead.rows + int64(lo) + 1)
			}
		case "dense_rank":
			out.AppendInt(p.groupsBefore() + int64(p.group[i]) + 1)
		case "percent_rank":
			if n == 1 {
				out.AppendFloat(0)
			} else {
				out.AppendFloat(float64(lo) / float64(n-1))
			}
		case "cume_dist":
			out.AppendFloat(float64(hi) / float64(n))
		case "ntile":
			f.ntile(i-first, n, out, weight)
		default:
			f.value(p, i, out, weight)
			if err := f.account(out); err != nil {
				return err
			}
		}
	}
	return nil
}

// account tells Env.Watch of results, and sums of frames, that take much: each row may get the same long text, or an array of all the others.
func (f *windowFunc) account(results *record.Column) error {
	if !results.Type.Varlen() || results.Type == record.Numeric {
		return nil
	}
	more := int64(len(results.Bytes)) - f.held
	if f.agg != nil {
		more += f.agg.Memory()
	}
	if more < batch.ChunkBytes {
		return f.out.Reserve(0) // such a row can also take long
	}
	f.held += more
	return operator.BlameClause(operator.Clause(plan.OpWindow), f.out.Reserve(more))
}

func (f *windowFunc) ntile(i, n int, out *record.Column, weight int64) {
	switch {
	case f.null:
		out.AppendNull()
		return
	case f.number <= 0:
		f.errs.Fail(errNtile, max(weight, 0))
		out.AppendNull()
		return
	}
	size, larger := int64(n)/f.number, int64(n)%f.number // the first `larger` buckets have one more
	if at := int64(i); at < larger*(size+1) {
		out.AppendInt(at/(size+1) + 1)
	} else {
		out.AppendInt(larger + (at-larger*(size+1))/size + 1)
	}
}

// value is lag, lead, first_value, last_value and nth_value.
func (f *windowFunc) value(p *placedRows, i int, out *record.Column, weight int64) {
	if f.plan.Frame.Exclude != "" {
		f.remainingValue(p, i, out, weight)
		return
	}
	if f.plan.IgnoreNulls {
		f.filledValue(p, i, out, weight)
		return
	}
	n := int64(len(p.place))
	at := int64(-1)
	switch f.plan.Name {
	case "lag", "lead":
		if f.null {
			break
		}
		if at = int64(i) + f.number; f.plan.Name == "lag" {
			at = int64(i) - f.number
		}
		far := f.number > n || f.number < -n
		if (far || at < 0 || at >= n) && len(f.plan.Args) > 1 {
			out.AppendFrom(&p.data.Cols[f.plan.Args[1]], int(p.place[i]))
			return
		}
		if far {
			at = -1
		}
	default:
		start, end := f.frame(p, i)
		lo, hi := int64(start), int64(end)
		if f.after {
			lo = -p.ahead.rows
		}
		switch {
		case f.plan.Name == "nth_value" && f.null:
		case f.plan.Name == "nth_value" && f.number <= 0:
			f.errs.Fail(errNthValue, max(weight, 0))
		case lo >= hi || f.number > hi-lo:
		case f.plan.Name == "last_value":
			at = hi - 1
		case lo+f.number-1 < 0:
			out.AppendFrom(&f.head, 0)
			return
		default:
			at = lo + f.number - 1
		}
	}
	if at < 0 || at >= n {
		out.AppendNull()
		return
	}
	out.AppendFrom(&p.data.Cols[f.plan.Args[0]], int(p.place[at]))
}

// frame returns the places of the frame of place i: from lo on, before hi. Neither falls as i rises.
func (f *windowFunc) frame(p *placedRows, i int) (lo, hi int) {
	n := len(p.place)
	start, end := f.plan.Frame.Start, f.plan.Frame.End
	lo, hi = 0, n
	switch f.plan.Frame.Mode {
	case "rows":
		if !start.Unbounded {
			lo = clampPlace(i, start.Offset, 0, n)
		}
		if !end.Unbounded {
			hi = clampPlace(i, end.Offset, 1, n)
		}
	case "groups":
		g, groups := int(p.group[i]), len(p.starts)-1
		if !start.Unbounded {
			lo = int(p.starts[clampPlace(g, start.Offset, 0, groups)])
		}
		if !end.Unbounded {
			hi = int(p.starts[clampPlace(g, end.Offset, 1, groups)])
		}
	default:
		if !start.Unbounded {
			lo = f.rangeBound(p, i, start, false)
		}
		if !end.Unbounded {
			hi = f.rangeBound(p, i, end, true)
		}
	}
	return lo, hi
}

// clampPlace returns i plus offset plus more, within [0, n].
func clampPlace(i int, offset int64, more, n int) int {
	offset = max(min(offset, int64(n)+1), -int64(n)-1)
	return max(min(i+int(offset)+more, n), 0)
}

// rangeBound returns the first place at the distance of a bound, or after it.
func (f *windowFunc) rangeBound(p *placedRows, i int, bound plan.FrameBound, after bool) int {
	lo, hi := p.peers(i)
	if bound == (plan.FrameBound{}) {
		if after {
			return hi
		}
		return lo
	}
	k := f.order[0]
	c := &p.data.Cols[k.Col]
	row := int(p.place[i])
	if c.Null(row) { // NULLs are at a distance from all others
		if after {
			return hi
		}
		return lo
	}
	// The rows that aren't NULL, which stand together.
	from, to := 0, len(p.place)
	if k.NullsFirst {
		from, _ = slices.BinarySearchFunc(p.place, false, func(r int32, _ bool) int { return nullOrder(c.Null(int(r)), -1, 1) })
	} else {
		to, _ = slices.BinarySearchFunc(p.place, false, func(r int32, _ bool) int { return nullOrder(c.Null(int(r)), 1, -1) })
	}
	if f.plan.Frame.FollowsCalendar() && bound.Interval.Months|bound.Interval.Days != 0 {
		row = f.farthest(p, i, bound, after)
	}
	beyond := beyondBound(c, row, bound, k.Desc, f.zone)
	at, _ := slices.BinarySearchFunc(p.place[from:to], 0, func(r int32, _ int) int {
		d := beyond(c, int(r))
		if d > 0 || d == 0 && !after {
			return 1
		}
		return -1
	})
	return from + at
}

func nullOrder(null bool, ifNull, ifNot int) int {
	if null {
		return ifNull
	}
	return ifNot
}

// beyondBound returns a function that compares a row's value with the one at the bound's distance from row's, in the order.
func beyondBound(c *record.Column, row int, bound plan.FrameBound, desc bool, zone *record.Locale) func(c *record.Column, r int) int {
	sign := int64(1)
	if desc {
		sign = -1
	}
	if bound.Distance != "" {
		return beyondDistance(c, row, bound.Distance, int(sign))
	}
	turn := func(d int) int { return d * int(sign) }
	if c.Type == record.Double {
		limit := c.Floats[row] + float64(sign)*float64(bound.Offset)
		return func(c *record.Column, r int) int { return turn(record.CompareDouble(c.Floats[r], limit)) }
	}
	limit := c.Ints[row]
	if c.Type == record.TimestampTZ {
		limit = shiftedTime(limit, bound, desc, zone)
	} else {
		step := sign * bound.Offset
		switch sum := limit + step; {
		case step > 0 && sum < limit:
			limit = math.MaxInt64
		case step < 0 && sum > limit:
			limit = math.MinInt64
		default:
			limit = sum
		}
	}
	return func(c *record.Column, r int) int {
		switch v := c.Ints[r]; {
		case v < limit:
			return turn(-1)
		case v > limit:
			return turn(1)
		}
		return 0
	}
}

// shiftedTime returns the time at a bound's distance from t. A result that is out of range is beyond all times.
func shiftedTime(t int64, bound plan.FrameBound, desc bool, zone *record.Locale) int64 {
	sign := int64(1)
	if desc {
		sign = -1
	}
	at, err := timefn.AddLocal(zone, t, bound.Interval, sign)
	switch far := bound.Interval.Micros + int64(bound.Interval.Days) + int64(bound.Interval.Months); {
	case err == nil:
		return at
	case far*sign < 0:
		return math.MinInt64
	}
	return math.MaxInt64
}

// aggregate computes an aggregate over the frames. Where frames have no start the sum only grows, from what is before the part on.
func (f *windowFunc) aggregate(p *placedRows, from, to int, out *record.Column, weight int64) error {
	if from >= to {
		return nil
	}
	a, n := f.agg, len(p.place)
	defer a.Reset()
	a.Clear(n+1, n+2)
	front, _ := f.frame(p, from)
	_, end := f.frame(p, to-1)
	if err := f.load(p, front, end, true); err != nil {
		return err
	}
	if err := f.begin(p, n, n+2); err != nil {
		return err
	}
	return f.slide(span{front, end}, n, to-from, out, weight, func(i int) frameParts { return f.parts(p, from+i) })
}

// begin sets slot s to what is before the part, if frames have no start.
func (f *windowFunc) begin(p *placedRows, s, top int) error {
	f.agg.Clear(s, top)
	if !f.after || p.ahead.sums == nil {
		return nil
	}
	if rest, ok := f.agg.Decode(s, p.ahead.sums[f.running]); !ok || len(rest) > 0 {
		return opstate.Corrupted("a sum of a window function cannot be decoded")
	}
	return nil
}

// sumBefore returns the encoded accumulators over all rows before a place.
func (f *windowFunc) sumBefore(p *placedRows, place int) ([]byte, error) {
	defer f.agg.Reset()
	if err := f.begin(p, 0, 1); err != nil {
		return nil, err
	}
	if err := f.load(p, 0, place, false); err != nil {
		return nil, err
	}
	return f.agg.Fingerprint(0), nil
}

// load adds the rows at the places from `from` on, before to: each to the slot of its place, or all to slot 0.
func (f *windowFunc) load(p *placedRows, from, to int, apart bool) error {
	var part record.Delta
	need := f.aggColumns(len(p.data.Cols))
	for lo := from; lo < to; lo += batch.ChunkRows {
		rows := p.place[lo:min(lo+batch.ChunkRows, to)]
		part.Gather(p.data, rows, need)
		f.slots = buffer.Resize(f.slots, len(rows))
		for i := range f.slots {
			f.slots[i] = 0
			if apart {
				f.slots[i] = int32(lo + i)
			}
		}
		if err := f.agg.Update(&part, f.slots); err != nil {
			return err
		}
	}
	return f.agg.Flush()
}

// aggColumns marks those of n columns that the aggregate reads.
func (f *windowFunc) aggColumns(n int) []bool {
	need := make([]bool, n)
	operator.EachAggColumn(f.plan.Agg, func(c int) {
		if c >= 0 {
			need[c] = true
		}
	})
	return need
}
