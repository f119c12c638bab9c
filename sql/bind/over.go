package bind

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// windowOnly are the functions that need OVER, with their fewest and most arguments.
var windowOnly = map[string][2]int{
	"row_number": {0, 0}, "rank": {0, 0}, "dense_rank": {0, 0}, "percent_rank": {0, 0}, "cume_dist": {0, 0}, "ntile": {1, 1},
	"lag": {1, 3}, "lead": {1, 3}, "first_value": {1, 1}, "last_value": {1, 1}, "nth_value": {2, 2},
}

// overCall checks fn(...) OVER (...).
func (b *Binder) overCall(e *syntax.Call) (*tree.Node, error) {
	if b.overs == nil {
		where := b.noOver
		if where == "" {
			where = "this context"
		}
		return nil, b.src.Fail(e.Pos(), syntax.StateWindowing, "compute it in a subquery in FROM first", "window function %s is not allowed in %s", e.Name, where)
	}
	o := &tree.OverCall{Name: e.Name, Pos: e.Pos()}
	inside := *b
	inside.overs, inside.noOver, inside.sets = nil, "another window function's arguments", nil
	var err error
	fn, isAggregate := typing.LookupAggregate(e.Name)
	if b.isUserAggregate(e) {
		fn, isAggregate = plan.AggUser, true
	}
	if size, ok := windowOnly[e.Name]; ok && fn != plan.AggUser {
		err = inside.windowArgs(o, e, size)
	} else if isAggregate {
		o.Name = "agg"
		if o.Agg, err = inside.newAggregate(e, fn); err == nil {
			o.Type = o.Agg.Type
			if e.Distinct || len(e.Order) > 0 {
				err = b.src.Unsupported(e.Pos(), "", "DISTINCT or ORDER BY in a window function (%s) is not supported", e.Name)
			}
		}
	} else {
		return nil, b.src.Fail(e.Pos(), syntax.StateWrongObject, "", "OVER specified, but %s is not a window function or an aggregate function", e.Name)
	}
	if err != nil {
		return nil, err
	}
	spec, err := b.windowSpec(e.Over)
	if err != nil {
		return nil, err
	}
	if err := inside.over(o, spec); err != nil {
		return nil, err
	}
	for _, other := range *b.overs {
		if sameOver(o, other) {
			return tree.Column(other.ID, o.Type, e.Pos()), nil
		}
	}
	o.ID = b.a.NewColumn(e.Name, o.Type)
	if fn == plan.AggUser {
		b.a.Cols.Of(o.ID).Limit = o.Agg.Fold.Result.Declared
	} else if o.Type.Elem() == record.Row {
		of := o.Args
		if o.Agg != nil {
			of = []*tree.Node{o.Agg.Arg}
		}
		b.a.Cols.Of(o.ID).Limit = b.Typer().RowDeclaration(of[0])
	}
	b.a.setWidth(o.ID, func(sure bool) record.DeclaredKind { return b.Typer().WidthOfWindow(o, sure) })
	*b.overs = append(*b.overs, o)
	return tree.Column(o.ID, o.Type, e.Pos()), nil
}

func sameOver(a, b *tree.OverCall) bool {
	if a.Name != b.Name || a.Frame != b.Frame || a.IgnoreNulls != b.IgnoreNulls || (a.Number == nil) != (b.Number == nil) || a.Number != nil && !tree.Same(a.Number, b.Number) || (a.Agg == nil) != (b.Agg == nil) || a.Agg != nil && !sameAggregate(a.Agg, b.Agg) {
		return false
	}
	return slices.EqualFunc(a.Args, b.Args, tree.Same) && slices.EqualFunc(a.Consts, b.Consts, tree.SameValue) && slices.EqualFunc(a.Keys, b.Keys, tree.Same) &&
		slices.EqualFunc(a.Order, b.Order, sameOrder)
}

func sameOrder(a, b tree.OrderNode) bool {
	return tree.Same(a.Node, b.Node) && a.Desc == b.Desc && a.NullsFirst == b.NullsFirst
}

