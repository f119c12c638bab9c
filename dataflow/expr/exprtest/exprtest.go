package exprtest

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Column returns an expression that reads column i of s.
func Column(s record.Schema, i int) plan.Expr {
	return plan.Expr{Kind: plan.ExprCol, Type: s[i].Type, Col: i}
}

// Show formats a value, with "NULL" for NULL.
func Show(v record.Value) string {
	if v.Null {
		return "NULL"
	}
	return string(record.AppendTextValue(nil, v))
}

// Integer returns a BIGINT constant.
func Integer(v int64) plan.Expr {
	return plan.Expr{Kind: plan.ExprConst, Type: record.BigInt, Const: &record.Value{Type: record.BigInt, Int: v}}
}

// Comparisons lists the function names of the comparison operators.
var Comparisons = []string{"eq", "ne", "lt", "le", "gt", "ge"}

// Text returns a TEXT value.
func Text(s string) record.Value { return record.Value{Type: record.Text, Bytes: []byte(s)} }
