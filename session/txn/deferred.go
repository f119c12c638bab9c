package txn

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/syntax"
)

// DeferredAccess returns the transaction's uncommitted changes of roles and privileges.
func (tc *Controller) DeferredAccess() []*internalv1.AccessChange {
	return accessChanges(tc.tx.pending)
}

func accessChanges(pending []Deferred) (out []*internalv1.AccessChange) {
	for _, p := range pending {
		out = append(out, p.Access...)
	}
	return out
}

// DeferAccess postpones changes until COMMIT. They join the preceding ones in one command, unless a DROP or a savepoint is in between.
func (tc *Controller) DeferAccess(changes []*internalv1.AccessChange) error {
	size := 0
	for _, c := range changes {
		size += proto.Size(c) + 64
	}
	if err := tc.reserve(size); err != nil {
		return err
	}
	tc.warnOfEarlyGrants(changes)
	for i := len(tc.tx.pending) - 1; i >= tc.tx.sealed() && tc.tx.pending[i].Drop == nil && tc.tx.pending[i].DropSchema == nil; i-- {
		if p := &tc.tx.pending[i]; p.Access != nil {
			p.Access = append(p.Access, changes...)
			return nil
		}
	}
	tc.tx.pending = append(tc.tx.pending, Deferred{Access: changes})
	return nil
}

// Deferred is a catalog change that COMMIT applies after it has written the rows, unless protectFirst does so before. Exactly one field is set.
type Deferred struct {
	Drop       *syntax.Drop
	DropSchema *syntax.DropSchema
	Access     []*internalv1.AccessChange
}

// Defer postpones a DROP until COMMIT. size is its share of the transaction's memory, in bytes.
func (tc *Controller) Defer(d Deferred, size int) error {
	if err := tc.reserve(size); err != nil {
		return err
	}
	tc.tx.pending = append(tc.tx.pending, d)
	return nil
}

// joinAccess merges the changes of privileges that only savepoints have separated, so that a GRANT never precedes its policies.
func joinAccess(pending []Deferred) (out []Deferred) {
	for _, p := range pending {
		if last := len(out) - 1; last >= 0 && out[last].Access != nil && p.Access != nil {
			out[last].Access = slices.Concat(out[last].Access, p.Access)
		} else {
			out = append(out, p)
		}
	}
	return out
}

// CommitBeforeRename is CommitAllBeforeDDL for the rename of a column. If the transaction has deferred only DROP POLICY statements, they keep
// waiting, so that the policies stay until COMMIT creates their successors.
func (tc *Controller) CommitBeforeRename(ctx context.Context) error {
	pending := tc.tx.pending
	isOther := func(c *internalv1.AccessChange) bool {
		return c.GetChangePolicy() == nil || c.GetChangePolicy().Policy != nil
	}
	if len(pending) > 0 && !slices.ContainsFunc(pending, func(p Deferred) bool { return p.Access == nil || slices.ContainsFunc(p.Access, isOther) }) {
		savepoints := slices.Clone(tc.tx.savepoints)
		tc.tx.pending = nil
		defer func() {
			tc.tx.pending = pending
			for i := range tc.tx.savepoints {
				tc.tx.savepoints[i].pending = savepoints[i].pending
			}
		}()
	}
	return tc.CommitAllBeforeDDL(ctx)
}
