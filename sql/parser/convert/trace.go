package convert

import (
	"slices"

	pgquery "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// Trace parses TRACE relation [AS OF ...] [[AS] alias] [WHERE condition] [TO view] [LIMIT n].
func Trace(c *cursor.Cursor) (syntax.Statement, error) {
	if c.Index = 1; c.Done() {
		return nil, c.Expected("the name of a view")
	}
	st, from := &syntax.Trace{Base: c.Base()}, c.Pos()
	var omitted syntax.Span
	if at := traceTarget(c); at > 0 {
		var err error
		c.Index = at + 1
		if st.View, st.ViewAt, err = clause.Relation(c, "the name of a view"); err != nil {
			return nil, err
		}
		if !c.Done() && c.Peek() != "limit" {
			return nil, c.Src.Fail(c.Pos(), syntax.StateSyntax, "write TRACE stream WHERE condition TO view", "only LIMIT can follow the view of TRACE ... TO")
		}
		omitted = syntax.Span{From: c.Tokens[at].From, To: c.Tokens[c.Index-1].To}
	}
	// PostgreSQL's grammar accepts the rest as the end of a query.
	conv, node, err := parseAfter("SELECT FROM ", c.Src, from, c.End(), omitted)
	if err != nil {
		return nil, err
	}
	s := node.GetSelectStmt()
	malformed := c.Src.Fail(c.Start(), syntax.StateSyntax, "", "expected TRACE and one relation, followed only by AS OF, WHERE, TO and LIMIT")
	plain := &pgquery.SelectStmt{FromClause: s.FromClause, WhereClause: s.WhereClause, LimitCount: s.LimitCount, Op: s.Op, LimitOption: s.LimitOption}
	if len(s.FromClause) != 1 || !proto.Equal(s, plain) {
		return nil, malformed
	}
	s.TargetList = []*pgquery.Node{target(pgquery.MakeAConstIntNode(1, int32(from-conv.base)))}
	if st.Rows, err = conv.selectStmt(s, c.Start(), c.End()); err == nil {
		err = conv.pastUsed()
	}
	if err != nil {
		return nil, err
	}
	if f := st.Relation(); f.Kind != syntax.FromRelation || f.Sample != nil || f.AsOf != nil || len(f.Columns) > 0 {
		return nil, malformed
	}
	return st, nil
}

// traceTarget returns the index of the TO that precedes the view, or 0. It skips those of SIMILAR TO and of intervals such as DAY TO SECOND.
func traceTarget(c *cursor.Cursor) int {
	fields, depth := []string{"year", "month", "day", "hour", "minute", "second"}, 0
	for i := 1; i < len(c.Tokens); i++ {
		switch {
		case c.Tokens[i].Kind == token.Open:
			depth++
		case c.Tokens[i].Kind == token.Close:
			depth--
		case depth > 0 || c.Word(i) != "to" || c.Word(i-1) == "similar" || c.Text(i-1) == ".":
		case !slices.Contains(fields, c.Word(i-1)) || !slices.Contains(fields, c.Word(i+1)):
			return i
		}
	}
	return 0
}
