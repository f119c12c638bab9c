package ddl

import (
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

func createSink(c *cursor.Cursor) (*syntax.CreateSink, error) {
	s := &syntax.CreateSink{Base: c.Base(), IfNotExists: acceptIfNotExists(c)}
	var err error
	if s.Name, s.NameAt, err = clause.NewRelation(c, "the sink's name"); err != nil {
		return nil, err
	}
	if err := syntax.CheckNameWithin(c.Src, s.NameAt, s.Name, syntax.MaxStoredName); err != nil {
		return nil, err
	}
	switch {
	case c.Accept("as"):
		end, ok := lastOptions(c)
		if !ok {
			return nil, c.Src.Fail(c.End(), syntax.StateSyntax, "", "expected WITH (connector = '...', ...) after the query")
		}
		if s.Query, err = convert.Select(c.Src, c.Pos(), c.Tokens[end-1].To); err != nil {
			return nil, err
		}
		c.Index = end
	case !c.Accept("from"):
		return nil, c.Expected("FROM and the name of a view, table or stream, or AS and a query")
	default:
		if s.Reads, s.ReadsAt, err = clause.Relation(c, "the name of a view, table or stream"); err != nil {
			return nil, err
		}
	}
	if s.Connector, _, err = connectorOptions(c, syntax.OptionConnector, nil); err != nil {
		return nil, err
	}
	if err := formatClause(c, s.Connector, nil); err != nil {
		return nil, err
	}
	return s, c.Finish()
}

// lastOptions returns the token at which the last WITH (...) begins that stands in no parentheses. A query has its own WITH before names.
func lastOptions(c *cursor.Cursor) (at int, ok bool) {
	depth := 0
	for i := c.Index; i < len(c.Tokens)-1; i++ {
		if depth == 0 && i > c.Index && c.Word(i) == "with" && c.Tokens[i+1].Kind == token.Open {
			at, ok = i, true
		}
		depth += c.Tokens[i].Depth()
	}
	return at, ok
}
