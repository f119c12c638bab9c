package txn

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/parser"
)

// CREATE takes effect at once, but row-level security waits for COMMIT. The catalog therefore withholds the default privileges of a new relation,
// and EXECUTE on a new SECURITY DEFINER function; see catalog/withheld.go.

// withholding returns the value of Command.Withhold.
func (tc *Controller) withholding(c *internalv1.Command) *internalv1.Withheld {
	if f := c.GetCreateFunction(); f != nil && !parser.IsDefiner(f.Def.Sql) { // it gives access to nothing
		return nil
	}
	if st := tc.catalog.State(); tc.block == 0 && !tc.ProtectedOrigin || st.Access == nil {
		return nil
	}
	return &internalv1.Withheld{Transaction: tc.block, ProtectedOrigin: tc.ProtectedOrigin}
}

// withholds reports whether default privileges wait for the transaction block.
func (tc *Controller) withholds(tx *transaction) bool {
	return len(tx.created) > 0 && slices.ContainsFunc(tc.catalog.State().Access.GetObjects(), func(o *internalv1.ObjectAccess) bool {
		return o.Withheld != nil && o.Withheld.Transaction == tc.block
	})
}

// releaseDefaults makes the default privileges the last change of a committing transaction block.
func (tc *Controller) releaseDefaults(tx *transaction) {
	if tc.withholds(tx) {
		tx.pending = append(tx.pending, Deferred{Access: []*internalv1.AccessChange{{What: &internalv1.AccessChange_ReleaseDefaults{ReleaseDefaults: tc.block}}}})
	}
}

func (tc *Controller) warnStillWithheld(tx *transaction, out result.Output) error {
	if !tc.withholds(tx) {
		return nil
	}
	return out.Notice("01000", "default privileges do not apply to the relations that the transaction has created; to keep one, use GRANT")
}

// warnOfDefaults warns that the default privileges of a new relation wait for its protection.
func (tc *Controller) warnOfDefaults(name string, out result.Output) error {
	c := tc.catalog.Snapshot()
	entry := c.Policy.Protection(name)
	if !entry.GetWithheld().GetProtectedOrigin() {
		return nil
	}
	return out.Notice("01000", fmt.Sprintf("default privileges do not apply to %q, because it reads a relation with row-level security or column privileges; "+
		"use GRANT, or for a table or materialized view, enable row-level security", name))
}
