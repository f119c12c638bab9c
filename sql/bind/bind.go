package bind

import (
	"regexp"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// Binder binds the expressions of one clause: it resolves their names and gives each node its type.
type Binder struct {
	a     *Analyzer // nil: of expressions that name nothing
	src   *syntax.Source
	scope *scope
	env   *env // around the query; for its subqueries
	// aggs collects the aggregates of a select list, HAVING or ORDER BY. noAggs says where there may be none.
	aggs   *[]*tree.Aggregate
	noAggs string // "WHERE"; empty: allowed
	// firstShared is the index of the first of aggs that an equal aggregate reuses.
	firstShared int
	// overs collects window functions, subs subqueries; nil: there may be none. noOver says where.
	overs   *[]*tree.OverCall
	noOver  string
	subs    *[]*tree.Subquery
	below   *[]*tree.Subquery    // subqueries in the arguments of aggregates
	windows []*syntax.WindowSpec // WINDOW
	// sets collects the set-returning functions of a select list; nil: there may be none.
	sets *[]*tree.UnnestRel
	row  []int // the columns of the subquery that a row is being compared with
	// inAgg is set inside an aggregate's argument.
	inAgg bool
	// branches counts the CASE and COALESCE expressions around the current one.
	branches int
	// once says that what is bound is computed once, in the place where it stands.
	once bool
	// live is for a view, whose result may depend on nothing but its input.
	live   bool
	params *typing.Parameters // nil: there are none
	// calling is the function in whose body the expression stands; nil: in none.
	calling *calling
	// functions are those that it may call; nil: the catalog or the text tells.
	functions *syntax.Functions
	types     sql.Catalog    // has the user-defined types if there is no analyzer; may be nil
	locale    *record.Locale // of literals
	match     *matchBinder   // within DEFINE and MEASURES of MATCH_RECOGNIZE; else nil
}

// Bind binds an expression.
func (b *Binder) Bind(e syntax.Expr) (*tree.Node, error) {
	_, branches := e.(*syntax.CaseOf)
	if call, ok := e.(*syntax.Call); branches || ok && call.Name == "coalesce" {
		b.branches++
		defer func() { b.branches-- }()
	}
	n, err := b.bindAny(e)
	if err == nil && n.Size > tree.MaxExprNodes {
		return nil, b.src.Fail(e.Pos(), syntax.StateTooDeep, "IN, BETWEEN, NULLIF and CASE repeat their operand for each comparison",
			"expression expands to more than %d operations", tree.MaxExprNodes)
	}
	return n, err
}

func (b *Binder) bindAny(e syntax.Expr) (*tree.Node, error) {
	switch e := e.(type) {
	case *syntax.ColumnRef:
		return b.columnRef(e)
	case *syntax.RowOf:
		return b.rowOf(e)
	case *syntax.FieldOf:
		return b.fieldOf(e)
	case *syntax.Constant:
		return b.Typer().Literal(e)
	case *syntax.Parameter:
		if b.calling != nil {
			return b.argumentNumber(e)
		}
		return b.Typer().Parameter(e)
	case *syntax.Operator:
		return b.operator(e)
	case *syntax.Logic:
		return b.logic(e)
	case *syntax.Call:
		return b.call(e)
	case *syntax.CastTo:
		return b.cast(e)
	case *syntax.CaseOf:
		return b.caseOf(e)
	case *syntax.Like:
		return b.like(e)
	case *syntax.InList:
		return b.inList(e)
	case *syntax.Between:
		return b.between(e)
	case *syntax.IsTest:
		return b.isTest(e)
	case *syntax.DistinctFrom:
		n, err := b.binary("distinct", "IS DISTINCT FROM", e.Pos(), e.Left, e.Right)
		if err != nil || !e.Not {
			return n, err
		}
		return tree.Not(n), nil
	case *syntax.Subquery:
		return b.subquery(e)
	case *syntax.SubColumn:
		return b.a.ColumnNode(b.row[e.Number], e.Pos()), nil
	case *syntax.Grouping:
		return b.grouping(e)
	case *syntax.ArrayOf:
		return b.arrayOf(e)
	case *syntax.Quantified:
		return b.quantified(e)
	case *syntax.JsonQuery:
		return b.jsonQuery(e)
	case *syntax.NamedArg:
		return nil, b.src.Unsupported(e.Pos(), "pass the arguments by position", "named arguments are not supported")
	case *syntax.Star:
		return nil, b.src.Fail(e.Pos(), syntax.StateSyntax, "", "* is not allowed here")
	case *syntax.DefaultValue:
		return nil, b.src.Fail(e.Pos(), syntax.StateSyntax, "", "DEFAULT is not allowed here")
	}
	return nil, b.src.Unsupported(e.Pos(), "", "this expression is not supported")
}

func (b *Binder) bindAll(list []syntax.Expr) ([]*tree.Node, error) {
	out := make([]*tree.Node, len(list))
	for i, e := range list {
		var err error
		if out[i], err = b.Bind(e); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// Condition binds an expression that must be Boolean.
func (b *Binder) Condition(e syntax.Expr, what string) (*tree.Node, error) {
	n, err := b.Bind(e)
	if err != nil {
		return nil, err
	}
	return b.Typer().ToBoolean(n, what)
}

func (b *Binder) logic(l *syntax.Logic) (*tree.Node, error) {
	args := make([]*tree.Node, len(l.Args))
	for i, a := range l.Args {
		var err error
		if args[i], err = b.Condition(a, string(l.Op)); err != nil {
			return nil, err
		}
	}
	switch l.Op {
	case syntax.LogicNot:
		return tree.Not(args[0]), nil
	case syntax.LogicAnd:
		return tree.New(plan.ExprAnd, record.Boolean, l.Pos(), args...), nil
	}
	return tree.New(plan.ExprOr, record.Boolean, l.Pos(), args...), nil
}

func (b *Binder) isTest(e *syntax.IsTest) (*tree.Node, error) {
	if of := b.rowIsNull(e); of != nil {
		return b.Bind(of)
	}
	arg, err := b.Bind(e.Arg)
	if err != nil {
		return nil, err
	}
	var n *tree.Node
	switch e.What {
	case syntax.IsNull:
		if arg, err = b.Typer().OrText(arg); err != nil {
			return nil, err
		}
		if of := b.Typer().RowIsNull(arg, e.Not, e.Pos()); of != nil && !e.Whole {
			return of, nil
		}
		n = tree.IsNull(arg)
	default:
		if arg, err = b.Typer().ToBoolean(arg, "IS "+string(e.What)); err != nil {
			return nil, err
		}
		switch e.What {
		case syntax.IsUnknown:
			n = tree.IsNull(arg)
		case syntax.IsTrue:
			n = tree.New(plan.ExprCoal, record.Boolean, e.Pos(), arg, tree.Boolean(false, e.Pos()))
		case syntax.IsFalse:
			n = tree.New(plan.ExprCoal, record.Boolean, e.Pos(), tree.Not(arg), tree.Boolean(false, e.Pos()))
		}
	}
	if e.Not {
		return tree.Not(n), nil
	}
	return n, nil
}

func (b *Binder) inList(e *syntax.InList) (*tree.Node, error) {
	arg, err := b.Bind(e.Arg)
	if err != nil {
		return nil, err
	}
	tests := make([]*tree.Node, len(e.List))
	for i, item := range e.List {
		n, err := b.Bind(item)
		if err != nil {
			return nil, err
		}
		if tests[i], err = b.Typer().Operator("eq", "=", n.Pos, []*tree.Node{arg, n}); err != nil {
			return nil, err
		}
	}
	out := tests[0]
	if set := amongConstants(tests, e.Pos()); set != nil {
		out = set
	} else if len(tests) > 1 {
		out = tree.New(plan.ExprOr, record.Boolean, e.Pos(), tests...)
	}
	if e.Not {
		return tree.Not(out), nil
	}
	return out, nil
}

// longList is the number of constants from which on IN looks for its operand in a set instead of comparing with each.
const longList = 64

// amongConstants is x = ANY of an array for many tests x = constant of one type; nil: that is not what they are.
func amongConstants(tests []*tree.Node, pos int) *tree.Node {
	if len(tests) < longList || len(tests) > record.MaxArray || tests[0].Kind != plan.ExprCall {
		return nil
	}
	x := tests[0].Args[0]
	switch x.Type {
	case record.BigInt, record.Text, record.Bytea, record.UUID, record.Inet, record.CIDR, record.MACAddr, record.TimestampTZ, record.Timestamp, record.Date, record.Time:
	default:
		return nil
	}
	elems := record.NewColumn(x.Type, len(tests))
	for _, t := range tests {
		if t.Kind != plan.ExprCall || t.Func != "eq" || t.Args[1].Kind != plan.ExprConst || t.Args[1].Type != x.Type || !tree.Same(t.Args[0], x) {
			return nil
		}
		elems.AppendValue(t.Args[1].Value)
	}
	array := record.Value{Type: record.ArrayOf(x.Type), Bytes: record.AppendArray(nil, &elems)}
	return tree.Call("any_eq", record.Boolean, pos, x, tree.Constant(array, pos))
}

func (b *Binder) between(e *syntax.Between) (*tree.Node, error) {
	args, err := b.bindAll([]syntax.Expr{e.Arg, e.Lo, e.Hi})
	if err != nil {
		return nil, err
	}
	within := func(lo, hi *tree.Node) (*tree.Node, error) {
		ge, err := b.Typer().Operator("ge", ">=", lo.Pos, []*tree.Node{args[0], lo})
		if err != nil {
			return nil, err
		}
		le, err := b.Typer().Operator("le", "<=", hi.Pos, []*tree.Node{args[0], hi})
		if err != nil {
			return nil, err
		}
		return tree.New(plan.ExprAnd, record.Boolean, e.Pos(), ge, le), nil
	}
	out, err := within(args[1], args[2])
	if err == nil && e.Symmetric {
		var other *tree.Node
		if other, err = within(args[2], args[1]); err == nil {
			out = tree.New(plan.ExprOr, record.Boolean, e.Pos(), out, other)
		}
	}
	if err != nil || !e.Not {
		return out, err
	}
	return tree.Not(out), nil
}

// like turns ESCAPE into the backslashes that like and ilike know.
func (b *Binder) like(e *syntax.Like) (*tree.Node, error) {
	name, op := "like", "LIKE"
	if e.Insensitive {
		name, op = "ilike", "ILIKE"
	}
	pattern := e.Pattern
	if e.Escape != nil {
		esc, ok := e.Escape.(*syntax.Constant)
		if !ok || esc.Kind != syntax.LitString {
			return nil, b.src.Unsupported(e.Escape.Pos(), "write the character as a literal", "the ESCAPE character must be a constant")
		}
		p, ok := e.Pattern.(*syntax.Constant)
		if !ok || p.Kind != syntax.LitString {
			return b.likeEscaped(e, esc, name, op)
		}
		text, err := b.escapePattern(p.Text, esc)
		if err != nil {
			return nil, err
		}
		pattern = &syntax.Constant{At: p.At, Kind: syntax.LitString, Text: text}
	}
	n, err := b.binary(name, op, e.Pos(), e.Left, pattern)
	if err != nil || !e.Not {
		return n, err
	}
	return tree.Not(n), nil
}

// likeEscaped is like for a pattern that is computed: so are its backslashes. Other than in PostgreSQL, an escape character at its end stands for itself.
func (b *Binder) likeEscaped(e *syntax.Like, esc *syntax.Constant, name, op string) (*tree.Node, error) {
	if _, err := b.escapePattern("", esc); err != nil {
		return nil, err
	}
	args, err := b.bindAll([]syntax.Expr{e.Left, e.Pattern})
	if err != nil {
		return nil, err
	}
	pattern, err := b.Typer().Coerce(args[1], record.Text)
	if err != nil {
		return nil, err
	}
	// Behind the escape character stands what means itself, and a backslash of the pattern's own means itself too: \1 is the one, \2 the other.
	find, put := `\\`, `\\\\`
	if esc.Text != "" {
		put = `\\\1\2`
		find = regexp.QuoteMeta(esc.Text) + `(.)|(\\)`
	}
	at := e.Escape.Pos()
	if args[1], err = b.Typer().Call("regexp_replace", at, []*tree.Node{pattern, tree.Text(find, at), tree.Text(put, at), tree.Text("g", at)}); err != nil {
		return nil, err
	}
	n, err := b.Typer().Operator(name, op, e.Pos(), args)
	if err != nil || !e.Not {
		return n, err
	}
	return tree.Not(n), nil
}

func (b *Binder) escapePattern(pattern string, esc *syntax.Constant) (string, error) {
	runes := []rune(esc.Text)
	if len(runes) > 1 {
		return "", b.src.Fail(esc.Pos(), "22025", "it must be empty or one character", "invalid escape string")
	}
	out := make([]rune, 0, len(pattern))
	in := []rune(pattern)
	for i := 0; i < len(in); i++ {
		switch {
		case len(runes) == 1 && in[i] == runes[0]:
			if i+1 == len(in) {
				return "", b.src.Fail(esc.Pos(), "22025", "", "LIKE pattern must not end with the escape character")
			}
			i++
			out = append(out, '\\', in[i])
		case in[i] == '\\':
			out = append(out, '\\', '\\')
		default:
			out = append(out, in[i])
		}
	}
	return string(out), nil
}

// withoutOver returns b for a clause that may have no window functions.
func (b *Binder) withoutOver(clause string) *Binder {
	c := *b
	c.overs, c.noOver, c.sets = nil, clause, nil
	return &c
}

// grouping checks GROUPING(a, b); what it means is known once the keys are.
func (b *Binder) grouping(e *syntax.Grouping) (*tree.Node, error) {
	if b.aggs == nil || b.noAggs != "" {
		return nil, b.src.Fail(e.Pos(), syntax.StateGrouping, "", "GROUPING is not allowed here")
	}
	if len(e.Args) > 31 {
		return nil, b.src.Fail(e.Pos(), syntax.StateTooDeep, "", "GROUPING takes at most 31 arguments")
	}
	args, err := b.bindAll(e.Args)
	if err != nil {
		return nil, err
	}
	return tree.New(nodeGrouping, record.BigInt, e.Pos(), args...), nil
}