// windowArgs checks the arguments of a function that needs OVER.
func (b *Binder) windowArgs(o *tree.OverCall, e *syntax.Call, size [2]int) error {
	if e.Star || e.Distinct || e.Filter != nil || len(e.Order) > 0 {
		return b.src.Fail(e.Pos(), syntax.StateWrongObject, "", "DISTINCT, FILTER or ORDER BY specified, but %s is not an aggregate function", e.Name)
	}
	if len(e.Args) < size[0] || len(e.Args) > size[1] {
		return b.src.Fail(e.Pos(), syntax.StateNoFunction, "", "window function %s with %d arguments does not exist", e.Name, len(e.Args))
	}
	args, err := b.bindAll(e.Args)
	if err != nil {
		return err
	}
	number := func(i int, low int64, state string) error {
		n, err := b.Typer().Coerce(args[i], record.BigInt)
		if err != nil {
			return err
		}
		if !tree.IsNumber(args[i].Type) && args[i].Type != record.Unknown || args[i].Type == record.Numeric || args[i].Type == record.Double {
			return b.src.Fail(args[i].Pos, syntax.StateNoFunction, "add a cast", "argument %d of %s must be an integer, not %s", i+1, e.Name, args[i].Type)
		}
		if n = tree.FoldNegative(n); n.Kind != plan.ExprConst || n.Value.Null {
			o.Number = n
			return nil
		}
		if n.Value.Int < low {
			return b.src.Fail(args[i].Pos, state, "", "argument of %s must be at least %d", e.Name, low)
		}
		o.Consts = []record.Value{n.Value}
		return nil
	}
	o.Type = record.BigInt
	o.IgnoreNulls = e.IgnoreNulls
	switch e.Name {
	case "percent_rank", "cume_dist":
		o.Type = record.Double
	case "ntile":
		return number(0, 1, syntax.StateTiles)
	case "lag", "lead":
		o.Consts = []record.Value{{Type: record.BigInt, Int: 1}}
		if len(args) > 1 {
			if err := number(1, -1<<62, syntax.StateParameter); err != nil {
				return err
			}
		}
		value := []*tree.Node{args[0]}
		if len(args) == 3 {
			value = append(value, args[2])
		}
		o.Args, o.Type, err = b.Typer().Unify(value, e.Name)
		return err
	case "first_value", "last_value", "nth_value":
		if e.Name == "nth_value" {
			if err := number(1, 1, syntax.StateNthValue); err != nil {
				return err
			}
		}
		n, err := b.Typer().OrText(args[0])
		o.Args, o.Type = []*tree.Node{n}, n.Type
		return err
	}
	return nil
}

// coerceInteger returns a constant whole number.
func (b *Binder) coerceInteger(n *tree.Node, what string) (*tree.Node, error) {
	if n.Type == record.Unknown {
		var err error
		if n, err = b.Typer().Coerce(n, record.BigInt); err != nil {
			return nil, err
		}
	}
	n = b.Typer().Fold(n, record.Value{Type: record.BigInt})
	if n.Kind != plan.ExprConst || n.Type != record.BigInt || n.Value.Null {
		return nil, b.src.Unsupported(n.Pos, "write a number", "this argument of %s must be an integer constant", what)
	}
	return n, nil
}

