package usercode

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

const expressionSchema = `CREATE TABLE t (id BIGINT PRIMARY KEY, s TEXT, a INT[]);
	INSERT INTO t VALUES (1, 'a', '{3,1,2}'), (2, 'b', '{9,9,0}'), (3, 'c', '{}');
	CREATE FUNCTION nm(v BIGINT) RETURNS TEXT LANGUAGE SQL AS 'SELECT s FROM t WHERE id = v';
	CREATE FUNCTION doubled(a INT[]) RETURNS INT[] LANGUAGE SQL AS 'SELECT ARRAY(SELECT v * 2 FROM unnest(a) v)';
	CREATE FUNCTION head(a INT[]) RETURNS INT LANGUAGE SQL AS 'SELECT v FROM unnest(a) v';
	CREATE FUNCTION elements(a INT[]) RETURNS SETOF INT LANGUAGE SQL AS 'SELECT unnest(a)';
	CREATE VIEW digits AS SELECT unnest(ARRAY[3,1,2]) AS v;
	CREATE RECURSIVE VIEW counter (n) AS SELECT 1 UNION ALL SELECT n + 1 FROM counter JOIN t ON id = n + 1;
	ALTER VIEW counter RENAME TO upto`

func TestExpressions(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	checkExpressions(t, n.URL())
	definition := n.SQL("SHOW CREATE VIEW upto")[0]
	n.SQL("DROP VIEW upto; %s", definition[len(definition)-1])
	n.SQL("CREATE SCHEMA other; CREATE OR REPLACE RECURSIVE VIEW other.upto (n) AS SELECT max(n) FROM public.upto UNION SELECT n / 2 FROM upto")
	if got := n.SQL("SELECT sum(n) FROM other.upto")[0][0]; got != "4" {
		t.Errorf("the recreated recursive view gives the sum %s, want 4", got)
	}
}

// TestSystemExpressions checks that the expected results are PostgreSQL's.
func TestSystemExpressions(t *testing.T) {
	checkExpressions(t, systems.Start(t, "postgresql", "SETTINGS=-c fsync=off").Get("POSTGRESQL_URL"))
}

func checkExpressions(t *testing.T, url string) {
	if _, err := process.Query(url, expressionSchema); err != nil {
		t.Fatal(err)
	}
	file, err := os.ReadFile("testdata/expressions.txt")
	if err != nil {
		t.Fatal(err)
	}
	run := func(statement string) (lines []string) {
		rows, err := process.Query(url, statement)
		if err != nil {
			t.Errorf("%s: %v", statement, err)
		}
		for _, row := range rows {
			lines = append(lines, strings.ReplaceAll(strings.Join(row, "|"), process.Null, "NULL"))
		}
		return lines
	}
	for line := range strings.Lines(string(file)) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		query, want, _ := strings.Cut(line, " => ")
		query, adHoc := strings.CutPrefix(query, "!")
		if got := strings.Join(run(query), ", "); got != want {
			t.Errorf("%s: got %s, want %s", query, got, want)
		}
		if adHoc {
			continue
		}
		run("CREATE MATERIALIZED VIEW result AS " + query)
		if got := strings.Join(slices.Sorted(slices.Values(run("TABLE result"))), ", "); got != want {
			t.Errorf("view of %s: got %s, want %s", query, got, want)
		}
		run("DROP MATERIALIZED VIEW result")
	}
}
