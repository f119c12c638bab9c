package console

import (
	"context"
	"crypto/rand"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/access"
)

const (
	// doneParam is the URL parameter with the ID of an outcome.
	doneParam = "done"
	// keptOutcomes and outcomeLifetime bound the outcomes that a node remembers.
	keptOutcomes    = 64
	outcomeLifetime = 10 * time.Minute
)

// outcome is a statement that a form has run. The page to which the form redirects shows it at the top, so reloading that page repeats nothing.
type outcome struct {
	Message string
	*listing

	id  string
	who access.Key
	at  time.Time
}

// outcomes are the latest outcomes of this node, the oldest first.
type outcomes struct {
	mu   sync.Mutex
	kept []*outcome
}

// report remembers the result of a statement, and returns the address at which the page with a path shows it.
func (s *Server) report(ctx context.Context, path, message string, result *listing) string {
	who, err := asker(ctx, s.backend)
	if err != nil { // the statement has ended the login
		return path
	}
	if more := len(result.Rows) - pageRows; more > 0 {
		result.Rows, result.Notices = slices.Clone(result.Rows[:pageRows]), append(result.Notices, plural(more, "more row is", "more rows are")+" not shown")
	}
	o := &outcome{Message: message, listing: result, id: rand.Text(), who: who, at: time.Now()}
	s.outcomes.mu.Lock()
	defer s.outcomes.mu.Unlock()
	s.outcomes.kept = append(s.outcomes.kept[max(0, len(s.outcomes.kept)-keptOutcomes+1):], o)
	return path + "?" + doneParam + "=" + o.id
}

// outcomeFor returns the outcome that a request names, or nil if it has expired or is another role's.
func (s *Server) outcomeFor(r *http.Request) *outcome {
	id := r.URL.Query().Get(doneParam)
	if id == "" {
		return nil
	}
	who, err := asker(r.Context(), s.backend)
	s.outcomes.mu.Lock()
	defer s.outcomes.mu.Unlock()
	for _, o := range s.outcomes.kept {
		if err == nil && o.id == id && o.who == who && time.Since(o.at) < outcomeLifetime {
			return o
		}
	}
	return nil
}

// Differs reports whether the outcome is that of a VERIFY which found differences.
func (o *outcome) Differs() bool {
	return slices.ContainsFunc(o.Rows, func(row entry) bool {
		return max(row.Number("missing"), row.Number("extra"), row.Number("different")) > 0
	})
}