// windowSpec finds what OVER means: OVER name and OVER (name ...) refer to WINDOW.
func (b *Binder) windowSpec(w *syntax.WindowSpec) (*syntax.WindowSpec, error) {
	find := func(name string) (*syntax.WindowSpec, error) {
		for _, d := range b.windows {
			if d.Name == name {
				return d, nil
			}
		}
		return nil, b.src.Fail(w.Pos(), syntax.StateNoObject, "", "window %q does not exist", name)
	}
	out := *w
	for range len(b.windows) + 1 {
		base := out.Base
		if base == "" && out.Name != "" && !slices.Contains(b.windows, w) && len(out.Keys) == 0 && len(out.Order) == 0 && out.Frame == nil {
			base = out.Name
		}
		if base == "" {
			return &out, nil
		}
		d, err := find(base)
		if err != nil {
			return nil, err
		}
		whole := out.Name != "" && out.Base == "" // OVER name is that window with its frame, OVER (name ...) adds to one without
		switch {
		case whole:
			out = *d
			out.Name = ""
			continue
		case len(out.Keys) > 0:
			return nil, b.src.Fail(w.Pos(), syntax.StateWindowing, "", "PARTITION BY of window %q cannot be overridden", base)
		case len(out.Order) > 0 && len(d.Order) > 0:
			return nil, b.src.Fail(w.Pos(), syntax.StateWindowing, "", "ORDER BY of window %q cannot be overridden", base)
		case d.Frame != nil:
			return nil, b.src.Fail(w.Pos(), syntax.StateWindowing, "", "window %q cannot be copied, because it has a frame", base)
		}
		out.Keys = d.Keys
		if len(out.Order) == 0 {
			out.Order = d.Order
		}
		out.Base, out.Name = d.Base, ""
	}
	return nil, b.src.Fail(w.Pos(), syntax.StateWindowing, "", "window definitions refer to each other in a cycle")
}

// over checks PARTITION BY, ORDER BY and the frame.
func (b *Binder) over(o *tree.OverCall, w *syntax.WindowSpec) error {
	for _, e := range w.Keys {
		n, err := b.Bind(e)
		if err != nil {
			return err
		}
		if n, err = b.Typer().OrText(n); err != nil {
			return err
		}
		if !slices.ContainsFunc(o.Keys, func(k *tree.Node) bool { return tree.Same(k, n) }) {
			o.Keys = append(o.Keys, n)
		}
	}
	order, err := b.orderNodes(w.Order)
	if err != nil {
		return err
	}
	o.Order = order
	if showsOrder(o.Agg) { // its rows come in the window's order
		o.Agg.Order = slices.Clone(order)
	}
	o.Frame = plan.Frame{Mode: "range", Start: plan.FrameBound{Unbounded: true}}
	if len(o.Order) == 0 {
		o.Frame.End.Unbounded = true
	}
	if w.Frame == nil {
		return nil
	}
	f := w.Frame
	o.Frame.Mode = f.Mode
	if (&plan.WindowFunc{Name: o.Name}).HasFrame() {
		o.Frame.Exclude = plan.Exclusion(f.Exclude)
	}
	switch {
	case f.Start.Unbounded && !f.Start.Preceding:
		return b.src.Fail(f.Pos(), syntax.StateWindowing, "", "frame cannot start with UNBOUNDED FOLLOWING")
	case f.End.Unbounded && f.End.Preceding:
		return b.src.Fail(f.Pos(), syntax.StateWindowing, "", "frame cannot end with UNBOUNDED PRECEDING")
	case f.Mode == "groups" && len(o.Order) == 0:
		return b.src.Fail(f.Pos(), syntax.StateWindowing, "", "GROUPS mode needs an ORDER BY")
	}
	zoned := len(o.Order) == 1 && o.Order[0].Node.Type == record.TimestampTZ // before frameBound converts other times
	if o.Frame.Start, err = b.frameBound(o, f, f.Start); err != nil {
		return err
	}
	if o.Frame.End, err = b.frameBound(o, f, f.End); err != nil {
		return err
	}
	s, e := o.Frame.Start, o.Frame.End
	if zoned && s.Interval.Months|s.Interval.Days|e.Interval.Months|e.Interval.Days != 0 {
		o.Frame.Zone = b.timeZone()
	}
	return nil
}

func (b *Binder) orderNodes(items []syntax.OrderItem) ([]tree.OrderNode, error) {
	var out []tree.OrderNode
	for _, it := range items {
		n, err := b.Bind(it.Expr)
		if err != nil {
			return nil, err
		}
		if n, err = b.Typer().OrText(n); err != nil {
			return nil, err
		}
		if n, err = b.Typer().SortKey(n); err != nil {
			return nil, err
		}
		if n.Kind == plan.ExprConst {
			continue // as in PostgreSQL a constant orders nothing, a position neither
		}
		out = append(out, tree.OrderNode{Node: n, Desc: it.Desc, NullsFirst: it.NullsFirst})
	}
	return out, nil
}

