package txn

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/proto/internalv1"
)

// Rows and privileges commit separately, so their order decides what another role can read in between. The rows normally come first, because they
// may conflict. If the transaction restricts access to a relation that receives its rows, the restriction comes first.

// protection is a transaction's changes of access to the relations that receive its rows.
type protection struct {
	changes   []*internalv1.AccessChange
	rest      []Deferred // everything else that it has deferred
	restricts string     // a relation of which some role may then read less; "" if there is none
	widens    bool       // some role may then read more
	follows   string     // like restricts, for the changes in rest
}

// protectFirst commits the restrictions that must precede a transaction's rows, and returns a relation that they apply to, or "". If the rows
// then fail, the restrictions stay: undoing them could expose rows whose outcome is unknown.
func (tc *Controller) protectFirst(ctx context.Context, tx *transaction) (relation string, _ error) {
	if len(accessChanges(tx.pending)) == 0 {
		return "", nil
	}
	p := tc.protectionOf(tx)
	warn := func(relation string) {
		tc.warn(fmt.Sprintf("the transaction's rows are committed before its changes of access to %q, and can be read under the previous rules meanwhile; "+
			"restrict access in an earlier transaction", relation))
	}
	if p.follows != "" {
		warn(p.follows)
	}
	if p.restricts == "" {
		return "", nil
	}
	// A wider policy must not show the rows that the transaction removes, and a policy may need a role that the transaction creates.
	if p.widens && tx.changes.replacesRows() || slices.ContainsFunc(tx.pending, redefinesNames) || tc.tryAccess(p.changes) != nil {
		warn(p.restricts)
		return "", nil
	}
	tx.pending = p.rest
	return p.restricts, tc.session.RunDeferred(ctx, Deferred{Access: p.changes})
}

// tryAccess returns the error with which the current catalog would reject some changes.
func (tc *Controller) tryAccess(changes []*internalv1.AccessChange) error {
	_, _, err := catalog.Try(tc.catalog.State(), &internalv1.Command{Op: &internalv1.Command_ChangeAccess{ChangeAccess: &internalv1.ChangeAccess{Changes: changes}}})
	return err
}

// redefinesNames reports whether other changes of access cannot be moved past d, because it may change what their roles or owners mean.
func redefinesNames(d Deferred) bool {
	return slices.ContainsFunc(d.Access, func(c *internalv1.AccessChange) bool {
		return c.GetDropRole() != nil || c.GetAlterRole().GetRename() != "" || c.GetDropOwned() != nil || c.GetReassignOwned() != nil
	})
}

func (tc *Controller) protectionOf(tx *transaction) (p protection) {
	receives, revoked, leaves := tc.receivers(tx.changes), map[string]bool{}, false
	for _, c := range accessChanges(tx.pending) {
		for _, o := range c.GetChangeGrants().GetObjects() {
			revoked[o.Name] = revoked[o.Name] || c.GetChangeGrants().Revoke && o.Class == access.Relation && receives[o.Name]
		}
		leaves = leaves || c.GetChangeMembers().GetRevoke() && len(receives) > 0
	}
	for _, d := range tx.pending {
		var later []*internalv1.AccessChange
		for _, c := range d.Access {
			p.follows = cmp.Or(p.follows, tc.indirectlyRestricted(tx, c, receives))
			var first *internalv1.AccessChange
			switch what := c.What.(type) {
			case *internalv1.AccessChange_SetProtection:
				if s := what.SetProtection; receives[s.Relation] {
					first, c = c, nil
					p.note(s.Relation, s.GetRowSecurity() || s.GetForceRowSecurity(), isFalse(s.RowSecurity) || isFalse(s.ForceRowSecurity))
				}
			case *internalv1.AccessChange_ChangePolicy:
				if s := what.ChangePolicy; receives[s.Relation] {
					first, c = c, nil
					enforced, created := tc.catalog.Policy().Protection(s.Relation).GetRowSecurity(), s.OldName == ""
					p.note(s.Relation, enforced && (!created || s.Policy.Restrictive), enforced && (!created || !s.Policy.Restrictive))
				}
			case *internalv1.AccessChange_ChangeGrants: // a GRANT beside a REVOKE replaces it, and must leave no gap
				if first, c = splitGrants(c, func(name string) bool { return revoked[name] }); first != nil {
					p.note(first.GetChangeGrants().Objects[0].Name, what.ChangeGrants.Revoke, !what.ChangeGrants.Revoke)
				}
			case *internalv1.AccessChange_ChangeMembers:
				if leaves { // any relation may have privileges or policies for the role
					first, c = c, nil
					p.note(slices.Min(slices.Collect(maps.Keys(receives))), what.ChangeMembers.Revoke, !what.ChangeMembers.Revoke)
				}
			}
			p.changes, later = appendChange(p.changes, first), appendChange(later, c)
		}
		if d.Access = later; later != nil || d.Drop != nil || d.DropSchema != nil {
			p.rest = append(p.rest, d)
		}
	}
	return p
}

