package resolve

import (
	"context"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/internal/access"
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
	Object  *sql.Object
	Through *sql.Object // the plain view or SECURITY DEFINER function whose owner reads it; nil if the session's role does
	Want    access.Privilege
	Limits  *sql.Restriction
}

// HidesRows reports whether the statement may read rows of the relation that its role must not learn of.
func (u Use) HidesRows() bool {
	return u.Limits.FiltersRows() || u.Through != nil && u.Through.Kind == syntax.ObjectFunction
}

// Allow implements sql.Guard.
func (g guardedCatalog) Allow(o *sql.Object, want access.Privilege, through *sql.Object) error {
	if o.Kind == syntax.ObjectFunction {
		return g.nr.auth.Allow(o, want, through)
	}
	return g.note(Use{o, through, want, nil}, g.nr.auth.Allow(o, want, through))
}

// DefinerName implements sql.DefinerCatalog.
func (g guardedCatalog) DefinerName(function *sql.Object) string {
	return authz.DefinerName(g.Snapshot, function)
}

// Restrict implements sql.RestrictingGuard.
func (g guardedCatalog) Restrict(o *sql.Object, want access.Privilege, through *sql.Object) (*sql.Restriction, error) {
	limits, err := g.nr.auth.Restrict(g.Snapshot, o, want, through)
	if limits.FiltersRows() && g.nr.AllRows {
		return nil, errFiltered(o)
	}
	return limits, g.note(Use{o, through, want, limits}, err)
}

func errFiltered(o *sql.Object) error {
	return fault.New(fault.Denied, "query would be affected by row-level security policy for table %q; SET row_security = on, or use a role with BYPASSRLS", o.Name)
}

// note records a use unless it was refused, and returns the refusal.
func (g guardedCatalog) note(use Use, refusal error) error {
	if g.uses != nil && refusal == nil {
		*g.uses = append(*g.uses, use)
	}
	return refusal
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
	if nr.catalog.Policy().AuditsReads() {
		out, _, err := PlanUses(ctx, nr, f)
		return out, err
	}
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
	for _, use := range uses {
		if err == nil && use.Want&access.Select != 0 {
			nr.auth.NoteRead(use.Object.Name)
		}
	}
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

// CheckedReads returns the value of ViewDef.CheckedReads.
func (nr *Resolver) CheckedReads(c *catalogcache.Snapshot, view *sql.Object) ([]*internalv1.CheckedRead, error) {
	if !c.ReadsAsOthers(view.DependsOn) {
		return nil, nil
	}
	var r catalogcache.ReadRecorder
	_, _, err := compile.Replan(view, recordingCatalog{guardedCatalog{c, pgcatalog.New(nr.System), nr, nil}, &r})
	return r.Reads, err
}

// unfilteredCatalog checks privileges, but applies no policies.
type unfilteredCatalog struct{ guardedCatalog }

// Allow implements sql.Guard.
func (u unfilteredCatalog) Allow(o *sql.Object, want access.Privilege, through *sql.Object) error {
	if o.Kind == syntax.ObjectFunction { // as in PostgreSQL, EXECUTE is checked when the policy is applied
		return nil
	}
	_, err := u.nr.auth.Restrict(u.Snapshot, o, want, through)
	return err
}

// WithoutPolicies returns a catalog for binding a text that is never run, so that a broken policy cannot prevent its own replacement.
func (nr *Resolver) WithoutPolicies() sql.Catalog {
	return unfilteredCatalog{guardedCatalog{nr.catalog.Snapshot(), pgcatalog.New(nr.System), nr, nil}}
}

// denyingCatalog applies row-level security without any policy.
type denyingCatalog struct{ guardedCatalog }

// Restrict implements sql.RestrictingGuard.
func (d denyingCatalog) Restrict(o *sql.Object, want access.Privilege, through *sql.Object) (*sql.Restriction, error) {
	limits, err := d.guardedCatalog.Restrict(o, want, through)
	if limits != nil {
		limits.Policies = nil
	}
	return limits, err
}

// admittingCatalog checks privileges, and applies column privileges but no row-level security.
type admittingCatalog struct{ guardedCatalog }

// Restrict implements sql.RestrictingGuard.
func (a admittingCatalog) Restrict(o *sql.Object, want access.Privilege, through *sql.Object) (*sql.Restriction, error) {
	limits, err := a.guardedCatalog.Restrict(o, want, through)
	if limits != nil {
		limits.RowSecurity = false
	}
	return limits, err
}

// AdmittingRows converts the catalog of Plan to one for a plan that is never run, and that has the shape of the query without its policies.
func AdmittingRows(c sql.Catalog) sql.Catalog {
	g := c.(guardedCatalog)
	g.uses = nil
	return admittingCatalog{g}
}

// DenyingRows converts the catalog of Plan to one for a plan that is never run, and that does not depend on the conditions of policies.
func DenyingRows(c sql.Catalog) sql.Catalog { return denyingCatalog{c.(guardedCatalog)} }
