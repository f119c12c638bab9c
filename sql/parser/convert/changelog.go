package convert

import (
	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// WITH c AS CHANGELOG FROM v reads the changes of a materialized view or table. PostgreSQL's parser gets an empty query in place of the words after AS.

// changelogText is CHANGELOG FROM relation.
type changelogText struct {
	schema, name string
	nameAt       int
}

// changelog accepts CHANGELOG FROM relation if it defines a WITH query, and notes it under the position of that query's name. In a select list, the
// same words are an alias and the FROM clause.
func (p extrasParser) changelog() (found bool, err error) {
	if p.Word(p.Index-1) != "as" || p.Peek() != "changelog" || p.Word(p.Index+1) != "from" {
		return false, nil
	}
	name := p.Index - 2
	if name > 0 && p.Tokens[name].Kind == token.Close { // a list of column names
		name = callBefore(p.Cursor, name+1)
	}
	if name < 1 || !beginsWithQuery(p.Cursor, name, p.found) {
		return false, nil
	}
	p.Index += 2
	var text changelogText
	if text.name, text.nameAt, err = p.Identifier("the name of a materialized view or table"); err == nil && p.Is(token.Dot) {
		p.Index++
		text.schema = text.name
		text.name, _, err = p.Identifier("the name of a materialized view or table")
	}
	p.found.changelogs[p.Tokens[name].From], p.found.changelogEnd = text, p.Index-1
	return true, err
}

// beginsWithQuery reports whether token i follows WITH, or the comma after another WITH query.
func beginsWithQuery(c *cursor.Cursor, i int, x *extras) bool {
	switch {
	case c.Word(i-1) == "with", c.Word(i-1) == "recursive" && c.Word(i-2) == "with":
		return true
	case i < 2 || c.Text(i-1) != ",":
		return false
	case c.Tokens[i-2].Kind == token.Close:
		before := c.Word(callBefore(c, i-1))
		return before == "as" || before == "materialized"
	}
	return len(x.changelogs) > 0 && x.changelogEnd == i-2
}

// changelogQuery returns the query that selects all columns of a changelog.
func (c *converter) changelogQuery(text changelogText) *syntax.Select {
	pos := syntax.At(text.nameAt)
	c.src.NoteChangelog(text.nameAt)
	f := &syntax.FromItem{At: pos, Kind: syntax.FromRelation, Name: text.name, NameAt: text.nameAt, Schema: true, Changelog: true}
	c.meant(f, &pgquery.RangeVar{Schemaname: text.schema, Relname: text.name})
	return &syntax.Select{Base: syntax.Base{Src: c.src, From: text.nameAt, To: c.to}, At: text.nameAt, Items: []syntax.SelectItem{{Expr: &syntax.Star{At: pos}}}, From: []*syntax.FromItem{f}}
}
