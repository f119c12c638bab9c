package dml_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/millrace/millrace/sql/dml"
	"github.com/millrace/millrace/sql/sqltest"
	"github.com/millrace/millrace/sql/syntax"
)

// The executor relies on the layout of a change's rows.
func TestChangeLayout(t *testing.T) {
	c := sqltest.Catalog{}
	c.Create(t, "CREATE TABLE t (id BIGINT PRIMARY KEY, v TEXT)")
	for text, want := range map[string]string{ // the columns of the plan and of RETURNING, or a SQLSTATE
		"INSERT INTO t (id) SELECT '1' RETURNING v, xmax": "[id v] [v xmax]",
		"INSERT INTO t VALUES (1) RETURNING *":            "[id v] [id v]",
		"UPDATE t SET v = 'a'":                            "[id v id v] []",
		"UPDATE t SET v = 'a' RETURNING v AS w":           "[id v id v w] [w]",
		"DELETE FROM t RETURNING id":                      "[id v id] [id]",
		"TRUNCATE t":                                      "[id v] []",
		"DELETE FROM t RETURNING count(*)":                syntax.StateGrouping,
		"UPDATE t SET id = now()":                         syntax.StateMismatch,
	} {
		ch, err := dml.PlanChange(sqltest.Parse[syntax.Statement](t, text), c)
		got := sqltest.State(err)
		if err == nil {
			got = fmt.Sprint(syntax.NamesOf(ch.Plan.Output), syntax.NamesOf(ch.Returned))
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func TestComputedColumns(t *testing.T) {
	c := sqltest.Catalog{}
	c.Create(t, "CREATE TABLE t (id BIGINT PRIMARY KEY DEFAULT 1, r FLOAT DEFAULT random(), twice BIGINT GENERATED ALWAYS AS (id * 2) STORED)")
	p, at, err := dml.PlanVolatileDefaults(c["t"], []int{0, 1}, 3)
	if err != nil || !slices.Equal(at, []int{1}) || len(p.Stages[0].Ops[0].Values.Rows) != 3 {
		t.Errorf("volatile defaults: columns %v, plan %+v, %v", at, p, err)
	}
	g, err := dml.PlanGenerated(c["t"])
	if err != nil || !slices.Equal(g.At, []int{2}) || !slices.Equal(syntax.NamesOf(g.Output), []string{"ordinal", "twice"}) {
		t.Errorf("generated columns: %+v, %v", g, err)
	}
}
