package catalogcache

import (
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/access"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// A materialized view depends on the relations behind the plain views that it reads, but its dependencies do not say whose privileges cover them.
// It may read one relation both directly and through a plain view, which may be replaced later.

// ReadRecorder is the part of a catalog that records the planner's privilege checks.
type ReadRecorder struct{ Reads []*internalv1.CheckedRead }

// Allow implements sql.Guard.
func (r *ReadRecorder) Allow(o *sql.Object, _ access.Privilege, through *sql.Object) error {
	if o.Kind == syntax.ObjectFunction && !o.Definer { // it gives access to nothing
		return nil
	}
	read := &internalv1.CheckedRead{Object: o.ID}
	if o.Kind == syntax.ObjectPlainView {
		read.Digest = catalog.DigestOf(o.Text)
	}
	if through != nil {
		read.Through = through.ID
	}
	if !slices.ContainsFunc(r.Reads, func(c *internalv1.CheckedRead) bool { return c.Object == read.Object && c.Through == read.Through }) {
		r.Reads = append(r.Reads, read)
	}
	return nil
}

// ReadsPlainView reports whether a list of dependencies contains a plain view.
func (c *Snapshot) ReadsPlainView(dependsOn []uint64) bool {
	return slices.ContainsFunc(dependsOn, func(id uint64) bool { return c.Graph.Node(id).Class == depgraph.PlainView })
}

// ReadsAsOthers reports whether a list of dependencies contains a plain view or a SECURITY DEFINER function.
func (c *Snapshot) ReadsAsOthers(dependsOn []uint64) bool {
	return c.ReadsPlainView(dependsOn) || slices.ContainsFunc(dependsOn, func(id uint64) bool {
		_, ok := c.Definer(id)
		return ok
	})
}
