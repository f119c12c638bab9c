package ddl

import (
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
)

// CREATE RECURSIVE VIEW v (a) AS query means CREATE VIEW v (a) AS WITH RECURSIVE v (a) AS (query) SELECT * FROM v.

// isRecursiveView reports whether the statement is CREATE [OR REPLACE] [TEMPORARY] RECURSIVE VIEW.
func isRecursiveView(c *cursor.Cursor) bool {
	i := createdKind(c)
	return c.Word(i-1) == "recursive" && c.Word(i) == "view"
}

// recursiveQuery parses the query of a recursive view, which ends at byte end.
func (p viewParser) recursiveQuery(end int) (err error) {
	if len(p.view.Columns) == 0 {
		return p.Src.Fail(p.view.NameAt, syntax.StateSyntax, "write CREATE RECURSIVE VIEW name (column, ...) AS query", "a recursive view must list its columns")
	}
	at := syntax.At(p.Pos())
	self := &syntax.CteDef{At: at}
	for _, t := range p.Tokens {
		if t.To == p.view.NameEnd { // the name without its schema
			self.Name = syntax.Identifier(p.Src.Text[t.From:t.To])
		}
	}
	for _, column := range p.view.Columns {
		self.Columns = append(self.Columns, column.Name)
	}
	if self.Query, err = convert.RecursiveSelect(self, p.Src, p.Pos(), end); err != nil {
		return err
	}
	p.view.Recursive = true
	p.view.Query = &syntax.Select{
		Base: self.Query.Base, At: p.Pos(), With: []*syntax.CteDef{self}, Items: []syntax.SelectItem{{Expr: &syntax.Star{At: at}}},
		From: []*syntax.FromItem{{At: at, Kind: syntax.FromRelation, Name: self.Name, NameAt: p.Pos()}},
	}
	return nil
}
