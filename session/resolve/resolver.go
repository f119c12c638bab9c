// Package resolve gives names their meaning in a session: it applies search_path, finds objects in the catalog, and presents the catalog to the
// planner with the session's privileges and locale.
//
// A node's copy of the catalog may lag. A name is therefore reported as unknown only after a second lookup in the leader's catalog.
package resolve

import (
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/authz"
)

// Resolver resolves the names of one session. It implements syntax.Names.
type Resolver struct {
	Path    []string         // search_path; nil selects the default
	Locale  *record.Locale   // time zone and date styles; nil selects the defaults
	System  pgcatalog.Source // the content of pg_catalog and information_schema
	AllRows bool             // row_security is off: a statement fails rather than have its rows filtered
	// Rows, if not nil, estimates the rows of a relation.
	Rows func(ids.StreamID) int64
	// Counter may be nil. It asks all nodes, so it is used only for views.
	Counter RowCounter
	// Samples may be nil. It reads the input of a view to find hot keys.
	Samples SampleReader

	catalog *catalogcache.Applied
	auth    *authz.Principal
}

// New returns a resolver with the default settings.
func New(catalog *catalogcache.Applied, auth *authz.Principal, system pgcatalog.Source) *Resolver {
	return &Resolver{catalog: catalog, auth: auth, System: system}
}
