package builtin

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// Where TimescaleDB's buckets begin: on a Monday, and those of months with the year 2000.
const (
	bucketOrigin = 946_857_600_000_000 // 2000-01-03 00:00 UTC, in microseconds
	monthOrigin  = 2000 * 12
)

// timeBucket is TimescaleDB's time_bucket(width, time [, time zone | origin | offset]): date_bin() with an origin of its own, and with widths in months.
func timeBucket(ty typing.Typer, e *syntax.Call, args []*tree.Node) (*tree.Node, error) {
	if len(args) != 2 && len(args) != 3 || args[0].Type != record.Unknown && args[0].Type != record.IntervalT {
		return ty.Call(e.Name, e.Pos(), args)
	}
	width, err := ty.Coerce(args[0], record.IntervalT)
	if err != nil {
		return nil, err
	}
	t, err := ty.OrText(args[1])
	if err != nil {
		return nil, err
	}
	if t.Type == record.Date { // as a timestamp, and back
		out, err := timeBucket(ty, e, append([]*tree.Node{width, tree.New(plan.ExprCast, record.Timestamp, t.Pos, t)}, args[2:]...))
		if err != nil {
			return nil, err
		}
		return tree.New(plan.ExprCast, record.Date, e.Pos(), out), nil
	}
	if !t.Type.IsInstant() {
		return ty.Call(e.Name, e.Pos(), args)
	}
	// Months and offsets would follow the session's time zone, but buckets are in UTC unless the call names a zone. A view always computes in UTC.
	calendar := len(args) == 2 && constantWidth(ty, width).Months != 0 || len(args) == 3 && args[2].Type == record.IntervalT
	if calendar && t.Type == record.TimestampTZ && (ty.Analysis == nil || !ty.Analysis.Live) {
		return bucketInZone(ty, e, tree.Text("UTC", e.Pos()), width, t, args[2:])
	}
	if len(args) == 2 {
		return bucket(ty, e, width, t, nil)
	}
	// What the third argument is its type tells: a time zone in whose local time buckets begin, how far they are moved, or where one begins.
	third := args[2]
	switch {
	case third.Type == record.Text, third.Type == record.Unknown && t.Type == record.TimestampTZ:
		zone, err := ty.Coerce(third, record.Text)
		if err != nil {
			return nil, err
		}
		return bucketInZone(ty, e, zone, width, t, nil)
	case third.Type == record.IntervalT:
		moved, err := ty.Operator("sub", "-", e.Pos(), []*tree.Node{t, third})
		if err != nil {
			return nil, err
		}
		if moved, err = bucket(ty, e, width, moved, nil); err != nil {
			return nil, err
		}
		return ty.Operator("add", "+", e.Pos(), []*tree.Node{moved, third})
	}
	origin, err := ty.Coerce(third, t.Type)
	if err != nil {
		return nil, err
	}
	return bucket(ty, e, width, t, origin)
}

// bucketInZone is timeBucket in the local time of a zone.
func bucketInZone(ty typing.Typer, e *syntax.Call, zone, width, t *tree.Node, offset []*tree.Node) (*tree.Node, error) {
	local, err := ty.Call("timezone", e.Pos(), []*tree.Node{zone, t})
	if err != nil {
		return nil, err
	}
	if local, err = timeBucket(ty, e, append([]*tree.Node{width, local}, offset...)); err != nil {
		return nil, err
	}
	return ty.Call("timezone", e.Pos(), []*tree.Node{zone, local})
}

// constantWidth returns the value of a width, or the zero value if it is not a constant.
func constantWidth(ty typing.Typer, width *tree.Node) record.Interval {
	return ty.Fold(width, record.Value{Type: record.IntervalT, Interval: record.Interval{Days: 1}}).Value.Interval
}

// bucket returns where the bucket of a time begins. Without an origin it is TimescaleDB's own.
func bucket(ty typing.Typer, e *syntax.Call, width, t, origin *tree.Node) (*tree.Node, error) {
	if w := constantWidth(ty, width); w.Months != 0 {
		if w.Months < 0 || w.Days != 0 || w.Micros != 0 || origin != nil {
			return nil, ty.Src.Unsupported(width.Pos, "use either whole months, or days and smaller units", "this bucket width is not supported in %s", e.Name)
		}
		return monthBucket(ty, e.Pos(), int64(w.Months), t)
	}
	if origin == nil {
		origin = tree.Constant(record.Value{Type: t.Type, Int: bucketOrigin}, e.Pos())
	}
	return ty.Call("date_bin", e.Pos(), []*tree.Node{width, t, origin})
}

// monthBucket is the beginning of t's month, less as many months as have passed since the bucket began.
func monthBucket(ty typing.Typer, pos int, months int64, t *tree.Node) (*tree.Node, error) {
	month, err := ty.Call("date_trunc", pos, []*tree.Node{tree.Text("month", pos), t})
	if err != nil || months == 1 {
		return month, err
	}
	do := func(name, op string, l, r *tree.Node) (n *tree.Node) {
		if err == nil {
			n, err = ty.Operator(name, op, pos, []*tree.Node{l, r})
		}
		return n
	}
	part := func(field string) (n *tree.Node) {
		if err == nil {
			n, err = ty.Call("extract", pos, []*tree.Node{tree.Text(field, pos), t})
		}
		return n
	}
	size := tree.BigInt(months, pos)
	passed := do("add", "+", do("mul", "*", part("year"), tree.BigInt(12, pos)), part("month"))
	passed = do("mod", "%", do("sub", "-", passed, tree.BigInt(monthOrigin+1, pos)), size)
	passed = do("mod", "%", do("add", "+", passed, size), size) // also before the year 2000
	one := tree.Constant(record.Value{Type: record.IntervalT, Interval: record.Interval{Months: 1}}, pos)
	if err != nil {
		return nil, err
	}
	return do("sub", "-", month, do("mul", "*", one, tree.New(plan.ExprCast, record.Double, pos, passed))), err
}
