package console

import (
	"net/http"
	"time"
)

// targetsRefresh is longer than listRefresh, because the statement reads an hour of reports.
const targetsRefresh = 10 * time.Second

// targetHandler serves the scrape jobs and targets of the agents.
type targetHandler struct{ sql *sqlRunner }

type targetsPage struct {
	*listing
	Stream string // empty for the default
}

func (h *targetHandler) loadTargets(r *http.Request) (any, error) {
	statement, stream := "SHOW TARGETS", r.URL.Query().Get("stream")
	if stream != "" {
		statement += " FROM " + sqlName(stream)
	}
	l, err := h.sql.list(r.Context(), statement)
	return targetsPage{l.browse(r.URL.Query(), "page", "job", "agent", "health", "error", "url", "labels"), stream}, err
}
