package core

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
)

// TestPostgresNames holds what names may have before them and how long they are, and who has privileges.
func TestPostgresNames(t *testing.T) {
	t.Parallel()
	s := serve(t, "a")
	cfg, err := pgx.ParseConfig("postgres://me@" + s.PG + "/flights")
	if err != nil {
		t.Fatal(err)
	}
	var notices []string
	cfg.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) {
		notices = append(notices, n.Severity+" "+n.Code+": "+n.Message)
	}
	c, err := pgx.ConnectConfig(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(context.Background())
	for _, q := range []string{
		`CREATE TABLE flights.public.t (id BIGINT PRIMARY KEY, n BIGINT)`, `INSERT INTO "flights"."public"."t" VALUES (1, 2)`,
		`ALTER TABLE flights.public.t RENAME TO u`, `SELECT flights.public.u.n FROM flights.public.u`, `SELECT * FROM flights.pg_catalog.pg_class`,
		`SELECT * FROM "flights".INFORMATION_SCHEMA.columns`, `SET search_path TO public, "$user"`, `SET search_path = ''`, `SELECT set_config('search_path', '', false)`,
		`SET SCHEMA 'public'`, `SELECT has_table_privilege('u', 'SELECT'), has_table_privilege('me', 'public.u', 'select, insert')`,
		`SELECT pg_get_serial_sequence('"public" . "u"', 'id')`,
	} {
		pgExec(t, c, q)
	}
	if tag, err := c.PgConn().CopyTo(t.Context(), &strings.Builder{}, "COPY flights.public.u TO STDOUT"); err != nil || tag.RowsAffected() != 1 {
		t.Errorf("COPY: %v %v", tag, err)
	}
	for q, want := range map[string]string{
		`SELECT * FROM other.public.u`:                          "0A000",
		`SELECT * FROM other.pg_catalog.pg_class`:               "0A000",
		`SELECT has_table_privilege('nobody', 'u', 'SELECT')`:   "42704",
		`SELECT has_table_privilege('nothere', 'SELECT')`:       "42P01",
		`SELECT has_table_privilege('u', 'FLY')`:                "22023",
		`SELECT has_column_privilege('u', 'nothere', 'SELECT')`: "42703",
		`SELECT has_schema_privilege('tenant_a', 'USAGE')`:      "3F000",
		`SELECT pg_has_role('nobody', 'MEMBER')`:                "42704",
	} {
		if _, err := c.Exec(t.Context(), q); process.SQLState(err) != want {
			t.Errorf("%s: %v, want %s", q, err, want)
		}
	}
	notices = nil
	long := strings.Repeat("x", 70)
	rows, err := c.Query(t.Context(), "SELECT 1 AS "+long)
	if err != nil {
		t.Fatal(err)
	}
	rows.Close()
	if got := rows.FieldDescriptions()[0].Name; got != long[:63] {
		t.Errorf("the column is called %q", got)
	}
	if want := "NOTICE 42622: identifier \"" + long + "\" will be truncated to \"" + long[:63] + "\""; len(notices) == 0 || notices[0] != want {
		t.Errorf("notices %q, want %q", notices, want)
	}
	for _, refused := range []string{"application_name=pg_restore", "application_name=pg_dump", "application_name=pg_dumpall"} {
		if c, err := pgx.Connect(t.Context(), "postgres://me@"+s.PG+"/flights?"+refused); process.SQLState(err) != "0A000" {
			t.Errorf("%s: %v", refused, err)
			if err == nil {
				c.Close(context.Background())
			}
		}
	}
}

// TestPostgresSchemas holds that tenants with a schema each share nothing by a name, and that a temporary table is its session's.
func TestPostgresSchemas(t *testing.T) {
	t.Parallel()
	s := serve(t, "a")
	connect := func(options string) *pgx.Conn {
		t.Helper()
		return process.Pgx(t, "postgres://me@"+s.PG+"/flights?"+options)
	}
	one := func(c *pgx.Conn, q, want string) {
		t.Helper()
		var got string
		if err := c.QueryRow(t.Context(), q).Scan(&got); err != nil || got != want {
			t.Errorf("%s: %q %v, want %q", q, got, err, want)
		}
	}
	a, b := connect("search_path=tenant_a"), connect("options=-c%20search_path%3Dtenant_b,public")
	for _, c := range []*pgx.Conn{a, b} {
		if _, err := c.Exec(t.Context(), "CREATE TABLE t (id INT)"); c == a && process.SQLState(err) != "3F000" {
			t.Errorf("in no schema: %v", err)
		}
	}
	pgExec(t, a, "CREATE SCHEMA tenant_a")
	pgExec(t, b, "CREATE SCHEMA tenant_b")
	for name, c := range map[string]*pgx.Conn{"a": a, "b": b} {
		pgExec(t, c, "CREATE TABLE t (id INT PRIMARY KEY CHECK (id > 0), name TEXT)")
		pgExec(t, c, "INSERT INTO t VALUES (1, $1)", name)
		pgExec(t, c, "CREATE VIEW named AS SELECT name FROM t")
		pgExec(t, c, "CREATE MATERIALIZED VIEW kept AS SELECT name, count(*) AS n FROM t GROUP BY name")
		_, err := c.Exec(t.Context(), "INSERT INTO t VALUES (1, 'again')")
		var e *pgconn.PgError
		if !errors.As(err, &e) || e.SchemaName != "tenant_"+name || e.TableName != "t" || e.ConstraintName != "t_pkey" {
			t.Errorf("a second row: %+v", e)
		}
	}
	pgExec(t, b, "ALTER SCHEMA tenant_a RENAME TO first")
	for _, name := range []string{"first.t", "first.named", "first.kept", "flights.first.t"} {
		one(b, "SELECT name FROM "+name, "a")
	}
	one(b, "SELECT name FROM named", "b")
	one(b, "SELECT string_agg(n.nspname || '.' || relname, ' ' ORDER BY relname) FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind = 'v' AND n.nspname ~ '^(first|tenant)' AND pg_table_is_visible(c.oid)",
		"tenant_b.named")

	pgExec(t, b, "CREATE TEMP TABLE t (name TEXT)")
	pgExec(t, b, "INSERT INTO t VALUES ('temporary')")
	one(b, "SELECT name FROM t", "temporary")
	one(b, "SELECT name FROM tenant_b.t", "b")
	one(b, "SELECT relpersistence::text FROM pg_class WHERE relname = 't' AND pg_table_is_visible(oid)", "t")
	c := connect("search_path=tenant_b")
	one(c, "SELECT name FROM t", "b")
	if _, err := b.Exec(t.Context(), "CREATE VIEW bad AS SELECT * FROM t"); process.SQLState(err) != "0A000" {
		t.Errorf("a view over a temporary table: %v", err)
	}
	if _, err := b.Exec(t.Context(), "DROP SCHEMA tenant_b"); process.SQLState(err) != "2BP01" {
		t.Errorf("DROP SCHEMA: %v", err)
	}
	pgExec(t, b, "DROP SCHEMA tenant_b, first CASCADE")
	one(b, "SELECT name FROM t", "temporary")
}
