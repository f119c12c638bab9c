package bind

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/builtin"
	"github.com/millrace/millrace/sql/explain"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// otherAggregates are PostgreSQL's aggregates that aren't supported, and what to take instead.
var otherAggregates = map[string]string{
	"xmlagg": "", "range_agg": "", "range_intersect_agg": "",
}

func sameAggregate(a, b *tree.Aggregate) bool {
	sameOrNil := func(x, y *tree.Node) bool { return x == nil && y == nil || x != nil && y != nil && tree.Same(x, y) }
	return a.Func == b.Func && a.Distinct == b.Distinct && sameOrNil(a.Arg, b.Arg) && sameOrNil(a.Filter, b.Filter) && slices.EqualFunc(a.More, b.More, tree.Same) && slices.EqualFunc(a.Consts, b.Consts, tree.SameValue) &&
		slices.EqualFunc(a.Order, b.Order, sameOrder)
}

// aggregate checks an aggregate's call and returns the column of its result.
func (b *Binder) aggregate(e *syntax.Call, fn plan.AggFunc) (*tree.Node, error) {
	if b.ofOuter(e, fn) {
		return b.env.outer.aggregate(e, fn)
	}
	switch {
	case b.noAggs != "":
		hint := ""
		if b.noAggs == "WHERE" {
			hint = "use HAVING"
		}
		return nil, b.src.Fail(e.Pos(), syntax.StateGrouping, hint, "aggregate %s is not allowed in %s", e.Name, b.noAggs)
	case b.inAgg:
		return nil, b.src.Fail(e.Pos(), syntax.StateGrouping, "aggregate in a subquery in FROM first", "aggregate %s inside another aggregate", e.Name)
	}
	if fractions, ok := oneOf(e); ok {
		all, err := b.Bind(fractions)
		if err != nil || len(all.Args) == 0 {
			return all, err
		}
		return tree.New(plan.ExprCase, all.Type, all.Pos, tree.IsNull(all.Args[0]), tree.Null(all.Type, all.Pos), all), nil // NULL over no values
	}
	agg, err := b.newAggregate(e, fn)
	if err != nil {
		return nil, err
	}
	if b.outerOnly(agg) {
		return nil, b.src.Unsupported(e.Pos(), "aggregate in a subquery in FROM first", "aggregate %s that references only columns of an outer query is not supported", e.Name)
	}
	labels, err := b.leastLabel(agg)
	if err != nil {
		return nil, err
	}
	for _, other := range (*b.aggs)[b.firstShared:] {
		if sameAggregate(other, agg) {
			return b.Typer().LabelAt(tree.Column(other.ID, other.Type, e.Pos()), labels)
		}
	}
	agg.ID = b.a.newColumnFrom(agg.Name, agg.Type, agg.Arg)
	if agg.Fold != nil {
		b.a.Cols.Of(agg.ID).Limit = agg.Fold.Result.Declared
	}
	b.a.setWidth(agg.ID, func(sure bool) record.DeclaredKind { return b.Typer().WidthOfAggregate(agg, sure) })
	*b.aggs = append(*b.aggs, agg)
	return b.Typer().LabelAt(tree.Column(agg.ID, agg.Type, e.Pos()), labels)
}

// oneOf makes percentile_cont(ARRAY[0.5, 0.9]) an array of percentiles.
func oneOf(e *syntax.Call) (syntax.Expr, bool) {
	if !e.Within || len(e.Args) != 1 {
		return nil, false
	}
	fractions, ok := e.Args[0].(*syntax.ArrayOf)
	if !ok {
		return nil, false
	}
	out := &syntax.ArrayOf{At: e.At}
	for _, f := range fractions.Elems {
		one := *e
		one.Args = []syntax.Expr{f}
		out.Elems = append(out.Elems, &one)
	}
	return out, true
}