// indirectlyRestricted returns a relation among those that receive rows, if a change of a role, an owner or a schema may restrict access to it.
// Such changes keep their place, because the transaction's other changes may need the privileges that they remove.
func (tc *Controller) indirectlyRestricted(tx *transaction, c *internalv1.AccessChange, receives map[string]bool) string {
	role := c.GetAlterRole()
	all := c.GetDropRole() != nil || c.GetDropOwned() != nil || c.GetReassignOwned() != nil ||
		role != nil && (isFalse(role.Superuser) || isFalse(role.BypassRls) || isFalse(role.Login))
	for _, name := range slices.Sorted(maps.Keys(receives)) {
		schema, _ := tc.catalog.Snapshot().Split(name)
		hasSchema := func(o *internalv1.ObjectName) bool { return o.Class == access.Schema && o.Name == schema }
		owned := c.GetSetOwner().GetObject()
		if all || owned.GetClass() == access.Relation && owned.GetName() == name && !tx.relations[name] ||
			c.GetChangeGrants().GetRevoke() && slices.ContainsFunc(c.GetChangeGrants().Objects, hasSchema) {
			return name
		}
	}
	return ""
}

func (p *protection) note(relation string, restricts, widens bool) {
	if p.widens = p.widens || widens; restricts {
		p.restricts = relation
	}
}

func isFalse(b *bool) bool { return b != nil && !*b }

func appendChange(list []*internalv1.AccessChange, c *internalv1.AccessChange) []*internalv1.AccessChange {
	if c == nil {
		return list
	}
	return append(list, c)
}

// splitGrants divides a GRANT or REVOKE into the part for the relations that match, and the rest. Either may be nil. Any other change is the rest.
func splitGrants(c *internalv1.AccessChange, match func(relation string) bool) (matching, rest *internalv1.AccessChange) {
	matches := func(o *internalv1.ObjectName) bool { return o.Class == access.Relation && match(o.Name) }
	if !slices.ContainsFunc(c.GetChangeGrants().GetObjects(), matches) {
		return nil, c
	}
	matching, rest = proto.CloneOf(c), proto.CloneOf(c)
	in, out := matching.GetChangeGrants(), rest.GetChangeGrants()
	in.Objects = slices.DeleteFunc(in.Objects, func(o *internalv1.ObjectName) bool { return !matches(o) })
	if out.Objects = slices.DeleteFunc(out.Objects, matches); len(out.Objects) == 0 {
		rest = nil
	}
	return matching, rest
}

// receivers returns the names of the relations that a transaction writes, and of those that read them.
func (tc *Controller) receivers(changes *changeSet) map[string]bool {
	var logs []uint64
	for _, t := range changes.tables {
		logs = append(logs, t.table.Stream.Id)
	}
	for _, s := range changes.streams {
		logs = append(logs, s.stream.Id, s.stream.Log)
	}
	names := map[string]bool{}
	for _, n := range tc.catalog.Snapshot().Graph.Affected(depgraph.Reads, logs...) {
		if n.Name != "" {
			names[n.Name] = true
		}
	}
	return names
}
