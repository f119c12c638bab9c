package txn

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/jobs"
	"github.com/millrace/millrace/session/result"
)

// Propose commits a catalog change through Raft. It waits until this node has applied it and a tick includes it, so that a client that has seen
// this tick finds the change on every node.
func (tc *Controller) Propose(ctx context.Context, c *internalv1.Command) (*internalv1.CommandResult, error) {
	ctx, cancel := context.WithTimeout(ctx, tc.engine.limits.StatementTimeout)
	defer cancel()
	if err := tc.attribute(c); err != nil {
		return nil, err
	}
	res, err := tc.engine.leader.Propose(ctx, c)
	if err != nil {
		return nil, err
	}
	if err := tc.catalog.Reached(ctx, res.Index); err != nil {
		return nil, err
	}
	return res, tc.AwaitEffect(ctx, res.Index)
}

// attribute records for whom a command is proposed.
func (tc *Controller) attribute(c *internalv1.Command) error {
	c.Withhold = tc.withholding(c)
	if c.ForJob = tc.ForJob; c.ForJob != nil {
		c.By = tc.auth.Current().Role
	}
	return tc.engine.auditor.Attribute(c, tc.auth.Current())
}

// RunJob is Propose for a change with several steps. See jobs.Client.Run.
func (tc *Controller) RunJob(ctx context.Context, req jobs.Request) (*internalv1.CommandResult, error) {
	cmd := &internalv1.Command{Op: &internalv1.Command_StartJob{StartJob: req.Start}}
	if err := tc.attribute(cmd); err != nil {
		return nil, err
	}
	// A source that alters its own table is restarted by that change. If this canceled the job, the source would start the same job forever.
	req.Detached = systable.IsCluster(ctx)
	res, err := tc.engine.jobs.Run(ctx, cmd, req)
	if err != nil {
		return nil, err
	}
	if !req.Detached { // the change has taken effect, so a cancellation must no longer fail the statement
		ctx = context.WithoutCancel(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, tc.engine.limits.StatementTimeout)
	defer cancel()
	return res, tc.AwaitEffect(ctx, res.Index)
}

// AwaitEffect waits for the first tick that includes the catalog change with a Raft index, and makes it the session's minimum read tick.
func (tc *Controller) AwaitEffect(ctx context.Context, index uint64) error {
	first, err := tc.catalog.InEffect(ctx, index)
	tc.reader.Seen = max(tc.reader.Seen, first)
	return err
}

// Catalog changes are visible to other sessions immediately, so ROLLBACK cannot undo them. Migration tools and drivers nevertheless put them inside
// transactions. CREATE and ALTER therefore commit: the transaction's earlier changes are committed first, and the statement then takes effect with
// a warning. ROLLBACK undoes only what follows. DROP destroys data, so it is deferred until COMMIT.

// BeginDDL checks that the session may run a statement that changes the catalog immediately. Inside a transaction, the client must be able to
// receive the warning.
func (tc *Controller) BeginDDL(what string) error {
	if tc.tx.status != txIdle && !tc.Interactive {
		return fault.SQL(fault.Conflict, "25001", "%s cannot run inside a transaction block; it takes effect immediately, so end the transaction first or use autocommit", what)
	}
	return tc.Writable(what)
}

// CommitBeforeDDL commits the transaction's changes before a statement that ROLLBACK cannot undo. Callers call it as late as possible, so that a
// rejected statement commits nothing.
func (tc *Controller) CommitBeforeDDL(ctx context.Context) error { return tc.commitEarlier(ctx, true) }

// CommitAllBeforeDDL is CommitBeforeDDL for a statement that may rename or drop what a deferred GRANT names; see held_grants.go.
func (tc *Controller) CommitAllBeforeDDL(ctx context.Context) error {
	return tc.commitEarlier(ctx, false)
}

func (tc *Controller) commitEarlier(ctx context.Context, holdGrants bool) error {
	tx := tc.tx
	tc.tx.tick, tc.tx.reads, tc.tx.snapshots = 0, nil, snapshots{} // the statement's checks must read the newest state
	if len(tx.pending) == 0 && tx.changes.Empty() {
		return nil
	}
	tc.tx.changes, tc.tx.pending, tc.tx.bytes = &changeSet{undoing: len(tx.savepoints) > 0}, nil, 0
	tc.tx.savepoints = slices.Clone(tx.savepoints)
	for i := range tc.tx.savepoints {
		tc.tx.savepoints[i].changes, tc.tx.savepoints[i].pending, tc.tx.savepoints[i].bytes = 0, 0, 0
	}
	if holdGrants {
		tc.holdGrants(&tx)
	}
	tc.noteGranted(accessChanges(tx.pending))
	tc.earlyCommits++
	tc.tx.flushed = tc.tx.flushed || len(tx.pending) > 0 || !tx.changes.Empty()
	return tc.Outside(func() error { return tc.commitAll(ctx, &tx) })
}

// Progress returns how often DDL has committed the earlier changes of a transaction in this session, and the number of catalog changes that wait for
// COMMIT. From these, a client can tell which statements a rollback undoes.
func (tc *Controller) Progress() (earlyCommits, deferred int) {
	return tc.earlyCommits, len(tc.tx.pending)
}

// CommitBeforeCreate is CommitBeforeDDL for CREATE. It commits nothing if the object exists and will not be dropped, because nothing will be
// created then.
func (tc *Controller) CommitBeforeCreate(ctx context.Context, name string, replace bool) error {
	c := tc.catalog.Snapshot()
	// A user's object replaces the built-in alert of the same name.
	o, there := c.Lookup(name)
	stays := there && !c.Views[ids.StreamID(o.ID)].GetAlert().GetBuiltIn() && !slices.ContainsFunc(tc.tx.pending, func(p Deferred) bool {
		return p.Drop != nil && slices.Contains(p.Drop.Names, name)
	})
	if stays && !replace {
		return nil
	}
	err := tc.CommitBeforeDDL(ctx)
	if !stays && tc.InBlock() {
		tc.tx.relations = with(tc.tx.relations, name)
	}
	return err
}

// Outside runs a function as if no transaction were open.
func (tc *Controller) Outside(run func() error) error {
	tx := tc.tx
	tc.tx = transaction{status: txIdle, committing: true}
	defer func() { tc.tx = tx }()
	return run()
}

// maxCreated bounds the names that a transaction records for the warning of ROLLBACK.
const maxCreated = 100

// EndCreate is Created, unless the object existed already.
func (tc *Controller) EndCreate(res *internalv1.CommandResult, what, name string, out result.Output) error {
	if res.Notice != "" {
		return out.Notice("42P07", res.Notice)
	}
	return tc.Created(what, name, out)
}

// Created records a new object for the warning of ROLLBACK, and calls EndDDL.
func (tc *Controller) Created(what, name string, out result.Output) error {
	if err := tc.warnOfDefaults(name, out); err != nil || tc.tx.status == txIdle {
		return err
	}
	if tc.tx.created = append(tc.tx.created, fmt.Sprintf("%q", name)); len(tc.tx.created) > maxCreated {
		tc.tx.created = append(tc.tx.created[:maxCreated-1], "more")
	}
	return tc.EndDDL(what, out)
}

// EndDDL warns inside a transaction that a catalog change has taken effect. Later reads choose a new tick, at which the change is visible.
func (tc *Controller) EndDDL(what string, out result.Output) error {
	if tc.tx.status == txIdle {
		return nil
	}
	tc.tx.tick, tc.tx.reads, tc.tx.snapshots = 0, nil, snapshots{}
	if tc.tx.flushed {
		tc.tx.flushed = false
		if slices.ContainsFunc(tc.DeferredAccess(), func(c *internalv1.AccessChange) bool { return c.GetChangeGrants() != nil }) {
			return out.Notice("01000", what+" took effect immediately and committed the transaction's earlier changes, except for GRANT on its new relations; ROLLBACK will not undo them")
		}
		return out.Notice("01000", what+" took effect immediately and committed the transaction's earlier changes; ROLLBACK will not undo them")
	}
	return out.Notice("01000", what+" took effect immediately; ROLLBACK will not undo it")
}

// warnNotRolledBack lists the objects that remain although the transaction did not commit.
func warnNotRolledBack(created []string, how string, out result.Output) error {
	if len(created) == 0 {
		return nil
	}
	return out.Notice("01000", how+" does not undo CREATE, which took effect immediately: "+strings.Join(created, ", ")+"; use DROP")
}
