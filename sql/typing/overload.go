package typing

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// Which function a call means is decided by PostgreSQL's rules (the manual's section 10.3), by the types that PostgreSQL has: INTEGER is another one than BIGINT.

// Argument is a bound argument of a call. Name is empty for a positional argument.
type Argument struct {
	Name string
	Node *tree.Node
}

// chosen is a function that a call may mean.
type chosen struct {
	fn      *syntax.Function
	formals []int   // of each argument that is given
	takes   []taken // likewise
}

// count counts the arguments that are taken at least so.
func (c *chosen) count(least taken) (n int) {
	for _, t := range c.takes {
		if t >= least {
			n++
		}
	}
	return n
}

// ChooseOverload selects the user-defined function for a call by PostgreSQL's rules, and reports whether the types match exactly.
func (ty Typer) ChooseOverload(e *syntax.Call, all []*syntax.Function, given []Argument) (fn *syntax.Function, exact bool, err error) {
	fits := ty.fitting(all, given, false)
	// A stored text keeps calling its function after a column has been widened.
	if len(fits) == 0 && (ty.Src.Ignores != nil || ty.Params != nil && (ty.Params.open || len(ty.Params.values) > 0)) {
		fits = ty.fitting(all, given, true)
	}
	fits = bestOf(fits, func(c chosen) int { return c.count(isExactly) })
	fits = bestOf(fits, func(c chosen) int { return c.count(isPreferred) })
	switch fits = textFirst(fits, given); len(fits) {
	case 0:
		return nil, false, ty.noOverload(e, all, given)
	case 1:
		return fits[0].fn, fits[0].count(isExactly) == len(given), nil
	}
	return nil, false, ty.Src.Fail(e.Pos(), syntax.StateAmbiguousFunc, "add a cast", "function %s is not unique", ty.calledAs(e, given))
}

// fitting returns the functions that take what is given. With loose they take any number of their type, and texts for labels: the values of a statement's
// parameters don't tell as what they were described to the client. Whether there is room for them is seen as they are computed.
func (ty Typer) fitting(all []*syntax.Function, given []Argument, loose bool) (fits []chosen) {
	for _, fn := range all {
		c, ok := match(fn, given)
		for i := 0; ok && i < len(given); i++ {
			formal := &fn.Args[c.formals[i]].ColumnDef
			if c.takes[i] = ty.takesArgument(given[i].Node, formal); c.takes[i] == notAtAll && loose && given[i].Node.Type == formal.Type {
				c.takes[i] = castsTo
			}
			ok = c.takes[i] >= castsTo
		}
		if ok {
			fits = append(fits, c)
		}
	}
	return fits
}

// textFirst chooses for bare literals the functions that take texts wherever one of them does, if there are some.
func textFirst(fits []chosen, given []Argument) []chosen {
	isText := func(c chosen, i int) bool { return c.fn.Args[c.formals[i]].Type == record.Text }
	text := fits
	for i, g := range given {
		if g.Node.Type == record.Unknown && slices.ContainsFunc(fits, func(c chosen) bool { return isText(c, i) }) {
			text = slices.DeleteFunc(slices.Clone(text), func(c chosen) bool { return !isText(c, i) })
		}
	}
	if len(text) == 0 {
		return fits
	}
	return text
}

func bestOf(fits []chosen, score func(chosen) int) []chosen {
	var out []chosen
	high := 0
	for _, c := range fits {
		switch n := score(c); {
		case len(out) == 0 || n > high:
			high, out = n, append(out[:0:0], c)
		case n == high:
			out = append(out, c)
		}
	}
	return out
}

// match tells which arguments of a function those of a call are; ok: the others have defaults.
func match(fn *syntax.Function, given []Argument) (c chosen, ok bool) {
	c = chosen{fn: fn, formals: make([]int, len(given)), takes: make([]taken, len(given))}
	taken := make([]bool, len(fn.Args))
	for i, g := range given {
		at := i
		if g.Name != "" {
			at = slices.IndexFunc(fn.Args, func(a syntax.FunctionArg) bool { return a.Name == g.Name })
		}
		if at < 0 || at >= len(taken) || taken[at] {
			return c, false
		}
		c.formals[i], taken[at] = at, true
	}
	for i, a := range fn.Args {
		if !taken[i] && a.Default == nil {
			return c, false
		}
	}
	return c, true
}

// taken is how an argument takes a value.
type taken int

const (
	notAtAll taken = iota
	castsTo
	isPreferred // likewise, and the argument is of the type that PostgreSQL prefers among its kind
	isExactly
)

// numberRank orders the numbers: each is cast to those behind it.
func numberRank(t record.Type, kind record.DeclaredKind) int {
	switch {
	case t == record.BigInt && kind == record.DeclaredSmallint:
		return 1
	case t == record.BigInt && kind == record.DeclaredInteger:
		return 2
	case t == record.BigInt:
		return 3
	case t == record.Numeric:
		return 4
	case t == record.Double && kind == record.DeclaredReal:
		return 5
	}
	return 6
}

func (ty Typer) takesArgument(n *tree.Node, formal *syntax.ColumnDef) taken {
	from, to := n.Type, formal.Type
	switch {
	case from == record.Unknown:
		return castsTo
	case from.IsArray() != to.IsArray():
		return notAtAll
	case tree.IsNumber(from.Elem()) && tree.IsNumber(to.Elem()):
		kind := ty.WidthOf(n, false)
		if whole, sums := ty.isWhole(n); from == record.Numeric && whole && sums { // which PostgreSQL calls a BIGINT
			from = record.BigInt
			kind = record.DeclaredNothing
		}
		switch have, want := numberRank(from.Elem(), kind), numberRank(to.Elem(), formal.Limit.Kind); {
		case have == want:
			return isExactly
		case have > want:
			return notAtAll
		case want == 6:
			return isPreferred
		}
		return castsTo
	case from == record.Text && formal.Limit.Enum != nil && !sameEnum(ty.EnumOf(n), formal.Limit.Enum):
		return notAtAll
	case from == to:
		return isExactly
	case !tree.Implicit(from.Elem(), to.Elem()):
		return notAtAll
	case to == record.TimestampTZ || to == record.Text || to == record.IntervalT || to == record.Inet:
		return isPreferred
	}
	return castsTo
}

// calledAs is a call as messages have it.
func (ty Typer) calledAs(e *syntax.Call, given []Argument) string {
	types := make([]string, len(given))
	for i, g := range given {
		f := record.Field{Type: g.Node.Type, Declared: record.Declared{Kind: ty.WidthOf(g.Node, false)}}
		if types[i] = f.TypeName(); g.Name != "" {
			types[i] = g.Name + " => " + types[i]
		}
	}
	return e.Name + "(" + strings.Join(types, ", ") + ")"
}

func (ty Typer) noOverload(e *syntax.Call, all []*syntax.Function, given []Argument) error {
	var there []string
	for _, fn := range all[:min(len(all), 4)] {
		there = append(there, strings.ReplaceAll(fn.Signature(), ",", ", "))
	}
	return ty.Src.Fail(e.Pos(), syntax.StateNoFunction, "the candidates are "+strings.Join(there, ", "), "function %s does not exist", ty.calledAs(e, given))
}

// PlaceArguments orders the arguments of a call as the chosen function declares them. An omitted argument is nil.
func PlaceArguments(fn *syntax.Function, given []Argument) []*tree.Node {
	c, _ := match(fn, given)
	out := make([]*tree.Node, len(fn.Args))
	for i, g := range given {
		out[c.formals[i]] = g.Node
	}
	return out
}
