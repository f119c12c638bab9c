package convert

import (
	"cmp"

	pgquery "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/pgparser"
	"github.com/millrace/millrace/sql/syntax"
)

// queueJobs converts queue_jobs('queue'). After other arguments, which may be for a user-defined function, the item has no name.
func (c *converter) queueJobs(f *syntax.FromItem, fn *pgquery.FuncCall, args []syntax.Expr) (_ *syntax.FromItem, err error) {
	stored, qualified := c.functionAt(fn, f.NameAt)
	if qualified {
		return c.oneRow(f, fn)
	}
	if stored != "" {
		f.UserDefined, err = c.oneRow(new(*f), fn)
	}
	f.Kind, f.Name, f.Alias = syntax.FromQueue, "", cmp.Or(f.Alias, f.Name)
	if len(args) != 1 {
		return f, err
	}
	if name, ok := args[0].(*syntax.Constant); ok && name.Kind == syntax.LitString {
		f.Name, _ = c.nameArgument(name)
		f.NameAt = name.Pos()
	}
	return f, err
}

// JobSelection parses the rest of a statement, which is a number of expressions, WHERE and a condition. It returns them as a query without FROM.
func JobSelection(c *cursor.Cursor, expressions int, usage string) (*syntax.Select, error) {
	const prefix = "SELECT "
	from, to, base := c.Start(), c.End(), c.Pos()-len(prefix)
	malformed := c.Src.Fail(from, syntax.StateSyntax, "write WHERE true to select all jobs", "expected %s", usage)
	if c.Done() {
		return nil, malformed
	}
	tree, err := pgparser.Parse(prefix + c.Src.Text[c.Pos():to])
	if err != nil {
		return nil, c.Src.Fail(from, syntax.StateSyntax, "", "%v", err)
	}
	s := tree.Stmts[0].Stmt.GetSelectStmt()
	plain := &pgquery.SelectStmt{TargetList: s.GetTargetList(), WhereClause: s.GetWhereClause(), Op: s.GetOp(), LimitOption: s.GetLimitOption()}
	if len(tree.Stmts) != 1 || len(plain.TargetList) != expressions || plain.WhereClause == nil || !proto.Equal(s, plain) {
		return nil, malformed
	}
	s.TargetList = append(s.TargetList, target(pgquery.MakeAConstIntNode(1, int32(len(prefix))))) // the list must not be empty
	rows, err := (&converter{src: c.Src, base: base, to: to}).selectStmt(s, from, to)
	if err != nil {
		return nil, err
	}
	if rows.Items = rows.Items[:expressions]; expressions > 0 {
		if _, star := rows.Items[0].Expr.(*syntax.Star); star {
			return nil, malformed
		}
	}
	return rows, nil
}
