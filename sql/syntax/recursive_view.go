package syntax

import "strings"

// CREATE RECURSIVE VIEW v (a) AS query means CREATE VIEW v (a) AS WITH RECURSIVE v (a) AS (query) SELECT * FROM v.

// isRecursiveView reports whether the statement is CREATE [OR REPLACE] [TEMPORARY] RECURSIVE VIEW.
func (c *cursor) isRecursiveView() bool {
	i := c.createdKind()
	return c.word(i-1) == "recursive" && c.word(i) == "view"
}

// recursiveQuery parses the query of a recursive view, which ends at byte end.
func (c *cursor) recursiveQuery(v *CreateView, end int) (err error) {
	if len(v.Columns) == 0 {
		return c.src.Fail(v.NameAt, StateSyntax, "write CREATE RECURSIVE VIEW name (column, ...) AS query", "a recursive view must list its columns")
	}
	at := At(c.Pos())
	self := &CteDef{At: at}
	for _, t := range c.tokens {
		if t.to == v.NameEnd { // the name without its schema
			self.Name = identifier(c.src.Text[t.from:t.to])
		}
	}
	for _, column := range v.Columns {
		self.Columns = append(self.Columns, column.Name)
	}
	if self.Query, err = parseQueryOf(self, c.src, c.Pos(), end); err != nil {
		return err
	}
	v.Recursive, c.src.NewSyntax = true, "CREATE RECURSIVE VIEW"
	v.Query = &Select{
		Base: self.Query.Base, At: c.Pos(), With: []*CteDef{self}, Items: []SelectItem{{Expr: &Star{At: at}}},
		From: []*FromItem{{At: at, Kind: FromRelation, Name: self.Name, NameAt: c.Pos()}},
	}
	return nil
}

// QueryText returns the view's query as a statement that can run by itself, also after the view was renamed.
func (v *CreateView) QueryText() string {
	text := strings.TrimSpace(v.Query.Text())
	if !v.Recursive {
		return text
	}
	self := v.Query.With[0]
	columns := make([]string, len(self.Columns))
	for i, name := range self.Columns {
		columns[i] = NameText(name)
	}
	return "WITH RECURSIVE " + NameText(self.Name) + " (" + strings.Join(columns, ", ") + ") AS (" + text + ") SELECT * FROM " + NameText(self.Name)
}
