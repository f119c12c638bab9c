package pruning

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/dataflow/expr/timefn"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// origin relates an expression to a column of the stream.
type origin struct {
	isKey    bool // it equals the key column, or _key
	isRanged bool // column is at most `below` less, and at most `above` more, than the expression
	column   Column
	below    int64
	above    int64
	// zone is set if the expression converts the column between a time and a local time. The column is then also shifted by the
	// zone's offset, multiplied by sign.
	zone *time.Location
	sign int64
}

// maxZoned bounds the times for which zoneShift is used, in microseconds. It excludes the infinities, and overflow.
const maxZoned = 1 << 60

// zoneShift returns the least and the greatest shift for values near an instant, in microseconds. Offsets further away cannot
// matter, because an offset never changes by more than about a day.
func (o origin) zoneShift(micros int64) Range {
	shift := noValue
	for hours := -10 * 24; hours <= 10*24; hours += 6 { // a local time may itself be up to a week from its instant
		_, seconds := time.UnixMicro(micros).Add(time.Duration(hours) * time.Hour).In(o.zone).Zone()
		by := o.sign * int64(seconds) * 1e6
		shift = shift.hull(Range{by, by})
	}
	return shift
}

// originOfColumn returns the origin of a column that a scan names.
func originOfColumn(def *streamv1.Stream, name string) origin {
	o := origin{isKey: !isTable(def) && (name == def.Key || name == plan.ColKey)}
	hidden := map[string]Column{
		plan.ColOffset: Offset, plan.ColTick: Tick, plan.ColTime: Time, plan.ColTimestamp: Timestamp, plan.ColPartition: Partition,
	}
	if o.column, o.isRanged = hidden[name]; !o.isRanged && name == def.WatermarkColumn {
		o.column, o.isRanged = Event, true
	}
	return o
}

// follow traces columns through the operators directly above a stage's scan that treat each row by itself. It calls visit with
// each such operator, and with the first other one, and passes the origins of the operator's input columns.
func follow(stage *plan.Stage, def *streamv1.Stream, visit func(op *plan.Op, in []origin)) {
	if stage.Ops[0].Scan == nil || stage.Ops[0].Scan.Kind != plan.ScanStream || shadowsHidden(def) {
		return
	}
	for i, op := range stage.Ops[1:] {
		if !slices.Equal(op.Inputs, []int{i}) {
			return // another operator may need the rows that a filter drops
		}
	}
	var cols []origin
	for _, name := range stage.Ops[0].Scan.Columns {
		cols = append(cols, originOfColumn(def, name))
	}
	for i := 1; i < len(stage.Ops); i++ {
		op := &stage.Ops[i]
		visit(op, cols)
		switch op.Kind {
		case plan.OpFilter, plan.OpDropLate:
		case plan.OpProject:
			out := make([]origin, len(op.Project.Exprs))
			for k := range out {
				out[k] = originOf(&op.Project.Exprs[k], cols, nil)
			}
			cols = out
		case plan.OpTumble:
			cols = withWindow(cols, op.Tumble.Time, op.Tumble.Size)
		case plan.OpHop:
			if op.Hop.Pane {
				return
			}
			cols = withWindow(cols, op.Hop.Time, op.Hop.Size)
		default:
			return
		}
		if len(cols) != len(op.Schema) {
			return
		}
	}
}

// withWindow appends the origins of window_start and window_end.
func withWindow(cols []origin, timeCol int, size int64) []origin {
	start, end := cols[timeCol], cols[timeCol]
	start.isKey, end.isKey = false, false
	if start.zone != nil || size <= 0 || size > math.MaxInt64/4 || start.above > math.MaxInt64/4 || end.below > math.MaxInt64/4 {
		start.isRanged, end.isRanged = false, false
	}
	start.above += size
	end.below += size
	return append(slices.Clone(cols), start, end)
}

// originOf returns the origin of an expression. locale is that of the enclosing expression.
func originOf(e *plan.Expr, cols []origin, locale *record.Locale) origin {
	if e.Locale != nil {
		locale = e.Locale
	}
	switch {
	case e.Kind == plan.ExprCol && e.Col < len(cols):
		return cols[e.Col]
	case e.Kind == plan.ExprCast && e.Type.IsInstant() && e.Args[0].Type.IsInstant():
		o := originOf(&e.Args[0], cols, locale)
		if o.isKey = false; locale == nil || locale.Zone == "" || e.Type == e.Args[0].Type {
			return o
		}
		_, zone, err := timefn.SessionZone(locale.Zone)
		if err != nil || o.zone != nil {
			return origin{}
		}
		if o.zone, o.sign = cmp.Or(zone, time.UTC), 1; e.Type == record.Timestamp {
			o.sign = -1
		}
		return o
	}
	return origin{}
}

