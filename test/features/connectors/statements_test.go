package connectors

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/node"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/test/kit/poll"
)

// patience is how long anything is waited for, on a busy machine.
const patience = 60 * time.Second

// logged is what the node logs.
type logged struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logged) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

// serve runs a node with the shelf until the test ends.
func serve(t *testing.T, s *shelf, log *logged, dir string) (node.Addresses, *client.Client) {
	t.Helper()
	cfg := node.DefaultConfig()
	cfg.DataDir, cfg.Name, cfg.Memory, cfg.Partitions = dir, "n1", 512<<20, 1
	cfg.Listen, cfg.Gossip, cfg.HTTP, cfg.PG, cfg.Kafka = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	cfg.Connectors = connect.Connectors{s.connector()}
	ctx, stop := context.WithCancel(context.Background())
	ready, ended := make(chan node.Addresses, 1), make(chan error, 1)
	go func() {
		ended <- node.Run(ctx, cfg, slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug})), func(a node.Addresses) error { ready <- a; return nil })
	}()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Errorf("the node ended with: %v", err)
		}
	})
	var addr node.Addresses
	select {
	case addr = <-ready:
	case err := <-ended:
		ended <- err
		t.Fatalf("the node isn't ready: %v", err)
	case <-time.After(patience):
		t.Fatal("the node isn't ready in time")
	}
	db, err := client.Dial(ctx, []string{addr.GRPC})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return addr, db
}

// TestStatements runs testdata/statements: statements, and the rows, notices and tags, or the SQLSTATE and error, of each. Rewrite with -rewrite.
func TestStatements(t *testing.T) {
	s, log, dir := &shelf{}, &logged{}, t.TempDir()
	file := filepath.Join(dir, "shelf password") // a path with a blank, as any user may have it
	for name, text := range map[string]string{file: password + "\n", file + "-old": "guessed-" + password} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	_, db := serve(t, s, log, filepath.Join(dir, "data"))
	var all strings.Builder
	datadriven.RunTest(t, "testdata/statements", func(t *testing.T, d *datadriven.TestData) string {
		s.mu.Lock()
		s.away = d.Cmd == "away"
		s.mu.Unlock()
		var out strings.Builder
		for text := range strings.SplitSeq(d.Input, ";\n") {
			text = strings.ReplaceAll(strings.TrimSuffix(strings.TrimSpace(text), ";"), "$DIR", dir)
			out.WriteString(run(t, db, text))
		}
		all.WriteString(out.String())
		return strings.ReplaceAll(out.String(), dir, "$DIR")
	})
	log.mu.Lock()
	defer log.mu.Unlock()
	if strings.Contains(all.String()+log.b.String(), password) {
		t.Error("a password is in an answer or in the log")
	}
}

