package catalog

import (
	"slices"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/proto/internalv1"
)

// Default privileges would make a new relation readable before its owner can protect it. They are withheld until the transaction block that
// creates it commits. If it has the rows of a protected relation, they also wait until row-level security is enabled or disabled on it. A session
// that disappears needs no cleanup: the privileges just never apply.

// isProtected reports whether a relation, whose entry may be nil, hides rows or columns from some of its readers, or is meant to.
func isProtected(o *internalv1.ObjectAccess) bool {
	return o.GetRowSecurity() || len(o.GetColumns()) > 0 || o.GetWithheld().GetProtectedOrigin()
}

// HasProtectedOrigin reports whether one of some relations is protected, or reads a protected one, directly or indirectly.
func HasProtectedOrigin(st *internalv1.ClusterState, relations ...uint64) bool {
	return hasOrigin(st, isProtected, relations)
}

// DefaultsWouldExpose reports whether the default privileges of an owner would let a role read, in a new relation over some inputs, rows or
// columns that those hide from it.
func DefaultsWouldExpose(st *internalv1.ClusterState, owner uint64, inputs ...uint64) bool {
	var readers []uint64
	for _, d := range st.Access.GetDefaults() {
		if d.Owner == owner && d.Class == access.Relation && allowsSelect(d.Grant) {
			readers = append(readers, d.Grant.Role)
		}
	}
	return len(readers) > 0 && hasOrigin(st, func(o *internalv1.ObjectAccess) bool {
		return slices.ContainsFunc(readers, func(role uint64) bool { return hidesFrom(o, role) })
	}, inputs)
}

func allowsSelect(g *internalv1.Grant) bool { return access.Privilege(g.Privileges)&access.Select != 0 }

// hidesFrom is isProtected for one reader. Column privileges hide nothing from a role that may read the whole relation.
func hidesFrom(o *internalv1.ObjectAccess, role uint64) bool {
	if o.GetRowSecurity() || o.GetWithheld().GetProtectedOrigin() {
		return true
	}
	return slices.ContainsFunc(o.GetColumns(), func(c *internalv1.ColumnGrants) bool { return slices.ContainsFunc(c.Grants, allowsSelect) }) &&
		!slices.ContainsFunc(o.Grants, func(g *internalv1.Grant) bool { return (g.Role == role || g.Role == 0) && allowsSelect(g) })
}

// hasOrigin reports whether the entry of one of some relations, or of one that they read, satisfies match. An entry may be nil.
func hasOrigin(st *internalv1.ClusterState, match func(*internalv1.ObjectAccess) bool, relations []uint64) bool {
	g := depgraph.Of(st)
	for seen := map[uint64]bool{}; len(relations) > 0; {
		required := g.Required(depgraph.Input, relations...)
		relations = nil
		for _, n := range required {
			for n.ReplacedBy != 0 {
				n = g.Node(n.ReplacedBy)
			}
			if match(relationEntry(st.Access, n.Name)) {
				return true
			}
			for _, q := range st.Queues {
				if q.DeadLetters == n.ID && n.ID != 0 && !seen[n.ID] {
					relations, seen[n.ID] = append(relations, q.Stream), true
				}
			}
		}
	}
	return false
}

// withoutDefaults follows newObject for one of the cluster's own relations. The cluster creates them when it first needs them, so the default
// privileges of its first superuser would expose them or not depending on that moment.
func withoutDefaults(w *workingState, cmd header, name string) {
	if cmd.has(defaultGrantsAreWithheld) && cmd.By == 0 && len(relationEntry(w.st.Access, name).GetGrants()) > 0 {
		w.privileges.entry(access.Relation, name).Grants = nil
	}
}

// withholdDefaults follows newObject for a relation with rows.
func withholdDefaults(st *internalv1.ClusterState, priv *privileges, cmd header, name string, inputs ...uint64) {
	if o := relationEntry(st.Access, name); !cmd.has(defaultGrantsAreWithheld) || o == nil || len(allGrants(o)) == 0 {
		return
	}
	o := priv.entry(access.Relation, name)
	o.Withheld, o.Grants = &internalv1.Withheld{
		Transaction: cmd.Withhold.GetTransaction(), ProtectedOrigin: cmd.Withhold.GetProtectedOrigin() || DefaultsWouldExpose(st, cmd.By, inputs...), Grants: allGrants(o),
	}, nil
	applyWithheld(o)
}

// withholdExposing is withholdDefaults for a queue or stream that passes on the rows of a source. The source's own row-level security extends to it.
func withholdExposing(st *internalv1.ClusterState, priv *privileges, cmd header, name string, source uint64) {
	if of := StreamByID(st, source).GetChangelogOf(); of != 0 {
		source = of
	}
	if source == 0 || relationEntry(st.Access, depgraph.Of(st).Node(source).Name).GetRowSecurity() {
		withholdDefaults(st, priv, cmd, name)
	} else {
		withholdDefaults(st, priv, cmd, name, source)
	}
}

// withholdExecute follows newObject for a function. PUBLIC gets EXECUTE when the transaction commits, unless that has revoked it.
func withholdExecute(priv *privileges, cmd header, name string) {
	if transaction := cmd.Withhold.GetTransaction(); transaction != 0 {
		o := priv.entry(access.Relation, name)
		o.Grants = granted(o.Grants, 0, 0, withoutExecute)
		o.Withheld = &internalv1.Withheld{Transaction: transaction, Grants: []*internalv1.Grant{{Privileges: uint32(access.Execute)}}}
	}
}

// applyWithheld grants the withheld privileges, unless they must still wait.
func applyWithheld(o *internalv1.ObjectAccess) {
	if o.Withheld.Transaction != 0 || o.Withheld.ProtectedOrigin {
		return
	}
	for _, g := range slices.Clone(o.Withheld.Grants) {
		if g.Privileges == uint32(access.Execute) {
			_ = revoke(o, 0, 0, withoutExecute) // PUBLIC has no grant option, so nothing depends on it
			continue
		}
		o.Grants = granted(o.Grants, g.Role, 0, &internalv1.ChangeGrants{Privileges: g.Privileges})
		o.Grants = granted(o.Grants, g.Role, 0, &internalv1.ChangeGrants{Privileges: g.Grantable, Grantable: true})
	}
	o.Withheld = nil
}

// releaseDefaults applies the commit of a transaction block.
func releaseDefaults(acc *internalv1.Access, transaction uint64) {
	for _, o := range acc.Objects {
		if o.Withheld != nil && o.Withheld.Transaction == transaction {
			o.Withheld.Transaction = 0
			applyWithheld(o)
		}
	}
}

// releaseProtected follows ENABLE or DISABLE ROW LEVEL SECURITY. DDL may commit that statement before the rest of the relation's own transaction.
func releaseProtected(cmd header, o *internalv1.ObjectAccess) {
	if o.Withheld.ProtectedOrigin = false; o.Withheld.Transaction != cmd.Withhold.GetTransaction() {
		o.Withheld.Transaction = 0
	}
	applyWithheld(o)
}

// revokeWithheld applies a REVOKE of the owner to the withheld privileges.
func revokeWithheld(w *internalv1.Withheld, role uint64, c *internalv1.ChangeGrants) {
	waiting := &internalv1.ObjectAccess{Grants: w.Grants}
	_ = revoke(waiting, role, 0, c) // nobody has passed them on
	w.Grants = waiting.Grants
}
