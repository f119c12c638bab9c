package serving

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// keyType is a primary key with some of its values.
type keyType struct {
	columns, match string   // match compares the key with $1
	inserted       string   // the key columns as expressions of $1
	param          string   // the type of $1
	values         []string // some are equal, or invalid
}

func singleKey(typ string, values ...string) keyType {
	return keyType{"k " + typ + " PRIMARY KEY", "k = $1", "$1", typ, values}
}

var keyTypes = []keyType{
	singleKey("bigint", "0", "1", "-1", "3", "7", "40000", "-9223372036854775808", "9223372036854775807"),
	singleKey("smallint", "0", "5", "-32768", "32767", "9"),
	singleKey("text", "", "a", "A", "a ", "größer", strings.Repeat("long", 20_000)),
	singleKey("uuid", "00000000-0000-0000-0000-000000000000", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "ffffffff-ffff-ffff-ffff-ffffffffffff"),
	singleKey("numeric", "1", "1.0", "1.50", "1.5", "-2", "0"),
	singleKey("timestamptz", "2024-01-01 00:00:00+00", "2024-01-01 01:00:00+01", "1969-12-31 23:59:59.5+00"),
	singleKey("date", "2024-02-29", "1900-01-01", "2024-03-01"),
	{"k integer PRIMARY KEY", "k = $1::bigint", "$1::bigint", "bigint", []string{"1", "2", "3", "4294967297"}},
	{"k bigint PRIMARY KEY", "k = $1::bigint AND $1::bigint > 5", "$1::bigint", "bigint", []string{"3", "4", "6", "7"}},
	{"k bigint, tenant text, PRIMARY KEY (tenant, k)", "k = $1 AND tenant = 'x'", "$1, 'x'", "bigint", []string{"1", "2", "3", "4", "5", "6"}},
}

// statements have the placeholders TABLE, MATCH and KEY.
var statements = []string{
	"SELECT * FROM TABLE WHERE MATCH",
	"SELECT note, n, note FROM TABLE WHERE MATCH",
	"SELECT price, k FROM TABLE WHERE MATCH ORDER BY n LIMIT 1",
	"SELECT n FROM TABLE WHERE MATCH LIMIT 0",
	"SELECT n FROM TABLE WHERE MATCH OFFSET 1",
	"SELECT * FROM TABLE_view WHERE MATCH",
	"SELECT 1, NULL::text, 'constant', price * 2, upper(note) FROM TABLE WHERE MATCH",
	"SELECT 6 / (n % 3) FROM TABLE WHERE MATCH",
	"SELECT n FROM TABLE WHERE MATCH AND note <> 'even'",
	"SELECT count(*) FROM TABLE WHERE MATCH",
	"INSERT INTO TABLE VALUES (KEY, 1, NULL, 2.5) ON CONFLICT DO NOTHING",
	"INSERT INTO TABLE VALUES (KEY, 2, 'even', 1)",
	"UPDATE TABLE SET n = n + 1, note = CASE WHEN n % 2 = 1 THEN 'even' ELSE 'odd' END WHERE MATCH",
	"UPDATE TABLE SET price = price / 3 WHERE MATCH AND n > 1 RETURNING price",
	"DELETE FROM TABLE WHERE MATCH AND n % 4 = 0",
}

func TestLookups(t *testing.T) {
	nodes := startCluster(t)
	t.Run("AgreeWithScans", func(t *testing.T) {
		seed := systems.Seed(t)
		for i, key := range keyTypes {
			agreeWithScans(connect(t, nodes[i%len(nodes)]), rand.New(rand.NewPCG(seed, uint64(i))), i, key)
		}
	})
	t.Run("PlaceParameters", func(t *testing.T) { placeParameters(t, nodes[0]) })
	t.Run("CheckConstraints", func(t *testing.T) { checkConstraints(t, nodes[0]) })
	t.Run("SeeOtherSessions", func(t *testing.T) { seeOtherSessions(t, nodes[0]) })
	t.Run("Concurrently", func(t *testing.T) { lookUpConcurrently(t, nodes[0]) })
	t.Run("FollowTheCatalog", func(t *testing.T) { followTheCatalog(t, nodes[0]) })
	t.Run("FollowTheView", func(t *testing.T) { followTheView(t, nodes[0]) })
	t.Run("ReadAfterResume", func(t *testing.T) { readAfterResume(t, nodes[0]) })
}