// TestTrouble lets the shelf be away while a sink writes to it and a stream reads it: who asks anywhere hears of it, and of no password.
func TestTrouble(t *testing.T) {
	s, log, dir := &shelf{}, &logged{}, t.TempDir()
	t.Setenv("SHELF_PASSWORD", password)
	addr, db := serve(t, s, log, dir)
	for _, text := range []string{
		"CREATE SECRET pw FROM ENV 'SHELF_PASSWORD'", "CREATE CONNECTION home WITH (type = 'shelf', url = 'shelf://me@host', password = SECRET pw)",
		"CREATE TABLE people (id BIGINT PRIMARY KEY, name TEXT)", "CREATE SINK out FROM people WITH (connection = home, table = 'customers', commit = '10ms')",
		"CREATE STREAM notes WITH (connection = home, table = 'notes')", "INSERT INTO people VALUES (1, 'a')",
	} {
		if said := run(t, db, text); strings.Contains(said, ": ") {
			t.Fatal(text, said)
		}
	}
	get := func(path string) string {
		resp, err := http.Get("http://" + addr.HTTP + path)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		b, err := io.ReadAll(resp.Body)
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("%s: %s %v", path, resp.Status, err)
		}
		return string(b)
	}
	eventually := func(what string, ask func() string, wanted ...string) {
		t.Helper()
		poll.Often.Require(t, func() error {
			got := ask()
			if strings.Contains(got, password) {
				t.Fatalf("the password is in %s: %s", what, got)
			}
			if slices.ContainsFunc(wanted, func(w string) bool { return !strings.Contains(got, w) }) {
				return fmt.Errorf("%s lacks one of %q:\n%s", what, wanted, got)
			}
			return nil
		})
	}
	eventually("SHOW SINKS", func() string { return run(t, db, "SHOW SINKS") }, "out | shelf | people | running | n1")
	eventually("/metrics", func() string { return get("/metrics") }, `millrace_connector_up{kind="sink",name="out"} 1`, `millrace_connector_up{kind="source",name="notes"} 1`)
	run(t, db, "INSERT INTO people VALUES (9, 'refused')")
	eventually("dead_letters('out')", func() string {
		return run(t, db, "SELECT row, error, at > now() - INTERVAL '1 hour' FROM dead_letters('out')")
	}, `{"id": 9, "name": "refused"} | the shelf doesn't take it | t`)
	s.mu.Lock()
	s.away = true
	s.mu.Unlock()
	run(t, db, "CREATE OR REPLACE SECRET pw FROM ENV 'SHELF_PASSWORD'") // who uses it connects anew
	run(t, db, "CREATE OR REPLACE CONNECTION home WITH (type = 'shelf', url = 'shelf://you@host', password = SECRET pw)")
	run(t, db, "ALTER SINK out PAUSE")
	eventually("SHOW SINKS", func() string { return run(t, db, "SHOW SINKS") }, "paused")
	run(t, db, "ALTER SINK out RESUME")
	run(t, db, "INSERT INTO people VALUES (2, 'b')")
	eventually("SHOW PROBLEMS", func() string { return run(t, db, "SHOW PROBLEMS") }, "connector_away | out", "connection refused")
	eventually("/metrics", func() string { return get("/metrics") }, `millrace_connector_up{kind="sink",name="out"} 0`)
	eventually("/connectors", func() string { return get("/connectors") }, "away", "connection refused", "SECRET pw")
	s.mu.Lock()
	s.away = false
	s.mu.Unlock()
	eventually("SHOW SINKS", func() string { return run(t, db, "SHOW SINKS") }, "out | shelf | people | running | n1")
	run(t, db, "ALTER TABLE people ADD COLUMN town TEXT")
	run(t, db, "INSERT INTO people VALUES (3, 'c', 'Rome')")
	eventually("what the sink writes", func() string {
		s.mu.Lock()
		defer s.mu.Unlock()
		return fmt.Sprint(s.wrote)
	}, `"town":"Rome"`)
	err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return nil // it went meanwhile
		}
		if b, err := os.ReadFile(path); err == nil && bytes.Contains(b, []byte(password)) {
			t.Errorf("the password is in %s", path)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

func run(t *testing.T, db *client.Client, text string) string {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	rows, err := db.Query(ctx, text)
	if err != nil {
		return failure(err)
	}
	defer rows.Close()
	var out strings.Builder
	for rows.Next() {
		values := make([]string, len(rows.Values()))
		for i, v := range rows.Values() {
			if values[i] = "NULL"; !v.Null {
				values[i] = string(record.AppendTextValue(nil, v))
			}
		}
		fmt.Fprintln(&out, strings.Join(values, " | "))
	}
	if rows.Err() != nil {
		return out.String() + failure(rows.Err())
	}
	return out.String() + rows.Tag() + "\n"
}

func failure(err error) string {
	var f *fault.Error
	if errors.As(err, &f) {
		return fmt.Sprintf("%s: %s\n", f.GetSQLState(), f.Message)
	}
	return err.Error() + "\n"
}
