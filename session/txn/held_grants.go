package txn

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/proto/internalv1"
)

// CREATE and ALTER commit a transaction's earlier changes. A GRANT on a relation that the transaction has created is the exception, because the
// relation's policies may follow. It stays deferred unless its names could change their meaning before COMMIT.

// holdGrants moves the GRANT statements on new relations from tx, which is about to commit, to the open transaction.
func (tc *Controller) holdGrants(tx *transaction) {
	isHeld := func(relation string) bool {
		return tx.relations[relation] && !slices.ContainsFunc(tx.pending, func(d Deferred) bool { return mayRemove(d, relation) })
	}
	if slices.ContainsFunc(tx.pending, redefinesNames) {
		return
	}
	var rest []Deferred
	var marks []savepoint // the size of the open transaction before each entry
	for _, d := range tx.pending {
		marks = append(marks, savepoint{pending: len(tc.tx.pending), bytes: tc.tx.bytes})
		var held, now []*internalv1.AccessChange
		for _, c := range d.Access {
			waiting, other := splitGrants(c, isHeld)
			if c.GetChangeGrants().GetRevoke() { // it applies now, and again after the held GRANT statements
				other = c
			}
			held, now = appendChange(held, waiting), appendChange(now, other)
			tc.tx.bytes += int64(proto.Size(waiting))
		}
		if held != nil {
			tc.tx.pending = append(tc.tx.pending, Deferred{Access: held})
		}
		if d.Access = now; now != nil || d.Drop != nil || d.DropSchema != nil {
			rest = append(rest, d)
		}
	}
	marks = append(marks, savepoint{pending: len(tc.tx.pending), bytes: tc.tx.bytes})
	for i, was := range tx.savepoints {
		mark := marks[min(was.pending, len(marks)-1)]
		tc.tx.savepoints[i].pending, tc.tx.savepoints[i].bytes = mark.pending, mark.bytes
	}
	tx.pending = rest
}

// mayRemove reports whether a deferred change may drop a relation, or give it to another owner.
func mayRemove(d Deferred, relation string) bool {
	return d.DropSchema != nil || d.Drop != nil && (d.Drop.Cascade || slices.Contains(d.Drop.Names, relation)) ||
		slices.ContainsFunc(d.Access, func(c *internalv1.AccessChange) bool {
			return c.GetSetOwner().GetObject().GetName() == relation
		})
}

// noteGranted records the relations on which DDL is about to commit a GRANT.
func (tc *Controller) noteGranted(changes []*internalv1.AccessChange) {
	for _, c := range changes {
		for _, o := range c.GetChangeGrants().GetObjects() {
			if o.Class == access.Relation && !c.GetChangeGrants().Revoke {
				tc.tx.granted = with(tc.tx.granted, o.Name)
			}
		}
	}
}

// warnOfEarlyGrants warns of row-level security that comes too late, because DDL has committed a GRANT on its relation.
func (tc *Controller) warnOfEarlyGrants(changes []*internalv1.AccessChange) {
	for _, c := range changes {
		if s := c.GetSetProtection(); s.GetRowSecurity() && tc.tx.granted[s.Relation] && !tc.catalog.Policy().Protection(s.Relation).GetRowSecurity() {
			tc.warn(fmt.Sprintf("a CREATE or ALTER has committed the transaction's GRANT on %q, so its rows are readable without policies until COMMIT; "+
				"put GRANT after the policies", s.Relation))
		}
	}
}

// with adds a name to a set, which may be nil.
func with(set map[string]bool, name string) map[string]bool {
	if set == nil {
		set = map[string]bool{}
	}
	set[name] = true
	return set
}
