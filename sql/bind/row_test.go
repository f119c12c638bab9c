package bind_test

import (
	"testing"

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
