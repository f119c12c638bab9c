package core

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
)

// TestLoggedInByHTTP: the schema registry and the inlets work for who has logged in, and hold him to his limits, whatever was made before.
func TestLoggedInByHTTP(t *testing.T) {
	t.Parallel()
	s := serve(t, "rights")
	c, err := pgx.Connect(t.Context(), "postgres://me@"+s.PG+"/x?sslmode=disable")
	if err != nil {
		t.Fatal(err)
	}
	for _, st := range []string{
		"CREATE STREAM clicks (page TEXT)", "CREATE TABLE pay (id BIGINT PRIMARY KEY)", "CREATE ROLE app LOGIN PASSWORD 'a'",
		"GRANT INSERT ON clicks TO app", "ALTER ROLE app SET append_rate = '1kB'", "SHOW NODES",
	} {
		if _, err := c.Exec(t.Context(), st); err != nil {
			t.Fatalf("%s: %v", st, err)
		}
	}
	schema := func(kind string) string { return fmt.Sprintf(`{"schema":"{\"type\":\"%s\"}"}`, kind) }
	large := bytes.Repeat([]byte(`{"page":"/a/long/one/to/fill/a/record"}`+"\n"), 1000)
	for _, r := range []struct {
		path, body, login string
		status            int
		says              string
	}{
		{"/subjects/clicks-key/versions", schema("string"), "app", 200, `"id":1`},
		{"/subjects/clicks-value/versions", schema("long"), "app", 200, `"id":2`}, // which reads what is there
		{"/subjects/pay-value/versions", schema("long"), "app", 403, "GRANT INSERT ON pay TO app"},
		{"/subjects/clicks-value/versions", schema("long"), "", 401, "log in"},
		{"/ingest/clicks", string(large), "app", 200, ""},
		{"/ingest/clicks", `{"page":"/"}`, "app", 429, "append_rate"},
		{"/ingest/pay", `{"id":1}`, "app", 403, "GRANT INSERT ON pay TO app"},
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+s.HTTP+r.path, strings.NewReader(r.body))
		if err != nil {
			t.Fatal(err)
		}
		if r.login != "" {
			req.SetBasicAuth(r.login, "a")
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || resp.StatusCode != r.status || !strings.Contains(string(text), r.says) {
			t.Errorf("%s as %q: %d %s, %v; want %d and %q", r.path, r.login, resp.StatusCode, text, err, r.status, r.says)
		}
	}
}
