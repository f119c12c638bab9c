package console

import "net/http"

// usageHandler serves the resource usage of views and statements.
type usageHandler struct{ sql *sqlRunner }

func (h *usageHandler) loadUsage(r *http.Request) (any, error) {
	l, err := h.sql.list(r.Context(), "SHOW USAGE")
	return l.browse(r.URL.Query(), "page", "name", "kind", "role", "resource_group", "statement"), err
}
