package privileges

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

// listener connects as admin, and returns a function that checks the warnings since its last call. An empty text expects none.
func (c *cluster) listener(t *testing.T) (u *user, warned func(text string)) {
	config, err := pgconn.ParseConfig(fmt.Sprintf("postgres://admin:%s@%s/millrace?sslmode=disable", password, c.PG))
	must(t, err)
	warnings := ""
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { warnings += n.Message + "\n" }
	u = &user{c: c, t: t, name: "admin"}
	u.pg, err = pgconn.ConnectConfig(t.Context(), config)
	must(t, err)
	t.Cleanup(func() { u.pg.Close(context.Background()) })
	return u, func(text string) {
		t.Helper()
		if !strings.Contains(warnings, text) || text == "" && warnings != "" {
			t.Errorf("got the warnings %q, want %q", warnings, text)
		}
		warnings = ""
	}
}

func TestTransactionsProtectFirst(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.role("ann")
	c.admin.do("CREATE ROLE board")
	const protect = "ALTER TABLE %[1]s ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON %[1]s USING (who = current_user)"
	const create = "CREATE TABLE %[1]s (who TEXT PRIMARY KEY, n INT); INSERT INTO %[1]s VALUES ('ann'), ('bob')"
	subtest := func(name string, run func(admin, ann *user, warned func(string))) {
		t.Run(name, func(t *testing.T) {
			admin, warned := c.listener(t)
			run(admin, &user{c: c, t: t, name: "ann", password: password}, warned)
		})
	}

	subtest("DDL does not commit a grant on a new relation", func(admin, ann *user, warned func(string)) {
		admin.do("BEGIN; "+create+"; GRANT SELECT ON %[1]s TO ann; CREATE INDEX ON %[1]s (n)", "held")
		warned("except for GRANT")
		admin.do("SAVEPOINT s; GRANT DELETE ON held TO ann; ALTER TABLE held ADD m INT; ROLLBACK TO s")
		admin.do("GRANT INSERT ON held TO ann; REVOKE INSERT ON held FROM ann; COMMENT ON TABLE held IS 'x'")
		ann.refused("42501", "", "TABLE held")
		admin.do(protect+"; COMMIT", "held")
		ann.expect("SELECT who, has_table_privilege('held', 'INSERT, DELETE') FROM held", "ann|f")

		admin.do("BEGIN; "+create+"; GRANT SELECT ON %[1]s TO ann; CREATE STREAM other (a INT); ROLLBACK", "abandoned")
		ann.refused("42501", "", "TABLE abandoned")
	})

	subtest("a grant that DDL must commit", func(admin, ann *user, warned func(string)) {
		admin.do("BEGIN; "+create+"; GRANT SELECT ON %[1]s TO ann; ALTER TABLE %[1]s RENAME TO renamed; "+create+"; COMMIT", "first")
		ann.expect("SELECT count(*) FROM renamed", "2")
		ann.refused("42501", "", "TABLE first")
		admin.do("BEGIN; GRANT SELECT ON first TO ann; CREATE INDEX ON first (n); "+protect+"; COMMIT", "first")
		warned(`GRANT on "first", so its rows are readable`)
	})

	subtest("restrictions precede rows", func(admin, ann *user, warned func(string)) {
		for i, step := range [][2]string{
			{"GRANT SELECT ON $ TO ann", "REVOKE SELECT ON $ FROM ann"},
			{"GRANT SELECT ON $ TO board; GRANT board TO ann", "REVOKE board FROM ann"},
			{"GRANT SELECT ON $ TO ann", fmt.Sprintf(protect, "$")},
			{"GRANT SELECT ON $ TO ann; ALTER TABLE $ ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON $ USING (true)", "ALTER POLICY p ON $ USING (who = current_user)"},
		} {
			named := strings.NewReplacer("$", fmt.Sprint("v", i), "#", fmt.Sprint("t", i)).Replace
			admin.do("%s", named(fmt.Sprintf(create, "#")+"; CREATE MATERIALIZED VIEW $ AS TABLE #; "+step[0]))
			subscriber := &user{c: c, t: ann.t, name: "ann", password: password}
			subscriber.do("%s", named("BEGIN; DECLARE c CURSOR FOR SUBSCRIBE TO $; FETCH 1 FROM c; FETCH 1 FROM c"))
			admin.do("%s", named("BEGIN; INSERT INTO # VALUES ('secret'); "+step[1]+"; COMMIT"))
			subscriber.refused("42501", "", "FETCH 1 FROM c")
		}
		warned("")

		admin.do("BEGIN; DELETE FROM t3 WHERE who = 'secret'; ALTER POLICY p ON v3 USING (true); COMMIT")
		warned(`rows are committed before its changes of access to "v3"`)

		admin.do("BEGIN; UPDATE t3 SET n = 1; REVOKE SELECT ON v3 FROM ann; GRANT SELECT ON t3 TO ann")
		c.admin.do("UPDATE t3 SET n = 2")
		admin.refused("40001", `changes of access to "v3" were committed`, "COMMIT")
		ann.refused("42501", "", "TABLE v3")
		ann.refused("42501", "", "TABLE t3")
	})

	subtest("other restrictions follow rows with a warning", func(admin, _ *user, warned func(string)) {
		admin.do("CREATE SCHEMA later; CREATE TABLE later.t (n INT); CREATE ROLE auditor BYPASSRLS; CREATE ROLE leaver")
		for _, restriction := range []string{"ALTER ROLE auditor NOBYPASSRLS", "DROP ROLE leaver", "ALTER TABLE later.t OWNER TO board", "REVOKE USAGE ON SCHEMA later FROM ann"} {
			admin.do("BEGIN; INSERT INTO later.t VALUES (1); %s; COMMIT", restriction)
			warned(`rows are committed before its changes of access to "later.t"`)
		}
		admin.do("BEGIN; INSERT INTO later.t VALUES (1); ALTER ROLE auditor BYPASSRLS; GRANT USAGE ON SCHEMA later TO ann; COMMIT")
		warned("")
	})

	subtest("errors state what was committed", func(admin, _ *user, warned func(string)) {
		admin.do(create+"; CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM %[1]s", "partial")
		admin.refused("2BP01", "were committed", "BEGIN; INSERT INTO partial VALUES ('cy'); DROP TABLE partial; COMMIT")
		admin.refused("22012", "", "INSERT INTO partial VALUES ('di'); SELECT 1 / 0")
		warned("")
		admin.refused("22012", "", "INSERT INTO partial VALUES ('di'); TABLE total; SELECT 1 / 0")
		warned("the error does not undo them")
		admin.do("INSERT INTO partial VALUES ('ed'); TABLE total")
		admin.refused("22012", "", "SELECT 1 / 0")
		warned("")
	})

	subtest("a replaced view loses its barrier", func(admin, _ *user, warned func(string)) {
		admin.do("CREATE VIEW guarded WITH (security_barrier) AS SELECT 1 AS a; CREATE OR REPLACE VIEW guarded WITH (security_barrier) AS SELECT 2 AS a")
		warned("")
		admin.do("CREATE OR REPLACE VIEW guarded AS SELECT 3 AS a")
		warned("has lost the option security_barrier")
	})

	subtest("default privileges wait only if they would expose something", func(admin, ann *user, _ func(string)) {
		admin.do("ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO ann")
		for i, step := range [][2]string{
			{"GRANT SELECT (who) ON $ TO board", "2"}, {"REVOKE SELECT ON $ FROM ann; GRANT UPDATE (n) ON $ TO board", "2"},
			{"REVOKE SELECT ON $ FROM ann; GRANT SELECT (who) ON $ TO ann", ""},
		} {
			named := strings.NewReplacer("$", fmt.Sprint("origin", i)).Replace
			admin.do("%s", named(fmt.Sprintf(create, "$")+"; "+step[0]+"; CREATE VIEW $_view AS TABLE $; CREATE TABLE $_copy AS TABLE $"))
			for _, query := range []string{named("SELECT count(*) FROM $_view"), named("SELECT count(*) FROM $_copy")} {
				if step[1] == "" {
					ann.refused("42501", "", query)
				} else {
					ann.expect(query, step[1])
				}
			}
		}
	})
}
