package convert

import (
	"slices"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// functionAt notes that a function is called that somebody may have made, and returns the name under which it is stored; own: it can be no other.
func (c *converter) functionAt(f *pgquery.FuncCall, pos int) (stored string, own bool) {
	names := f.Funcname
	if len(names) == 3 && names[0].GetString_().GetSval() == c.src.Database() {
		names = names[1:]
	}
	n := syntax.NameRef{From: pos, To: pos, Name: LastName(names), Use: syntax.NameCalled}
	if len(names) == 2 {
		if n.Schema = names[0].GetString_().GetSval(); syntax.IsSystemSchema(n.Schema) {
			return "", false
		}
	}
	if at, ok := slices.BinarySearchFunc(c.src.Tokens(), pos, func(t token.Token, pos int) int { return t.From - pos }); ok {
		if at += 2 * (len(f.Funcname) - 1); at < len(c.src.Tokens()) {
			n.To = c.src.Tokens()[at].To
		}
	}
	stored = c.src.Resolve(n)
	c.src.NoteCall(stored)
	if c.src.Functions().Reads(stored) {
		c.subs++ // VALUES with it is a query
	}
	return stored, n.Schema != ""
}
