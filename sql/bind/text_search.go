package bind

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/textsearch"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// There are no values of the types tsvector and tsquery. The operator @@ and the calls on both its sides become one function of texts.

const toVector = "to_tsvector"

var querySyntaxes = []string{textsearch.WebSearch, textsearch.Plain, textsearch.Phrase, textsearch.Operators}

// callOf returns e if it is a plain call of a built-in function with one of some names, and otherwise nil.
func callOf(e syntax.Expr, names ...string) *syntax.Call {
	if c, ok := e.(*syntax.Call); ok && slices.Contains(names, c.Name) && !c.Own && c.Over == nil && c.Filter == nil && !c.Distinct && len(c.Order) == 0 {
		return c
	}
	return nil
}

// textSearch binds `document @@ query`, in either order. It returns nil if neither side calls a function of text search.
func (b *Binder) textSearch(e *syntax.Operator) (*tree.Node, error) {
	document, query := e.Left, e.Right
	if callOf(document, querySyntaxes...) != nil || callOf(query, toVector) != nil {
		document, query = query, document
	}
	vector, parser := callOf(document, toVector), callOf(query, querySyntaxes...)
	if parser == nil && vector == nil {
		return nil, nil
	}
	if parser == nil {
		return nil, b.src.Unsupported(query.Pos(), "call websearch_to_tsquery, plainto_tsquery, phraseto_tsquery or to_tsquery here", "values of type tsquery are not supported")
	}
	var err error
	if vector != nil {
		if document, err = b.searchedText(vector); err != nil {
			return nil, err
		}
	}
	if query, err = b.searchedText(parser); err != nil {
		return nil, err
	}
	args, err := b.bindAll([]syntax.Expr{document, query, &syntax.Constant{At: e.At, Kind: syntax.LitString, Text: parser.Name}})
	if err != nil {
		return nil, err
	}
	for i, arg := range []syntax.Expr{document, query} {
		if t := args[i].Type; t != record.Text && t != record.Unknown && (t != record.JSONB || i > 0 || vector == nil) {
			return nil, b.src.Unsupported(arg.Pos(), "cast the value to text", "text search with a value of type %s is not supported", t)
		}
	}
	// Otherwise a view with an invalid query would be created, and fail for every row.
	if q := args[1]; q.Kind == plan.ExprConst && !q.Value.Null {
		if _, err := textsearch.Parse(parser.Name, q.Value.Bytes); err != nil {
			return nil, b.src.LiteralError(query.Pos(), err)
		}
	}
	return b.Typer().Operator(plan.TextSearch, e.Op, e.Pos(), args)
}

// searchedText returns the last argument of a function of text search, after checking the configuration before it.
func (b *Binder) searchedText(c *syntax.Call) (syntax.Expr, error) {
	switch len(c.Args) {
	case 1:
		return c.Args[0], nil
	case 2:
		config := c.Args[0]
		if cast, ok := config.(*syntax.CastTo); ok && cast.Name == "regconfig" {
			config = cast.Arg
		}
		name, ok := config.(*syntax.Constant)
		if !ok || name.Kind != syntax.LitString {
			return nil, b.src.Unsupported(config.Pos(), "write 'simple'", "a text search configuration that is not a string literal is not supported")
		}
		if strings.TrimPrefix(strings.ToLower(name.Text), "pg_catalog.") != "simple" {
			return nil, b.src.Unsupported(config.Pos(), "write 'simple', which has neither stemming nor stop words", "text search configuration %q is not supported", name.Text)
		}
		return c.Args[1], nil
	}
	return nil, b.src.Fail(c.Pos(), syntax.StateNoFunction, "write "+c.Name+"('simple', text)", "function %s with %d arguments does not exist", c.Name, len(c.Args))
}