// agreeWithScans runs the same statements on two tables. For one of them, the condition hides the key from the planner.
func agreeWithScans(c *client, rnd *rand.Rand, number int, key keyType) {
	groups := "k"
	if strings.Contains(key.columns, "tenant") {
		groups = "tenant, k"
	}
	var sides [2]*strings.Replacer
	for i, match := range []string{key.match, "coalesce(" + key.match + ", false)"} {
		table := fmt.Sprintf("t%d_%d", number, i)
		sides[i] = strings.NewReplacer("TABLE", table, "MATCH", match, "KEY", key.inserted)
		columns, constraint, _ := strings.Cut(key.columns, ", PRIMARY")
		if constraint != "" {
			constraint = ", PRIMARY" + constraint
		}
		c.exec("CREATE TABLE %s (%s, n bigint, note text, price numeric(10, 2)%s)", table, columns, constraint)
		c.exec("CREATE MATERIALIZED VIEW %s_view AS SELECT %s, sum(n), max(note) FROM %[1]s GROUP BY %[2]s", table, groups)
		plan := outcome(c.exec("EXPLAIN %s", withLiteral(sides[i].Replace(statements[0]), []byte(key.values[len(key.values)-2]))))
		if strings.Contains(plan, "only the keys") != (i == 0) {
			c.t.Fatalf("%s: the test does not compare a lookup with a scan: %s", match, plan)
		}
	}
	for range systems.Steps(c.t, 80) {
		if rnd.IntN(8) == 0 {
			next := []string{"BEGIN", "BEGIN ISOLATION LEVEL SERIALIZABLE"}
			if c.conn.TxStatus() != 'I' {
				next = []string{"COMMIT", "ROLLBACK"}
			}
			c.exec("%s", next[rnd.IntN(2)])
		}
		var value []byte
		if rnd.IntN(12) > 0 {
			value = []byte(key.values[rnd.IntN(len(key.values))])
		}
		statement, protocol, format := statements[rnd.IntN(len(statements))], rnd.IntN(3), int16(rnd.IntN(2))
		if protocol == 2 {
			value = c.run("SELECT $1::"+key.param, [][]byte{value}, 0, 1).Rows[0][0]
		}
		var got [2]string
		for i, side := range sides {
			got[i] = c.attempt(func() string {
				if protocol == 0 {
					return outcome(c.simple(withLiteral(side.Replace(statement), value)))
				}
				return outcome(c.run(side.Replace(statement), [][]byte{value}, int16(protocol-1), format))
			})
		}
		if got[0] != got[1] || strings.HasPrefix(got[0], "error 42") {
			c.t.Fatalf("%s with %.40q (protocol %d, status %c):\nby key: %.200q\nscan:   %.200q", sides[0].Replace(statement), value, protocol, c.conn.TxStatus(), got[0], got[1])
		}
	}
	c.exec("COMMIT")
	// A statement runs directly from its template only from its second execution on, and only outside a transaction.
	for _, statement := range statements[:6] {
		for _, value := range key.values {
			want := c.query(sides[1].Replace(statement), value)
			for range 2 {
				expect(c.t, c.query(sides[0].Replace(statement), value), want)
			}
		}
	}
	if a, b := outcome(c.exec("SELECT * FROM t%d_0", number)), outcome(c.exec("SELECT * FROM t%d_1", number)); a != b {
		c.t.Fatalf("%s: the tables differ:\n%.400q\n%.400q", key.columns, a, b)
	}
}

// attempt runs a statement. An open transaction continues even if the statement fails.
func (c *client) attempt(run func() string) string {
	if c.conn.TxStatus() == 'I' {
		return run()
	}
	c.exec("SAVEPOINT attempt")
	got := run()
	if c.conn.TxStatus() == 'E' {
		c.exec("ROLLBACK TO attempt")
	}
	c.exec("RELEASE attempt")
	return got
}

func withLiteral(text string, value []byte) string {
	if value == nil {
		return strings.ReplaceAll(text, "$1", "NULL")
	}
	return strings.ReplaceAll(text, "$1", "'"+string(value)+"'")
}

// placeParameters checks prepared lookups whose parameters are not simply the key in order.
func placeParameters(t *testing.T, n *process.Node) {
	c := connect(t, n)
	c.exec("CREATE TABLE grid (x bigint, n bigint, y bigint, PRIMARY KEY (y, x))")
	c.exec("INSERT INTO grid SELECT i / 5, i, i %% 5 FROM generate_series(0, 24) AS g (i)")
	for i := range 30 {
		a, b := i/5, i%5
		for _, q := range []struct {
			text  string
			found bool
			row   any
		}{
			{"SELECT n FROM grid WHERE x = $1 AND y = $2", true, 5*a + b},
			{"SELECT n FROM grid WHERE y = $1 AND x = $2", true, 5*b + a},
			{"SELECT n FROM grid WHERE x = $1 AND y = 3 AND x = $2", a == b, 5*a + 3},
			{"SELECT n, $2::bigint FROM grid WHERE x = $1 AND y = $1", true, fmt.Sprint(6*a, "|", b)},
			{"SELECT n FROM grid WHERE x = $1 AND y = 2 AND n > $2", 5*a+2 > b, 5*a + 2},
			{"SELECT n FROM grid WHERE x = $1 AND y = 2 LIMIT $2", b > 0, 5*a + 2},
		} {
			want := "SELECT 0"
			if q.found && a < 5 {
				want = fmt.Sprint("SELECT 1; ", q.row)
			}
			expect(t, c.query(q.text, a, b), want)
		}
	}
}

