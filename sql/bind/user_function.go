package bind

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// A call of a function that somebody has made becomes the function's expression, so that nothing behind the binder knows of it, and all that is done to
// expressions is done to that one too. A plan has the function as it was when it was made; a text that is planned anew has it as it is.

// madeArguments returns the values of all arguments of a function, each of its declared type.
func (b *Binder) madeArguments(e *syntax.Call, fn *syntax.Function, given []typing.Argument) ([]*tree.Node, error) {
	out := typing.PlaceArguments(fn, given)
	for i, a := range fn.Args {
		in := b
		if out[i] == nil {
			var err error
			if in, out[i], err = b.defaultArgument(fn, &a); err != nil {
				return nil, err
			}
		}
		n, err := in.Typer().CastToFormal(out[i], typing.FormalField(&a.ColumnDef))
		if err != nil {
			return nil, err
		}
		out[i] = n
	}
	return out, nil
}

// defaultArgument is the default value of an argument, which names nothing, and the binder of its text.
func (b *Binder) defaultArgument(fn *syntax.Function, a *syntax.FunctionArg) (*Binder, *tree.Node, error) {
	in := *b
	in.src, in.scope = a.At, newScope(nil)
	in.calling = &calling{fn: &syntax.Function{}, around: b.calling, made: b.madeFunctions()}
	n, err := in.Bind(a.Default)
	if err != nil {
		return nil, nil, syntax.InFunction(fn.Name, err)
	}
	if !typing.Assignable(n.Type, a.Type) {
		return nil, nil, syntax.InFunction(fn.Name, in.src.Fail(n.Pos, syntax.StateMismatch, "add a cast", "argument %q is of type %s but default expression is of type %s", a.Name, a.TypeText(), n.Type))
	}
	return &in, n, nil
}

// calling is a function whose body is being checked.
type calling struct {
	fn     *syntax.Function
	args   []*tree.Node // what its arguments are
	around *calling     // the function in whose body it is called; nil: none
	made   func(name string) []*syntax.Function
	// direct says that args are what the function is called with. Else they are tree.Arguments, which can't stand in a query: so it is where the body has one.
	direct bool
}

// maxCalls bounds how deep functions may call others.
const maxCalls = 64

// madeFunctions returns what gives the functions that an expression may call.
func (b *Binder) madeFunctions() func(name string) []*syntax.Function {
	if b.calling != nil && b.calling.made != nil {
		return b.calling.made
	}
	if b.a != nil {
		c, then := b.a.catalog, map[string][]*syntax.Function(nil)
		if old, ok := c.(sql.PinnedCatalog); ok {
			c, then = old.Catalog, old.Calls
		}
		if f, ok := c.(sql.FunctionCatalog); ok {
			if then == nil {
				return f.MadeFunctions
			}
			return func(name string) []*syntax.Function {
				if list := then[name]; list != nil {
					return list
				}
				return f.MadeFunctions(name)
			}
		}
	}
	if b.functions != nil { // of a statement whose text doesn't say
		return b.functions.Named
	}
	return b.src.Functions().Named
}

// made calls a function that somebody has made, if the call means one; done false: it is built in, if it is anything.
func (b *Binder) made(e *syntax.Call) (n *tree.Node, done bool, err error) {
	var all []*syntax.Function
	if e.Made != "" {
		all = b.candidates(e)
	}
	switch {
	case len(all) == 0 && e.Own:
		return nil, true, b.src.Fail(e.Pos(), syntax.StateNoFunction, "", "function %s does not exist", e.Made)
	case len(all) == 0 && e.Rows:
		return nil, true, syntax.UnknownTableFunction(b.src, e.Pos(), e.Name)
	case len(all) == 0, !e.Own && IsReservedFunction(e.Name):
		return nil, false, nil
	case slices.ContainsFunc(all, func(fn *syntax.Function) bool { return fn.Broken != nil }):
		return nil, true, all[slices.IndexFunc(all, func(fn *syntax.Function) bool { return fn.Broken != nil })].Broken
	case b.isUserAggregate(e) && e.Over != nil:
		n, err = b.overCall(e)
		return n, true, err
	case b.isUserAggregate(e):
		n, err = b.aggregate(e, plan.AggUser)
		return n, true, err
	case all[0].Aggregate != nil: // a built-in function has the name
		return nil, false, nil
	case e.Star || e.Distinct || e.Filter != nil || len(e.Order) > 0 || e.Over != nil || e.Within:
		return nil, true, b.src.Fail(e.Pos(), syntax.StateWrongObject, "", "DISTINCT, FILTER, ORDER BY or OVER specified, but %s is not an aggregate function", e.Name)
	}
	given, err := b.givenArgs(e)
	if err != nil {
		return nil, true, err
	}
	fn, exact, err := b.Typer().ChooseOverload(e, all, given)
	exact = exact || err == nil && slices.Contains(searchFunctions, e.Name)
	later := b.src.Ignores != nil && b.src.Ignores(all[0].ID) // see candidates
	if !e.Own && (later || !exact && len(plan.Overloads(e.Name)) > 0) && typing.Callable(e.Name) {
		if n, builtInErr := b.callWith(e, nodesOf(given)); builtInErr == nil {
			return n, true, nil
		}
	}
	if _, cast := syntax.TypeNames[e.Name]; err != nil && cast && !e.Own && len(given) == 1 { // date(x) is x::date
		return nil, false, nil
	}
	if err != nil {
		return nil, true, err
	}
	n, err = b.callMade(e, fn, given)
	return n, true, err
}

