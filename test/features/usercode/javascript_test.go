package usercode

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

func TestLimitsFailOnlyTheView(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1")
	n.SQL("CREATE TABLE t (id INT PRIMARY KEY)")
	n.SQL("CREATE FUNCTION spin(x INT) RETURNS INT LANGUAGE javascript AS $$ while (x == 2) {} return x $$")
	n.SQL("CREATE FUNCTION grow(s INT, x INT) RETURNS INT LANGUAGE javascript AS $$ const a = []; while (x == 2) a.push(new Uint8Array(1 << 20).fill(1)); return x $$")
	n.SQL("CREATE FUNCTION twice(x INT) RETURNS INT LANGUAGE javascript AS $$ return 2 * x $$")
	n.SQL("CREATE AGGREGATE growing(INT) (SFUNC = grow, STYPE = INT)")
	n.SQL("CREATE MATERIALIZED VIEW spins AS SELECT spin(id) FROM t")
	n.SQL("CREATE MATERIALIZED VIEW grows AS SELECT growing(id) FROM t")
	n.SQL("CREATE MATERIALIZED VIEW works AS SELECT sum(twice(id)) FROM t")
	n.SQL("INSERT INTO t VALUES (1), (2)")
	for query, want := range map[string]string{"SELECT * FROM spins": "CPU time", "SELECT * FROM grows": "of memory", "SELECT grow(0, 2)": "of memory"} {
		process.Eventually(t, func() error {
			if rows, err := n.Try(query); err == nil || !strings.Contains(err.Error(), want) {
				return fmt.Errorf("%s: got %v, %v; want an error about %s", query, rows, err, want)
			}
			return nil
		})
	}
	n.SQL("INSERT INTO t VALUES (3)")
	if got := n.SQL("SELECT * FROM works")[0][0]; got != "12" {
		t.Errorf("the view beside the failed ones has %s, want 12", got)
	}
}

func TestJavaScriptPrivilege(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL("CREATE ROLE dev; GRANT CREATE ON SCHEMA public TO dev")
	const create = "SET ROLE dev; CREATE FUNCTION one() RETURNS INT LANGUAGE javascript AS 'return 1'"
	if _, err := n.Try(create); err == nil || !strings.Contains(err.Error(), "GRANT pg_create_javascript TO dev") {
		t.Fatalf("without the privilege: %v", err)
	}
	n.SQL("GRANT pg_create_javascript TO dev")
	n.SQL(create)
}

func TestJavaScriptValues(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	for i, c := range []struct{ from, to, body, argument, want string }{
		{"JSONB", "JSONB", "delete v.email; return v", `'{"id":1234567890123456789,"email":"x"}'`, `{"id": 1234567890123456789}`},
		{"JSONB", "JSONB", "return {to: [v.a[0].id], s: v.s}", `'{"a":[{"id":-9007199254740993}],"s":"\" 1234567890123456789"}'`, `{"s": "\" 1234567890123456789", "to": [-9007199254740993]}`},
		{"JSONB", "JSONB", "return v", `'{"p":0.12345678901234567891}'`, `{"p": 0.12345678901234567891}`},
		{"JSONB", "JSONB", "return v", `'[{"p":0.10000000000000000001},{"p":0.1}]'`, "ERROR cannot distinguish"},
		{"JSONB", "BIGINT", "return v.id", `'{"id":1234567890123456789}'`, "1234567890123456789"},
		{"JSONB", "BIGINT", "return v.id + 1", `'{"id":1234567890123456789}'`, "ERROR BigInt"},
		{"JSONB", "BIGINT", "return v.us + 1", `'{"us":1767225600000000}'`, "1767225600000001"},
		{"STRUCT<id BIGINT, x FLOAT8>", "STRUCT<id BIGINT, x FLOAT8>", "v.x *= 2; return v", "ROW(1234567890123456789, 1e18)", "(1234567890123456789,2e+18)"},
		{"INT", "BYTEA", "return new Uint8Array([v, 2])", "1", `\x0102`},
		{"INT", "BYTEA[]", "return [new Uint8Array([v]).buffer]", "1", `{"\\x01"}`},
		{"INT", "BYTEA", "return {v}", "1", "ERROR Uint8Array"},
		{"INT", "BIGINT", "return 2 ** v", "62", "4611686018427387904"},
		{"INT", "BIGINT[]", "return new Set([2 ** v])", "62", "{4611686018427387904}"},
		{"INT", "JSONB", "return new Map([['a', new Int32Array([v])]])", "1", `{"a": [1]}`},
		{"INT", "TEXT", "return (async () => v)()", "1", "ERROR Promise"},
		{"INT", "STRUCT<userId INT, b TEXT>", "return {userId: v, b: 'x'}", "1", "(1,x)"},
		{"INT", "STRUCT<a INT>", "return v", "1", "ERROR must be an object"},
		{"TIMESTAMPTZ", "TIMESTAMPTZ", "return v", "'infinity'", "infinity"},
		{"DATE[]", "DATE[]", "return v", "'{-infinity,2026-01-31}'", "{-infinity,2026-01-31}"},
		{"DATE", "DATE", "return v", "'0044-03-15 BC'", "ERROR as TEXT"},
		{"JSONB[]", "JSONB[]", "return v", `ARRAY['[1,2]', '"3"', '1234567890123456789']::jsonb[]`, `{"[1, 2]","\"3\"",1234567890123456789}`},
		{"FLOAT8", "FLOAT8", "return v * 2", "0.30000000000000004", "0.6000000000000001"},
	} {
		rows, err := n.Try(fmt.Sprintf("CREATE FUNCTION f%d(v %s) RETURNS %s LANGUAGE javascript AS $$ %s $$; SELECT f%[1]d(%[5]s)", i, c.from, c.to, c.body, c.argument))
		if text, fails := strings.CutPrefix(c.want, "ERROR "); fails && !strings.Contains(fmt.Sprint(err), text) || !fails && (err != nil || rows[0][0] != c.want) {
			t.Errorf("%+v: got %v, %v", c, rows, err)
		}
	}
}
