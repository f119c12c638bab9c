package sql

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// A call of a function that somebody has made becomes the function's expression, so that nothing behind the binder knows of it, and all that is done to
// expressions is done to that one too. A plan has the function as it was when it was made; a text that is planned anew has it as it is.

// FunctionCatalog is a Catalog that has functions which somebody has made.
type FunctionCatalog interface {
	// MadeFunctions returns those of a stored name, which differ in their arguments.
	MadeFunctions(name string) []*syntax.Function
	// NamesOf returns what names in a function's body mean that mean something else by now, as Object.Reads has it.
	NamesOf(function uint64) map[string]Former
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
func (b *binder) madeFunctions() func(name string) []*syntax.Function {
	if b.calling != nil && b.calling.made != nil {
		return b.calling.made
	}
	if b.a != nil {
		c, then := b.a.catalog, map[string][]*syntax.Function(nil)
		if old, ok := c.(catalogThen); ok {
			c, then = old.Catalog, old.calls
		}
		if f, ok := c.(FunctionCatalog); ok {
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
func (b *binder) made(e *syntax.Call) (n *tree.Node, done bool, err error) {
	var all []*syntax.Function
	if e.Made != "" {
		all = b.candidates(e)
	}
	switch {
	case len(all) == 0 && e.Own:
		return nil, true, b.src.Fail(e.Pos(), syntax.StateNoFunction, "", "function %s does not exist", e.Made)
	case len(all) == 0 && e.Rows:
		return nil, true, syntax.UnknownTableFunction(b.src, e.Pos(), e.Name)
	case len(all) == 0, !e.Own && BuiltIn(e.Name):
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
	fn, exact, err := b.chooseMade(e, all, given)
	later := b.src.Ignores != nil && b.src.Ignores(all[0].ID) // see candidates
	if !e.Own && (later || !exact && len(plan.Overloads(e.Name)) > 0) && Callable(e.Name) {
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
func (b *binder) givenArgs(e *syntax.Call) ([]givenArg, error) {
	given := make([]givenArg, len(e.Args))
	for i, a := range e.Args {
		if named, ok := a.(*syntax.NamedArg); ok {
			given[i].name, a = named.Name, named.Arg
		} else if i > 0 && given[i-1].name != "" {
			return nil, b.src.Fail(a.Pos(), syntax.StateSyntax, "", "positional argument cannot follow named argument")
		}
		var err error
		if given[i].node, err = b.bind(a); err != nil {
			return nil, err
		}
	}
	return given, nil
}

func nodesOf(given []givenArg) []*tree.Node {
	out := make([]*tree.Node, len(given))
	for i, g := range given {
		out[i] = g.node
	}
	return out
}

// BuiltIn tells whether a name without a schema means something built in whatever it is called with: an aggregate, a function that gives rows, the clock.
func BuiltIn(name string) bool {
	_, aggregate := aggregateNames[name]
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
func (b *binder) callMade(e *syntax.Call, fn *syntax.Function, given []givenArg) (*tree.Node, error) {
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
	b.useMade(fn)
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
			within.args[i] = tree.Argument(i, formalField(&a.ColumnDef), e.Pos())
		}
	}
	body := b.within(fn, within)
	n, err := body.bind(fn.Body.Expression())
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
func (b *binder) within(fn *syntax.Function, c *calling) *binder {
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
func (b *binder) bodyQuery(fn *syntax.Function, c *calling) (*tree.Node, error) {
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
	p := &tree.Subquery{Rel: q.Rel, Kind: plan.JoinInner, Order: order, What: string(syntax.SubScalar), Out: q.Outs[0].ID, Row: q.IDs()}
	return in.madeValue(in.scalar(p), &fn.Result)
}

const stateFunction = "42P13"

// asDeclared is n as a value of an argument or a result: of that type, whatever n was declared as.
func (b *binder) asDeclared(n *tree.Node, f record.Field) (*tree.Node, error) {
	b.declare(n, f.Declared)
	switch {
	case f.Type.Elem() == record.Row:
		return b.assign(n, f.Type, f.Declared)
	case f.Declared.Enum != nil && !f.Type.IsArray():
		if err := b.enumLiteral(n, f.Declared.Enum); err != nil {
			return nil, err
		}
	}
	n, err := b.coerce(n, f.Type)
	switch {
	case err != nil || n.Kind == nodeParam:
		return n, err
	case tree.IsNumber(f.Type) && f.Declared.Kind == record.DeclaredNothing && b.widthOf(n, false) != record.DeclaredNothing:
		return tree.New(plan.ExprCast, n.Type, n.Pos, n), nil // which the plan does without
	case tree.IsNumber(f.Type):
		return b.toWidth(n, f.Declared.Kind)
	case f.Declared.Kind != record.DeclaredNothing:
		if f.Declared.Kind == record.DeclaredVarchar {
			return withModifier(tree.New(plan.ExprCast, n.Type, n.Pos, n), f.Declared), nil // which the plan does without
		}
		if sameEnum(b.enumOf(n), f.Declared.Enum) {
			return n, nil
		}
		if n, err = b.function("assign", n.Pos, []*tree.Node{n, tree.Text(f.Declared.String(), n.Pos)}); err != nil {
			return nil, err
		}
		return declaredAs(n, f.Declared), nil
	case b.enumOf(n) != nil || hasModifier(b.modifierOf(n)):
		return tree.New(plan.ExprCast, n.Type, n.Pos, n), nil // which the plan does without
	}
	return n, nil
}

// sameEnum tells whether two are the same type, one of which may be from before it got more labels.
func sameEnum(a, b *record.Enum) bool { return a != nil && b != nil && a.ID == b.ID }

// formalField is the type of an argument or result. As in PostgreSQL lengths and precisions don't count.
func formalField(c *syntax.ColumnDef) record.Field {
	f := record.Field{Name: c.Name, Type: c.Type}
	switch c.Limit.Kind {
	case record.DeclaredInteger, record.DeclaredSmallint, record.DeclaredReal, record.DeclaredVarchar:
		f.Declared.Kind = c.Limit.Kind
	case record.DeclaredRow, record.DeclaredEnum:
		f.Declared = c.Limit
	}
	return f
}

// argumentNamed is the argument of the function whose body this is that a name means; nil: none.
func (b *binder) argumentNamed(r *syntax.ColumnRef) *tree.Node {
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
func (b *binder) argumentNumber(e *syntax.Parameter) (*tree.Node, error) {
	if e.Number < 1 || e.Number > len(b.calling.args) {
		return nil, b.src.Fail(e.Pos(), syntax.StateNoParameter, "", "there is no parameter $%d", e.Number)
	}
	return b.calling.args[e.Number-1], nil
}

// CheckFunction checks what CREATE FUNCTION makes, and tells the ids of what it reads and calls. Errors: 42P13 for a body that gives something else than what is
// declared, and those of PlanSelect.
func CheckFunction(s *syntax.CreateFunction, c Catalog) (dependsOn []uint64, err error) {
	if err := useFunctionTypes(s, c); err != nil {
		return nil, err
	}
	a := newAnalyzer(s.Src, c, nil)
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
	given := make([]givenArg, len(s.Args))
	for i := range s.Args {
		arg := &s.Args[i]
		if arg.Default != nil {
			in, n, err := b.defaultArgument(&s.Function, arg)
			if err == nil {
				_, err = in.asDeclared(n, formalField(&arg.ColumnDef))
			}
			if err != nil {
				return nil, err
			}
		}
		f := formalField(&arg.ColumnDef)
		id := a.NewColumn(f.Name, f.Type)
		a.Cols.Of(id).Limit = f.Declared
		values.Cols = append(values.Cols, id)
		given[i].node = tree.Column(id, f.Type, arg.ColumnDef.At)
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

// MadeFunction is a function as the catalog has it: its signature, the statement that made it, and its body, in which names mean the same to everybody.
func MadeFunction(id uint64, signature, text, body string, types func(name string) *syntax.UserType) (*syntax.Function, error) {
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
func useFunctionTypes(s *syntax.CreateFunction, c Catalog) error {
	if s.Aggregate != nil { // the state's type is resolved in the result's place; checkAggregate sets the real result
		s.Result = s.Aggregate.State
	}
	if s.Result.Of != nil && userType(c, s.Result.Of.Name) == nil {
		s.SetRowOf()
	}
	columns := make([]syntax.ColumnDef, 0, len(s.Args)+1)
	for _, a := range s.Args {
		columns = append(columns, a.ColumnDef)
	}
	if s.RowOf == "" {
		columns = append(append(columns, s.Result), s.Rows...)
	}
	if err := UseTypes(s.Src, columns, c); err != nil {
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