// givenArgs checks what a call gives.
func (b *Binder) givenArgs(e *syntax.Call) ([]typing.Argument, error) {
	given := make([]typing.Argument, len(e.Args))
	for i, a := range e.Args {
		if named, ok := a.(*syntax.NamedArg); ok {
			given[i].Name, a = named.Name, named.Arg
		} else if i > 0 && given[i-1].Name != "" {
			return nil, b.src.Fail(a.Pos(), syntax.StateSyntax, "", "positional argument cannot follow named argument")
		}
		var err error
		if given[i].Node, err = b.Bind(a); err != nil {
			return nil, err
		}
	}
	return given, nil
}

func nodesOf(given []typing.Argument) []*tree.Node {
	out := make([]*tree.Node, len(given))
	for i, g := range given {
		out[i] = g.Node
	}
	return out
}

// IsReservedFunction reports whether an unqualified name always denotes a built-in function, whatever its arguments are.
func IsReservedFunction(name string) bool {
	_, aggregate := typing.LookupAggregate(name)
	_, over := windowOnly[name]
	_, unsupported := otherAggregates[name]
	return aggregate || over || unsupported || slices.Contains(syntax.TableFunctions, name) || slices.Contains(ownNames, name) || strings.HasPrefix(name, "pg_")
}

// ownNames are functions that the binder knows by their names.
var ownNames = []string{
	"now", "transaction_timestamp", "statement_timestamp", "current_tick", "clock_timestamp", "random", "gen_random_uuid", "timeofday",
	"nextval", "currval", "lastval", "setval", "current_setting", "set_config", "version",
}

// callMade is the call of a function with arguments that it takes.
func (b *Binder) callMade(e *syntax.Call, fn *syntax.Function, given []typing.Argument) (*tree.Node, error) {
	if fn.Rows != nil {
		return nil, b.src.Unsupported(e.Pos(), "move the call to the FROM clause, as in FROM your_table, "+e.Name+"(...)", "set-returning function %s is not supported in an expression", e.Name)
	}
	if err := b.notWithin(e, fn); err != nil {
		return nil, err
	}
	args, err := b.madeArguments(e, fn, given)
	if err != nil {
		return nil, err
	}
	leave, err := b.enterFunction(fn)
	if err != nil {
		return nil, err
	}
	defer leave()
	if fn.JavaScript {
		return b.callJavaScript(fn, args, e.Pos())
	}
	within := &calling{fn: fn, args: args, around: b.calling, made: b.madeFunctions()}
	direct := b.calling != nil && b.calling.direct || fn.ReadsBy(within.made)
	if fn.Reads {
		n, err := b.bodyQuery(fn, within)
		if err != nil {
			return nil, syntax.InFunction(fn.Name, err)
		}
		return strictly(fn, n, args, e.Pos()), nil
	}
	// Arguments stand in the body as references, and are computed once around it. A body with subqueries has them directly: its relations know no references.
	if within.direct = direct; !direct {
		within.args = make([]*tree.Node, len(args))
		for i, a := range fn.Args {
			within.args[i] = tree.Argument(i, typing.FormalField(&a.ColumnDef), e.Pos())
		}
	}
	body := b.within(fn, within)
	n, err := body.Bind(fn.Body.Expression())
	if err == nil {
		n, err = body.madeValue(n, &fn.Result)
	}
	if err != nil {
		return nil, syntax.InFunction(fn.Name, err)
	}
	if n = strictly(fn, n, within.args, e.Pos()); !direct {
		n = tree.Bind(n, e.Pos(), args...)
	}
	return n, nil
}

