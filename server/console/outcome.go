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

// outcomes stores the latest outcomes of this node. Forms add to it, and the renderer reads it.
type outcomes struct {
	identity identifier

	mu   sync.Mutex
	kept []*outcome // the oldest first; guarded by mu
}

// report remembers the result of a statement, and returns the address at which the page with a path shows it.
func (s *outcomes) report(ctx context.Context, path, message string, result *listing) string {
	who, err := roleKey(ctx, s.identity)
	if err != nil { // the statement has ended the login
		return path
	}
	if more := len(result.Rows) - pageRows; more > 0 {
		result.Rows, result.Notices = slices.Clone(result.Rows[:pageRows]), append(result.Notices, plural(more, "more row is", "more rows are")+" not shown")
	}
	o := &outcome{Message: message, listing: result, id: rand.Text(), who: who, at: time.Now()}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.kept = append(s.kept[max(0, len(s.kept)-keptOutcomes+1):], o)
	return path + "?" + doneParam + "=" + o.id
}

// outcomeFor returns the outcome that a request names, or nil if it has expired or is another role's.
func (s *outcomes) outcomeFor(r *http.Request) *outcome {
	id := r.URL.Query().Get(doneParam)
	if id == "" {
		return nil
	}
	who, err := roleKey(r.Context(), s.identity)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range s.kept {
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
