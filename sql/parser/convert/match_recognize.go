package convert

import (
	"slices"
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/pgparser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// PostgreSQL's grammar lacks MATCH_RECOGNIZE. The clause is replaced with a cross join of the same length, so that the
// grammar finds the relation before it and the alias after it. The converter recognizes that join by its position, and
// parses the clause's tokens then.

const (
	matchJoin  = "CROSS JOIN "
	matchUsage = "write relation MATCH_RECOGNIZE (PARTITION BY key ORDER BY time MEASURES value AS name PATTERN (a b+) DEFINE b AS condition)"
)

// matchText is a clause that was taken out of the text.
type matchText struct {
	tokens []token.Token // from MATCH_RECOGNIZE to the closing parenthesis
	text   []byte        // the same part of the source, without its other extras
}

// noteMatch records a clause that begins at the next token. The cursor stays, so that the extras within it are found.
func (p extrasParser) noteMatch() error {
	if n := len(p.found.matches); p.Peek() != "match_recognize" || p.Index == 0 || p.Index+1 >= len(p.Tokens) || p.Tokens[p.Index+1].Kind != token.Open ||
		n > 0 && p.Pos() < p.found.matches[n-1].tokens[len(p.found.matches[n-1].tokens)-1].To {
		return nil
	}
	end := p.Closing(p.Index + 1)
	if end < 0 {
		return p.Src.Fail(p.Pos(), syntax.StateSyntax, `expected ")"`, "syntax error: MATCH_RECOGNIZE is not closed")
	}
	if followsJoin(p.Cursor) {
		return p.Src.Unsupported(p.Pos(), "write the join in a subquery", "MATCH_RECOGNIZE over a join in parentheses is not supported")
	}
	p.found.matches = append(p.found.matches, &matchText{tokens: p.Tokens[p.Index : end+1]})
	return nil
}

// followsJoin reports whether the next token comes after a join in parentheses, which PostgreSQL's tree does not tell
// apart from one without them.
func followsJoin(c *cursor.Cursor) bool {
	joins := false
	for i, depth := c.Index-1, 0; i >= 0; i-- {
		if depth -= c.Tokens[i].Depth(); depth <= 0 {
			return joins
		}
		if depth == 1 && c.Word(i) == "select" {
			return false
		}
		joins = joins || depth == 1 && c.Word(i) == "join"
	}
	return false
}

// takeMatches replaces the clauses in text, which begins at byte from of the source.
func (x *extras) takeMatches(text []byte, from int) {
	for _, m := range x.matches {
		clause := text[m.tokens[0].From-from : m.tokens[len(m.tokens)-1].To-from]
		m.text = slices.Clone(clause)
		copy(clause, matchJoin+"m"+strings.Repeat(" ", len(clause)))
	}
}

// matchAt returns the clause for which the right side of a join stands, or nil.
func (c *converter) matchAt(j *pgquery.JoinExpr) *matchText {
	if r := j.Rarg.GetRangeVar(); r != nil {
		for _, m := range c.matches {
			if m.tokens[0].From+len(matchJoin) == c.at(r.Location) {
				return m
			}
		}
	}
	return nil
}

// matchRecognize converts the join that stands for a clause.
func (c *converter) matchRecognize(j *pgquery.JoinExpr, text *matchText) (*syntax.FromItem, error) {
	left, err := c.fromItem(j.Larg)
	if err != nil {
		return nil, err
	}
	f := &syntax.FromItem{At: syntax.At(text.tokens[0].From), Kind: syntax.FromMatch, Input: left}
	p := &matchParser{Cursor: cursor.New(c.src, text.tokens), conv: c, source: text, out: &syntax.MatchRecognize{Skip: plan.SkipPastLastRow}}
	if err := p.parse(); err != nil {
		return nil, err
	}
	f.Match = p.out
	c.alias(f, j.Rarg.GetRangeVar().Alias)
	if left.Kind != syntax.FromJoin || left.Alias != "" {
		return f, nil
	}
	// Joins associate to the left, but in a CROSS JOIN b MATCH_RECOGNIZE (...) the clause belongs to b.
	if left.On != nil || left.Using != nil {
		return nil, c.src.Fail(f.Pos(), syntax.StateSyntax, "write the join in a subquery", "MATCH_RECOGNIZE must follow a relation or a subquery")
	}
	f.Input, left.Right = left.Right, f
	return left, nil
}

// matchParser parses one clause.
type matchParser struct {
	*cursor.Cursor
	conv   *converter
	source *matchText
	out    *syntax.MatchRecognize
}

func (p *matchParser) parse() (err error) {
	p.Index = 2
	if p.Accept("partition", "by") {
		items, err := p.items("PARTITION BY")
		if err != nil {
			return err
		}
		for _, item := range items {
			if item.Alias != "" {
				return p.Src.Fail(item.Expr.Pos(), syntax.StateSyntax, "separate the keys with commas", "syntax error: a key of PARTITION BY cannot have an alias")
			}
			p.out.Keys = append(p.out.Keys, item.Expr)
		}
	}
	if !p.Accept("order", "by") {
		return p.Src.Fail(p.Pos(), syntax.StateSyntax, matchUsage, "MATCH_RECOGNIZE requires ORDER BY")
	}
	if err := p.orderBy(); err != nil {
		return err
	}
	if p.Accept("measures") {
		if p.out.Measures, err = p.items("MEASURES"); err != nil {
			return err
		}
	}
	if p.Peek() == "all" {
		return p.Src.Unsupported(p.Pos(), "use ONE ROW PER MATCH, with array_agg in MEASURES for the values of all rows", "ALL ROWS PER MATCH is not supported")
	}
	p.Accept("one", "row", "per", "match")
	skipTo, err := p.skip()
	if err != nil {
		return err
	}
	for _, part := range []func() error{p.pattern, p.within, p.subsets, p.definitions} {
		if err := part(); err != nil {
			return err
		}
	}
	if p.Index != len(p.Tokens)-1 {
		return p.Expected(`")"`)
	}
	if skipTo > 0 {
		p.Index = skipTo
		p.out.SkipTo, err = p.knownName()
	}
	return err
}

// skip parses AFTER MATCH SKIP. It returns the token that names a variable, which PATTERN has yet to declare, or 0.
func (p *matchParser) skip() (name int, err error) {
	switch {
	case !p.Accept("after", "match"), p.Accept("skip", "past", "last", "row"):
		return 0, nil
	case p.Accept("skip", "to", "next", "row"):
		p.out.Skip = plan.SkipToNextRow
		return 0, nil
	case p.Accept("skip", "to", "first"):
		p.out.Skip = plan.SkipToFirst
	case p.Accept("skip", "to", "last"), p.Accept("skip", "to"):
		p.out.Skip = plan.SkipToLast
	default:
		return 0, p.Expected("SKIP PAST LAST ROW, SKIP TO NEXT ROW, SKIP TO FIRST or SKIP TO LAST")
	}
	_, _, err = p.Identifier("a pattern variable")
	return p.Index - 1, err
}

// knownName parses the name of a variable or subset.
func (p *matchParser) knownName() (plan.VariableSet, error) {
	name, pos, err := p.Identifier("a pattern variable")
	if err == nil && p.out.Named(name) == 0 {
		err = p.unknownVariable(pos, name)
	}
	return p.out.Named(name), err
}

func (p *matchParser) unknownVariable(pos int, name string) error {
	var names []string
	for _, v := range p.out.Variables {
		names = append(names, v.Name)
	}
	return p.Src.Fail(pos, syntax.StateNoObject, syntax.Suggest(name, names), "pattern variable %q does not appear in PATTERN", name)
}

func (p *matchParser) within() (err error) {
	if p.Accept("within") {
		p.out.Within, err = p.expression("WITHIN")
	}
	return err
}

func (p *matchParser) subsets() error {
	for more := p.Accept("subset"); more; more = p.AcceptToken(token.Comma) {
		name, pos, err := p.Identifier("the name of a subset")
		switch {
		case err != nil:
			return err
		case p.out.Named(name) != 0:
			return p.Src.Fail(pos, syntax.StateDuplicateAlias, "give the subset another name", "pattern variable %q already exists", name)
		case len(p.out.Subsets) == plan.MaxMatchVariables:
			return p.Src.Fail(pos, syntax.StateTooLong, "", "SUBSET has more than %d entries", plan.MaxMatchVariables)
		case !p.AcceptToken(token.Equals) || !p.AcceptToken(token.Open):
			return p.Expected("= (variable, ...)")
		}
		subset := syntax.MatchSubset{Name: name}
		for more := true; more; more = p.AcceptToken(token.Comma) {
			variables, err := p.knownName()
			if err != nil {
				return err
			}
			subset.Variables |= variables
		}
		if err := p.Require(token.Close, `")"`); err != nil {
			return err
		}
		p.out.Subsets = append(p.out.Subsets, subset)
	}
	return nil
}

func (p *matchParser) definitions() error {
	for more := p.Accept("define"); more; more = p.AcceptToken(token.Comma) {
		name, pos, err := p.Identifier("a pattern variable")
		i := p.out.VariableIndex(name)
		switch {
		case err != nil:
			return err
		case i < 0:
			return p.unknownVariable(pos, name)
		case p.out.Variables[i].Define != nil:
			return p.Src.Fail(pos, syntax.StateDuplicateAlias, "combine the conditions with AND", "pattern variable %q is defined more than once", name)
		case !p.Accept("as"):
			return p.Expected("AS")
		}
		if p.out.Variables[i].Define, err = p.expression("DEFINE"); err != nil {
			return err
		}
	}
	return nil
}

// endsPart reports whether the next token begins the part that can follow an expression of part. Most of the words are
// not reserved, and are names of columns where an operand is expected.
func (p *matchParser) endsPart(part string) bool {
	switch before := p.Tokens[p.Index-1]; {
	case part == "DEFINE" || part == "WITHIN":
		return p.Tokens[p.Index].Kind == token.Comma || part == "WITHIN" && (p.Peek() == "subset" || p.Peek() == "define")
	case before.Kind == token.Dot || before.Kind == token.Comma || before.Kind == pgquery.Token_AS:
		return false
	}
	switch next := p.Word(p.Index + 1); p.Peek() {
	case "order":
		return next == "by"
	case "measures":
		return part != "MEASURES"
	case "one":
		return next == "row"
	case "all":
		return next == "rows"
	case "after":
		return next == "match"
	case "pattern":
		return p.Tokens[p.Index+1].Kind == token.Open
	}
	return false
}

// query parses the expressions of a part as the rest of a query that begins with prefix. It returns the query, and a
// converter for its positions.
func (p *matchParser) query(prefix, part string) (*pgquery.SelectStmt, *converter, error) {
	begin, base := p.Index, p.Tokens[0].From
	for depth := 0; p.Index < len(p.Tokens)-1 && (depth > 0 || p.Index == begin || !p.endsPart(part)); p.Index++ {
		t, word := p.Tokens[p.Index], p.Peek()
		depth += t.Depth()
		// With one row per match, both mean the default.
		if (word == "running" || word == "final" && part == "MEASURES") && p.Index+2 < len(p.Tokens) && p.Tokens[p.Index+2].Kind == token.Open &&
			(p.Tokens[p.Index+1].Kind == token.Name || p.Word(p.Index+1) == "first" || p.Word(p.Index+1) == "last") {
			copy(p.source.text[t.From-base:t.To-base], "       ")
		}
		if depth == 0 && slices.Contains(queryClauses, word) && p.Tokens[p.Index-1].Kind != token.Dot && p.Word(p.Index-1) != "as" && p.Word(p.Index-1) != "distinct" {
			return nil, nil, p.Expected("an expression of " + part)
		}
	}
	if p.Index == begin {
		return nil, nil, p.Expected("an expression of " + part)
	}
	from, to := p.Tokens[begin].From, p.Tokens[p.Index-1].To
	tree, err := pgparser.Parse(prefix + string(p.source.text[from-base:to-base]))
	if err != nil || len(tree.Stmts) != 1 {
		return nil, nil, p.Src.Fail(from, syntax.StateSyntax, matchUsage, "syntax error in %s of MATCH_RECOGNIZE", part)
	}
	conv := *p.conv
	conv.base = from - len(prefix)
	s := tree.Stmts[0].Stmt.GetSelectStmt()
	if len(s.GetFromClause())+len(s.GetDistinctClause())+len(s.GetGroupClause()) > 0 || part != "ORDER BY" && len(s.GetSortClause()) > 0 {
		return nil, nil, p.Src.Fail(from, syntax.StateSyntax, matchUsage, "syntax error in %s of MATCH_RECOGNIZE", part)
	}
	return s, &conv, nil
}

// queryClauses are the words that would continue the query as which a part is parsed, and be ignored. FROM and GROUP also
// occur in expressions, so query checks the tree for those.
var queryClauses = []string{"into", "where", "having", "window", "limit", "offset", "fetch", "for", "union", "intersect", "except"}

func (p *matchParser) orderBy() error {
	pos := p.Pos()
	s, conv, err := p.query("SELECT ORDER BY ", "ORDER BY")
	if err != nil {
		return err
	}
	if p.out.Order, err = conv.sortClause(s.GetSortClause()); err == nil && len(p.out.Order) == 0 {
		err = p.Src.Fail(pos, syntax.StateSyntax, matchUsage, "ORDER BY of MATCH_RECOGNIZE has no columns")
	}
	return err
}

func (p *matchParser) items(part string) (items []syntax.SelectItem, err error) {
	pos := p.Pos()
	s, conv, err := p.query("SELECT ", part)
	if err != nil {
		return nil, err
	}
	for _, n := range s.GetTargetList() {
		e, err := conv.expr(n.GetResTarget().GetVal())
		if err != nil {
			return nil, err
		}
		items = append(items, syntax.SelectItem{Expr: e, Alias: n.GetResTarget().GetName()})
	}
	if len(items) == 0 || len(items) > syntax.MaxColumns {
		return nil, p.Src.Fail(pos, syntax.StateSyntax, "", "%s must have 1 to %d expressions", part, syntax.MaxColumns)
	}
	return items, nil
}

func (p *matchParser) expression(part string) (syntax.Expr, error) {
	pos := p.Pos()
	items, err := p.items(part)
	if err != nil {
		return nil, err
	}
	if len(items) > 1 || items[0].Alias != "" {
		return nil, p.Src.Fail(pos, syntax.StateSyntax, matchUsage, "syntax error in %s of MATCH_RECOGNIZE", part)
	}
	return items[0].Expr, nil
}
