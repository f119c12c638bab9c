package sql_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/explain"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

func paramCatalog(t *testing.T) memory {
	t.Helper()
	m := memory{}
	if _, err := m.run(`CREATE STREAM s (k TEXT, n BIGINT, p DOUBLE PRECISION, at TIMESTAMPTZ, j JSONB, i INTEGER, r REAL);
		CREATE FUNCTION label(a INT, b TEXT) RETURNS TEXT LANGUAGE SQL AS 'SELECT a || b || a';
		CREATE FUNCTION how_many(x TEXT) RETURNS BIGINT LANGUAGE SQL AS 'SELECT count(*) FROM s WHERE k = x';
		CREATE FUNCTION of_key(x TEXT) RETURNS TABLE (n BIGINT) LANGUAGE SQL AS 'SELECT n FROM s WHERE k = x'`); err != nil {
		t.Fatal(err)
	}
	return m
}

func TestPrepare(t *testing.T) {
	m := paramCatalog(t)
	for _, c := range []struct{ text, params, output string }{
		{"SELECT n FROM s WHERE k = $1 AND n > $2", "text, bigint", "n bigint"},
		{"SELECT $1", "text", `"?column?" text`},
		{"SELECT $1::bigint + 1 AS x, coalesce($2, 1.5) AS y", "bigint, numeric", "x bigint, y numeric"},
		{"SELECT k FROM s WHERE at BETWEEN $2 AND $1 LIMIT $3 OFFSET $4", "timestamptz, timestamptz, bigint, bigint", "k text"},
		{"SELECT count(*) FROM s WHERE n IN ($1, $2) OR p = $1", "bigint, bigint", "count bigint"},
		{"SELECT $1 || k FROM s", "text", `"?column?" text`},
		{"INSERT INTO s (k, p) VALUES ($1, $2), ('x', $3)", "text, double precision, double precision", ""},
		{"INSERT INTO s (n, at) SELECT $1, $2 WHERE NOT EXISTS (SELECT 1 FROM s WHERE n = $1)", "bigint, timestamptz", ""},
		{"SELECT n FROM s UNION SELECT $1", "bigint", "n bigint"},
		{"EXPLAIN SELECT n FROM s WHERE k LIKE $1", "text", ""},
		{"SELECT n FROM s WHERE i = $1 AND r > $2 AND n = $3 AND i = ANY ($4)", "integer, real, bigint, integer[]", "n bigint"},
		{"INSERT INTO s (i, r, n) VALUES ($1, $2, $3)", "integer, real, bigint", ""},
		{"SELECT string_agg(k, $1), percentile_cont($2) WITHIN GROUP (ORDER BY n), approx_percentile(n, $3) FROM s", "text, double precision, double precision",
			"string_agg text, percentile_cont double precision, approx_percentile double precision"},
		{"SELECT sum(n) OVER (ORDER BY n ROWS $1 PRECEDING), max(n) OVER (ORDER BY at RANGE BETWEEN $2 PRECEDING AND $3 FOLLOWING) FROM s", "bigint, interval, interval",
			"sum numeric, max bigint"},
		{"SELECT window_start FROM HOP(s, at, $1, $2, $3)", "interval, interval, interval", "window_start timestamptz"},
		{"SELECT label($1, b => $2), how_many($3)", "integer, text, text", "label text, how_many bigint"},
		{"SELECT n FROM of_key($1) WHERE n > $2", "text, bigint", "n bigint"},
		{"SHOW STREAMS", "", ""},
	} {
		stmts, err := parser.Parse(c.text)
		if err != nil {
			t.Fatalf("%s: %v", c.text, err)
		}
		d, err := compile.Prepare(stmts[0], nil, m)
		if err != nil {
			t.Errorf("%s: %v", c.text, err)
			continue
		}
		var types []string
		for _, p := range d.Params {
			types = append(types, p.TypeName())
		}
		if got := strings.Join(types, ", "); got != c.params || explain.Fields(d.Output) != c.output {
			t.Errorf("%s: parameters %q, output %q", c.text, got, explain.Fields(d.Output))
		}
	}
}

// TestPrepareWidths holds that what is computed with a parameter is as wide as PostgreSQL says: drivers make another type of BIGINT.
func TestPrepareWidths(t *testing.T) {
	m := paramCatalog(t)
	for text, want := range map[string]string{
		"SELECT i + $1 FROM s": "integer",
		"SELECT $1 % i FROM s": "integer",
		"SELECT n + $1 FROM s": "bigint",
	} {
		stmts, err := parser.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		d, err := compile.Prepare(stmts[0], nil, m)
		if err != nil {
			t.Fatal(err)
		}
		if got := d.Output[0].TypeName(); got != want {
			t.Errorf("%s: %s, want %s", text, got, want)
		}
	}
}

func TestPrepareErrors(t *testing.T) {
	m := paramCatalog(t)
	for text, state := range map[string]string{
		"SELECT $2":                         syntax.StateIndeterminate,
		"SELECT $0":                         syntax.StateNoParameter,
		"SELECT nope FROM s WHERE k = $1":   syntax.StateNoColumn,
		"SELECT $99999":                     syntax.StateNoParameter,
		"SELECT n FROM s WHERE k = $1 + $2": syntax.StateAmbiguousFunc,
	} {
		stmts, err := parser.Parse(text)
		if err == nil {
			_, err = compile.Prepare(stmts[0], nil, m)
		}
		if got := stateOf(err); got != state {
			t.Errorf("%s: %s, want %s (%v)", text, got, state, err)
		}
	}
}

// TestBind holds that a statement with values is the one with the values written out.
func TestBind(t *testing.T) {
	m := paramCatalog(t)
	text := func(s string) record.Value { return record.Value{Type: record.Unknown, Bytes: []byte(s)} }
	for _, c := range []struct {
		text, literal string
		values        []record.Value
	}{
		{"SELECT n FROM s WHERE k = $1 AND n > $2 AND at < $3 LIMIT $4", "SELECT n FROM s WHERE k = 'a''b' AND n > 5 AND at < '2020-01-01' LIMIT 3",
			[]record.Value{text("a'b"), {Type: record.BigInt, Int: 5}, text("2020-01-01"), text("3")}},
		{"SELECT n FROM s WHERE k = $1", "SELECT n FROM s WHERE k = NULL", []record.Value{{Type: record.Unknown, Null: true}}},
	} {
		bound, err := parser.Parse(c.text)
		if err != nil {
			t.Fatal(err)
		}
		plain, err := parser.Parse(c.literal)
		if err != nil {
			t.Fatal(err)
		}
		got, err := compile.PlanSelect(compile.WithValues(bound[0], c.values).(*syntax.Select), m)
		if err != nil {
			t.Fatalf("%s: %v", c.text, err)
		}
		want, err := compile.PlanSelect(plain[0].(*syntax.Select), m)
		if err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(explain.Plan(got), explain.Plan(want)) {
			t.Errorf("%s:\n%v\nwant\n%v", c.text, explain.Plan(got), explain.Plan(want))
		}
		if _, err := compile.PlanSelect(bound[0].(*syntax.Select), m); stateOf(err) != syntax.StateNoParameter {
			t.Errorf("%s without values: %v", c.text, err)
		}
	}
	stmts, err := parser.Parse("SELECT n FROM s WHERE n = $1")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := compile.PlanSelect(compile.WithValues(stmts[0], []record.Value{text("five")}).(*syntax.Select), m); stateOf(err) != "22P02" {
		t.Error(fmt.Sprint(err))
	}
}
