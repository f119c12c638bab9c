package explain

import (
	"strconv"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// infix are the functions that are written between their arguments.
var infix = map[string]string{
	"add": "+", "sub": "-", "mul": "*", "div": "/", "mod": "%", "eq": "=", "ne": "<>", "lt": "<", "le": "<=", "gt": ">", "ge": ">=",
	"concat_op": "||", "bit_and": "&", "bit_or": "|", "bit_xor": "#", "shift_left": "<<", "shift_right": ">>", "within": "<<=", "encloses": ">>=", "json_get": "->", "json_get_text": "->>",
	"json_contains": "@>", "json_exists": "?", "like": "LIKE", "ilike": "ILIKE", "distinct": "IS DISTINCT FROM",
	"ts_match_vq": "@@", "tsvector_concat": "||", "tsquery_and": "&&", "tsquery_or": "||", "tsquery_not": "!!",
}

// Expr writes e over columns with these names.
func Expr(e plan.Expr, in record.Schema) string { return string(appendExpr(nil, &e, in, false)) }

// appendExpr writes e; nested puts parentheses around what needs them inside another expression.
func appendExpr(dst []byte, e *plan.Expr, in record.Schema, nested bool) []byte {
	op := ""
	switch e.Kind {
	case plan.ExprCol:
		return append(dst, syntax.QuoteName(in[e.Col].Name)...)
	case plan.ExprConst:
		return append(dst, Const(e.Const)...)
	case plan.ExprTick:
		return append(dst, "current_tick()"...)
	case plan.ExprNow:
		return append(dst, "now()"...)
	case plan.ExprCoal:
		return appendList(append(dst, "coalesce"...), e.Args, in)
	case plan.ExprBind: // $1 * $1 [$1 = a + b]
		last := len(e.Args) - 1
		dst = appendExpr(dst, &e.Args[last], in, true)
		for i := range e.Args[:last] {
			dst = append(dst, map[bool]string{true: " [", false: ", "}[i == 0]...)
			dst = append(strconv.AppendInt(append(dst, '$'), int64(i+1), 10), " = "...)
			dst = appendExpr(dst, &e.Args[i], in, false)
		}
		return append(dst, ']')
	case plan.ExprArg:
		return strconv.AppendInt(append(dst, '$'), int64(e.Col+1), 10)
	case plan.ExprRow:
		return appendList(append(dst, "ROW"...), e.Args, in)
	case plan.ExprField:
		dst = append(appendExpr(append(dst, "field("...), &e.Args[0], in, false), ", "...)
		return append(strconv.AppendInt(dst, int64(e.Col+1), 10), ')')
	case plan.ExprCase:
		return appendCase(dst, e, in)
	case plan.ExprCast:
		dst = appendExpr(dst, &e.Args[0], in, true)
		return append(append(dst, "::"...), e.Type.String()...)
	case plan.ExprNot:
		op = "NOT"
	case plan.ExprAnd:
		op = "AND"
	case plan.ExprOr:
		op = "OR"
	case plan.ExprIsNil:
		op = "IS NULL"
	case plan.ExprJavaScript:
		return appendList(append(append(dst, "javascript:"...), e.Func...), e.Args[1:], in)
	case plan.ExprSystem:
		return appendList(append(dst, e.Func...), e.Args, in)
	case plan.ExprCall:
		if e.Func == "assign" && e.Args[1].Kind == plan.ExprConst {
			dst = appendExpr(dst, &e.Args[0], in, true)
			return append(append(dst, "::"...), e.Args[1].Const.Bytes...)
		}
		if e.Func == plan.TextMatch || e.Func == plan.TextSearch && e.Args[2].Kind == plan.ExprConst {
			return appendTextSearch(dst, e, in, nested)
		}
		if op = infix[e.Func]; op == "" && e.Func == "neg" {
			op = "-"
		} else if op == "" {
			return appendList(append(dst, e.Func...), e.Args, in)
		}
	}
	if nested {
		dst = append(dst, '(')
	}
	if len(e.Args) == 1 && e.Kind != plan.ExprIsNil {
		dst = append(append(dst, op...), ' ')
	}
	for i := range e.Args {
		if i > 0 {
			dst = append(append(append(dst, ' '), op...), ' ')
		}
		dst = appendExpr(dst, &e.Args[i], in, true)
	}
	if e.Kind == plan.ExprIsNil {
		dst = append(dst, " IS NULL"...)
	}
	if nested {
		dst = append(dst, ')')
	}
	return dst
}

func appendList(dst []byte, args []plan.Expr, in record.Schema) []byte {
	dst = append(dst, '(')
	for i := range args {
		if i > 0 {
			dst = append(dst, ", "...)
		}
		dst = appendExpr(dst, &args[i], in, false)
	}
	return append(dst, ')')
}

// appendTextSearch writes a call of plan.TextSearch or plan.TextMatch in the syntax that it was bound from.
func appendTextSearch(dst []byte, e *plan.Expr, in record.Schema, nested bool) []byte {
	if nested {
		return append(appendTextSearch(append(dst, '('), e, in, false), ')')
	}
	if e.Func == plan.TextMatch {
		dst = appendList(append(dst, "to_tsvector"...), []plan.Expr{e.Args[2], e.Args[0]}, in)
		return appendExpr(append(dst, " @@ "...), &e.Args[1], in, true)
	}
	dst = appendList(append(dst, "to_tsvector"...), e.Args[:1], in)
	dst = append(append(dst, " @@ "...), e.Args[2].Const.Bytes...)
	return appendList(dst, e.Args[1:2], in)
}

func appendCase(dst []byte, e *plan.Expr, in record.Schema) []byte {
	dst = append(dst, "CASE"...)
	last := len(e.Args) - 1
	for i := 0; i < last; i += 2 {
		dst = append(appendExpr(append(dst, " WHEN "...), &e.Args[i], in, false), " THEN "...)
		dst = appendExpr(dst, &e.Args[i+1], in, false)
	}
	if els := &e.Args[last]; els.Kind != plan.ExprConst || !els.Const.Null {
		dst = appendExpr(append(dst, " ELSE "...), els, in, false)
	}
	return append(dst, " END"...)
}

// Const writes a constant so that its type can be seen.
func Const(v *record.Value) string {
	switch {
	case v.Null:
		return "NULL"
	case v.Type == record.Boolean:
		return map[bool]string{true: "true", false: "false"}[v.Int != 0]
	}
	text := string(record.AppendTextValue(nil, *v))
	switch v.Type {
	case record.BigInt:
		return text
	case record.Text:
		return "'" + strings.ReplaceAll(text, "'", "''") + "'"
	}
	return "'" + strings.ReplaceAll(text, "'", "''") + "'::" + v.Type.String()
}

func names(s record.Schema, cols []int) string {
	out := make([]string, len(cols))
	for i, c := range cols {
		out[i] = syntax.QuoteName(s[c].Name)
	}
	return strings.Join(out, ", ")
}

func fieldNames(s record.Schema) string {
	all := make([]int, len(s))
	for i := range all {
		all[i] = i
	}
	return names(s, all)
}

// Fields writes columns with their types, as in CREATE TABLE.
func Fields(s record.Schema) string {
	out := make([]string, len(s))
	for i, f := range s {
		typ := f.Type.String()
		if f.Type.Elem() == record.Row {
			typ = f.TypeName()
		}
		out[i] = syntax.QuoteName(f.Name) + " " + typ
	}
	return strings.Join(out, ", ")
}

func projectText(op *plan.Op, in record.Schema) string {
	if len(op.Project.Exprs) == 0 {
		return "no columns, rows are only counted"
	}
	out := make([]string, len(op.Project.Exprs))
	for i := range out {
		text, name := Expr(op.Project.Exprs[i], in), syntax.QuoteName(op.Schema[i].Name)
		if out[i] = text; text != name && op.Schema[i].Name != text {
			out[i] = text + " AS " + name
		}
	}
	return strings.Join(out, ", ")
}

// valuesText shows a single row.
func valuesText(op *plan.Op) string {
	if len(op.Values.Rows) != 1 || len(op.Values.Rows[0]) == 0 {
		return ""
	}
	return " " + string(appendList(nil, op.Values.Rows[0], nil))
}
