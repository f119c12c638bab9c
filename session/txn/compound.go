package txn

import (
	"context"
	"errors"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/sql/syntax"
)

// MERGE, and a statement with data-modifying WITH queries, consist of several changes. All of them see the rows as they were before the first, and
// all commit at one tick. They run as a transaction, or as part of the open one.

// compoundStatement is the running statement of that kind.
type compoundStatement struct {
	before *changeSet // the transaction's changes before the statement
}

// visible returns the transaction's changes that a query sees.
func (t *transaction) visible() *changeSet {
	switch {
	case t.compound != nil:
		return t.compound.before
	case t.changes.Empty():
		return nil
	}
	return t.changes
}

// latest returns the snapshot for uniqueness checks, which must also see the running statement's changes: a key that it has deleted is free.
func (tc *Controller) latest(snap *reading.Snapshot) *reading.Snapshot {
	if tc.tx.compound == nil {
		return snap
	}
	now := *snap
	now.Own = tc.tx.changes
	return &now
}

// runCompound runs the parts of a statement. Outside a transaction it retries them after a serialization failure.
func (tc *Controller) runCompound(ctx context.Context, run func() error) error {
	if tc.tx.status == txOpen {
		tc.tx.compound = &compoundStatement{tc.tx.changes.copied()}
		defer func() { tc.tx.compound = nil }()
		if tc.tx.implicit == nil {
			return run()
		}
		if err := tc.Attempt(run); err != errReadsView {
			return err
		}
		if err := tc.endImplicitEarly(ctx); err != nil { // it then runs in its own transaction
			return err
		}
	}
	return retry.Do(ctx, retry.AfterConflict, func(attempt int) (bool, error) {
		if err := tc.reader.CatchUp(ctx); err != nil {
			return false, err
		}
		tc.outbox.take()
		tc.begin(syntax.TransactionModes{})
		tc.tx.compound = &compoundStatement{}
		err := run()
		tx := tc.tx
		if tc.tx = (transaction{status: txIdle}); err == nil {
			err = tc.Outside(func() error { return tc.commitAll(ctx, &tx) })
		}
		var f *fault.Error
		return errors.As(err, &f) && f.GetSQLState() == "40001" && attempt < maxTries, err
	})
}
