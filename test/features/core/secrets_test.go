package core

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
)

// What receivers need to be told lies in the data folder, which is for its owner alone; passwords lie nowhere.
const markedPassword, markedKey = "tulip7", "daisy7"

// TestNoSecretTold puts marked passwords, tokens and keys through the ways in, most of them beside a mistake, and looks for them wherever a node tells or
// keeps something.
func TestNoSecretTold(t *testing.T) {
	t.Parallel()
	s := serve(t, "secrets", "--log-level", "debug", "--pprof")
	boss, err := pgx.Connect(t.Context(), "postgres://me@"+s.PG+"/x?sslmode=disable")
	if err != nil {
		t.Fatal(err)
	}
	t.Run("errors of statements", func(t *testing.T) { errorsHaveNoSecret(t, boss) })
	t.Run("answers to logins", func(t *testing.T) { loginsHaveNoSecret(t, s) })
	t.Run("metrics and profiles", func(t *testing.T) { pagesHaveNoSecret(t, s, boss) })
	t.Run("tables and the audit", func(t *testing.T) { tablesHaveNoSecret(t, boss) })
	s.StopCleanly()
	t.Run("the log and the data folder", func(t *testing.T) { filesHaveNoPassword(t, s) })
}

// tells checks that a text has none of the marked secrets.
func tells(t *testing.T, where, text string) {
	t.Helper()
	for _, mark := range []string{markedPassword, markedKey} {
		if at := strings.Index(text, mark); at >= 0 {
			t.Errorf("%s: %q", where, text[max(0, at-80):min(len(text), at+20)])
		}
	}
}

func errorsHaveNoSecret(t *testing.T, boss *pgx.Conn) {
	for _, st := range []struct {
		text, state string // of the error; empty: none
		args        []any
	}{
		{text: "CREATE ROLE app LOGIN PASSWORD 'tulip7'"}, // from here on everybody logs in, and this session stays a superuser's
		{text: "ALTER ROLE app PASSWORD 'tulip7'"},
		{text: "ALTER ROLE app PASSWORD 'tulip7' VALID UNTIL", state: "42601"},
		{text: "ALTER ROEL app PASSWORD 'tulip7'", state: "42601"},
		{text: "ALTER USER app WTH PASSWORD 'tulip7'", state: "42601"},
		{text: "ALTER ROLE app PASSWORD tulip7", state: "42601"},
		{text: "ALTER ROLE app PASSWORD 'tulip7", state: "42601"},
		{text: "CREATE ROLE app LOGIN PASSWORD 'tulip7'", state: "42710"},
		{text: "ALTER ROLE nobody PASSWORD 'tulip7'", state: "42704"},
		{text: "ALTER ROLE app PASSWORD $1", args: []any{"tulip7"}, state: "0A000"}, // not the role without a password that the grammar alone would make of it
		{text: "BEGIN; ALTER ROLE app PASSWORD 'tulip7'; SELECT 1/0; COMMIT", state: "22012"},
		{text: "ROLLBACK"},
		{text: "CREATE SECRET pw AS 'tulip7'", state: "0A000"},
		{text: "CREATE CONNECTION c WITH (type = 'postgres', url = 'postgres://app:tulip7@127.0.0.1:1/shop')", state: "22023"},
		{text: "CREATE RECEIVER r WITH (type = 'webhook', url = 'http://127.0.0.1:1/', token = 'daisy7', nosuch = 1)", state: "42704"},
		{text: "CREATE RECEIVER r WITH (type = 'webhook', url = 'http://127.0.0.1:1/', secret = 'daisy7')"},
		{text: "CREATE RECEIVER chat WITH (type = 'slack', url = 'http://127.0.0.1:1/services/daisy7')"},
	} {
		_, err := boss.Exec(t.Context(), st.text, st.args...)
		if state := process.SQLState(err); err == nil && st.state != "" || err != nil && state != st.state {
			t.Errorf("%s: %v", st.text, err)
		}
		if e := (*pgconn.PgError)(nil); errors.As(err, &e) {
			tells(t, "the error of "+st.text, e.Message+e.Detail+e.Hint+e.Where+e.InternalQuery)
		}
	}
}

// askPage returns a page of the node, whatever its status.
func askPage(t *testing.T, s *process.Node, path string, header ...string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+s.HTTP+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, h := range header {
		name, value, _ := strings.Cut(h, ": ")
		req.Header.Set(name, value)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

func loginsHaveNoSecret(t *testing.T, s *process.Node) {
	tells(t, "a login in the URL", askPage(t, s, "/query?u=nobody&p=tulip7&q=SHOW"))
	for _, h := range []string{"Bearer mrt_tulip7", "Basic tulip7", "tulip7", "ApiKey tulip7", "Token nobody:tulip7"} {
		tells(t, "a login by "+h, askPage(t, s, "/metrics", "Authorization: "+h))
	}
	tells(t, "a login by a cookie", askPage(t, s, "/metrics", "Cookie: millrace=tulip7"))
}

func pagesHaveNoSecret(t *testing.T, s *process.Node, boss *pgx.Conn) {
	if _, err := boss.Exec(t.Context(), "CREATE ROLE eye LOGIN PASSWORD 'eye'"); err != nil {
		t.Fatal(err)
	}
	if _, err := boss.Exec(t.Context(), "GRANT pg_monitor TO eye"); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"/metrics", "/debug/pprof/cmdline", "/debug/pprof/goroutine?debug=2"} {
		text := askPage(t, s, path, "Authorization: Basic ZXllOmV5ZQ==")
		if tells(t, path, text); len(text) < 100 {
			t.Errorf("%s: %s", path, text)
		}
	}
}

func tablesHaveNoSecret(t *testing.T, boss *pgx.Conn) {
	table := func(query string) string {
		rows, _ := boss.Query(t.Context(), query) // rows have its error too
		var all strings.Builder
		for rows.Next() {
			for _, v := range rows.RawValues() {
				all.Write(append(v, ' '))
			}
		}
		if err := rows.Err(); err != nil && process.SQLState(err) != "42P01" { // the audit is made a moment later
			t.Fatalf("%s: %v", query, err)
		}
		return all.String()
	}
	for _, query := range []string{"SHOW RECEIVERS", "SHOW CREATE RECEIVER r", "SHOW CREATE RECEIVER chat", "SELECT * FROM pg_stat_activity", "SELECT * FROM pg_authid"} {
		tells(t, query, table(query))
	}
	process.Eventually(t, func() error { // the audit log is written a moment later
		audit := table("SELECT * FROM _audit")
		if tells(t, "the audit", audit); !strings.Contains(audit, "app PASSWORD ***") || !strings.Contains(audit, "the token is unknown") {
			return fmt.Errorf("the audit log lacks what was done: %s", audit)
		}
		return nil
	})
}

func filesHaveNoPassword(t *testing.T, s *process.Node) {
	if tells(t, "the log", s.LastLog()); s.LastLog() == "" {
		t.Error("nothing was logged")
	}
	if err := filepath.WalkDir(s.Dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		text, err := os.ReadFile(path)
		if strings.Contains(string(text), markedPassword) {
			t.Errorf("%s has a password", path)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
}
