package parser_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/sqltest"
	"github.com/millrace/millrace/sql/syntax"
)

// TestStoredText holds what is kept of a text that was written with a search_path: it means the same without one.
func TestStoredText(t *testing.T) {
	names := &sqltest.Names{Path: []string{"app", "public"}, Relations: []string{"app.t", "u", "app.odd \"name", "pg_temp_1.tmp", "orders.v1", "app.long"}, TemporarySchema: "pg_temp_1"}
	p := parser.Parser{Database: "db", Names: names, Known: func(name string) bool { return slices.Contains(names.Relations, name) }}
	for text, want := range map[string]string{
		"CREATE VIEW v AS SELECT t.a FROM t, u":                                                      "CREATE VIEW app.v AS SELECT t.a FROM app.t, u",
		"CREATE VIEW public.v AS SELECT * FROM public.t JOIN other.t AS o ON true":                   "CREATE VIEW public.v AS SELECT * FROM public.t JOIN other.t AS o ON true",
		"CREATE VIEW v AS WITH t AS (SELECT * FROM t) SELECT * FROM t":                               "CREATE VIEW app.v AS WITH t AS (SELECT * FROM app.t) SELECT * FROM t",
		"CREATE VIEW v AS WITH RECURSIVE t AS (SELECT 1 AS a UNION SELECT a FROM t) SELECT * FROM t": "CREATE VIEW app.v AS WITH RECURSIVE t AS (SELECT 1 AS a UNION SELECT a FROM t) SELECT * FROM t",
		"CREATE VIEW v AS SELECT (SELECT max(a) FROM t) FROM db.app.t":                               "CREATE VIEW app.v AS SELECT (SELECT max(a) FROM app.t) FROM    app.t",
		"CREATE VIEW v AS SELECT * FROM \"odd \"\"name\"":                                            "CREATE VIEW app.v AS SELECT * FROM app.\"odd \"\"name\"",
		"CREATE VIEW v AS SELECT * FROM \"orders.v1\"":                                               "CREATE VIEW app.v AS SELECT * FROM \"orders.v1\"",
		"CREATE VIEW v AS SELECT * FROM TUMBLE(t, at, INTERVAL '1 minute')":                          "CREATE VIEW app.v AS SELECT * FROM TUMBLE(app.t, at, INTERVAL '1 minute')",
		"SELECT * FROM dead_letters('t')":                                                            "SELECT * FROM dead_letters('app.t')",
		"SELECT * FROM dead_letters('orders.v1')":                                                    "SELECT * FROM dead_letters('orders.v1')",
		"SELECT * FROM t AS OF TICK 5, app.t AS OF TICK 6 AS x":                                      "SELECT * FROM app.t AS OF TICK 5, app.t AS OF TICK 6 AS x",
		"INSERT INTO tmp SELECT * FROM pg_temp.tmp":                                                  "INSERT INTO pg_temp_1.tmp SELECT * FROM pg_temp_1.tmp",
		"CREATE TEMP TABLE n (a INT)":                                                                "CREATE TEMP TABLE pg_temp_1.n (a INT)",
		"CREATE INDEX ON t (a)":                                                                      "CREATE INDEX ON app.t (a)",
		"COMMENT ON COLUMN t.a IS 'x'":                                                               "COMMENT ON COLUMN app.t.a IS 'x'",
		"DROP TABLE IF EXISTS t, nope.t":                                                             "DROP TABLE IF EXISTS app.t, nope.t",
		"GRANT SELECT ON t, other.t TO r":                                                            "GRANT SELECT ON app.t, other.t TO r",
		"ALTER TABLE t RENAME TO x":                                                                  "ALTER TABLE app.t RENAME TO x",
	} {
		list, err := p.Parse(text)
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		st, err := parser.Current(list[0], p.Names)
		if err != nil || st != list[0] {
			t.Errorf("%s: %v", text, err)
			continue
		}
		if got := st.Text(); got != want {
			t.Errorf("%s\n%s, want\n%s", text, got, want)
		} else if _, err := parser.Parse(got); err != nil {
			t.Errorf("%s: %v", got, err)
		}
	}
}

// TestCurrent holds that a statement follows what its names mean, and what is said of schemas that aren't there.
func TestCurrent(t *testing.T) {
	names := &sqltest.Names{Path: []string{"public"}, Relations: []string{"t"}}
	p := parser.Parser{Names: names}
	list, err := p.Parse("SELECT 1; SELECT * FROM t WHERE a = $1; DROP TABLE t; SELECT * FROM nope.t; CREATE TABLE nope.t (a INT); CREATE TABLE pg_catalog.t (a INT)")
	if err != nil {
		t.Fatal(err)
	}
	names.Path, names.Relations = []string{"app"}, []string{"t", "app.t"}
	for i, want := range []string{"SELECT 1", "SELECT * FROM app.t WHERE a = $1", "DROP TABLE app.t", "42P01", "3F000", "42501"} {
		st, err := parser.Current(list[i], names)
		if err != nil {
			if got := new(fault.Error); !errors.As(err, &got) || got.GetSQLState() != want {
				t.Errorf("%s: %v, want %s", list[i].Text(), err, want)
			}
		} else if st.Text() != want {
			t.Errorf("%s, want %s", st.Text(), want)
		}
	}
}

func TestTextOfStatements(t *testing.T) {
	stmts, err := parser.Parse("  SELECT 1 -- one\n;;CREATE MATERIALIZED VIEW v AS SELECT ';' FROM s ; EXPLAIN SELECT 2")
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"SELECT 1", "CREATE MATERIALIZED VIEW v AS SELECT ';' FROM s", "EXPLAIN SELECT 2"}
	if len(stmts) != len(want) {
		t.Fatalf("%d statements", len(stmts))
	}
	for i, s := range stmts {
		if s.Text() != want[i] {
			t.Errorf("statement %d is %q", i, s.Text())
		}
	}
	if got := stmts[2].(*syntax.ExplainStatement).Statement.Text(); got != "SELECT 2" {
		t.Errorf("explained statement is %q", got)
	}
	if stmts, err := parser.Parse(" -- nothing\n ; ; /* none */"); err != nil || len(stmts) != 0 {
		t.Errorf("%v %v", stmts, err)
	}
}
