package agent

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestContainerLine(t *testing.T) {
	for line, want := range map[string]string{
		`{"log":"größer\n","stream":"stderr","time":"2026-12-22T10:00:00.123456789Z"}`: `2026-12-22T10:00:00.123456789Z stderr "größer" false`,
		`{"log":"cut","stream":"stdout","time":"2026-12-22T10:00:00Z"}`:                `2026-12-22T10:00:00Z stdout "cut" true`,
		`2026-12-22T11:00:00.5+01:00 stdout P cut `:                                    `2026-12-22T11:00:00.5+01:00 stdout "cut " true`,
		`2026-12-22T10:00:00Z stdout F`:                                                `2026-12-22T10:00:00Z stdout "" false`,
		`{"level":"info"}`:                                                             `0001-01-01T00:00:00Z  "{\"level\":\"info\"}" false`,
		`2026-12-22 stdout is no stream`:                                               `0001-01-01T00:00:00Z  "2026-12-22 stdout is no stream" false`,
	} {
		l := parseContainerLine([]byte(line))
		if got := fmt.Sprintf("%s %s %q %t", l.at.Format(time.RFC3339Nano), l.stream, l.text, l.part); got != want {
			t.Errorf("%s\ngot  %s\nwant %s", line, got, want)
		}
	}
}

// TestContainerLogs: parts of long lines and stack traces are joined in each stream, and every text comes once although the agent ends in between.
func TestContainerLogs(t *testing.T) {
	s := newScript(t, FileInput{Paths: []string{"*-json.log"}, Format: formatContainer})
	at := time.Date(2026, 12, 22, 10, 0, 0, 0, time.UTC)
	write := func(stream, text string, later time.Duration) {
		at = at.Add(later)
		line, err := json.Marshal(map[string]any{"log": text, "stream": stream, "time": at})
		if err != nil {
			t.Fatal(err)
		}
		s.write("7f-json.log", string(line)+"\n")
	}
	part := strings.Repeat("x", 16<<10)
	s.start()
	write("stdout", "first\n", 0)
	write("stdout", part, 0)
	write("stderr", "Traceback (most recent call last):\n", 0)
	write("stdout", "end\n", 0)
	write("stderr", "  File \"a.py\"\n", 0)
	write("stdout", "after\n", 0)
	write("stderr", "ValueError\n", 0)
	s.await("first", part+"end", "Traceback (most recent call last):\n  File \"a.py\"\nValueError", "after")
	// A line of one stream holds the other's up no longer than its own would have to wait.
	write("stderr", "alone\n", 0)
	write("stdout", "soon\n", 2*quiet)
	write("stdout", part, 0)
	s.await("alone", "soon")
	s.end()
	s.start()
	write("stdout", "end\n", 0)
	s.await(part + "end")
	s.end()
}

func TestContainerOf(t *testing.T) {
	docker := t.TempDir()
	if err := os.WriteFile(filepath.Join(docker, "config.v2.json"), []byte(`{"Name":"/shop"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	id := strings.Repeat("0a", 32)
	for path, want := range map[string][]string{
		filepath.Join(docker, "7f-json.log"):                         {"shop", "container.id", "7f"},
		"/nowhere/7f-json.log.1":                                     {"", "container.id", "7f"},
		"/var/log/containers/web-1_prod_nginx-x-" + id + ".log":      {"nginx-x", "k8s.namespace.name", "prod", "k8s.pod.name", "web-1", "k8s.container.name", "nginx-x", "container.id", id},
		"/var/log/pods/prod_web-1_0a1b-2c/nginx/0.log.20261220-1000": {"nginx", "k8s.namespace.name", "prod", "k8s.pod.name", "web-1", "k8s.container.name", "nginx"},
		"/var/log/app.log":                                           {""},
	} {
		if c := containerOf(path); !slices.Equal(append([]string{c.name}, c.attributes...), want) {
			t.Errorf("%s: got %q %q, want %q", path, c.name, c.attributes, want)
		}
	}
}