// strictly lets a function that is strict be NULL where an argument is, unless its expression is so by itself.
func strictly(fn *syntax.Function, n *tree.Node, args []*tree.Node, pos int) *tree.Node {
	var missing []*tree.Node
	for i, a := range args {
		if fn.Strict && (a.Kind != plan.ExprArg || !tree.NullWithArgument(n, i)) {
			missing = append(missing, tree.IsNull(a))
		}
	}
	if len(missing) == 0 {
		return n
	}
	none := missing[0]
	if len(missing) > 1 {
		none = tree.New(plan.ExprOr, record.Boolean, pos, missing...)
	}
	out := tree.New(plan.ExprCase, n.Type, pos, none, tree.Null(n.Type, pos), n)
	out.Declared = n.Declared
	return out
}

// within is b for the body of a function, which sees its arguments alone.
func (b *Binder) within(fn *syntax.Function, c *calling) *Binder {
	in := *b
	in.src, in.scope, in.calling = fn.Body.Src, newScope(nil), c
	in.scope.none = "a function body can reference only its arguments"
	// The parameters stay: what the function is called with may be one.
	in.aggs, in.overs, in.sets, in.windows, in.row = nil, nil, nil, nil, nil
	if in.noOver = "a function"; !b.once { // DEFAULT and VALUES go on to be that
		in.noAggs = in.noOver
	}
	in.env = &env{scope: in.scope}
	return &in
}

// bodyQuery is the value of a function that reads: the first row of its query, or NULL.
func (b *Binder) bodyQuery(fn *syntax.Function, c *calling) (*tree.Node, error) {
	if b.subs == nil {
		return nil, b.src.Unsupported(0, "write the function's query inline, or use an expression", "a function that reads tables is not supported in %s", b.noAggs)
	}
	a := b.a
	q, in, leave, err := b.enterQuery(fn, c)
	defer leave()
	if err != nil {
		return nil, err
	}
	if len(q.Outs) != 1 {
		return nil, fn.Body.Src.Fail(fn.Body.At, stateFunction, "return one column", "return type mismatch in function declared to return %s", fn.Result.TypeText())
	}
	if !q.Rel.AtMostOne(tree.IDSet{}) && (q.Limit < 0 || q.Limit > 1) {
		if q.Limit = 1; len(q.Sort) == 0 {
			q.Sort = a.RowOrder(q.Rel)
		}
	}
	order := q.Sort
	a.ApplyCut(q)
	p := &tree.Subquery{Rel: a.shielded(q.Rel), Kind: plan.JoinInner, Order: order, What: string(syntax.SubScalar), Out: q.Outs[0].ID, Row: q.IDs()}
	return in.madeValue(in.scalar(p), &fn.Result)
}

const stateFunction = "42P13"

// argumentNamed is the argument of the function whose body this is that a name means; nil: none.
func (b *Binder) argumentNamed(r *syntax.ColumnRef) *tree.Node {
	if b.calling == nil || r.Row {
		return nil
	}
	fn := b.calling.fn
	if r.Table != "" && r.Table != fn.Name && !strings.HasSuffix(fn.Name, "."+r.Table) {
		return nil
	}
	for i, a := range fn.Args {
		if a.Name == r.Name && r.Name != "" {
			return b.calling.args[i]
		}
	}
	return nil
}

// argumentNumber is $n in the body of a function.
func (b *Binder) argumentNumber(e *syntax.Parameter) (*tree.Node, error) {
	if e.Number < 1 || e.Number > len(b.calling.args) {
		return nil, b.src.Fail(e.Pos(), syntax.StateNoParameter, "", "there is no parameter $%d", e.Number)
	}
	return b.calling.args[e.Number-1], nil
}

