package isolation

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/internal/javascript"
	"github.com/millrace/millrace/test/kit/process"
)

const password = "a-long-password"

// margin is what the manual asks to leave between --memory and the limit of a container.
const margin = 150 << 20

func as(n *process.Node, role string) string {
	return "postgres://" + role + ":" + password + "@" + n.PG + "/millrace?sslmode=disable"
}

// createRoles turns authentication on. root is a superuser, and ann and bob may create objects.
func createRoles(n *process.Node) {
	n.SQL(`BEGIN; CREATE USER root SUPERUSER PASSWORD '%[1]s'; CREATE USER ann PASSWORD '%[1]s'; CREATE USER bob PASSWORD '%[1]s';
		GRANT CREATE ON SCHEMA public TO ann, bob; GRANT pg_create_javascript TO ann, bob; COMMIT`, password)
}

// awaitRow waits until a statement returns a row whose values, joined by "|", match a pattern.
func awaitRow(t testing.TB, url, sql, pattern string) (found []string) {
	t.Helper()
	re := regexp.MustCompile(pattern)
	process.Eventually(t, func() error {
		rows, err := process.Query(url, sql)
		at := slices.IndexFunc(rows, func(row []string) bool { return re.MatchString(strings.Join(row, "|")) })
		if at < 0 {
			return fmt.Errorf("%s has no row like %q: %q, %v", sql, pattern, rows, err)
		}
		found = rows[at]
		return nil
	})
	return found
}

// fails checks that a statement fails with a SQLSTATE, and with a message that matches a pattern.
func fails(t testing.TB, url, sql, state, pattern string) {
	t.Helper()
	_, err := process.Query(url, sql)
	checkError(t, err, state, pattern)
}

func checkError(t testing.TB, err error, state, pattern string) {
	t.Helper()
	if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Code != state || !regexp.MustCompile(pattern).MatchString(e.Message) {
		t.Errorf("got %v, want SQLSTATE %s and %q", err, state, pattern)
	}
}

// connection is a session that lasts until the test ends.
type connection struct{ *process.Session }

func connect(t testing.TB, url string) *connection { return &connection{process.Connect(t, url)} }

// try runs statements, and discards their rows.
func (c *connection) try(sql string) error {
	ctx, cancel := context.WithTimeout(context.Background(), process.Timeout)
	defer cancel()
	return c.Exec(ctx, sql).Close()
}

func (c *connection) run(t testing.TB, sql string) {
	t.Helper()
	if err := c.try(sql); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
}

// start runs a statement in the background.
func (c *connection) start(sql string) <-chan error {
	ended := make(chan error, 1)
	go func() { ended <- c.try(sql) }()
	return ended
}

// memoryWatch measures the most memory that a container with a node and its JavaScript workers would have needed.
type memoryWatch struct {
	t    testing.TB
	pid  int
	peak atomic.Int64
	stop func()
}

// sampling is the usual interval of a memoryWatch.
const sampling = 20 * time.Millisecond

// watchMemory begins to measure. It adds up the processes at an interval, and takes the node's own peak from the kernel.
func watchMemory(t testing.TB, n *process.Node, interval time.Duration) *memoryWatch {
	w := &memoryWatch{t: t, pid: n.PID()}
	if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", w.pid), []byte("5"), 0); err != nil { // resets VmHWM
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	w.stop = func() { cancel(); <-done }
	go func() {
		defer close(done)
		for every := time.Tick(interval); ctx.Err() == nil; <-every {
			sum := statusBytes(w.pid, "VmRSS")
			for _, child := range children(w.pid) {
				if isWorker(child) {
					sum += statusBytes(child, "RssAnon") // the code is shared with the node
				}
			}
			w.peak.Store(max(w.peak.Load(), sum))
		}
	}()
	return w
}

// end returns the peak in bytes. The test fails if the node has died, or if the peak exceeds --memory by more than the margin.
func (w *memoryWatch) end(memory int64, during string) int64 {
	w.t.Helper()
	w.stop()
	own := statusBytes(w.pid, "VmHWM")
	if own == 0 {
		w.t.Fatalf("the node died during %s", during)
	}
	peak := max(own, w.peak.Load())
	if peak > memory+margin {
		w.t.Errorf("the node needed %d MiB with --memory %d MiB during %s", peak>>20, memory>>20, during)
	}
	return peak
}

// statusBytes returns a size from /proc/PID/status, or 0 if the process has ended.
func statusBytes(pid int, name string) int64 {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(status), name+":")
	var kib int64
	fmt.Sscan(rest, &kib)
	return kib << 10
}

func children(pid int) (out []int) {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, path := range lists {
		list, _ := os.ReadFile(path)
		for field := range strings.FieldsSeq(string(list)) {
			child, _ := strconv.Atoi(field)
			out = append(out, child)
		}
	}
	return out
}

// isWorker reports whether a child has begun to run its own program. Until then it shares the node's memory, and reports all of it as its own.
func isWorker(pid int) bool {
	args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	return strings.Contains(string(args), javascript.WorkerFlag)
}

// runningChildren counts the children of a process that have a runnable thread.
func runningChildren(pid int) (n int) {
	for _, child := range children(pid) {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", child))
		if slices.ContainsFunc(threads, func(path string) bool { stat, _ := os.ReadFile(path); return strings.Contains(string(stat), ") R ") }) {
			n++
		}
	}
	return n
}
