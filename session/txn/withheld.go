package txn

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/result"
)

// CREATE takes effect at once, but row-level security waits for COMMIT. The catalog therefore withholds the default privileges of a new relation;
// see catalog/withheld.go.

// withholding returns the value of Command.Withhold.
func (tc *Controller) withholding() *internalv1.Withheld {
	if st := tc.catalog.State(); tc.block == 0 && !tc.ProtectedOrigin || st.Access == nil || !catalog.Upgraded(st) {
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

func (tc *Controller) warnProtectedOrigin(name string, out result.Output) error {
	if !tc.catalog.Policy().Protection(name).GetWithheld().GetProtectedOrigin() {
		return nil
	}
	return out.Notice("01000", fmt.Sprintf("default privileges do not apply to %q, because it reads a relation with row-level security or column privileges; "+
		"use GRANT, or for a table or materialized view, enable row-level security", name))
}
