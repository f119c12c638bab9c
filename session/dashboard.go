package session

import (
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/session/panels"
	"github.com/millrace/millrace/sql/syntax"
)

// ViewDashboard returns a viewer that evaluates a dashboard with the privileges and settings of a role.
func ViewDashboard(srv *Server, who access.Identity, hub *panels.Hub, name string, r panels.Range) (*panels.Viewer, error) {
	// The session is never closed: it runs no statement, so it holds no transaction, lock or temporary object.
	s, err := Console(srv, who)
	if err != nil {
		return nil, err
	}
	s.names.Path = []string{syntax.PublicSchema} // a stored query means the same to every role
	return &panels.Viewer{Hub: hub, Dashboard: name, Range: r, Catalog: s.catalog, Auth: s.auth, Names: s.names, Reader: s.reader}, nil
}
