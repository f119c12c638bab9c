package dml

import (
	"bytes"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// defaultOf is what column i of a row that is inserted is without a value: its DEFAULT, or NULL. That also stands for RandomUUID.
func defaultOf(obj *sql.Object, i, pos int) (*tree.Node, error) {
	if isRandom(obj, i) {
		return tree.Null(obj.Columns[i].Type, pos), nil
	}
	return valueOfDefault(obj, i, pos)
}

// isRandom tells whether NULL stands for a random UUID in column i of a table until the node that inserts the row makes one.
func isRandom(obj *sql.Object, i int) bool {
	return obj.Kind == syntax.ObjectTable && obj.Stream.Columns[i].Default == syntax.RandomUUID && obj.Stream.Columns[i].NotNull
}

// valueOfDefault is the value of column i's DEFAULT, or NULL.
func valueOfDefault(obj *sql.Object, i, pos int) (*tree.Node, error) {
	t := obj.Columns[i].Type
	if obj.Stream == nil || obj.Stream.Columns[i].Default == "" {
		return tree.Null(t, pos), nil
	}
	text := obj.Stream.Columns[i].Default
	n, err := bind.Default(obj.ExpressionSource(text), syntax.Span{To: len(text)}, syntax.ColumnDef{Name: obj.Columns[i].Name, Type: t, Limit: obj.Columns[i].Declared})
	if err != nil {
		return nil, err
	}
	n.Walk(func(n *tree.Node) bool { // which it names as it is stored, whatever the session's search_path
		if n.Kind == plan.ExprSystem && !bind.IsSessionFunction(n.Func) && len(n.Args) > 0 && n.Args[0].Kind == plan.ExprConst && !bytes.Contains(n.Args[0].Value.Bytes, []byte(".")) {
			n.Args[0].Value.Bytes = append([]byte(syntax.PublicSchema+"."), n.Args[0].Value.Bytes...)
		}
		return true
	})
	return n, nil
}

// needsSession tells whether only the node that was asked can compute an expression.
func needsSession(n *tree.Node) bool {
	return tree.Contains(n, func(n *tree.Node) bool { return n.Kind == plan.ExprSystem })
}

// PlanVolatileDefaults plans a number of rows with the volatile defaults among the given columns, and returns the indexes of those columns. The plan is
// nil if there are none.
func PlanVolatileDefaults(obj *sql.Object, among []int, rows int) (*plan.Plan, []int, error) {
	var at []int
	var row []plan.Expr
	var cols record.Schema
	for _, i := range among {
		n, err := defaultOf(obj, i, 0)
		if err != nil {
			return nil, nil, err
		}
		if bind.IsVolatile(n) {
			at, row, cols = append(at, i), append(row, n.Expr(nil)), append(cols, obj.Columns[i])
		}
	}
	if len(at) == 0 {
		return nil, nil, nil
	}
	return valuesPlan(cols, slices.Repeat([][]plan.Expr{row}, rows), nil), at, nil
}

// PlanDefaults plans one row with the defaults of all columns, in a locale. A volatile default is NULL; see PlanVolatileDefaults.
func PlanDefaults(obj *sql.Object, l *record.Locale) (*plan.Plan, error) {
	row := make([]plan.Expr, len(obj.Columns))
	for i := range row {
		n, err := defaultOf(obj, i, 0)
		if err != nil {
			return nil, err
		}
		if bind.IsVolatile(n) {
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