// timeZone returns the time zone in which the query computes, or "" for UTC.
func (b *Binder) timeZone() string {
	if l := b.a.Locale(); l != nil && l.Clocks != nil {
		return l.Zone
	}
	return ""
}

// asUTC converts a DATE or TIMESTAMP to a TIMESTAMPTZ with the same order and distances. A cast would use the session's time zone, whose days
// differ in length.
func (b *Binder) asUTC(n *tree.Node) (*tree.Node, error) {
	if b.timeZone() == "" {
		return tree.New(plan.ExprCast, record.TimestampTZ, n.Pos, n), nil
	}
	n, err := b.Typer().Coerce(n, record.Timestamp)
	if err != nil {
		return nil, err
	}
	return b.Typer().Call("timezone", n.Pos, []*tree.Node{tree.Text("UTC", n.Pos), n})
}

func (b *Binder) frameBound(o *tree.OverCall, f *syntax.FrameSpec, in syntax.FrameBound) (plan.FrameBound, error) {
	out := plan.FrameBound{Unbounded: in.Unbounded}
	if in.Offset == nil {
		return out, nil
	}
	n, err := b.Bind(in.Offset)
	if err != nil {
		return out, err
	}
	if f.Mode == "range" {
		if len(o.Order) != 1 {
			return out, b.src.Fail(in.Offset.Pos(), syntax.StateWindowing, "", "RANGE with an offset needs exactly one ORDER BY column")
		}
		if by := &o.Order[0].Node; (*by).Type == record.Date || (*by).Type == record.Timestamp {
			if *by, err = b.asUTC(*by); err != nil {
				return out, err
			}
		}
		switch t := o.Order[0].Node.Type; {
		case t == record.TimestampTZ:
			if n.Type == record.Unknown {
				if n, err = b.Typer().Coerce(n, record.IntervalT); err != nil {
					return out, err
				}
			}
			if n = b.Typer().Fold(n, record.Value{Type: record.IntervalT}); n.Kind != plan.ExprConst || n.Type != record.IntervalT || n.Value.Null {
				return out, b.src.Fail(in.Offset.Pos(), syntax.StateMismatch, "write INTERVAL '1 minute'", "frame offset must be a constant interval")
			}
			iv := n.Value.Interval
			if iv.Months < 0 || iv.Days < 0 || iv.Micros < 0 {
				return out, b.src.Fail(in.Offset.Pos(), syntax.StateFrameOffset, "", "frame offset must not be negative")
			}
			if in.Preceding {
				iv = record.Interval{Months: -iv.Months, Days: -iv.Days, Micros: -iv.Micros}
			}
			out.Interval = iv
			return out, nil
		case t == record.Numeric || t == record.Double:
			out.Distance, err = b.frameDistance(n, t, in.Preceding)
			return out, err
		case t != record.BigInt:
			return out, b.src.Unsupported(in.Offset.Pos(), "order by a number, a date or a timestamp", "RANGE with an offset over %s is not supported", t)
		}
	}
	if n, err = b.coerceInteger(n, "a frame"); err != nil {
		return out, err
	}
	if n.Value.Int < 0 {
		return out, b.src.Fail(in.Offset.Pos(), syntax.StateFrameOffset, "", "frame offset must not be negative")
	}
	if out.Offset = n.Value.Int; in.Preceding {
		out.Offset = -out.Offset
	}
	return out, nil
}

