package convert

import (
	pgquery "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/pgparser"
	"github.com/millrace/millrace/sql/syntax"
)

// Erase parses ERASE FROM relation [[AS] alias] WHERE condition.
func Erase(c *cursor.Cursor) (syntax.Statement, error) {
	if c.Index = 1; c.Peek() != "from" {
		return nil, c.Expected("FROM")
	}
	// PostgreSQL's grammar accepts the rest as a query without a select list.
	const prefix = "SELECT "
	from, to, base := c.Start(), c.End(), c.Pos()-len(prefix)
	tree, err := pgparser.Parse(prefix + c.Src.Text[c.Pos():to])
	if err != nil {
		return nil, c.Src.Fail(from, syntax.StateSyntax, "", "%v", err)
	}
	s := tree.Stmts[0].Stmt.GetSelectStmt()
	malformed := c.Src.Fail(from, syntax.StateSyntax, "write WHERE true to erase everything", "expected ERASE FROM, one stream or table, WHERE and a condition")
	plain := &pgquery.SelectStmt{FromClause: s.FromClause, WhereClause: s.WhereClause, Op: s.Op, LimitOption: s.LimitOption}
	if len(tree.Stmts) != 1 || len(s.FromClause) != 1 || s.WhereClause == nil || !proto.Equal(s, plain) {
		return nil, malformed
	}
	s.TargetList = []*pgquery.Node{target(pgquery.MakeAConstIntNode(1, int32(len(prefix))))}
	rows, err := (&converter{src: c.Src, base: base, to: to}).selectStmt(s, from, to)
	if err != nil {
		return nil, err
	}
	if f := rows.From[0]; f.Kind != syntax.FromRelation && f.Kind != syntax.FromDead || len(f.Columns) > 0 {
		return nil, malformed
	}
	return &syntax.Erase{Base: c.Base(), Rows: rows}, nil
}
