package queries

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
)

// session is a connection that collects its warnings.
type session struct {
	*pgconn.PgConn
	t        *testing.T
	warnings []string
}

func connect(t *testing.T, n *process.Node) *session {
	t.Helper()
	s := &session{t: t}
	cfg, err := pgconn.ParseConfig(n.URL())
	if err == nil {
		cfg.OnNotice = func(_ *pgconn.PgConn, notice *pgconn.Notice) {
			if notice.Code == "01000" {
				s.warnings = append(s.warnings, notice.Message)
			}
		}
		s.PgConn, err = pgconn.ConnectConfig(t.Context(), cfg)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close(context.Background()) })
	return s
}

// run returns the rows of the last statement as "a|b; c|d".
func (s *session) run(statements string) string {
	s.t.Helper()
	s.warnings = nil
	results, err := s.Exec(s.t.Context(), statements).ReadAll()
	if err != nil {
		s.t.Errorf("%.300s: %v", statements, err)
		return ""
	}
	var rows []string
	for _, row := range results[len(results)-1].Rows {
		rows = append(rows, string(bytes.Join(row, []byte("|"))))
	}
	return strings.Join(rows, "; ")
}

func (s *session) expect(query, want string) {
	s.t.Helper()
	if got := s.run(query); got != want {
		s.t.Errorf("%s\nreturns %q, want %q", query, got, want)
	}
}

// await waits until the result of a query contains a text.
func (s *session) await(query, want string) {
	s.t.Helper()
	process.Eventually(s.t, func() error {
		if got := s.run(query); !strings.Contains(got, want) {
			return fmt.Errorf("%s\nreturns %q, which lacks %q", query, got, want)
		}
		return nil
	})
}

// warns checks that statements send a warning that contains a text, or none if that is empty.
func (s *session) warns(statements, want string) {
	s.t.Helper()
	if s.run(statements); !strings.Contains(strings.Join(s.warnings, "\n"), want) || want == "" && s.warnings != nil {
		s.t.Errorf("%s\nwarns %q, want %q", statements, s.warnings, want)
	}
}
