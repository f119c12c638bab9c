package core

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/millrace/millrace/test/kit/process"
)

// TestAudit has somebody guess, ask for what he may not have, and change the catalog around a kill: each stands in the audit, changes once, and no
// password does.
func TestAudit(t *testing.T) {
	t.Parallel()
	s := serve(t, "audit")
	as := func(user, password string) (*pgx.Conn, error) {
		return pgx.Connect(t.Context(), fmt.Sprintf("postgres://%s:%s@%s/x?sslmode=disable", user, password, s.PG))
	}
	run := func(c *pgx.Conn, statements ...string) {
		t.Helper()
		for _, st := range statements {
			if _, err := c.Exec(t.Context(), st); err != nil {
				t.Fatalf("%s: %v", st, err)
			}
		}
	}
	first, err := as("me", "")
	if err != nil {
		t.Fatal(err)
	}
	run(first, "CREATE TABLE pay (id BIGINT PRIMARY KEY)", "BEGIN", "CREATE ROLE boss SUPERUSER LOGIN PASSWORD 'tulip-b'", "CREATE ROLE app LOGIN PASSWORD 'tulip-a'", "COMMIT")
	if _, err := as("app", "tulip-x"); process.SQLState(err) != "28P01" {
		t.Errorf("a wrong password: %v", err)
	}
	app, err := as("app", "tulip-a")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := app.Exec(t.Context(), "SELECT * FROM pay"); process.SQLState(err) != "42501" {
		t.Errorf("app reads what it may not: %v", err)
	}
	boss, err := as("boss", "tulip-b")
	if err != nil {
		t.Fatal(err)
	}
	run(boss, "CREATE TABLE before (id BIGINT PRIMARY KEY)")
	want := []string{
		"app LOGIN  password authentication failed for user \"app\" 1",
		"app SELECT pay permission denied for table pay; its owner or a superuser can allow it: GRANT SELECT ON pay TO app 1",
		"boss CREATE TABLE after ok 1",
		"boss CREATE TABLE before ok 1",
	}
	// What only this node knows is in the stream a second later, and before that it would be lost.
	eventually := func(c *pgx.Conn, wanted []string) {
		t.Helper()
		process.Eventually(t, func() error {
			rows, err := c.Query(t.Context(), "SELECT role || ' ' || action || ' ' || coalesce(object, '') || ' ' || outcome || ' ' || times FROM _audit WHERE outcome <> 'ok' OR object IN ('before', 'after')")
			if err != nil {
				return err // the stream does not exist yet
			}
			got, err := pgx.CollectRows(rows, pgx.RowTo[string])
			if slices.Sort(got); err == nil && !slices.Equal(got, wanted) {
				err = fmt.Errorf("the audit has\n%s\nnot\n%s", strings.Join(got, "\n"), strings.Join(wanted, "\n"))
			}
			return err
		})
	}
	eventually(boss, []string{want[0], want[1], want[3]})
	s.Kill()
	s.Restart()
	if boss, err = as("boss", "tulip-b"); err != nil {
		t.Fatal(err)
	}
	run(boss, "CREATE TABLE after (id BIGINT PRIMARY KEY)")
	eventually(boss, want)
	var secrets int
	if err := boss.QueryRow(t.Context(), "SELECT count(*) FROM _audit WHERE _audit::text LIKE '%tulip%'").Scan(&secrets); err != nil || secrets > 0 {
		t.Errorf("%d entries have a password: %v", secrets, err)
	}
	if s.LastLog() == "" || strings.Contains(s.LastLog(), "tulip") {
		t.Error("the node's log has a password, or nothing")
	}
}
