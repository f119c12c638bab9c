package core

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/millrace/millrace/test/kit/process"
)

// TestAlertStatements holds what SHOW says of alerts, receivers and silences, that secrets stay secret, and that the cluster watches itself.
func TestAlertStatements(t *testing.T) {
	t.Parallel()
	s := serve(t, "a")
	at := s.GRPC
	t.Run("secrets", func(t *testing.T) { secretsStay(t, s) })
	t.Run("alerts", func(t *testing.T) { alertsShown(t, at) })
	t.Run("cluster", func(t *testing.T) { watchesItself(t, s) })
}

// secretsStay gives secrets away in every option that takes one, and looks for them wherever a user, or who reads logs, could see them.
func secretsStay(t *testing.T, s *process.Node) {
	said := ""
	for i, statement := range []string{
		`CREATE RECEIVER r0 WITH (type = 'webhook', url = 'http://127.0.0.1:1/x?key=hush', secret = 'hush', user = 'me', password = 'hush')`,
		`CREATE RECEIVER r1 WITH (type = 'alertmanager', url = 'http://127.0.0.1:1', token = 'hush')`,
		`CREATE RECEIVER r2 WITH (type = 'pagerduty', url = 'http://127.0.0.1:1', routing_key = 'hush')`,
		`CREATE RECEIVER r3 WITH (type = 'slack', url = 'http://127.0.0.1:1/hush')`,
		`CREATE RECEIVER r3 WITH (type = 'slack', url = 'http://127.0.0.1:1/hush')`, // it is there
		`CREATE RECEIVER r4 WITH (type = 'webhook', secret = 'hush')`,               // without its URL
		`CREATE RECEIVER r4 WITH (type = 'webhook', url = 'http://me:hush@127.0.0.1:1', secret = 'hush')`,
	} {
		r := session(t, s.GRPC, statement)
		if (r.code == 0) != (i < 4) {
			t.Errorf("%s: exit %d, %s", statement, r.code, r.err)
		}
		said += r.out + r.err
	}
	for _, statement := range []string{"SHOW RECEIVERS", "SHOW CREATE RECEIVER r0", "SHOW CREATE RECEIVER r1", "SHOW CREATE RECEIVER r2", "SHOW CREATE RECEIVER r3", "SHOW ALL"} {
		r := session(t, s.GRPC, statement)
		if r.code != 0 || r.out == "" {
			t.Errorf("%s: exit %d, %s", statement, r.code, r.err)
		}
		said += r.out
	}
	resp, err := http.Get("http://" + s.HTTP + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	metrics, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	for what, text := range map[string]string{"an answer": said, "the log": s.LastLog(), "a metric": string(metrics)} {
		if at := strings.Index(text, "hush"); at >= 0 {
			t.Errorf("%s gives a secret away: %s", what, text[max(0, at-200):at+4])
		}
	}
	sql(t, s.GRPC, "DROP RECEIVER r0, r1, r2, r3")
}

// shownAlerts are the rows of SHOW ALERTS but for the built-in one, which comes some time after the start.
func shownAlerts(t *testing.T, at string) []map[string]any {
	t.Helper()
	return slices.DeleteFunc(sql(t, at, "SHOW ALERTS"), func(r map[string]any) bool { return r["name"] == "cluster" })
}

func alertsShown(t *testing.T, at string) {
	sql(t, at, `CREATE TABLE hosts (host TEXT PRIMARY KEY, load BIGINT);
		CREATE ALERT fine WITH (severity = 'critical') AS SELECT host FROM hosts WHERE load > 100;
		CREATE ALERT soon WITH (for = '1 hour') AS SELECT host FROM hosts WHERE load > 50;
		CREATE ALERT busy WITH (summary = '{host} has {load}') AS SELECT host, load FROM hosts WHERE load > 50;
		INSERT INTO hosts VALUES ('a', 60), ('b', 70), ('c', 1)`)
	eventually(t, func() string {
		got := ""
		for _, r := range shownAlerts(t, at) {
			got += fmt.Sprint(r["name"], " ", r["state"], " ", r["firing"], " ", r["pending"], "; ")
		}
		if want := "busy firing 2 0; soon pending 0 2; fine ok 0 0; "; got != want {
			return fmt.Sprintf("SHOW ALERTS: %s, want %s", got, want)
		}
		return ""
	})
	keysAre(t, answer(t, at, "json", "SHOW ALERTS"), "name", "state", "firing", "pending", "silenced", "severity", "receivers", "summary", "why")
	if views := answer(t, at, "json", "SHOW VIEWS"); strings.Contains(views, "busy") {
		t.Errorf("SHOW VIEWS lists an alert: %s", views)
	}

	sql(t, at, "SILENCE busy WHERE host = 'a' -- just this one\n FOR '1 hour' COMMENT 'known'")
	if r := shownAlerts(t, at)[0]; fmt.Sprint(r["silenced"]) != "1" {
		t.Errorf("with a silence for one of two: %v", r)
	}
	silence := one(t, at, "SHOW SILENCES")
	if silence["alert"] != "busy" || silence["comment"] != "known" {
		t.Errorf("SHOW SILENCES: %v", silence)
	}
	sql(t, at, fmt.Sprintf("DROP SILENCE %v", silence["id"]))
	if left := sql(t, at, "SHOW SILENCES"); len(left) != 0 {
		t.Errorf("after DROP SILENCE there is %v", left)
	}

	// Who is told may change without an end of what fires; what is looked for may not.
	fired := func() any { return one(t, at, "SELECT _fired_at FROM busy WHERE host = 'b'")["_fired_at"] }
	was := fired()
	sql(t, at, "CREATE OR REPLACE ALERT busy WITH (severity = 'info') AS SELECT host, load FROM hosts WHERE load > 50")
	if now := fired(); was == nil || now != was {
		t.Errorf("with another severity it has fired since %v, and had since %v", now, was)
	}
	sql(t, at, "CREATE OR REPLACE ALERT busy AS SELECT host, load FROM hosts WHERE load > 60")
	eventually(t, func() string {
		if n := len(sql(t, at, "SELECT * FROM busy")); n != 1 {
			return fmt.Sprintf("%d instances of the alert with another limit", n)
		}
		return ""
	})
	sql(t, at, "DROP TABLE hosts CASCADE")
	if left := shownAlerts(t, at); len(left) != 0 {
		t.Errorf("after DROP TABLE there is %v", left)
	}
}

// watchesItself waits for the alert that each cluster has, lets it find something, and tries to write where only the cluster does.
func watchesItself(t *testing.T, s *process.Node) {
	at := s.GRPC
	sql(t, at, "CREATE STREAM silent (n BIGINT) WITH (quiet_after = '1 second')")
	eventually(t, func() string {
		if r := session(t, at, "SELECT object, _state FROM cluster WHERE problem = 'source_quiet'"); r.code != 0 || !strings.Contains(r.out, "silent") {
			return "the alert doesn't tell of the silent stream: " + r.out + r.err
		}
		return ""
	})
	if p := one(t, at, "SHOW PROBLEMS"); p["problem"] != "source_quiet" || p["object"] != "silent" || p["advice"] == "" {
		t.Errorf("SHOW PROBLEMS: %v", p)
	}
	for _, statement := range []string{
		"INSERT INTO _problems (problem, object) VALUES ('a', 'b')", "UPDATE _problems SET text = ''", "DELETE FROM _problems", "TRUNCATE _problems", "DROP TABLE _problems",
		"ALTER TABLE _problems RENAME TO p", "ALTER TABLE _problems DROP COLUMN text", "CREATE INDEX i ON _problems (text)", "BEGIN; DELETE FROM _problems; COMMIT",
	} {
		fails(t, at, statement, "internal and read-only")
	}
	if r := cli(t, strings.NewReader(`{"problem":"a","object":"b"}`), "send", "_problems", "--addr", at); r.code == 0 || !strings.Contains(r.err, "internal and read-only") {
		t.Errorf("millrace send: exit %d, %s", r.code, r.err)
	}
	if lists := answer(t, at, "json", "SHOW TABLES") + answer(t, at, "json", "SHOW VIEWS") + answer(t, at, "json", "SHOW STREAMS"); strings.Contains(lists, "_problems") {
		t.Errorf("lists have what is the cluster's own: %s", lists)
	}

	c, err := pgx.Connect(t.Context(), "postgres://me@"+s.PG+"/x")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(t.Context())
	names := ""
	if err := c.QueryRow(t.Context(), `SELECT string_agg(relname, ' ' ORDER BY relname) FROM pg_class WHERE relnamespace = 'public'::regnamespace`).Scan(&names); err != nil || names != "silent" {
		t.Errorf("clients of PostgreSQL's protocol find %q, %v", names, err)
	}
	var visible bool
	if err := c.QueryRow(t.Context(), `SELECT pg_table_is_visible('_problems'::regclass)`).Scan(&visible); err != nil || !visible {
		t.Errorf("they don't find _problems by its name: %v", err)
	}

	sql(t, at, "DROP STREAM silent")
	eventually(t, func() string {
		if left := sql(t, at, "SELECT * FROM _problems"); len(left) > 0 {
			return fmt.Sprintf("what has gone is still a problem: %v", left)
		}
		return ""
	})
	sql(t, at, "DROP ALERT cluster")
}
