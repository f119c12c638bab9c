package console

import "net/http"

// queueHandler serves the list of queues.
type queueHandler struct{ sql *sqlRunner }

func (h *queueHandler) loadQueues(r *http.Request) (any, error) {
	l, err := h.sql.list(r.Context(), "SHOW QUEUES")
	return l.browse(r.URL.Query(), "page", "name", "kind", "source"), err
}
