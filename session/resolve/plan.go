package resolve

import (
	"context"

	"github.com/millrace/millrace/access"
	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/syntax"
)

// guardedCatalog is the catalog as the planner sees it for a session. It checks the current role's privileges.
type guardedCatalog struct {
	*catalogcache.Snapshot
	*pgcatalog.Catalog
	nr   *Resolver
	uses *[]Use // collects the relations that the planner asks about; may be nil
}

// Use is a relation that a statement reads.
type Use struct {
	Object *sql.Object
	Direct bool // the statement itself names it, and not only a plain view
}

// Allow implements sql.Guard.
func (g guardedCatalog) Allow(o *sql.Object, want access.Privilege, through *sql.Object) error {
	on := access.Object{Class: access.Relation, Name: o.Name, Kind: string(o.Kind)}
	if g.uses != nil {
		*g.uses = append(*g.uses, Use{o, through == nil})
	}
	if through == nil {
		return g.nr.auth.Check(want, on)
	}
	if g.Sink(through.Name) != nil { // a sink's dead letters are governed by the privileges on the sink
		return nil
	}
	p := g.nr.catalog.Policy()
	owner := p.Owner(access.Object{Class: access.Relation, Name: through.Name})
	if has, _ := p.Privileges(owner, on); owner == 0 || want&^has == 0 {
		return nil
	}
	return fault.New(fault.Denied, "permission denied for %s %s: view %q reads it with the privileges of its owner, who lacks them; GRANT %s ON %s TO %s", o.Kind, o.Name, through.Name,
		want, syntax.Quoted(o.Name), syntax.Quoted(authz.RoleName(p, owner)))
}

// Locale implements sql.Localized.
func (g guardedCatalog) Locale() *record.Locale { return g.nr.Locale }

// RowsOf implements sql.SizeCatalog.
func (g guardedCatalog) RowsOf(object uint64) int64 {
	if g.nr.Rows == nil {
		return 0
	}
	return g.nr.Rows(ids.StreamID(object))
}

// Plan is WithCatalog for a client's statement, with its privileges, search_path and locale.
func Plan[T any](ctx context.Context, nr *Resolver, f func(sql.Catalog) (T, error)) (T, error) {
	return WithCatalog(ctx, nr.catalog, func(c sql.Catalog) (T, error) {
		return f(guardedCatalog{c.(*catalogcache.Snapshot), pgcatalog.New(nr.System), nr, nil})
	})
}

// PlanUses is Plan for a statement that must be authorized again while it runs. It also returns the relations that the statement reads.
func PlanUses[T any](ctx context.Context, nr *Resolver, f func(sql.Catalog) (T, error)) (T, []Use, error) {
	var uses []Use
	out, err := WithCatalog(ctx, nr.catalog, func(c sql.Catalog) (T, error) {
		uses = nil
		return f(guardedCatalog{c.(*catalogcache.Snapshot), pgcatalog.New(nr.System), nr, &uses})
	})
	return out, uses, err
}

// WithCatalog calls f with this node's catalog, and after a NotFound error again with the leader's. If the leader is unreachable it returns that
// error, because a lagging node must not claim that an object does not exist.
func WithCatalog[T any](ctx context.Context, catalog *catalogcache.Applied, f func(sql.Catalog) (T, error)) (T, error) {
	out, err := f(catalog.Snapshot())
	if fault.KindOf(err) != fault.NotFound {
		return out, err
	}
	if serr := catalog.Sync(ctx); serr != nil {
		return out, serr
	}
	return f(catalog.Snapshot())
}

// UserType implements sql.TypeCatalog. An unqualified name is looked up in search_path.
func (g guardedCatalog) UserType(name string) *syntax.UserType {
	for _, stored := range []string{name, g.nr.Existing(name)} {
		if t := g.Types[stored]; t != nil {
			return t
		}
	}
	return nil
}

// AsOwner returns a catalog for planning the stored text of a view with the privileges of the view's owner, whoever runs the statement.
func (nr *Resolver) AsOwner(c *catalogcache.Snapshot, view *sql.Object) sql.Catalog {
	owner := c.Policy.OwnerOf(access.Object{Class: access.Relation, Name: view.Name, Kind: string(view.Kind)})
	return guardedCatalog{c, pgcatalog.New(nr.System), New(nr.catalog, authz.New(nr.catalog, owner), nr.System), nil}
}

// recordingCatalog records privilege checks instead of performing them.
type recordingCatalog struct {
	guardedCatalog
	recorder *catalogcache.ReadRecorder
}

// Allow implements sql.Guard.
func (r recordingCatalog) Allow(o *sql.Object, want access.Privilege, through *sql.Object) error {
	return r.recorder.Allow(o, want, through)
}

// CheckedReads returns the value of ViewDef.CheckedReads, which stays empty while nodes of the previous release would reject it.
func (nr *Resolver) CheckedReads(c *catalogcache.Snapshot, view *sql.Object) ([]*internalv1.CheckedRead, error) {
	if !catalog.Upgraded(c.State) || !c.ReadsPlainView(view.DependsOn) {
		return nil, nil
	}
	var r catalogcache.ReadRecorder
	_, _, err := compile.Replan(view, recordingCatalog{guardedCatalog{c, pgcatalog.New(nr.System), nr, nil}, &r})
	return r.Reads, err
}
