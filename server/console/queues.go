package console

import "net/http"

func (s *Server) loadQueues(r *http.Request) (any, error) {
	l, err := s.list(r.Context(), "SHOW QUEUES")
	return l.browse(r.URL.Query(), "page", "name", "kind", "source"), err
}
