package sql

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// defaultOf is what column i of a row that is inserted is without a value: its DEFAULT, or NULL. That also stands for RandomUUID.
func defaultOf(obj *Object, i, pos int) (*tree.Node, error) {
	if isRandom(obj, i) {
		return tree.Null(obj.Columns[i].Type, pos), nil
	}
	return valueOfDefault(obj, i, pos)
}

// isRandom tells whether NULL stands for a random UUID in column i of a table until the node that inserts the row makes one.
func isRandom(obj *Object, i int) bool {
	return obj.Kind == syntax.ObjectTable && obj.Stream.Columns[i].Default == syntax.RandomUUID && obj.Stream.Columns[i].NotNull
}

// valueOfDefault is the value of column i's DEFAULT, or NULL.
func valueOfDefault(obj *Object, i, pos int) (*tree.Node, error) {
	t := obj.Columns[i].Type
	if obj.Stream == nil || obj.Stream.Columns[i].Default == "" {
		return tree.Null(t, pos), nil
	}
	text := obj.Stream.Columns[i].Default
	n, err := bindDefault(obj.expression(text), syntax.Span{To: len(text)}, syntax.ColumnDef{Name: obj.Columns[i].Name, Type: t, Limit: obj.Columns[i].Declared})
	if err != nil {
		return nil, err
	}
	n.Walk(func(n *tree.Node) bool { // which it names as it is stored, whatever the session's search_path
		if n.Kind == plan.ExprSystem && len(n.Args) > 0 && n.Args[0].Kind == plan.ExprConst && !bytes.Contains(n.Args[0].Value.Bytes, []byte(".")) {
			n.Args[0].Value.Bytes = append([]byte(syntax.PublicSchema+"."), n.Args[0].Value.Bytes...)
		}
		return true
	})
	return n, nil
}

// bindDefault checks the expression of DEFAULT of a column.
func bindDefault(src *syntax.Source, s syntax.Span, col syntax.ColumnDef) (*tree.Node, error) {
	e, err := convert.Expression(src, s, "a DEFAULT expression")
	if err != nil {
		return nil, err
	}
	if cast, ok := e.(*syntax.CastTo); ok && toOwnEnum(cast, col.Limit) {
		e = cast.Arg // to the type that it is given anyway
	}
	b := &binder{src: src, scope: newScope(nil), noAggs: "DEFAULT", noOver: "DEFAULT", once: true}
	n, err := b.bind(e)
	var f *fault.Error
	if errors.As(err, &f) && (f.GetSQLState() == syntax.StateNoColumn || f.GetSQLState() == syntax.StateNoRelation) {
		return nil, src.Unsupported(s.From, "", "column references in a DEFAULT expression are not supported")
	}
	if err != nil {
		return nil, err
	}
	if col.Limit.Enum != nil && !col.Type.IsArray() {
		if err := b.enumLiteral(n, col.Limit.Enum); err != nil {
			return nil, err
		}
	}
	if !assignable(n.Type, col.Type) {
		return nil, src.Fail(n.Pos, syntax.StateMismatch, "add a cast", "column %q is of type %s but default expression is of type %s", col.Name, col.Type, n.Type)
	}
	return b.assign(n, col.Type, col.Limit)
}

// keptDefault is the text of a column's DEFAULT as it is kept. A literal of an enum is kept without the type's name, which may change.
func keptDefault(src *syntax.Source, s syntax.Span, col syntax.ColumnDef) string {
	if e, err := convert.Expression(src, s, "a DEFAULT expression"); err == nil && col.Limit.Enum != nil {
		if cast, ok := e.(*syntax.CastTo); ok && (cast.Of != nil || toOwnEnum(cast, col.Limit)) {
			if l, ok := cast.Arg.(*syntax.Constant); ok && l.Kind == syntax.LitString {
				return syntax.LiteralText(l.Text)
			}
		}
	}
	return convert.StoredExpression(src, s)
}

// toOwnEnum tells whether a cast is to the enum that a column is of, which takes the value anyway.
func toOwnEnum(cast *syntax.CastTo, limit record.Declared) bool {
	to := cmp.Or(cast.Of, cast.Shadow)
	return to != nil && limit.Enum != nil && strings.HasSuffix("."+limit.Enum.Name, "."+to.Name)
}

// differs tells whether an expression has to be computed for each row, as it calls nextval(), random() or their kin.
func differs(n *tree.Node) bool {
	return has(n, func(n *tree.Node) bool {
		_, volatile := plan.Volatile(n.Func)
		return n.Kind == plan.ExprSystem || volatile && n.Kind == plan.ExprCall
	})
}

// asksNode tells whether only the node that was asked can compute an expression.
func asksNode(n *tree.Node) bool {
	return has(n, func(n *tree.Node) bool { return n.Kind == plan.ExprSystem })
}

func has(n *tree.Node, what func(*tree.Node) bool) bool {
	found := false
	n.Walk(func(n *tree.Node) bool {
		found = found || what(n)
		return !found
	})
	return found
}

// PlanNumbers plans a number of rows of what those columns of a stream or table are without a value whose DEFAULT differs from row to row. It returns
// their places; none: there is no plan.
func PlanNumbers(obj *Object, among []int, rows int) (*plan.Plan, []int, error) {
	var at []int
	var row []plan.Expr
	var cols record.Schema
	for _, i := range among {
		n, err := defaultOf(obj, i, 0)
		if err != nil {
			return nil, nil, err
		}
		if differs(n) {
			at, row, cols = append(at, i), append(row, n.Expr(nil)), append(cols, obj.Columns[i])
		}
	}
	if len(at) == 0 {
		return nil, nil, nil
	}
	return valuesPlan(cols, slices.Repeat([][]plan.Expr{row}, rows), nil), at, nil
}

// PlanDefaults plans the one row of what the columns of a stream or table are without a value, for who tells times in a locale. It has NULL for those
// of PlanNumbers.
func PlanDefaults(obj *Object, l *record.Locale) (*plan.Plan, error) {
	row := make([]plan.Expr, len(obj.Columns))
	for i := range row {
		n, err := defaultOf(obj, i, 0)
		if err != nil {
			return nil, err
		}
		if differs(n) {
			n = tree.Null(obj.Columns[i].Type, 0)
		}
		row[i] = n.Expr(nil)
	}
	return valuesPlan(obj.Columns, [][]plan.Expr{row}, l), nil
}

// valuesPlan plans constant rows, computed in a locale.
func valuesPlan(cols record.Schema, rows [][]plan.Expr, l *record.Locale) *plan.Plan {
	op := plan.Op{Kind: plan.OpValues, Schema: cols, Values: &plan.Values{Rows: rows}}
	stages := []plan.Stage{{Ops: []plan.Op{op}}}
	plan.Localize(stages, l)
	return &plan.Plan{Version: plan.AdHocVersion, Stages: stages, Output: cols}
}
