package console

import "net/http"

func (s *Server) loadUsage(r *http.Request) (any, error) {
	l, err := s.list(r.Context(), "SHOW USAGE")
	return l.browse(r.URL.Query(), "page", "name", "kind", "role", "resource_group", "statement"), err
}