// ofOuter tells whether an aggregate is one of the outer query. One with subqueries isn't looked at: each would be checked twice at
// each level.
func (b *Binder) ofOuter(e *syntax.Call, fn plan.AggFunc) bool {
	if b.env == nil || b.env.outer == nil {
		return false
	}
	try := *b
	try.noAggs, try.inAgg, try.below = "", false, nil
	agg, err := try.newAggregate(e, fn)
	return err == nil && b.outerOnly(agg)
}

// outerOnly tells whether an aggregate names columns of outer queries and none of its own: SQL evaluates it in the outer query.
func (b *Binder) outerOnly(agg *tree.Aggregate) bool {
	used := tree.IDSet{}
	agg.Each(func(n **tree.Node) { used.AddNode(*n) })
	if b.below != nil {
		for _, p := range *b.below {
			if used[p.ID] {
				p.Rel.Names(func(id int) { used[id] = true })
			}
		}
	}
	names := func(s *scope) bool {
		return slices.ContainsFunc(s.cols, func(c scopeColumn) bool { return used[c.id] })
	}
	outer := false
	for s := b.scope.parent; s != nil && !outer; s = s.parent {
		outer = names(s)
	}
	return outer && !names(b.scope)
}

// newAggregate checks an aggregate's arguments and clauses.
func (b *Binder) newAggregate(e *syntax.Call, fn plan.AggFunc) (*tree.Aggregate, error) {
	agg := &tree.Aggregate{Func: fn, Type: record.BigInt, Distinct: e.Distinct}
	inside := *b
	inside.inAgg, inside.overs, inside.noOver, inside.sets = true, nil, "an aggregate's arguments", nil
	if b.overs == nil && b.noOver != "" && !b.inAgg && e.Over != nil {
		inside.inAgg = b.inAgg // an aggregate over an aggregate's result: sum(count(*)) OVER ()
	}
	if inside.inAgg {
		inside.subs = b.below
	}
	if e.Star {
		if fn != plan.AggCount {
			return nil, b.src.Fail(e.Pos(), syntax.StateNoFunction, "only count accepts * as its argument", "function %s(*) does not exist", e.Name)
		}
		agg.Func = plan.AggCountStar
	} else if err := inside.aggArgs(e, agg); err != nil {
		return nil, err
	}
	if e.Over != nil && (fn == plan.AggMin || fn == plan.AggMax) && agg.Arg != nil && inside.Typer().EnumOf(agg.Arg) != nil {
		return nil, b.src.Unsupported(e.Pos(), "use first_value() with ORDER BY", "window function %s() is not supported for enum types", e.Name)
	}
	if len(e.Order) > 0 && !e.Within {
		order, err := inside.orderNodes(e.Order)
		if err != nil {
			return nil, err
		}
		for i := range order {
			if agg.Distinct && agg.Arg != nil && agg.Arg.Func == "to_jsonb" && tree.Same(order[i].Node, agg.Arg.Args[0]) {
				order[i].Node = agg.Arg
			}
		}
		if agg.Distinct && slices.ContainsFunc(order, func(k tree.OrderNode) bool { return agg.Arg == nil || !tree.Same(k.Node, agg.Arg) }) {
			return nil, b.src.Fail(e.Order[0].Expr.Pos(), syntax.StateColumnRef, "", "in an aggregate with DISTINCT, ORDER BY expressions must appear in the argument list")
		}
		if usesOrder(agg.Func) {
			agg.Order = append(agg.Order, order...)
		}
	}
	if e.Filter != nil {
		f, err := inside.Condition(e.Filter, "FILTER")
		if err != nil {
			return nil, err
		}
		if agg.Filter != nil {
			f = tree.New(plan.ExprAnd, record.Boolean, e.Pos(), agg.Filter, f)
		}
		if agg.Filter = f; len(agg.Consts) == 0 {
			filterAsCase(agg, e.Pos())
		}
	}
	if agg.Func == plan.AggMin || agg.Func == plan.AggMax {
		agg.Distinct = false
	}
	agg.Name = b.aggName(agg)
	return agg, nil
}

