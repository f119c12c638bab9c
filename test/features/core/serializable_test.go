package core

import (
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
)

// serializable runs two transactions at once, each through another node: where no order of them explains what both have read, one fails.
func serializable(t *testing.T, addresses []string) {
	connect := func(i int) *pgx.Conn {
		return process.Pgx(t, "postgres://me@"+addresses[i%len(addresses)]+"/x?sslmode=disable&default_query_exec_mode=simple_protocol")
	}
	sessions := []*pgx.Conn{connect(0), connect(1)}
	run := func(i int, text string) string {
		t.Helper()
		_, err := sessions[i].Exec(t.Context(), text)
		var refused *pgconn.PgError
		if errors.As(err, &refused) {
			return refused.Code
		}
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		return ""
	}
	run(0, "CREATE TABLE duty (name TEXT PRIMARY KEY, here BOOLEAN NOT NULL)")
	run(0, "CREATE TABLE visits (id BIGINT PRIMARY KEY, who TEXT)")
	run(0, "CREATE STREAM rung (who TEXT) WITH (format = 'json')")
	run(0, "CREATE MATERIALIZED VIEW present AS SELECT count(*) AS n FROM duty WHERE here")
	const (
		both, one = "both commit", "one fails"
		begin     = "BEGIN ISOLATION LEVEL SERIALIZABLE"
		annHome   = "UPDATE duty SET here = false WHERE name = 'ann'"
		bobHome   = "UPDATE duty SET here = false WHERE name = 'bob'"
		count     = "SELECT count(*) FROM duty WHERE here"
		annShared = "SELECT here FROM duty WHERE name = 'ann' FOR SHARE"
		ann, bob  = "SELECT here FROM duty WHERE name = 'ann'", "SELECT here FROM duty WHERE name = 'bob'"
	)
	for _, c := range []struct {
		what, want string
		a, b       []string
	}{
		{"each has counted what the other changes", one, []string{begin, count, annHome}, []string{begin, count, bobHome}},
		{"in snapshot isolation nobody looks", both, []string{"BEGIN", count, annHome}, []string{"BEGIN", count, bobHome}},
		{"with one who isn't serializable", both, []string{begin, count, annHome}, []string{"BEGIN", count, bobHome}},
		{"by key", one, []string{begin, bob, annHome}, []string{begin, ann, bobHome}},
		{"by key, and each its own", both, []string{begin, ann, annHome}, []string{begin, bob, bobHome}},
		{"one has read what the other changes", both, []string{begin, bob, annHome}, []string{begin, "SELECT * FROM visits", bobHome}},
		{"a row that isn't there", one, []string{begin, "SELECT who FROM visits WHERE id = 1", "INSERT INTO visits VALUES (2, 'a')"},
			[]string{begin, "SELECT who FROM visits WHERE id = 2", "INSERT INTO visits VALUES (1, 'b')"}},
		{"a view", one, []string{begin, "SELECT n FROM present", annHome}, []string{begin, "SELECT n FROM present", bobHome}},
		{"a stream", one, []string{begin, "SELECT count(*) FROM rung", "INSERT INTO rung VALUES ('a')"}, []string{begin, "SELECT count(*) FROM rung", "INSERT INTO rung VALUES ('b')"}},
		{"a condition of UPDATE", one, []string{begin, annHome + " AND (SELECT count(*) FROM duty WHERE here) > 1"}, []string{begin, bobHome + " AND (SELECT count(*) FROM duty WHERE here) > 1"}},
		{"one only reads", both, []string{begin, count}, []string{begin, count, bobHome}},
		{"both lock a row to share it", both, []string{begin, annShared, "INSERT INTO visits VALUES (1, 'a')"}, []string{begin, annShared, "INSERT INTO visits VALUES (2, 'b')"}},
		{"one locks a row that the other changes", one, []string{"BEGIN", annHome}, []string{"BEGIN", annShared, "INSERT INTO visits VALUES (2, 'b')"}},
		{"one changes a row that the other has locked before", one, []string{"BEGIN", annShared, "INSERT INTO visits VALUES (2, 'b')"}, []string{"BEGIN", annHome}},
		{"one locks a row to share it, and changes it", one, []string{"BEGIN", annShared, annHome}, []string{"BEGIN", annShared}},
		{"SET TRANSACTION", one, []string{"BEGIN", "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE", count, annHome}, []string{begin, count, bobHome}},
	} {
		run(0, "DELETE FROM visits")
		run(0, "INSERT INTO duty VALUES ('ann', true), ('bob', true) ON CONFLICT (name) DO UPDATE SET here = true")
		tick := ""
		if err := sessions[0].QueryRow(t.Context(), "SELECT current_tick()::text FROM duty LIMIT 1").Scan(&tick); err != nil {
			t.Fatal(err)
		}
		run(1, "SET min_tick = "+tick)
		for i, steps := range [][]string{c.a, c.b} {
			for _, s := range steps {
				if code := run(i, s); code != "" {
					t.Fatalf("%s: %s: %s", c.what, s, code)
				}
			}
		}
		var codes []string
		for i := range sessions {
			if code := run(i, "COMMIT"); code != "" {
				codes = append(codes, code)
			}
		}
		got := both
		if len(codes) > 0 {
			got = one + map[bool]string{false: " with " + strings.Join(codes, ", ")}[strings.Join(codes, "") == "40001"]
		}
		if got != c.want {
			t.Errorf("%s: %s, not: %s", c.what, got, c.want)
		}
	}

	for _, c := range []struct{ text, want string }{
		{"BEGIN ISOLATION LEVEL SERIALIZABLE", ""}, {annHome, ""}, {"SELECT n FROM present", "0A000"}, {"ROLLBACK", ""},
		{"BEGIN", ""}, {count, ""}, {"SET TRANSACTION ISOLATION LEVEL SERIALIZABLE", "25001"}, {"ROLLBACK", ""},
		{"SET default_transaction_isolation = 'snapshot'", "22023"},
	} {
		if got := run(0, c.text); got != c.want {
			t.Errorf("%s: %q, not %q", c.text, got, c.want)
		}
	}
	// A statement by itself is a transaction too, and is run again where others come first.
	run(0, "SET default_transaction_isolation = 'serializable'")
	run(1, begin)
	run(1, count)
	run(1, annHome)
	for _, text := range []string{"INSERT INTO visits SELECT count(*), 'here' FROM duty WHERE here", "INSERT INTO rung SELECT name FROM duty"} {
		if code := run(0, text); code != "" {
			t.Errorf("%s: %s", text, code)
		}
	}
	if code := run(1, "COMMIT"); code != "" {
		t.Errorf("who changes what was read before: %s", code)
	}
	level := ""
	if err := sessions[0].QueryRow(t.Context(), "SHOW transaction_isolation").Scan(&level); err != nil || level != "serializable" {
		t.Errorf("transaction_isolation is %q, %v", level, err)
	}
}
