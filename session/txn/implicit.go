package txn

import (
	"context"
	"errors"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/syntax"
)

// In PostgreSQL's protocol, the statements of one query text, or those up to a Sync, form an implicit transaction. In Millrace it covers DML and
// the queries in between. Any other statement commits it first, because catalog changes take effect immediately. So does a query of a materialized
// view, which must reflect the earlier writes.

// implicit is the extra state of an implicit transaction. Its client does not expect serialization failures, so the transaction is replayed after a
// conflict, as long as the client has received only command tags.
type implicit struct {
	statements []syntax.Statement
	tags       []string
	sentRows   bool // or there are too many statements to replay
}

// These bound the statements that are kept for a replay, and the attempts.
const (
	maxReplayed = 1000
	maxTries    = 100
)

// JoinImplicit begins an implicit transaction if more statements follow, or commits the open one if the statement cannot be part of it.
func (tc *Controller) JoinImplicit(ctx context.Context, st syntax.Statement) error {
	followed := tc.Followed
	tc.Followed = false
	if r, ok := st.(*syntax.ReportJobs); ok && r.Verb != syntax.AcknowledgeJobs {
		return tc.endImplicitEarly(ctx)
	}
	if t, ok := st.(*syntax.Truncate); ok && (t.Restart || tc.writer.namesStream(t)) { // these cannot be rolled back
		return tc.endImplicitEarly(ctx)
	}
	switch st := st.(type) {
	case *syntax.Insert, *syntax.Update, *syntax.Delete, *syntax.Truncate, *syntax.Merge, *syntax.WithChanges, *syntax.Notify, *syntax.ReportJobs:
		if followed && tc.tx.status == txIdle {
			tc.beginImplicit()
		}
		return nil
	case *syntax.Select:
		if followed && tc.tx.status == txIdle && (st.Lock != nil || len(syntax.LockingSubqueries(st)) > 0) {
			tc.beginImplicit()
		}
		return nil
	}
	if t, ok := st.(*syntax.Transaction); ok && t.Action == syntax.Rollback && tc.tx.implicit != nil {
		tc.tx = transaction{status: txIdle}
		return nil
	} else if ok && t.Action == syntax.Commit {
		return tc.EndImplicit(ctx)
	}
	return tc.endImplicitEarly(ctx)
}

// endImplicitEarly is EndImplicit where PostgreSQL would not commit.
func (tc *Controller) endImplicitEarly(ctx context.Context) error {
	wrote := tc.tx.implicit != nil && !tc.tx.changes.Empty()
	err := tc.EndImplicit(ctx)
	tc.committedEarly = tc.committedEarly || wrote && err == nil
	return err
}

// EndRequest notes the end of a query string or pipeline.
func (tc *Controller) EndRequest() { tc.Followed, tc.committedEarly = false, false }

func (tc *Controller) beginImplicit() {
	tc.begin(syntax.TransactionModes{})
	tc.tx.implicit = &implicit{}
}

// RecordImplicit records a statement and its tag for a replay.
func (tc *Controller) RecordImplicit(st syntax.Statement, tag string, told bool) {
	if im := tc.tx.implicit; im != nil {
		if im.sentRows = im.sentRows || told || len(im.statements) == maxReplayed; im.sentRows {
			im.statements, im.tags = nil, nil
			return
		}
		im.statements, im.tags = append(im.statements, st), append(im.tags, tag)
	}
}

// commitBeforeView commits an implicit transaction before a plan reads a view or a past tick, which would not reflect uncommitted changes.
func (tc *Controller) commitBeforeView(ctx context.Context, p *plan.Plan) error {
	if tc.tx.implicit == nil {
		return nil
	}
	views := tc.catalog.Snapshot().Views
	for _, in := range reading.InputsOf(p) {
		if v := views[ids.StreamID(in.Object)]; in.AsOf > 0 || in.View && v.GetTable() == 0 {
			if tc.tx.compound != nil {
				return errReadsView
			}
			return tc.endImplicitEarly(ctx)
		}
	}
	return nil
}

// errReadsView stops a compound statement that cannot be part of an implicit transaction; see runCompound.
var errReadsView = fault.New(fault.Internal, "a part of the statement reads a materialized view")

// EndImplicit commits an implicit transaction, if one is open.
func (tc *Controller) EndImplicit(ctx context.Context) error {
	for try := 1; tc.tx.implicit != nil; try++ {
		tx := tc.tx
		tc.tx = transaction{status: txIdle}
		err := tc.Outside(func() error { return tc.commitAll(ctx, &tx) })
		var f *fault.Error
		if !errors.As(err, &f) || f.GetSQLState() != "40001" || tx.implicit.sentRows || try == maxTries {
			return err
		}
		if retry.Pause(ctx, retry.AfterConflict(try)) != nil || !tc.replay(ctx, tx.implicit) {
			return err
		}
	}
	return nil
}

// replay runs the statements again at a later tick, and reports whether they return the same tags.
func (tc *Controller) replay(ctx context.Context, was *implicit) bool {
	tc.beginImplicit()
	for i, st := range was.statements {
		tag, err := tc.session.RunNested(ctx, st, nil)
		if err == nil {
			err = tc.FlushNotifications(ctx)
		}
		if err != nil || tag != was.tags[i] {
			tc.tx = transaction{status: txIdle}
			return false
		}
		tc.RecordImplicit(st, tag, false)
	}
	return true
}

// PreventReplay records that the client may have received rows, so that an implicit transaction cannot be run again.
func (tc *Controller) PreventReplay() {
	if tc.tx.implicit != nil {
		tc.tx.implicit.sentRows = true
	}
}