// usesOrder reports whether the result of an aggregate depends on the order of its rows.
func usesOrder(fn plan.AggFunc) bool {
	switch fn {
	case plan.AggFirst, plan.AggLast, plan.AggStringAgg, plan.AggJSONBAgg, plan.AggArrayAgg, plan.AggJSONBObjectAgg, plan.AggUser:
		return true
	}
	return false
}

// aggArgs checks the arguments, and what each function has of its own.
func (b *Binder) aggArgs(e *syntax.Call, agg *tree.Aggregate) error {
	if agg.Func == plan.AggUser {
		return b.userAggregateArgs(e, agg)
	}
	args, err := b.bindAll(e.Args)
	if err != nil {
		return err
	}
	if e.Row {
		if args, err = builtin.DistinctRowArguments(b.Typer(), args); err != nil {
			return err
		}
	}
	if e.Within {
		if args, err = b.withinGroup(e, agg, args); err != nil {
			return err
		}
	} else if agg.Func == plan.AggMode || agg.Func == plan.AggPercentileDisc || agg.Func == plan.AggPercentileCont && e.Name != "median" {
		return b.src.Fail(e.Pos(), syntax.StateWrongObject, "write "+e.Name+"(...) WITHIN GROUP (ORDER BY x)", "aggregate %s needs WITHIN GROUP", e.Name)
	}
	if args, err = builtin.AggregateOptions(b.Typer(), e, agg, args); err != nil {
		return err
	}
	if agg.Func == plan.AggJSONBObjectAgg {
		if len(args) != 2 || agg.Distinct {
			return b.src.Fail(e.Pos(), syntax.StateNoFunction, "", "%s requires a key and a value, and does not accept DISTINCT", e.Name)
		}
		if args[0], err = b.Typer().Coerce(args[0], record.Text); err != nil {
			return err
		}
	} else if len(args) != 1 && !agg.Func.Pair() && !(agg.Func == plan.AggCount && agg.Distinct && len(args) > 1) || agg.Func.Pair() && len(args) != 2 {
		return b.src.Fail(e.Pos(), syntax.StateNoFunction, "", "%s takes %s, not %d", e.Name, map[bool]string{true: "2 arguments", false: "1 argument"}[agg.Func.Pair()], len(args))
	}
	for i := range args {
		if toDouble(agg.Func) && tree.Implicit(args[i].Type, record.Double) {
			args[i], err = b.Typer().Coerce(args[i], record.Double)
		} else if args[i].Type != record.Unknown || agg.Func != plan.AggSum && agg.Func != plan.AggAvg {
			args[i], err = b.Typer().OrText(args[i])
		}
		// Rows and times have another form within JSON than the one that the aggregates write for their type.
		if elem := args[i].Type.Elem(); err == nil && (agg.Func == plan.AggJSONBAgg || agg.Func == plan.AggJSONBObjectAgg) && (elem == record.Row || elem.IsInstant()) {
			args[i], err = b.Typer().ToJSON(args[i], args[i].Pos)
		}
		if err != nil {
			return err
		}
	}
	t, ok := agg.Func.Result(args[0].Type)
	for _, n := range args[1:] {
		ok = ok && (!agg.Func.Pair() || n.Type == record.Double)
	}
	if !ok {
		types := make([]string, len(args))
		for i, n := range args {
			types[i] = n.Type.String()
		}
		return b.src.Fail(e.Pos(), syntax.StateNoFunction, "add a cast", "function %s(%s) does not exist", e.Name, strings.Join(types, ", "))
	}
	agg.Arg, agg.More, agg.Type = args[0], args[1:], t
	return nil
}

