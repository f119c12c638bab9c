package sql

import (
	"slices"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// RowPolicy is a row-level security policy.
type RowPolicy struct {
	Def    *internalv1.RowPolicy
	View   *Object // resolves the names in its conditions
	Digest uint64  // changes with its conditions, and with the functions that they call
	// The locales of the literals in the conditions, which a reader must not be able to change.
	UsingLocale, CheckLocale *record.Locale
	// Query selects the conditions for existing and for new rows from the policy's relation.
	Query func() (*syntax.Select, error)
}

// Restriction is what a plan must enforce for a role that may use only some rows or columns of a relation. A nil Restriction allows everything.
type Restriction struct {
	RowSecurity bool
	Policies    []*RowPolicy // those of the role, by name
	// Column refuses the use of a column without a privilege.
	Column func(name string, want access.Privilege) error
}

// FiltersRows reports whether policies apply.
func (r *Restriction) FiltersRows() bool { return r != nil && r.RowSecurity }

// CheckColumn calls Column, unless r is nil.
func (r *Restriction) CheckColumn(name string, want access.Privilege) error {
	if r == nil {
		return nil
	}
	return r.Column(name, want)
}

// Groups returns the policies of a command for new or existing rows. A row must satisfy one policy of each group: the first group has the
// permissive policies, and may be empty; each other one has a restrictive policy.
func (r *Restriction) Groups(command access.Privilege, newRows bool) [][]*RowPolicy {
	groups := [][]*RowPolicy{nil}
	for _, p := range r.Policies {
		switch {
		case access.Privilege(p.Def.Commands)&command == 0, p.Def.Using == "" && (!newRows || p.Def.Check == ""):
		case p.Def.Restrictive:
			groups = append(groups, []*RowPolicy{p})
		default:
			groups[0] = append(groups[0], p)
		}
	}
	if groups[0] == nil {
		return groups[:1]
	}
	return groups
}

// Continues reports whether r lets a role read the same rows of a relation as an earlier restriction, and at least the same columns.
func (r *Restriction) Continues(earlier *Restriction, o *Object) bool {
	for _, c := range append(slices.Clone(o.Columns), record.Field{Name: plan.ColOffset}) { // the last one stands for all hidden columns
		if r.CheckColumn(c.Name, access.Select) != nil && earlier.CheckColumn(c.Name, access.Select) == nil {
			return false
		}
	}
	if !r.FiltersRows() || !earlier.FiltersRows() {
		return r.FiltersRows() == earlier.FiltersRows()
	}
	return slices.EqualFunc(slices.Concat(r.Groups(access.Select, false)...), slices.Concat(earlier.Groups(access.Select, false)...), func(a, b *RowPolicy) bool { return a.Digest == b.Digest })
}

// RestrictingGuard is a Guard that can allow a part of a relation.
type RestrictingGuard interface {
	// Restrict is called after Allow has refused, and fails if the role may use no part.
	Restrict(o *Object, want access.Privilege, through *Object) (*Restriction, error)
}

// AllowPart is like Allow for a caller that enforces the returned restriction.
func AllowPart(c Catalog, o *Object, want access.Privilege, through *Object) (*Restriction, error) {
	if then, old := c.(PinnedCatalog); old {
		c = then.Catalog
	}
	err := Allow(c, o, want, through)
	if g, ok := c.(RestrictingGuard); ok && err != nil {
		return g.Restrict(o, want, through)
	}
	return nil, err
}
