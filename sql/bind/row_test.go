package bind_test

import (
	"testing"

	"github.com/millrace/millrace/plan"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/sqltest"
	"github.com/millrace/millrace/sql/syntax"
)

// The type rules and the built-in functions, as the binder applies them.
func TestExpressionTypes(t *testing.T) {
	columns := sqltest.Parse[*syntax.CreateTable](t, "CREATE TABLE t (s SMALLINT, i INT, d FLOAT, v VARCHAR(5), at TIMESTAMPTZ, r STRUCT<a INT>)").Schema()
	for text, want := range map[string]string{ // a type or a SQLSTATE
		"s + i":                       "integer",
		"coalesce(s, NULL)":           "smallint",
		"coalesce(v, v)":              "character varying(5)",
		"round(d, 2)":                 "double precision",
		"(r).a":                       "integer",
		"num_nulls(s, v, r)":          "integer",
		"to_jsonb(r)":                 "jsonb",
		"age(at)":                     "interval",
		"at > 'yesterday'":            "boolean",
		"time_bucket('1 month', at)":  "timestamptz",
		"coalesce(i, at)":             syntax.StateMismatch,
		"(r).b":                       syntax.StateNoColumn,
		"40000::smallint":             syntax.StateOutOfRange,
		"date_trunc('fortnight', at)": syntax.StateParameter,
		"sum(i)":                      syntax.StateGrouping,
		"$1":                          syntax.StateNoParameter,
	} {
		q := sqltest.Parse[*syntax.Select](t, "SELECT "+text)
		row := bind.NewRow(q.Src, sqltest.Catalog{}, nil, "RETURNING")
		row.Add("t", columns)
		outs, err := row.Binder().Returning(q.Items)
		got := sqltest.State(err)
		if err == nil {
			got = row.Project(outs).Output[0].TypeName()
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

// A generated column of 0.4.0 must give new rows the values that its stored rows have.
func TestOldGeneratedColumnsKeepPadding(t *testing.T) {
	columns := sqltest.Parse[*syntax.CreateTable](t, "CREATE TABLE t (c CHAR(4), v VARCHAR(4), vs VARCHAR(4)[], old BOOLEAN, new BOOLEAN)").Schema()
	for _, text := range []string{"c = v", "c = ANY(vs)"} {
		table := &sql.Object{Columns: columns, UncorrectedColumns: []uint32{4}, Stream: &millracev1.Stream{Columns: []*millracev1.Column{3: {Generated: text}, 4: {Generated: text}}}}
		row := bind.NewStoredRow(table.ExpressionSource(text), "a generated column")
		row.Add("t", columns)
		for i, want := range []bool{false, true} {
			n, err := row.GeneratedAt(table, 3+i)
			if err != nil {
				t.Fatal(err)
			}
			if trims := n.Args[1].Kind == plan.ExprCall; trims != want {
				t.Errorf("%s in column %s removes trailing spaces: %t", text, columns[3+i].Name, trims)
			}
		}
	}
}
