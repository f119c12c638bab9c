package queries

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// session is a connection that collects its warnings.
type session struct {
	*process.Session
	t *testing.T
}

func connect(t *testing.T, n *process.Node) *session { return &session{process.Connect(t, n.URL()), t} }

// warnings returns those of the last statements.
func (s *session) warnings() (messages []string) {
	for _, notice := range s.Notices {
		if notice.Code == "01000" {
			messages = append(messages, notice.Message)
		}
	}
	return messages
}

// run returns the rows of the last statement as "a|b; c|d".
func (s *session) run(statements string) string {
	s.t.Helper()
	rows, err := s.Lines(statements)
	if err != nil {
		s.t.Errorf("%.300s: %v", statements, err)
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
	if s.run(statements); !strings.Contains(strings.Join(s.warnings(), "\n"), want) || want == "" && s.warnings() != nil {
		s.t.Errorf("%s\nwarns %q, want %q", statements, s.warnings(), want)
	}
}
