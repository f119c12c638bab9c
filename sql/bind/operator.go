package bind

import (
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/builtin"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// operatorNames are the functions that operators mean.
var operatorNames = map[string]string{
	"+": "add", "-": "sub", "*": "mul", "/": "div", "%": "mod", "^": "power",
	"=": "eq", "<>": "ne", "!=": "ne", "<": "lt", "<=": "le", ">": "gt", ">=": "ge",
	"||": "concat_op", "&": "bit_and", "|": "bit_or", "#": "bit_xor", "<<": "shift_left", ">>": "shift_right", "<<=": "within", ">>=": "encloses",
	"->": "json_get", "->>": "json_get_text", "@>": "json_contains", "?": "json_exists",
	"~~": "like", "~~*": "ilike", "~": "regexp_match_op", "~*": "regexp_imatch_op",
	"^@": "starts_with", "~<~": "lt", "~<=~": "le", "~>~": "gt", "~>=~": "ge",
	"&&": "array_overlaps", "#>": "json_get_path", "#-": "json_delete_path", "#>>": "json_get_path_text", "?|": "json_exists_any", "?&": "json_exists_all",
	"@?": "json_path_exists", "@@": "json_path_match",
}

var prefixNames = map[string]string{"-": "neg", "~": "bit_not", "@": "abs", "|/": "sqrt", "||/": "cbrt", "!!": "tsquery_not"}

// otherOperators are operators of other systems, and what they are here.
var otherOperators = map[string]string{"==": "="}

// functionsOfOperators are PostgreSQL's functions behind operators, which people call where a driver takes the question mark for a parameter.
var functionsOfOperators = map[string]string{
	"jsonb_exists": "?", "jsonb_exists_any": "?|", "jsonb_exists_all": "?&", "jsonb_contains": "@>", "jsonb_contained": "<@",
}

// bareJSON gives a bare literal the type JSONB.
func bareJSON(e syntax.Expr) syntax.Expr {
	if c, ok := e.(*syntax.Constant); ok && c.Kind == syntax.LitString {
		return &syntax.CastTo{At: c.At, Arg: c, Type: record.JSONB, Name: "jsonb"}
	}
	return e
}

func (b *Binder) operator(e *syntax.Operator) (*tree.Node, error) {
	if e.Left == nil {
		return b.prefix(e)
	}
	switch e.Op {
	case "<@":
		return b.binary("json_contains", "@>", e.Pos(), e.Right, e.Left)
	case "@@":
		return b.matchOperator(e)
	case "<->", "<=>", "<#>":
		return b.distance(e)
	case "!~~", "!~~*", "!~", "!~*":
		n, err := b.binary(operatorNames[e.Op[1:]], e.Op, e.Pos(), e.Left, e.Right)
		if err != nil {
			return nil, err
		}
		return tree.Not(n), nil
	}
	name, ok := operatorNames[e.Op]
	if !ok {
		hint := ""
		if instead := otherOperators[e.Op]; instead != "" {
			hint = "use " + instead
		}
		return nil, b.src.Unsupported(e.Pos(), hint, "operator %s is not supported", e.Op)
	}
	return b.binary(name, e.Op, e.Pos(), e.Left, e.Right)
}

func (b *Binder) prefix(e *syntax.Operator) (*tree.Node, error) {
	arg, err := b.Bind(e.Right)
	if err != nil {
		return nil, err
	}
	if e.Op == "+" {
		if !tree.IsNumber(arg.Type) && arg.Type != record.IntervalT {
			return nil, b.Typer().UnknownOperator(e.Op, e.Pos(), []*tree.Node{arg})
		}
		return arg, nil
	}
	name, ok := prefixNames[e.Op]
	if !ok {
		return nil, b.src.Unsupported(e.Pos(), "", "operator %s is not supported", e.Op)
	}
	if (e.Op == "|/" || e.Op == "||/") && tree.IsNumber(arg.Type) {
		if arg, err = b.Typer().Coerce(arg, record.Double); err != nil {
			return nil, err
		}
	}
	return b.Typer().Operator(name, e.Op, e.Pos(), []*tree.Node{arg})
}

func (b *Binder) binary(name, op string, pos int, left, right syntax.Expr) (*tree.Node, error) {
	args, err := b.bindAll([]syntax.Expr{left, right})
	if err != nil {
		return nil, err
	}
	return b.binaryOf(name, op, pos, args)
}

// binaryOf is binary for operands that are bound already.
func (b *Binder) binaryOf(name, op string, pos int, args []*tree.Node) (_ *tree.Node, err error) {
	if search := searchOperator(op, args); search != "" {
		return b.Typer().Operator(search, op, pos, args)
	}
	if name, args, err = builtin.ArrayOperands(b.Typer(), name, args); err != nil {
		return nil, err
	}
	if op == "@@" && (args[0].Type == record.Text || args[0].Type == record.Unknown) {
		return nil, b.src.Unsupported(pos, "write to_tsvector('simple', x) @@ websearch_to_tsquery('simple', 'words')", "operator @@ between these texts is not supported")
	}
	if name == "concat_op" && !args[0].Type.IsArray() && !args[1].Type.IsArray() {
		if args, err = builtin.ConcatOperands(b.Typer(), args); err != nil {
			return nil, err
		}
	}
	return b.Typer().Operator(name, op, pos, args)
}
