package queues

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
)

func startCluster(t *testing.T, nodes int, args ...string) []*process.Node {
	return process.StartCluster(t, nodes, append([]string{"--partitions", "3"}, args...)...)
}

// onClusters runs scenarios in parallel on one node and on three, each in a schema of its own.
func onClusters(t *testing.T, scenarios map[string]func(a, b *session)) {
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			nodes := startCluster(t, size)
			for name, run := range scenarios {
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					nodes[0].SQL("CREATE SCHEMA %s", name)
					run(inSchema(t, nodes[0].URL(), name), inSchema(t, nodes[size-1].URL(), name))
				})
			}
		})
	}
}

type session struct {
	*testing.T
	conn        *pgconn.PgConn
	url, schema string
}

func connect(t *testing.T, url string) *session {
	t.Helper()
	conn := process.Connect(t, url).PgConn
	return &session{T: t, conn: conn, url: url}
}

func inSchema(t *testing.T, url, schema string) *session {
	s := connect(t, url)
	s.schema = schema
	process.Eventually(t, func() error { return s.differs(schema, "SET search_path = %s; SELECT current_schema()", schema) })
	return s
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

type rows [][]string

func (r rows) String() string {
	var lines []string
	for _, row := range r {
		lines = append(lines, strings.Join(row, "|"))
	}
	return strings.Join(lines, " ")
}

// try returns the rows of the last statement that has any.
func (s *session) try(format string, args ...any) (out rows, err error) {
	ctx, cancel := context.WithTimeout(s.Context(), process.Timeout)
	defer cancel()
	results, err := s.conn.Exec(ctx, fmt.Sprintf(format, args...)).ReadAll()
	for _, r := range results {
		if len(r.Rows) > 0 {
			out = make(rows, len(r.Rows))
		}
		for i, values := range r.Rows {
			for _, v := range values {
				out[i] = append(out[i], string(v))
			}
		}
	}
	return out, err
}

func (s *session) do(format string, args ...any) rows {
	s.Helper()
	out, err := s.try(format, args...)
	if err != nil {
		s.Fatalf("%.300s: %v", fmt.Sprintf(format, args...), err)
	}
	return out
}

func (s *session) differs(want, format string, args ...any) error {
	if got, err := s.try(format, args...); err != nil || got.String() != want {
		return fmt.Errorf("%s: got %q, want %q (%v)", fmt.Sprintf(format, args...), got, want, err)
	}
	return nil
}

func (s *session) expect(want, format string, args ...any) {
	s.Helper()
	check(s, s.differs(want, format, args...))
}

func (s *session) await(want, format string, args ...any) {
	s.Helper()
	process.Eventually(s, func() error { return s.differs(want, format, args...) })
}

func (s *session) fails(code, format string, args ...any) {
	s.Helper()
	_, err := s.try(format, args...)
	if pg, ok := errors.AsType[*pgconn.PgError](err); !ok || pg.Code != code {
		s.Fatalf("%s: got %v, want SQLSTATE %s", fmt.Sprintf(format, args...), err, code)
	}
}

// receive runs RECEIVE and compares the sorted jobs, without their receipts. It returns the receipts as literals.
func (s *session) receive(want, arguments string) (receipts []string) {
	s.Helper()
	jobs := s.do("RECEIVE %s", arguments)
	slices.SortFunc(jobs, slices.Compare)
	for i, job := range jobs {
		jobs[i], receipts = job[:len(job)-1], append(receipts, receiptOf(job))
	}
	if jobs.String() != want {
		s.Fatalf("RECEIVE %s: got %q, want %q", arguments, jobs, want)
	}
	return receipts
}

func receiptOf(job []string) string { return "'" + job[len(job)-1] + "'" }

// counts returns some columns of SHOW QUEUES: "backlog|in_flight|delayed acknowledged|failures|dead|discarded".
func (s *session) counts(queue string) string {
	for _, q := range s.do("SHOW QUEUES") {
		if q[0] == queue || q[0] == s.schema+"."+queue {
			return rows{q[3:6], q[7:11]}.String()
		}
	}
	return ""
}

func (s *session) awaitCounts(queue, want string) {
	s.Helper()
	process.Eventually(s, func() error {
		if got := s.counts(queue); got != want {
			return fmt.Errorf("queue %s has %q, want %q", queue, got, want)
		}
		return nil
	})
}

func output(t *testing.T, program string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*process.Timeout)
	defer cancel()
	stdout, _ := process.Run(t, 0, exec.CommandContext(ctx, program, args...))
	return stdout
}
