package bind

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/textsearch"
	"github.com/millrace/millrace/sql/builtin"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

const toVector = "to_tsvector"

var (
	querySyntaxes = []string{textsearch.WebSearch, textsearch.Plain, textsearch.Phrase, textsearch.Operators}
	// configuredFunctions have a text search configuration as their optional first argument.
	configuredFunctions = append([]string{toVector}, querySyntaxes...)
	rankFunctions       = []string{"ts_rank", "ts_rank_cd"}
	// searchFunctions were free names in 0.4.0, so a user-defined function that accepts the arguments takes precedence.
	searchFunctions = slices.Concat(configuredFunctions, rankFunctions, []string{"setweight", "numnode", "tsquery_phrase"})
)

// searchOperators maps the type of an operand and an operator to its function.
var searchOperators = map[record.Type]map[string]string{
	record.TSQuery:  {"&&": "tsquery_and", "||": "tsquery_or", "<->": "tsquery_phrase"},
	record.TSVector: {"||": "tsvector_concat"},
}

// searchOperator returns the function of a binary operator between vectors or queries, or "". With an operand of type TEXT, || concatenates texts.
func searchOperator(op string, args []*tree.Node) string {
	for i, n := range args {
		if other := args[1-i].Type; n.Type.IsTextSearch() && (other == n.Type || other == record.Unknown) {
			return searchOperators[n.Type][op]
		}
	}
	return ""
}

// callOf returns e if it is a plain call of a built-in function with one of some names, and otherwise nil.
func callOf(e syntax.Expr, names ...string) *syntax.Call {
	if c, ok := e.(*syntax.Call); ok && slices.Contains(names, c.Name) && !c.Own && c.Over == nil && c.Filter == nil && !c.Distinct && len(c.Order) == 0 {
		return c
	}
	return nil
}

// shareConfiguration gives the operands that omit their configuration the one that another operand names. Stems would not match whole words.
func shareConfiguration(operands []syntax.Expr) []syntax.Expr {
	i := slices.IndexFunc(operands, func(e syntax.Expr) bool { c := callOf(e, configuredFunctions...); return c != nil && len(c.Args) == 2 })
	if i < 0 {
		return operands
	}
	out := slices.Clone(operands)
	for k, e := range operands {
		if c := callOf(e, configuredFunctions...); c != nil && len(c.Args) == 1 {
			c = new(*c)
			c.Args, out[k] = []syntax.Expr{operands[i].(*syntax.Call).Args[0], c.Args[0]}, c
		}
	}
	return out
}

// configuredCall binds a call of one of configuredFunctions. It rejects invalid constants, with which a view would fail for every row.
func (b *Binder) configuredCall(e *syntax.Call) (*tree.Node, error) {
	var config syntax.Expr = &syntax.Constant{At: e.At, Kind: syntax.LitString, Text: string(textsearch.Simple)}
	switch len(e.Args) {
	case 1:
	case 2:
		config = e.Args[0]
		if cast, ok := config.(*syntax.CastTo); ok && cast.Name == "regconfig" {
			config = cast.Arg
		}
	default:
		return nil, b.src.Fail(e.Pos(), syntax.StateNoFunction, "write "+e.Name+"('simple', text)", "function %s with %d arguments does not exist", e.Name, len(e.Args))
	}
	args, err := b.bindAll([]syntax.Expr{config, e.Args[len(e.Args)-1]})
	if err != nil {
		return nil, err
	}
	if t := args[1].Type; t != record.Text && t != record.Unknown && (t != record.JSONB || e.Name != toVector) {
		return nil, b.notSearchable(args[1])
	}
	n, err := b.Typer().Call(e.Name, e.Pos(), args)
	if err != nil || !isValue(n.Args[0]) {
		return n, err
	}
	c, err := textsearch.ParseConfig(n.Args[0].Value.Bytes)
	if err != nil {
		return nil, b.src.LiteralError(config.Pos(), err)
	}
	if text := n.Args[1]; e.Name != toVector && isValue(text) {
		if _, err := c.Parse(e.Name, text.Value.Bytes); err != nil {
			return nil, b.src.LiteralError(text.Pos, err)
		}
	}
	return n, nil
}

func (b *Binder) notSearchable(n *tree.Node) error {
	return b.src.Unsupported(n.Pos, "cast the value to text", "text search with a value of type %s is not supported", n.Type)
}

func isValue(n *tree.Node) bool { return n.Kind == plan.ExprConst && !n.Value.Null }

func isCall(n *tree.Node, names ...string) bool {
	return n.Kind == plan.ExprCall && slices.Contains(names, n.Func)
}

// rankCall binds a call of one of rankFunctions.
func (b *Binder) rankCall(e *syntax.Call) (*tree.Node, error) {
	args, err := b.bindAll(shareConfiguration(e.Args))
	if err == nil && len(args) > 0 {
		err = builtin.DistanceOperands(b.Typer(), args[:1]) // the weights may be any array of numbers
	}
	if err != nil {
		return nil, err
	}
	return b.callWith(e, args)
}

// matchOperator binds @@, which is word search with its operands in either order, or else the test of a JSON path.
func (b *Binder) matchOperator(e *syntax.Operator) (*tree.Node, error) {
	args := make([]*tree.Node, 2)
	for i, operand := range shareConfiguration([]syntax.Expr{e.Left, e.Right}) {
		var err error
		if c := callOf(operand, configuredFunctions...); c != nil { // even if a user-defined function has the name
			args[i], err = b.configuredCall(c)
		} else {
			args[i], err = b.Bind(operand)
		}
		if err != nil {
			return nil, err
		}
	}
	document, query := args[0], args[1]
	if document.Type == record.TSQuery || query.Type == record.TSVector {
		document, query = query, document
	}
	var config *tree.Node
	switch {
	case document.Type != record.TSVector && query.Type != record.TSQuery:
		return b.binaryOf(operatorNames[e.Op], e.Op, e.Pos(), args)
	case query.Type != record.TSQuery && query.Type != record.Unknown:
		return nil, b.src.Unsupported(query.Pos, "call websearch_to_tsquery, plainto_tsquery, phraseto_tsquery or to_tsquery here", "a query of type %s is not supported", query.Type)
	case isCall(document, toVector):
		config, document = document.Args[0], document.Args[1]
	case document.Type == record.TSVector:
		return b.Typer().Operator("ts_match_vq", e.Op, e.Pos(), []*tree.Node{document, query})
	case document.Type != record.Text && document.Type != record.Unknown:
		return nil, b.notSearchable(document)
	case isCall(query, querySyntaxes...):
		config = query.Args[0]
	default:
		return nil, b.src.Unsupported(document.Pos, "write to_tsvector('english', text) or to_tsvector('simple', text)", "the text search configuration of this text is unknown")
	}
	if isSimple(config) && isCall(query, querySyntaxes...) && isSimple(query.Args[0]) {
		return b.Typer().Operator(plan.TextSearch, e.Op, e.Pos(), []*tree.Node{document, query.Args[1], tree.Text(query.Func, e.Pos())})
	}
	return b.Typer().Operator(plan.TextMatch, e.Op, e.Pos(), []*tree.Node{document, query, config})
}

func isSimple(config *tree.Node) bool {
	if !isValue(config) {
		return false
	}
	c, _ := textsearch.ParseConfig(config.Value.Bytes)
	return c == textsearch.Simple
}
