package convert

import (
	"slices"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/pgparser"
	"github.com/millrace/millrace/sql/syntax"
)

// Query parses the remaining tokens as a query.
func Query(c *cursor.Cursor) (syntax.Statement, error) {
	s, err := Select(c.Src, c.Pos(), c.End())
	if err != nil {
		return nil, err
	}
	return s, nil
}

// With parses the remaining tokens as SELECT, INSERT, UPDATE, DELETE or MERGE with a WITH clause.
func With(c *cursor.Cursor) (syntax.Statement, error) {
	from, to := c.Pos(), c.End()
	conv, node, err := parsePart(c.Src, from, to)
	if err != nil {
		return nil, err
	}
	var st syntax.Statement
	switch n := node.GetNode().(type) {
	case *pgquery.Node_InsertStmt:
		conv.top = n.InsertStmt.WithClause
		st, err = conv.insertStmt(n.InsertStmt, from, to)
	case *pgquery.Node_UpdateStmt:
		conv.top = n.UpdateStmt.WithClause
		st, err = conv.updateStmt(n.UpdateStmt, from, to)
	case *pgquery.Node_DeleteStmt:
		conv.top = n.DeleteStmt.WithClause
		st, err = conv.deleteStmt(n.DeleteStmt, from, to)
	case *pgquery.Node_MergeStmt:
		return conv.mergeStmt(n.MergeStmt, from, to)
	case *pgquery.Node_SelectStmt:
		conv.top = n.SelectStmt.WithClause
		if st, err = conv.selectStmt(n.SelectStmt, from, to); err == nil {
			err = conv.pastUsed()
		}
	default:
		return Query(c)
	}
	if err != nil {
		return nil, err
	}
	return syntax.WrapChanges(st, c.Base()), nil
}

// emptyQuery replaces a changelogText, which is always longer.
const emptyQuery = "(SELECT)"

// Select parses the bytes from..to of the source as one query.
func Select(src *syntax.Source, from, to int) (*syntax.Select, error) {
	return RecursiveSelect(nil, src, from, to)
}

// RecursiveSelect is Select for the query of a recursive view, which can refer to self. self is nil for other queries.
func RecursiveSelect(self *syntax.CteDef, src *syntax.Source, from, to int) (*syntax.Select, error) {
	c, node, err := parsePart(src, from, to)
	if err != nil {
		return nil, err
	}
	if self != nil {
		c.selves, c.ctes = []*enclosingQuery{{CteDef: self}}, []string{self.Name}
	}
	s := node.GetSelectStmt()
	if s == nil {
		return nil, src.Fail(from, syntax.StateSyntax, "", "expected SELECT")
	}
	out, err := c.selectStmt(s, from, to)
	if err == nil {
		err = c.pastUsed()
	}
	if err != nil {
		return nil, err
	}
	return out, nil
}

// Insert parses the remaining tokens as INSERT.
func Insert(c *cursor.Cursor) (syntax.Statement, error) {
	from, to := c.Pos(), c.End()
	conv, node, err := parsePart(c.Src, from, to)
	if err != nil {
		return nil, err
	}
	s, ok := node.GetNode().(*pgquery.Node_InsertStmt)
	if !ok {
		return nil, c.Src.Fail(from, syntax.StateSyntax, "", "expected INSERT")
	}
	return conv.insertStmt(s.InsertStmt, from, to)
}

// Merge parses the remaining tokens as MERGE.
func Merge(c *cursor.Cursor) (syntax.Statement, error) {
	from, to := c.Pos(), c.End()
	conv, node, err := parsePart(c.Src, from, to)
	if err != nil {
		return nil, err
	}
	s := node.GetMergeStmt()
	if s == nil {
		return nil, c.Src.Fail(from, syntax.StateSyntax, "", "expected MERGE")
	}
	return conv.mergeStmt(s, from, to)
}

// StoredExpression returns the text of an expression as the catalog stores it, with the schemas of the functions that it calls.
func StoredExpression(s *syntax.Source, at syntax.Span) string {
	if s.Names != nil {
		_, _ = Expression(s, at, "expression") // notes what it calls; whether it is one is seen elsewhere
	}
	return s.Stored(at.From, at.To)
}

// Expression parses a span of the source as an expression. what describes the expression for error messages.
func Expression(src *syntax.Source, s syntax.Span, what string) (syntax.Expr, error) {
	const prefix = "SELECT "
	tree, err := pgparser.Parse(prefix + src.Text[s.From:s.To])
	if err != nil {
		return nil, src.Fail(s.From, syntax.StateSyntax, "write a column, or an expression in parentheses", "syntax error: malformed %s", what)
	}
	items := tree.Stmts[0].Stmt.GetSelectStmt().GetTargetList()
	if len(tree.Stmts) != 1 || len(items) != 1 {
		return nil, src.Fail(s.From, syntax.StateSyntax, "", "expected one expression for %s", what)
	}
	c := &converter{src: src, base: s.From - len(prefix), to: s.To}
	return c.expr(items[0].GetResTarget().Val)
}

// Truncate parses the remaining tokens as TRUNCATE.
func Truncate(c *cursor.Cursor) (syntax.Statement, error) {
	conv, node, err := parsePart(c.Src, c.Pos(), c.End())
	if err != nil {
		return nil, err
	}
	s := node.GetTruncateStmt()
	if s == nil {
		return nil, c.Src.Fail(c.Pos(), syntax.StateSyntax, "", "expected TRUNCATE")
	}
	var first *syntax.Truncate
	for _, n := range slices.Backward(s.Relations) {
		r := n.GetRangeVar()
		rel, err := conv.relation(r)
		if err != nil {
			return nil, err
		}
		first = &syntax.Truncate{Base: c.Base(), Table: rel.Name, TableAt: rel.Pos(), Next: first, Restart: s.RestartSeqs, Cascade: s.Behavior == pgquery.DropBehavior_DROP_CASCADE}
		first.Rows, err = conv.rowsOf(&pgquery.SelectStmt{TargetList: []*pgquery.Node{starOf(r)}, FromClause: []*pgquery.Node{rangeVar(r)}}, c.Pos(), c.End())
		if err != nil {
			return nil, err
		}
	}
	return first, nil
}

// Update parses the remaining tokens as UPDATE.
func Update(c *cursor.Cursor) (syntax.Statement, error) {
	conv, node, err := parsePart(c.Src, c.Pos(), c.End())
	if err != nil {
		return nil, err
	}
	s, ok := node.GetNode().(*pgquery.Node_UpdateStmt)
	if !ok {
		return nil, c.Src.Fail(c.Pos(), syntax.StateSyntax, "", "expected UPDATE")
	}
	return conv.updateStmt(s.UpdateStmt, c.Pos(), c.End())
}

// Delete parses the remaining tokens as DELETE.
func Delete(c *cursor.Cursor) (syntax.Statement, error) {
	conv, node, err := parsePart(c.Src, c.Pos(), c.End())
	if err != nil {
		return nil, err
	}
	s, ok := node.GetNode().(*pgquery.Node_DeleteStmt)
	if !ok {
		return nil, c.Src.Fail(c.Pos(), syntax.StateSyntax, "", "expected DELETE")
	}
	return conv.deleteStmt(s.DeleteStmt, c.Pos(), c.End())
}