// BoundsOf returns the bounds that a stage's filters imply for the rows of its scan of def. now is the statement's tick.
func BoundsOf(stage *plan.Stage, def *streamv1.Stream, now ids.Tick) Bounds {
	b := Unbounded()
	follow(stage, def, func(op *plan.Op, in []origin) {
		if op.Kind == plan.OpFilter {
			b = b.and(condition{in, now}.bounds(&op.Filter.Pred, nil))
		}
	})
	return b
}

// condition derives bounds from a filter's predicate.
type condition struct {
	cols []origin
	now  ids.Tick
}

// flipped gives each comparison for swapped operands.
var flipped = map[string]string{"eq": "eq", "lt": "gt", "le": "ge", "gt": "lt", "ge": "le"}

// bounds returns what holds for a row if e is true.
func (c condition) bounds(e *plan.Expr, locale *record.Locale) Bounds {
	if e.Locale != nil {
		locale = e.Locale
	}
	b := Unbounded()
	switch {
	case e.Kind == plan.ExprAnd:
		for i := range e.Args {
			b = b.and(c.bounds(&e.Args[i], locale))
		}
	case e.Kind == plan.ExprOr:
		b = impossible()
		for i := range e.Args {
			b = b.or(c.bounds(&e.Args[i], locale))
		}
	case e.Kind == plan.ExprConst && (e.Const.Null || e.Const.Int == 0):
		b = impossible()
	case e.Kind != plan.ExprCall || len(e.Args) != 2:
	case e.Func == "any_eq":
		b = c.among(&e.Args[0], &e.Args[1], locale)
	case flipped[e.Func] != "":
		b = c.compared(&e.Args[0], e.Func, &e.Args[1], locale).and(c.compared(&e.Args[1], flipped[e.Func], &e.Args[0], locale))
	}
	return b
}

// compared returns the bounds for `left op right`, if left has an origin and right is the same for all rows.
func (c condition) compared(left *plan.Expr, op string, right *plan.Expr, locale *record.Locale) Bounds {
	o := originOf(left, c.cols, locale)
	if !o.isKey && !o.isRanged || left.Type != right.Type {
		return Unbounded()
	}
	v, ok := expr.Constant(right, locale, c.now)
	if !ok {
		return Unbounded()
	}
	return o.compared(op, v)
}

// among returns the bounds for `left = ANY (array)`.
func (c condition) among(left, array *plan.Expr, locale *record.Locale) Bounds {
	o := originOf(left, c.cols, locale)
	if !o.isKey && !o.isRanged || array.Type != record.ArrayOf(left.Type) {
		return Unbounded()
	}
	v, ok := expr.Constant(array, locale, c.now)
	elems := record.NewColumn(left.Type, 0)
	if !ok || !v.Null && record.DecodeArray(v.Bytes, &elems) != nil {
		return Unbounded()
	}
	b := impossible()
	for i := range elems.N {
		b = b.or(o.compared("eq", elems.Value(i)))
	}
	return b
}

// compared returns the bounds for a comparison of an expression of this origin with a value.
func (o origin) compared(op string, v record.Value) Bounds {
	if v.Null {
		return impossible()
	}
	b := Unbounded()
	if o.isRanged {
		r := anyValue
		switch {
		case op == "eq":
			r = Range{v.Int, v.Int}
		case op == "le":
			r.Max = v.Int
		case op == "ge":
			r.Min = v.Int
		case op == "lt" && v.Int > math.MinInt64:
			r.Max = v.Int - 1
		case op == "gt" && v.Int < math.MaxInt64:
			r.Min = v.Int + 1
		}
		if o.zone != nil {
			if v.Int < -maxZoned || v.Int > maxZoned {
				return b
			}
			shift := o.zoneShift(v.Int)
			if r.Min > math.MinInt64 {
				r.Min += shift.Min
			}
			if r.Max < math.MaxInt64 {
				r.Max += shift.Max
			}
		}
		b = within(o.column, r.widen(o.below, o.above))
	}
	if o.isKey && op == "eq" && slices.Contains(keyTypes, v.Type) {
		b.keys = [][]byte{record.AppendKey([]byte{}, []record.Value{v})}
	}
	return b
}

// keyTypes are the types whose equal values certainly have the same text in _key.
var keyTypes = []record.Type{
	record.Text, record.BigInt, record.UUID, record.Numeric, record.Boolean, record.Bytea, record.Date, record.Timestamp, record.TimestampTZ,
}

func contains(e *plan.Expr, test func(*plan.Expr) bool) bool {
	return test(e) || slices.ContainsFunc(e.Args, func(arg plan.Expr) bool { return contains(&arg, test) })
}

func isVolatile(e *plan.Expr) bool {
	_, volatile := plan.Volatile(e.Func)
	return e.Kind == plan.ExprCall && volatile
}