// CheckFunction validates CREATE FUNCTION or CREATE AGGREGATE, and returns the IDs of the objects that it uses. A body that does not match the declared
// result is an error (42P13).
func CheckFunction(s *syntax.CreateFunction, c sql.Catalog) (dependsOn []uint64, err error) {
	if err := useFunctionTypes(s, c); err != nil {
		return nil, err
	}
	a := NewAnalyzer(s.Src, c, nil)
	b := a.binder(newScope(nil), "")
	var subs []*tree.Subquery
	b.subs, b.env = &subs, &env{scope: b.scope}
	made := b.madeFunctions()
	if others := made(s.Name); len(others) > 0 && (others[0].Aggregate == nil) != (s.Aggregate == nil) {
		return nil, s.Src.Fail(s.NameAt, syntax.StateWrongObject, "choose another name", "a function and an aggregate cannot both be named %s", s.Name)
	}
	if s.Aggregate != nil {
		err := b.checkAggregate(&s.Function)
		return a.used, err
	}
	// Calls in the body mean the functions as they will be, this one among them: so one that calls itself is found.
	b.calling = &calling{fn: &syntax.Function{}, made: func(name string) []*syntax.Function {
		if name != s.Name {
			return made(name)
		}
		others := slices.DeleteFunc(slices.Clone(made(name)), func(fn *syntax.Function) bool { return fn.Signature() == s.Signature() })
		return append(others, &s.Function)
	}}
	// The body is checked by a call whose arguments are columns: they have the declared types, and no values that could be computed beforehand.
	values := &tree.ValuesRel{}
	given := make([]typing.Argument, len(s.Args))
	for i := range s.Args {
		arg := &s.Args[i]
		if arg.Default != nil {
			in, n, err := b.defaultArgument(&s.Function, arg)
			if err == nil {
				_, err = in.Typer().CastToFormal(n, typing.FormalField(&arg.ColumnDef))
			}
			if err != nil {
				return nil, err
			}
		}
		f := typing.FormalField(&arg.ColumnDef)
		id := a.NewColumn(f.Name, f.Type)
		a.Cols.Of(id).Limit = f.Declared
		values.Cols = append(values.Cols, id)
		given[i].Node = tree.Column(id, f.Type, arg.ColumnDef.At)
	}
	call := &syntax.Call{At: syntax.At(s.NameAt), Name: s.Name}
	if s.Rows != nil {
		_, err = b.rowsOfMade(call, &s.Function, given)
	} else {
		_, err = b.callMade(call, &s.Function, given)
	}
	if err != nil {
		return nil, err
	}
	if _, err := a.ApplySubqueries(&tree.Rel{Kind: tree.RelValues, Values: values}, subs); err != nil {
		return nil, syntax.InFunction(s.Name, err)
	}
	return a.used, nil
}

// StoredFunction rebuilds a user-defined function from the catalog's signature, CREATE statement and stored body.
func StoredFunction(id uint64, signature, text, body string, types func(name string) *syntax.UserType) (*syntax.Function, error) {
	list, err := parser.Parse(text)
	if err != nil {
		return nil, err
	}
	s, ok := list[0].(*syntax.CreateFunction)
	if !ok {
		return nil, fault.New(fault.Corrupted, "the stored definition of function %s is not a CREATE FUNCTION statement", signature)
	}
	if err := parser.SetFunctionBody(s, body); err != nil {
		return nil, err
	}
	s.ID, s.Name = id, syntax.FunctionOf(signature)
	return &s.Function, useFunctionTypes(s, typesAlone{types: types})
}

// typesAlone is a catalog of nothing but types.
type typesAlone struct {
	noCatalog
	types func(name string) *syntax.UserType
}

// UserType implements TypeCatalog.
func (t typesAlone) UserType(name string) *syntax.UserType { return t.types(name) }

// useFunctionTypes finds the types of a function that somebody has made.
func useFunctionTypes(s *syntax.CreateFunction, c sql.Catalog) error {
	if s.Aggregate != nil { // the state's type is resolved in the result's place; checkAggregate sets the real result
		s.Result = s.Aggregate.State
	}
	if s.Result.Of != nil && sql.FindType(c, s.Result.Of.Name) == nil {
		s.SetRowOf()
	}
	columns := make([]syntax.ColumnDef, 0, len(s.Args)+1)
	for _, a := range s.Args {
		columns = append(columns, a.ColumnDef)
	}
	if s.RowOf == "" {
		columns = append(append(columns, s.Result), s.Rows...)
	}
	if err := ResolveTypes(s.Src, columns, c); err != nil {
		return err
	}
	for i := range columns {
		if t := columns[i].User; t != nil && t.IsDomain() && (len(t.Checks) > 0 || t.NotNull) {
			return s.Src.Unsupported(columns[i].At, "write "+t.Base.TypeName(), "domain %s has constraints, so it is not supported in a function signature", t.Name)
		}
		if i < len(s.Args) {
			s.Args[i].ColumnDef = columns[i]
		}
	}
	if s.RowOf == "" {
		if s.Result = columns[len(s.Args)]; s.Aggregate != nil {
			s.Aggregate.State = s.Result
		}
		copy(s.Rows, columns[len(s.Args)+1:])
	}
	return nil
}