// frameDistance returns plan.FrameBound.Distance for an offset over a column of type t.
func (b *Binder) frameDistance(n *tree.Node, t record.Type, preceding bool) (_ string, err error) {
	if n.Type != record.Unknown && !tree.IsNumber(n.Type) || n.Type == record.Double && t == record.Numeric {
		return "", b.src.Unsupported(n.Pos, "add a cast", "RANGE over %s does not support an offset of type %s", t, n.Type)
	}
	if n, err = b.Typer().Coerce(n, t); err != nil {
		return "", err
	}
	if n = b.Typer().Fold(n, record.Value{Type: t}); n.Kind != plan.ExprConst || n.Value.Null {
		return "", b.src.Unsupported(n.Pos, "write a number", "frame offset must be a constant")
	}
	text := string(record.AppendTextValue(nil, n.Value))
	switch {
	case strings.Trim(text, "-0.") == "":
		return "", nil
	case text[0] == '-' || text == "NaN":
		return "", b.src.Fail(n.Pos, syntax.StateFrameOffset, "", "frame offset must not be negative or NaN")
	case preceding:
		return "-" + text, nil
	}
	return text, nil
}

// orderWindows gives the order of the input to the window functions that show an order and have none of their own.
func (q *selection) orderWindows() {
	var lists []*tree.Aggregate
	for _, o := range q.overs {
		if len(o.Order) > 0 {
			continue
		}
		if showsOrder(o.Agg) {
			if o.Agg.Order = q.a.sortNodes(q.a.RowOrder(q.rel)); o.Agg.Func != plan.AggUser {
				lists = append(lists, o.Agg)
			}
		}
		// Without ORDER BY all rows are peers, and an order must not change that for ranks or for RANGE frames.
		positional, whole := false, o.Frame.Start.Unbounded && o.Frame.End.Unbounded
		switch o.Name {
		case "row_number", "ntile", "lag", "lead":
			positional = true
		case "first_value", "last_value", "nth_value":
			positional = o.Frame.Mode == "rows" || whole
		case "agg":
			positional = o.Frame.Mode == "rows" && !whole
		}
		if positional && o.Frame.Exclude != plan.ExcludeGroup && o.Frame.Exclude != plan.ExcludeTies {
			o.Order = q.a.sortNodes(q.a.RowOrder(q.rel))
		}
	}
	shareOrder(lists)
}

// applyOver adds the window functions, those over the same rows in the same order as one operator.
func (q *selection) applyOver() error {
	q.orderWindows()
	for _, o := range q.overs {
		var items []tree.Item
		have := tree.SetOf(q.rel.Outs())
		col := func(n *tree.Node) int {
			if n.Kind == plan.ExprCol && have[n.Col] {
				return n.Col
			}
			for _, it := range items {
				if tree.Same(it.Node, n) {
					return it.ID
				}
			}
			id := q.a.newColumnOf("", n)
			items = append(items, tree.Item{ID: id, Node: n})
			return id
		}
		r := &tree.OverRel{Funcs: []*tree.OverCall{o}}
		for _, k := range o.Keys {
			r.Keys = append(r.Keys, col(k))
		}
		for _, k := range o.Order {
			r.Order = append(r.Order, tree.SortColumn{ID: col(k.Node), Desc: k.Desc, NullsFirst: k.NullsFirst})
		}
		for _, n := range o.Args {
			o.Columns = append(o.Columns, col(n))
		}
		if o.Number != nil {
			o.Numbers = col(o.Number)
		}
		if o.Agg != nil {
			o.Agg.Each(func(p **tree.Node) { *p = q.a.ColumnNode(col(*p), (*p).Pos) })
		}
		if last := q.rel; last.Kind == tree.RelOver && len(items) == 0 && slices.Equal(last.Over.Keys, r.Keys) && slices.Equal(last.Over.Order, r.Order) &&
			isRunningFold(last.Over.Funcs[0]) == isRunningFold(o) {
			last.Over.Funcs = append(last.Over.Funcs, o)
			continue
		}
		q.rel = &tree.Rel{Kind: tree.RelOver, In: []*tree.Rel{tree.Extend(q.rel, items...)}, Over: r}
	}
	return nil
}

// isRunningFold reports whether o needs an operator that it shares only with its kind: see plan.WindowFunc.IsRunningFold.
func isRunningFold(o *tree.OverCall) bool {
	return o.Agg != nil && o.Agg.Fold != nil && o.Frame.IsRunning()
}
