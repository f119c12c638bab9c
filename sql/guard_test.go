package sql_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/dml"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// asked is a catalog that notes which privileges a statement needs.
type asked struct {
	memory
	needs []string
}

func (a *asked) Allow(o *sql.Object, want access.Privilege, through *sql.Object) error {
	need := o.Name + ": " + want.String()
	if through != nil {
		need += " by " + through.Name
	}
	if !slices.Contains(a.needs, need) {
		a.needs = append(a.needs, need)
	}
	return nil
}

// TestPrivileges: what each kind of statement needs, as PostgreSQL has it.
func TestPrivileges(t *testing.T) {
	m := memory{}
	if out, err := m.run(`CREATE TABLE t (id BIGINT PRIMARY KEY, v TEXT); CREATE TABLE u (id BIGINT PRIMARY KEY, v TEXT); CREATE STREAM s (a BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 second');
		CREATE VIEW p AS SELECT * FROM t; CREATE VIEW pp AS SELECT * FROM p;
		CREATE MATERIALIZED VIEW w AS SELECT window_start, count(*) AS n FROM TUMBLE(s, at, INTERVAL '1 minute') GROUP BY window_start`); err != nil {
		t.Fatal(out, err)
	}
	for _, c := range []struct{ statement, needs string }{
		{"SELECT 1", ""},
		{"SELECT * FROM t", "t: SELECT"},
		{"SELECT (SELECT max(id) FROM u) FROM t WHERE false", "t: SELECT; u: SELECT"},
		{"WITH x AS (SELECT * FROM u) SELECT 1 FROM t", "t: SELECT"},
		{"SELECT * FROM p", "p: SELECT; t: SELECT by p"},
		{"SELECT * FROM pp", "pp: SELECT; p: SELECT by pp; t: SELECT by p"},
		{"SELECT * FROM dead_letters('s')", "s: SELECT"},
		{"SELECT * FROM late_records('w')", "w: SELECT; s: SELECT"},
		{"INSERT INTO t VALUES (1, 'a')", "t: INSERT"},
		{"INSERT INTO t VALUES (1, 'a') ON CONFLICT DO NOTHING", "t: INSERT"},
		{"INSERT INTO t VALUES (1, 'a') ON CONFLICT (id) DO UPDATE SET v = 'b'", "t: SELECT, INSERT, UPDATE"},
		{"INSERT INTO t VALUES (1, 'a') RETURNING id", "t: SELECT, INSERT"},
		{"INSERT INTO t SELECT * FROM u", "t: INSERT; u: SELECT"},
		{"UPDATE t SET v = 'a'", "t: UPDATE"},
		{"UPDATE t SET v = v || 'a'", "t: SELECT, UPDATE"},
		{"UPDATE t SET v = 'a' WHERE id = 1", "t: SELECT, UPDATE"},
		{"UPDATE t SET v = u.v FROM u WHERE u.id = t.id", "t: SELECT, UPDATE; u: SELECT"},
		{"DELETE FROM t", "t: DELETE"},
		{"DELETE FROM t WHERE id IN (SELECT id FROM u)", "t: SELECT, DELETE; u: SELECT"},
		{"DELETE FROM t RETURNING *", "t: SELECT, DELETE"},
		{"TRUNCATE t", "t: TRUNCATE"},
	} {
		parsed, err := parser.Parse(c.statement)
		if err != nil {
			t.Fatal(c.statement, err)
		}
		a := &asked{memory: m}
		if s, query := parsed[0].(*syntax.Select); query {
			_, err = compile.PlanSelect(s, a)
		} else {
			_, err = dml.PlanChange(parsed[0], a)
		}
		if got := strings.Join(a.needs, "; "); err != nil || got != c.needs {
			t.Errorf("%s needs %q, not %q (%v)", c.statement, got, c.needs, err)
		}
	}
}
