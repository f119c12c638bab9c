package sqltest

import (
	"slices"

	"github.com/millrace/millrace/sql/syntax"
)

// Names is a syntax.Names with a search path over the schemas app, other and public. Relations has the stored names that exist.
type Names struct {
	Path, Relations []string
	TemporarySchema string
	UserFunctions   *syntax.Functions
}

// HasSchema implements syntax.Names.
func (n *Names) HasSchema(name string) bool {
	return slices.Contains([]string{"app", "other", "public", "pg_catalog"}, name) || name == n.TemporarySchema
}

// Existing implements syntax.Names.
func (n *Names) Existing(name string) string {
	for _, schema := range append([]string{n.TemporarySchema}, n.Path...) {
		if schema == "" {
			continue
		}
		if stored := syntax.StoredName(schema, name); slices.Contains(n.Relations, stored) {
			return stored
		}
	}
	return syntax.StoredName(n.Path[0], name)
}

// Creating implements syntax.Names.
func (n *Names) Creating() string { return n.Path[0] }

// Temporary implements syntax.Names.
func (n *Names) Temporary() string { return n.TemporarySchema }

// Function implements syntax.Names.
func (n *Names) Function(name string) string {
	for _, schema := range n.Path {
		if stored := syntax.StoredName(schema, name); n.UserFunctions.Named(stored) != nil {
			return stored
		}
	}
	return name
}

// Functions implements syntax.Names.
func (n *Names) Functions() *syntax.Functions { return n.UserFunctions }
