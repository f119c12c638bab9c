package jsonfn_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/dataflow/expr/exprtest"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// evaluatePath runs jsonb_path_query_array.
func evaluatePath(doc, path string) (record.Value, error) {
	e := plan.Expr{Kind: plan.ExprCall, Func: "jsonb_path_query_array", Type: record.JSONB}
	for _, v := range []record.Value{{Type: record.JSONB, Bytes: []byte(doc)}, exprtest.Text(path)} {
		e.Args = append(e.Args, plan.Expr{Kind: plan.ExprConst, Type: v.Type, Const: &v})
	}
	return expr.Evaluate(&e)
}

// Whatever a path asks of a document, it ends: with an error where that is too much.
func TestPathWorkIsBounded(t *testing.T) {
	many := "[" + strings.Repeat("1, ", 100_000) + "2]"
	deep := strings.Repeat(`{"a": `, 2000) + "1" + strings.Repeat("}", 2000)
	for _, c := range []struct{ name, doc, path string }{
		{"pairs", many, "$[*] ? (@ > $[*])"},
		{"levels of levels", deep, "$.**.**.**.**"},
		{"copies", deep, "strict $.**.**"},
		{"subscripts", many, "$[*] ? ($[last] == 1)"},
		{"digits", "[" + strings.Repeat("9", 900) + "]", strings.Repeat("(", 500) + "$[0]" + strings.Repeat(" * 1.5)", 500)},
		{"regular expressions", `["` + strings.Repeat("a", 1<<20) + `"]`, `$[0] ? (@ like_regex "b") ` + strings.Repeat(`? (@ like_regex "(a|b)*c") `, 400)},
	} {
		_, err := evaluatePath(c.doc, c.path)
		var e *fault.Error
		if !errors.As(err, &e) && err != nil || c.name == "pairs" && (e == nil || e.GetSQLState() != "54001") {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// FuzzPath runs any path over any document twice: it ends the same way, without a panic.
func FuzzPath(f *testing.F) {
	doc := `{"a": [1, -2.50, "x", null, {"b": {"c": [true, []]}}], "t": "2024-02-29T12:34:56+01:00"}`
	for _, path := range []string{
		"$.**", "strict $.a[*].b", "$.a[1 to last] ? (@ > -3)", "$.*.keyvalue().value.keyvalue()", "$.t.datetime().type()", "-$.a[0 to 1] * 1e30",
		`$.a[*] ? (!(@ == "x") && (@ > 1) is unknown)`, `$.t ? (@ starts with "20").datetime("YYYY-MM-DD\"T\"HH24:MI:SSTZH:TZM")`, "$.a.size() % 2",
	} {
		f.Add(doc, path)
	}
	f.Fuzz(func(t *testing.T, doc, path string) {
		v, err := record.ParseText(record.JSONB, doc)
		if err != nil {
			return
		}
		one, err1 := evaluatePath(string(v.Bytes), path)
		two, err2 := evaluatePath(string(v.Bytes), path)
		if string(one.Bytes) != string(two.Bytes) || (err1 == nil) != (err2 == nil) {
			t.Errorf("%s and %s, %v and %v", one.Bytes, two.Bytes, err1, err2)
		}
		if err1 != nil {
			return
		}
		if again, err := record.ParseText(record.JSONB, string(one.Bytes)); err != nil || string(again.Bytes) != string(one.Bytes) {
			t.Errorf("%s isn't canonical: %v", one.Bytes, err)
		}
	})
}
