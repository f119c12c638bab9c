package bind

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/builtin"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// call checks a function call, and what PostgreSQL has a syntax of its own for.
func (b *Binder) call(e *syntax.Call) (*tree.Node, error) {
	if b.match != nil {
		if n, done, err := b.match.call(b, e); done {
			return n, err
		}
	}
	if e.Made != "" {
		if n, done, err := b.made(e); done {
			return n, err
		}
	}
	e = b.rowArgument(e)
	if e.Over != nil {
		return b.overCall(e)
	}
	if e.IgnoreNulls {
		return nil, b.src.Fail(e.Pos(), syntax.StateWrongObject, "write "+e.Name+"(...) IGNORE NULLS OVER (...)", "window function %s needs an OVER clause", e.Name)
	}
	if e.Within && slices.Contains(hypotheticalSets, e.Name) {
		return b.hypothetical(e)
	}
	if variesSeparator(e) {
		return b.separated(e)
	}
	if fn, ok := typing.LookupAggregate(e.Name); ok && !e.Syntax {
		return b.aggregate(e, fn)
	}
	if len(e.Order) > 0 && (e.Name == "first_value" || e.Name == "last_value") { // as RisingWave has them
		fn, _ := typing.LookupAggregate(strings.TrimSuffix(e.Name, "_value"))
		return b.aggregate(e, fn)
	}
	_, over := windowOnly[e.Name]
	instead, unsupported := otherAggregates[e.Name]
	switch {
	case over:
		return nil, b.src.Fail(e.Pos(), syntax.StateWrongObject, "write "+e.Name+"(...) OVER (PARTITION BY ... ORDER BY ...)", "window function %s needs an OVER clause", e.Name)
	case unsupported:
		return nil, b.src.Unsupported(e.Pos(), instead, "aggregate %s is not supported", e.Name)
	case slices.Contains(syntax.TableFunctions, e.Name):
		return b.setCall(e)
	case !typing.Callable(e.Name) && !e.Syntax:
		return nil, b.src.Fail(e.Pos(), syntax.StateNoFunction, "use the operator", "function %s does not exist", e.Name)
	case e.Star:
		return nil, b.src.Fail(e.Pos(), syntax.StateWrongObject, "", "%s(*) is not an aggregate", e.Name)
	case e.Distinct || e.Filter != nil || len(e.Order) > 0:
		return nil, b.src.Fail(e.Pos(), syntax.StateWrongObject, "", "DISTINCT, FILTER or ORDER BY specified, but %s is not an aggregate function", e.Name)
	}
	switch e.Name {
	case "now", "transaction_timestamp", "statement_timestamp":
		return b.clock(e, plan.ExprNow, record.TimestampTZ)
	case "current_tick":
		return b.clock(e, plan.ExprTick, record.BigInt)
	case "clock_timestamp", "random", "gen_random_uuid", "uuid_generate_v4", "timeofday":
		return b.volatile(e)
	case "nextval", "currval", "lastval", "setval":
		return b.sequenceCall(e)
	case "pg_listening_channels":
		return b.Bind(syntax.ListeningChannels(e.At))
	case "_pg_expandarray":
		if len(e.Args) == 1 {
			return b.expandedArray(e)
		}
	}
	if slices.Contains(configuredFunctions, e.Name) {
		return b.configuredCall(e)
	}
	if slices.Contains(rankFunctions, e.Name) {
		return b.rankCall(e)
	}
	if op := functionsOfOperators[e.Name]; op != "" && len(e.Args) == 2 {
		return b.operator(&syntax.Operator{At: e.At, Op: op, Left: bareJSON(e.Args[0]), Right: e.Args[1]})
	}
	if t, ok := syntax.TypeNames[e.Name]; ok && !e.Syntax && len(e.Args) == 1 { // date(x) is x::date
		return b.cast(&syntax.CastTo{At: e.At, Arg: e.Args[0], Type: t, Name: e.Name})
	}
	if e.Name == "coalesce" && e.Syntax {
		b = b.withoutSets()
	}
	args, err := b.bindAll(e.Args)
	if err != nil {
		return nil, err
	}
	return b.callWith(e, args)
}

// callWith calls a function with checked arguments. Those of any type come first, as the table of functions has other signatures for them.
func (b *Binder) callWith(e *syntax.Call, args []*tree.Node) (_ *tree.Node, err error) {
	if n, done, err := builtin.Polymorphic(b.Typer(), e, args); done {
		return n, err
	}
	owner, args, err := b.asDefiner(e, args)
	if owner != nil || err != nil {
		return owner, err
	}
	if n, done, err := b.systemCall(e.Name, e.Pos(), args); done {
		return n, err
	}
	if n, done, err := builtin.CatalogVectorBounds(b.Typer(), e.Name, e.Pos(), args); done {
		return n, err
	}
	if n, done, err := b.sessionCall(e, args); done {
		return n, err
	}
	if e.Syntax && slices.Contains(syntax.SessionValues, e.Name) {
		if b.noAggs == "DEFAULT" || b.noAggs == "VALUES" && b.once { // where nothing else of PostgreSQL's catalog is known
			n := tree.New(plan.ExprSystem, record.Text, e.Pos())
			n.Func = e.Name
			return n, nil
		}
		return nil, b.src.Unsupported(e.Pos(), "", "%s is not supported", strings.ToUpper(e.Name))
	}
	return builtin.Call(b.Typer(), e, args)
}

// clock is now() and current_tick(). What a view may do with now() is seen later: see reach.
func (b *Binder) clock(e *syntax.Call, kind plan.ExprKind, t record.Type) (*tree.Node, error) {
	if len(e.Args) > 0 {
		return nil, b.src.Fail(e.Pos(), syntax.StateNoFunction, "", "%s takes no arguments", e.Name)
	}
	if b.live && kind == plan.ExprTick {
		return nil, b.src.Unsupported(e.Pos(), "use now(), or the hidden columns _time and _tick of a stream", "%s in a materialized view is not supported", e.Name+"()")
	}
	n := tree.New(kind, t, e.Pos())
	if kind == plan.ExprNow && b.a != nil && b.a.AsView {
		step := tree.Constant(record.Value{Type: record.IntervalT, Interval: record.Interval{Micros: plan.NowStep}}, n.Pos)
		return tree.Call("date_bin", t, n.Pos, step, n, tree.Constant(record.Value{Type: t}, n.Pos)), nil
	}
	return n, nil
}
