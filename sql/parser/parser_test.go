package parser_test

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// A temporary function is visible to the later statements of its own text only.
func TestInsertFunctionIsLocalToItsText(t *testing.T) {
	const create = `CREATE FUNCTION pg_temp.f(OUT r t, OUT e text) RETURNS RECORD AS $$ BEGIN INSERT INTO t VALUES (1) RETURNING * INTO r;
		EXCEPTION WHEN unique_violation THEN GET STACKED DIAGNOSTICS e = PG_EXCEPTION_DETAIL; END $$ LANGUAGE plpgsql;`
	const call = "SELECT e FROM pg_temp.f()"
	var p parser.Parser
	for _, text := range []string{create + call, call} {
		list, err := p.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		if _, inserts := list[len(list)-1].(*syntax.InsertCall); inserts != (text != call) {
			t.Errorf("%s: got %T", text, list[len(list)-1])
		}
	}
}

func TestReplaceRelations(t *testing.T) {
	renamed := map[string]syntax.QualifiedName{"t": {Schema: "app", Name: "u"}}
	for text, want := range map[string]string{
		"SELECT a FROM t":                            "SELECT a FROM app.u",
		"SELECT t.a FROM t":                          "SELECT t.a FROM app.u AS t",
		"SELECT t FROM t x":                          "SELECT t FROM app.u x",
		"SELECT * FROM dead_letters('t')":            "SELECT * FROM dead_letters('app.u')",
		"WITH t AS (SELECT 1) SELECT * FROM t":       "WITH t AS (SELECT 1) SELECT * FROM t",
		"WITH c AS CHANGELOG FROM t SELECT t FROM c": "WITH c AS CHANGELOG FROM app.u SELECT t FROM c",
	} {
		got, err := parser.ReplaceRelations(text, renamed)
		if err != nil || got != want {
			t.Errorf("%s: got %s, %v; want %s", text, got, err, want)
		}
		if read, err := parser.RelationsRead(got); err != nil || slices.Contains(read, "app.u") != (got != text) {
			t.Errorf("%s reads %v, %v", got, read, err)
		}
	}
}