// checkConstraints covers the lookups of stored rows through the indexes of constraints.
func checkConstraints(t *testing.T, n *process.Node) {
	c := connect(t, n)
	c.exec("CREATE TABLE users (id bigint PRIMARY KEY, email text UNIQUE); CREATE TABLE posts (id bigint PRIMARY KEY, author text REFERENCES users (email))")
	c.exec("INSERT INTO users SELECT i, 'user' || i FROM generate_series(1, 100) AS g (i)")
	expect(t, c.query("INSERT INTO users VALUES (101, 'user7')"), "error 23505")
	expect(t, c.query("INSERT INTO posts SELECT id, email FROM users"), "INSERT 0 100")
	expect(t, c.query("DELETE FROM users WHERE id > 50"), "error 23503")
}

// seeOtherSessions checks that a lookup returns what another session on the node has just written, unless its transaction began earlier.
func seeOtherSessions(t *testing.T, n *process.Node) {
	writer, reader, snapshot := connect(t, n), connect(t, n), connect(t, n)
	writer.exec("CREATE TABLE counters (id bigint PRIMARY KEY, n bigint); INSERT INTO counters SELECT i, 0 FROM generate_series(0, 9) AS g (i)")
	writer.exec("CREATE MATERIALIZED VIEW doubled AS SELECT id, sum(n) * 2 AS n FROM counters GROUP BY id")
	snapshot.exec("BEGIN; SELECT count(*) FROM counters")
	for i := 1; i <= systems.Steps(t, 100); i++ {
		id := i % 10
		reader.query("SELECT n FROM counters WHERE id = $1", id) // leaves a recent layout behind
		expect(t, writer.query("UPDATE counters SET n = $1 WHERE id = $2", i, id), "UPDATE 1")
		expect(t, reader.query("SELECT n FROM counters WHERE id = $1", id), fmt.Sprint("SELECT 1; ", i))
		expect(t, reader.query("SELECT n FROM doubled WHERE id = $1", id), fmt.Sprint("SELECT 1; ", 2*i))
		if i <= 10 {
			expect(t, snapshot.query("SELECT n FROM counters WHERE id = $1", id), "SELECT 1; 0")
		}
	}
}

// followTheCatalog changes privileges and definitions under a prepared lookup.
func followTheCatalog(t *testing.T, n *process.Node) {
	admin, user := connect(t, n), connect(t, n)
	admin.exec("CREATE TABLE notes (id bigint PRIMARY KEY, note text); INSERT INTO notes SELECT i, 'old' FROM generate_series(1, 8) AS g (i)")
	admin.exec("CREATE ROLE reader; GRANT SELECT ON notes TO reader")
	user.exec("SET ROLE reader")
	for _, step := range []struct{ change, want string }{
		{"SELECT 1", "SELECT 1; old"},
		{"REVOKE SELECT ON notes FROM reader", "error 42501"},
		{"GRANT SELECT ON notes TO reader", "SELECT 1; old"},
		{"ALTER TABLE notes RENAME COLUMN note TO former; ALTER TABLE notes ADD COLUMN note text DEFAULT 'added'", "SELECT 1; added"},
		{"ALTER TABLE notes DROP COLUMN former", "SELECT 1; added"},
		{"TRUNCATE notes", "SELECT 0"},
		{"DROP TABLE notes", "error 42P01"},
		{"CREATE TABLE notes (note text, id bigint PRIMARY KEY); INSERT INTO notes SELECT 'new', i FROM generate_series(1, 8) AS g (i)", "error 42501"},
		{"GRANT SELECT ON notes TO reader", "SELECT 1; new"},
	} {
		admin.exec("%s", step.change)
		for id := 1; id <= 8; id++ {
			if got := user.query("SELECT note FROM notes WHERE id = $1", id); got != step.want {
				t.Fatalf("after %s: row %d is %q, want %q", step.change, id, got, step.want)
			}
		}
	}
}

func expect(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Fatalf("got %q, want %q", got, want)
	}
}
