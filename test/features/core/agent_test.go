package core

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
)

// TestAgent: lines of a file are in their stream once, although the agent is killed while it reads and sends them.
func TestAgent(t *testing.T) {
	t.Parallel()
	s := serve(t, "collecting")
	dir := t.TempDir()
	log, err := os.Create(filepath.Join(dir, "app.log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	const rounds, lines = 4, 20_000
	for round := range rounds {
		agent := process.Background(t, exec.Command(process.Binary(t), "agent", "--addr", s.GRPC, "--file", log.Name(), "--data", filepath.Join(dir, "agent")))
		for i := range lines {
			fmt.Fprintf(log, "line %d of round %d\n", i, round)
		}
		if round < rounds-1 { // somewhere in the middle of this round's lines
			eventually(t, func() string {
				if got := cli(t, nil, "sql", "--addr", s.GRPC, "--format", "json", "-c", fmt.Sprintf("SELECT 1 FROM logs WHERE message LIKE '%%round %d' LIMIT 1", round)); got.code != 0 || got.out == "" {
					return "nothing of the round has come: " + got.err
				}
				return ""
			})
			agent.Kill()
		}
	}
	want := fmt.Sprintf("map[lines:%d n:%d]", rounds*lines, rounds*lines)
	eventuallyWithin(t, time.Minute, func() string {
		if got := fmt.Sprint(one(t, s.GRPC, "SELECT count(*) AS n, count(DISTINCT message) AS lines FROM logs")); got != want {
			return "the stream has " + got + ", want " + want
		}
		return ""
	})
}

// TestAgentWidens: members that come later get columns in a stream that an agent has made, and what doesn't fit its column isn't lost.
func TestAgentWidens(t *testing.T) {
	t.Parallel()
	s := serve(t, "widening")
	dir := t.TempDir()
	events := filepath.Join(dir, "events.jsonl")
	if err := os.WriteFile(events, []byte(`{"at":"2026-12-22T10:00:00Z","n":1}`+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	process.Background(t, exec.Command(process.Binary(t), "agent", "--addr", s.GRPC, "--file", events, "--format", "json", "--stream", "events", "--data", filepath.Join(dir, "agent")))
	await := func(sql, want string) {
		t.Helper()
		eventuallyWithin(t, time.Minute, func() string {
			if got := cli(t, nil, "sql", "--addr", s.GRPC, "--format", "json", "-c", sql); strings.TrimSpace(got.out) != want {
				return "got " + got.out + got.err + ", want " + want
			}
			return ""
		})
	}
	await("SELECT n FROM events", `{"n":1}`)
	f, err := os.OpenFile(events, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	fmt.Fprintln(f, `{"at":"2026-12-22T10:00:01Z","n":"many","user":{"id":7}}`)
	await(`SELECT "user"->>'id' AS id, extra->>'n' AS n FROM events WHERE "user" IS NOT NULL`, `{"id":"7","n":"many"}`)
}
