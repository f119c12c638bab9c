package core

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// TestSystemPsqlTables holds what psql shows of tables: keys, defaults, indexes; and that it asks for nothing that isn't there.
func TestSystemPsqlTables(t *testing.T) {
	t.Parallel()
	systems.Install(t, "postgresql")
	s := serve(t, "a")
	host, port, _ := net.SplitHostPort(s.PG)
	psql := func(commands ...string) string {
		t.Helper()
		args := []string{"-X", "-A", "-h", host, "-p", port, "-U", "me", "-d", "flights"}
		for _, c := range commands {
			args = append(args, "-c", c)
		}
		out, _ := exec.Command("psql", args...).CombinedOutput() // it also fails where it finds nothing to show
		for line := range strings.Lines(string(out)) {
			if strings.Contains(line, "ERROR:") || strings.Contains(line, "FATAL:") {
				t.Errorf("psql %q: %s", commands, line)
			}
		}
		return string(out)
	}
	psql("CREATE TABLE accounts (owner TEXT NOT NULL DEFAULT 'nobody', id BIGINT PRIMARY KEY, tags TEXT[], at TIMESTAMPTZ DEFAULT now())",
		"CREATE INDEX by_owner ON accounts (owner, at)", `CREATE TABLE "Pair" (a BIGINT, b TEXT, PRIMARY KEY (b, a))`,
		"CREATE STREAM clicks (page TEXT)", "CREATE MATERIALIZED VIEW pages AS SELECT page, count(*) AS n FROM clicks GROUP BY page", "CREATE INDEX ON pages (n)")
	for command, want := range map[string][]string{
		`\d accounts`: {
			"owner|text||not null|'nobody'", "id|bigint||not null|", "tags|text[]|||", "at|timestamp with time zone|||now()",
			`"accounts_pkey" PRIMARY KEY, btree (id)`, `"by_owner" btree (owner, at)`,
		},
		`\d "Pair"`:   {`"Pair_pkey" PRIMARY KEY, btree (b, a)`},
		`\d+ pages`:   {`"pages_n_idx" btree (n)`, "SELECT page, count(*) AS n"},
		`\d by_owner`: {"owner|text|yes|owner", `btree, for table "public.accounts"`},
		`\di`:         {"public|accounts_pkey|index|me|accounts", "public|by_owner|index|me|accounts", "public|pages_n_idx|index|me|pages"},
		`\dfS sqrt`:   {"pg_catalog|sqrt|double precision|double precision|func"},
		`\daS count`:  {"pg_catalog|count|bigint|"},
	} {
		got := psql(command)
		for _, w := range want {
			if !strings.Contains(got, w) {
				t.Errorf("%s lacks %q:\n%s", command, w, got)
			}
		}
	}
	var all []string
	for _, c := range strings.Fields(`d da dA dAc dAf dAo dAp db dc dC dconfig dd dD ddp dE des det deu dew df dF dFd dFp dFt dg di dl dL dm dn do dO dp dP drds
		dRp dRs ds dt dT du dv dx dX dy l z`) {
		all = append(all, `\`+c, `\`+c+"+")
	}
	psql(all...)
}

// TestPostgresSavepoints holds that a transaction goes back to a savepoint, and on from there, also after an error.
func TestPostgresSavepoints(t *testing.T) {
	t.Parallel()
	s := serve(t, "a")
	c := pgConnect(t, s, "")
	pgExec(t, c, "CREATE STREAM s (n BIGINT)")
	pgExec(t, c, "CREATE TABLE t (id BIGINT PRIMARY KEY)")
	fails := func(state, sql string) {
		t.Helper()
		if _, err := c.Exec(t.Context(), sql); process.SQLState(err) != state {
			t.Errorf("%s: %v, want %s", sql, err, state)
		}
	}
	fails("25P01", "SAVEPOINT a")
	pgExec(t, c, "BEGIN")
	pgExec(t, c, "INSERT INTO s VALUES (1)")
	pgExec(t, c, "SAVEPOINT a")
	pgExec(t, c, "SET LOCAL application_name = 'x'")
	pgExec(t, c, "INSERT INTO s VALUES (2)")
	pgExec(t, c, "INSERT INTO t VALUES (2)")
	pgExec(t, c, "SAVEPOINT a")
	fails("22012", "SELECT 1/0")
	fails("25P02", "SELECT 1")
	fails("25P02", "RELEASE a")
	pgExec(t, c, "ROLLBACK TO SAVEPOINT a")
	pgExec(t, c, "RELEASE SAVEPOINT a")
	pgExec(t, c, "ROLLBACK TO a")
	pgExec(t, c, "INSERT INTO s VALUES (3)")
	pgExec(t, c, "INSERT INTO t VALUES (3)")
	pgExec(t, c, "RELEASE a")
	fails("3B001", "ROLLBACK TO a")
	fails("25P02", "SELECT 1")
	pgExec(t, c, "ROLLBACK")
	pgExec(t, c, "BEGIN")
	pgExec(t, c, "INSERT INTO s VALUES (4)")
	pgExec(t, c, "SAVEPOINT b")
	pgExec(t, c, "INSERT INTO s VALUES (5)")
	fails("22012", "SELECT 1/0")
	pgExec(t, c, "ROLLBACK TO b")
	pgExec(t, c, "INSERT INTO s VALUES (6)")
	pgExec(t, c, "INSERT INTO t VALUES (6)")
	pgExec(t, c, "COMMIT")
	for from, want := range map[string]string{"s ORDER BY 1": "[4 6]", "t ORDER BY 1": "[6]"} {
		rows, err := c.Query(t.Context(), "SELECT * FROM "+from)
		if err != nil {
			t.Fatal(err)
		}
		got, err := pgx.CollectRows(rows, pgx.RowTo[int64])
		if err != nil || fmt.Sprint(got) != want {
			t.Errorf("%s: %v %v, want %s", from, got, err, want)
		}
	}
	pgExec(t, c, "UNLISTEN *")
}

// TestPostgresTransactionalDDL holds what drivers and migration tools get that put CREATE and DROP between BEGIN and COMMIT: CREATE
// takes effect at once with a warning, and is seen by what follows; DROP waits for COMMIT; and neither is passed off as atomic.
func TestPostgresTransactionalDDL(t *testing.T) {
	t.Parallel()
	s := serve(t, "a")
	cfg, err := pgx.ParseConfig("postgres://me@" + s.PG + "/flights")
	if err != nil {
		t.Fatal(err)
	}
	d := &warnedConn{}
	cfg.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) {
		d.warned = append(d.warned, n.Severity+" "+n.Code+": "+n.Message)
	}
	if d.Conn, err = pgx.ConnectConfig(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	defer d.Close(context.Background())
	t.Run("a migration", func(t *testing.T) { migrationCreates(t, d) })
	t.Run("ROLLBACK", func(t *testing.T) { rollbackLeavesCreated(t, d) })
	t.Run("DROP", func(t *testing.T) { dropWaitsForCommit(t, d) })
	t.Run("a COMMIT that fails", func(t *testing.T) { failedCommitLeavesCreated(t, d) })
	t.Run("READ ONLY and AND CHAIN", func(t *testing.T) { chainedTransactions(t, d) })
	t.Run("over gRPC", func(t *testing.T) { refusedWithoutWarnings(t, s) })
}

// warnedConn is a connection, and the warnings that it has got.
type warnedConn struct {
	*pgx.Conn
	warned []string
}

// warns checks what was warned of since the last look.
func (d *warnedConn) warns(t *testing.T, want ...string) {
	t.Helper()
	if len(d.warned) != len(want) {
		t.Errorf("%d warnings, want %d: %q", len(d.warned), len(want), d.warned)
	}
	for i := range min(len(want), len(d.warned)) {
		level := "WARNING 01000: "
		if strings.HasPrefix(want[i], "NOTICE") {
			level = ""
		}
		if !strings.HasPrefix(d.warned[i], level) || !strings.Contains(d.warned[i], want[i]) {
			t.Errorf("%q lacks %q", d.warned[i], want[i])
		}
	}
	d.warned = nil
}

func (d *warnedConn) fails(t *testing.T, state, sql string) {
	t.Helper()
	if _, err := d.Exec(t.Context(), sql); process.SQLState(err) != state {
		t.Errorf("%s: %v, want %s", sql, err, state)
	}
}

func (d *warnedConn) count(t *testing.T, from string) (n int) {
	t.Helper()
	if err := d.QueryRow(t.Context(), "SELECT count(*) FROM "+from).Scan(&n); err != nil {
		t.Errorf("%s: %v", from, err)
	}
	return n
}

// migrationCreates does what SQLAlchemy, Django and Alembic do: look, create, note the version, commit.
func migrationCreates(t *testing.T, d *warnedConn) {
	pgExec(t, d.Conn, "CREATE TABLE versions (id TEXT PRIMARY KEY)")
	pgExec(t, d.Conn, "BEGIN")
	if n := d.count(t, "versions"); n != 0 {
		t.Errorf("%d versions", n)
	}
	pgExec(t, d.Conn, "CREATE TABLE accounts (id BIGINT PRIMARY KEY, owner TEXT)")
	d.warns(t, "CREATE TABLE took effect immediately")
	pgExec(t, d.Conn, "CREATE INDEX by_owner ON accounts (owner)")
	d.warns(t, "CREATE INDEX took effect immediately")
	pgExec(t, d.Conn, "CREATE MATERIALIZED VIEW owners AS SELECT owner, count(*) AS n FROM accounts GROUP BY owner")
	d.warns(t, "CREATE MATERIALIZED VIEW took effect immediately")
	if n := d.count(t, "accounts"); n != 0 {
		t.Errorf("%d accounts", n)
	}
	pgExec(t, d.Conn, "INSERT INTO versions VALUES ('1')")
	pgExec(t, d.Conn, "INSERT INTO accounts VALUES (1, 'ann')")
	pgExec(t, d.Conn, "COMMIT")
	d.warns(t)
	if n, m := d.count(t, "versions"), d.count(t, "owners"); n != 1 || m != 1 {
		t.Errorf("%d versions and %d owners after COMMIT", n, m)
	}
}

// rollbackLeavesCreated: ROLLBACK says what it leaves, and the changes are gone all the same.
func rollbackLeavesCreated(t *testing.T, d *warnedConn) {
	pgExec(t, d.Conn, "BEGIN")
	pgExec(t, d.Conn, "CREATE TABLE half (id BIGINT PRIMARY KEY)")
	pgExec(t, d.Conn, "INSERT INTO half VALUES (1)")
	d.fails(t, "42P07", "CREATE TABLE half (id BIGINT PRIMARY KEY)")
	d.fails(t, "25P02", "SELECT 1")
	pgExec(t, d.Conn, "ROLLBACK")
	d.warns(t, "took effect immediately", `ROLLBACK does not undo CREATE, which took effect immediately: "half"`)
	if n := d.count(t, "half"); n != 0 {
		t.Errorf("%d rows after ROLLBACK", n)
	}
	pgExec(t, d.Conn, "BEGIN")
	pgExec(t, d.Conn, "SAVEPOINT a")
	pgExec(t, d.Conn, "CREATE TABLE more (id BIGINT PRIMARY KEY)")
	pgExec(t, d.Conn, "ROLLBACK TO a")
	d.warns(t, "took effect immediately", `ROLLBACK does not undo CREATE, which took effect immediately: "more"`)
	pgExec(t, d.Conn, "COMMIT")
	d.warns(t)
}

// dropWaitsForCommit: in its turn with what is created.
func dropWaitsForCommit(t *testing.T, d *warnedConn) {
	pgExec(t, d.Conn, "BEGIN")
	pgExec(t, d.Conn, "DROP TABLE half")
	if n := d.count(t, "half"); n != 0 {
		t.Errorf("%d rows", n)
	}
	pgExec(t, d.Conn, "ROLLBACK")
	d.count(t, "half")
	pgExec(t, d.Conn, "BEGIN")
	pgExec(t, d.Conn, "DROP TABLE IF EXISTS nothing")
	pgExec(t, d.Conn, "CREATE TABLE nothing (id BIGINT PRIMARY KEY)")
	pgExec(t, d.Conn, "DROP INDEX by_owner")
	pgExec(t, d.Conn, "DROP MATERIALIZED VIEW owners")
	pgExec(t, d.Conn, "DROP TABLE accounts")
	pgExec(t, d.Conn, "COMMIT")
	d.warns(t, `NOTICE 00000: table "nothing" does not exist, skipping`, "took effect immediately")
	d.fails(t, "42P01", "SELECT * FROM accounts")
	for state, sql := range map[string]string{"42P01": "DROP TABLE accounts", "42704": "DROP INDEX by_owner", "42809": "DROP STREAM versions"} {
		pgExec(t, d.Conn, "BEGIN")
		d.fails(t, state, sql)
		pgExec(t, d.Conn, "ROLLBACK")
	}
	d.warned = nil
}

// failedCommitLeavesCreated: it says so.
func failedCommitLeavesCreated(t *testing.T, d *warnedConn) {
	pgExec(t, d.Conn, "BEGIN")
	pgExec(t, d.Conn, "CREATE MATERIALIZED VIEW seen AS SELECT id FROM versions")
	pgExec(t, d.Conn, "DROP TABLE versions")
	d.fails(t, "2BP01", "COMMIT")
	d.warns(t, "took effect immediately", `a failed COMMIT does not undo CREATE, which took effect immediately: "seen"`)
	if n, m := d.count(t, "versions"), d.count(t, "seen"); n != 1 || m != 1 {
		t.Errorf("%d versions and %d seen after a COMMIT that failed", n, m)
	}
}

func chainedTransactions(t *testing.T, d *warnedConn) {
	pgExec(t, d.Conn, "BEGIN READ ONLY")
	d.fails(t, "25006", "CREATE TABLE x (id BIGINT PRIMARY KEY)")
	pgExec(t, d.Conn, "ROLLBACK AND CHAIN")
	d.fails(t, "25006", "DROP TABLE versions")
	pgExec(t, d.Conn, "ROLLBACK")
	pgExec(t, d.Conn, "BEGIN")
	pgExec(t, d.Conn, "DELETE FROM versions")
	pgExec(t, d.Conn, "COMMIT AND CHAIN")
	pgExec(t, d.Conn, "ROLLBACK")
	if n := d.count(t, "versions"); n != 0 {
		t.Errorf("%d versions after DELETE, COMMIT AND CHAIN and ROLLBACK", n)
	}
}

// refusedWithoutWarnings: where a warning can't be told, there is a refusal.
func refusedWithoutWarnings(t *testing.T, s *process.Node) {
	g, err := client.Dial(t.Context(), []string{s.GRPC})
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close()
	var f *fault.Error
	if _, err := g.Session().Exec(t.Context(), "BEGIN; CREATE STREAM silent (n BIGINT); COMMIT"); !errors.As(err, &f) || f.GetSQLState() != "25001" {
		t.Errorf("over gRPC: %v", err)
	}
}

// TestPostgresArrays sends arrays in the binary format, as pgx and JDBC do, and takes them back.
func TestPostgresArrays(t *testing.T) {
	t.Parallel()
	s := serve(t, "a")
	c := pgConnect(t, s, "")
	pgExec(t, c, "CREATE TABLE t (id BIGINT PRIMARY KEY, tags TEXT[], at DOUBLE PRECISION[])")
	text := func(s string) *string { return &s }
	pgExec(t, c, "INSERT INTO t VALUES ($1, $2, $3), (2, '{}', NULL)", 1, []*string{text("a b"), nil, text("")}, []float64{1.5, -2})
	var tags []*string
	var at []float64
	if err := c.QueryRow(t.Context(), "SELECT tags, at FROM t WHERE id = ANY($1)", []int32{7, 1}).Scan(&tags, &at); err != nil {
		t.Fatal(err)
	}
	if len(tags) != 3 || *tags[0] != "a b" || tags[1] != nil || *tags[2] != "" || fmt.Sprint(at) != "[1.5 -2]" {
		t.Errorf("%v %v", tags, at)
	}
	var n int64
	if err := c.QueryRow(t.Context(), "SELECT count(*) FROM t WHERE id = ANY($1)", []int64{}).Scan(&n); err != nil || n != 0 {
		t.Errorf("of no ids: %d %v", n, err)
	}
	var pairs [][]int64
	if err := c.QueryRow(t.Context(), "SELECT $1::bigint[]", [][]int64{{1, 2}, {3, 4}}).Scan(&pairs); err != nil || fmt.Sprint(pairs) != "[[1 2] [3 4]]" {
		t.Errorf("two dimensions: %v %v", pairs, err)
	}
}

// TestPostgresSleep: pg_sleep() waits, and no longer than its statement may.
func TestPostgresSleep(t *testing.T) {
	t.Parallel()
	s := serve(t, "a")
	c := pgConnect(t, s, "")
	pgExec(t, c, "SELECT pg_sleep(0.001)")
	pgExec(t, c, "SET statement_timeout = 50")
	if _, err := c.Exec(t.Context(), "SELECT pg_sleep(3600)"); process.SQLState(err) != "57014" {
		t.Errorf("an hour: %v", err)
	}
}

// TestPostgresConstants holds that a parameter does where a constant is wanted, as clients ask for the columns before they send its value.
func TestPostgresConstants(t *testing.T) {
	t.Parallel()
	s := serve(t, "a")
	c := pgConnect(t, s, "")
	var list string
	var middle float64
	const text = "SELECT string_agg(x::text, $1 ORDER BY x), percentile_cont($2) WITHIN GROUP (ORDER BY x) FROM generate_series(1, 3) AS x"
	if err := c.QueryRow(t.Context(), text, "-", 0.5).Scan(&list, &middle); err != nil || list != "1-2-3" || middle != 2 {
		t.Errorf("%q, %v, %v", list, middle, err)
	}
	var sum int64
	if err := c.QueryRow(t.Context(), "SELECT max(s) FROM (SELECT sum(x) OVER (ORDER BY x ROWS $1 PRECEDING)::bigint AS s FROM generate_series(1, 5) AS x) y", 1).Scan(&sum); err != nil || sum != 9 {
		t.Errorf("the highest sum of two is %d, %v", sum, err)
	}
}

// TestPostgresOrigins holds that clients find the column that a result's comes from in the catalog: JDBC's updatable results need it, and tools that edit cells.
func TestPostgresOrigins(t *testing.T) {
	t.Parallel()
	s := serve(t, "a")
	c := pgConnect(t, s, "")
	pgExec(t, c, "CREATE TABLE accounts (id INT PRIMARY KEY, owner TEXT)")
	pgExec(t, c, "ALTER TABLE accounts ADD COLUMN balance NUMERIC")
	pgExec(t, c, "CREATE STREAM clicks (page TEXT)")
	pgExec(t, c, "CREATE MATERIALIZED VIEW pages AS SELECT page, count(*) AS n FROM clicks GROUP BY page")
	for from, want := range map[string]string{"accounts": "balance", "clicks": "page", "pages": "n"} {
		rows, err := c.Query(t.Context(), "SELECT "+want+" AS x FROM "+from)
		if err != nil {
			t.Fatal(err)
		}
		f := rows.FieldDescriptions()[0]
		rows.Close()
		var relation, column string
		err = c.QueryRow(t.Context(), "SELECT c.relname, a.attname FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid WHERE c.oid = $1 AND a.attnum = $2",
			f.TableOID, int16(f.TableAttributeNumber)).Scan(&relation, &column)
		if err != nil || relation != from || column != want {
			t.Errorf("%s.%s comes from %s.%s, %v", from, want, relation, column, err)
		}
	}
}