// toDouble tells whether a function takes its numbers as double precision.
func toDouble(fn plan.AggFunc) bool {
	return fn.Pair() || fn == plan.AggPercentileCont || fn == plan.AggApproxPercentile
}

// withinGroup checks fn(fraction) WITHIN GROUP (ORDER BY x): what is aggregated is x.
func (b *Binder) withinGroup(e *syntax.Call, agg *tree.Aggregate, args []*tree.Node) ([]*tree.Node, error) {
	switch agg.Func {
	case plan.AggPercentileCont, plan.AggPercentileDisc, plan.AggMode:
	case plan.AggApproxPercentile: // as RisingWave has it, with how far the result may be off
		args = args[:min(len(args), 1)]
	default:
		return nil, b.src.Fail(e.Pos(), syntax.StateWrongObject, "", "aggregate %s does not accept WITHIN GROUP", e.Name)
	}
	want := 1
	if agg.Func == plan.AggMode {
		want = 0
	}
	if len(args) != want || len(e.Order) != 1 || e.Name == "median" {
		return nil, b.src.Fail(e.Pos(), syntax.StateNoFunction, "write percentile_cont(0.5) WITHIN GROUP (ORDER BY x)", "function %s WITHIN GROUP does not exist for these argument types", e.Name)
	}
	if want == 1 {
		f, err := builtin.Fraction(b.Typer(), e, args[0])
		if err != nil {
			return nil, err
		}
		if e.Order[0].Desc {
			f.Float = 1 - f.Float
			if agg.Func == plan.AggPercentileDisc {
				// From the other end a value is the next one where the fraction falls exactly between two.
				f.Float = min(f.Float+1e-12, 1)
			}
		}
		agg.Consts = []record.Value{f}
	} else if e.Order[0].Desc {
		return nil, b.src.Unsupported(e.Pos(), "omit DESC; among equally frequent values, mode returns the smallest", "WITHIN GROUP (ORDER BY ... DESC) of mode is not supported")
	}
	n, err := b.Bind(e.Order[0].Expr)
	return []*tree.Node{n}, err
}

// filterAsCase makes FILTER (WHERE p) a CASE where the function ignores NULLs and that is one expression more at most:
// count(*) of the rows where p is true is count(CASE WHEN p THEN 1 END).
func filterAsCase(a *tree.Aggregate, pos int) {
	if a.Distinct {
		return
	}
	switch a.Func {
	case plan.AggCountStar, plan.AggCount, plan.AggSum, plan.AggAvg, plan.AggMin, plan.AggMax:
	default:
		return
	}
	then := a.Arg
	if a.Func == plan.AggCountStar {
		a.Func, then = plan.AggCount, tree.BigInt(1, pos)
	}
	a.Arg = tree.New(plan.ExprCase, then.Type, pos, a.Filter, then, tree.Null(then.Type, pos))
	a.Filter = nil
}

// aggName is an aggregate's name in EXPLAIN and in schemas.
func (b *Binder) aggName(a *tree.Aggregate) string {
	if a.Arg == nil && a.Filter == nil {
		return string(a.Func)
	}
	text, consts := string(a.Func), a.Consts
	if a.Fold != nil {
		text, consts = a.Fold.Name, nil
	}
	if a.Arg != nil {
		distinct := ""
		if a.Distinct {
			distinct = "distinct "
		}
		text += "(" + distinct + strings.TrimSpace(b.a.Text(a.Arg))
		for _, n := range a.More {
			text += ", " + strings.TrimSpace(b.a.Text(n))
		}
		for i := range consts {
			text += ", " + explain.Const(&consts[i])
		}
		for i, k := range a.Order {
			text += map[bool]string{true: " order by ", false: ", "}[i == 0] + strings.TrimSpace(b.a.Text(k.Node))
			if k.Desc {
				text += " desc"
			}
		}
		text += ")"
	}
	if a.Filter != nil {
		text += " filter (" + b.a.Text(a.Filter) + ")"
	}
	return text
}
