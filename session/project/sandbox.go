package project

import (
	"cmp"
	"context"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/jobs"
	"github.com/millrace/millrace/session/ddl"
	"github.com/millrace/millrace/session/txn"
)

// Sandbox is a private catalog. It stands in for the leader and the jobs of a session, and applies each command at once.
type Sandbox struct {
	Applied catalogcache.Applied
	txn.Leader

	session Session
	role    uint64 // of the session; that of a job does not attribute its commands
	tick    ids.Tick
	draft   *internalv1.Deployment     // if not nil, it receives the commands
	by      uint64                     // the role of the last command
	checks  []*internalv1.RowCheck     // that its jobs have skipped
	access  []*internalv1.AccessChange // that it has applied
}

func (ex *Executor) newSandbox(c *catalogcache.Snapshot) *Sandbox {
	box := &Sandbox{Leader: ex.Leader, role: ex.Auth.Current().Role}
	box.tick, _ = ex.Leader.LastTick()
	box.Applied.Follow(box, time.Now())
	box.restore(c)
	box.session = ex.Open(box)
	return box
}

func (box *Sandbox) catalog() *catalogcache.Snapshot { return box.Applied.Snapshot() }

func (box *Sandbox) ddl() *ddl.Executor {
	ex, _ := box.session.DDL()
	return ex
}

// restore makes a catalog the current one, and puts it into effect.
func (box *Sandbox) restore(c *catalogcache.Snapshot) {
	box.Applied.Current.Store(c)
	box.Applied.Clock.Note(0, c.State.Index) // the session must never wait for a tick
}

func (box *Sandbox) set(st *internalv1.ClusterState) error {
	c, err := catalogcache.New(st, box.catalog(), box.catalog().Time)
	if err == nil {
		box.restore(c)
	}
	return err
}

// attempt runs a function, and undoes its changes if it fails.
func (box *Sandbox) attempt(run func() error) error {
	before, drafted, checks := box.catalog(), len(box.draft.GetChanges()), box.checks
	err := run()
	if err != nil {
		box.checks = checks
		if box.restore(before); box.draft != nil {
			box.draft.Changes = box.draft.Changes[:drafted]
		}
	}
	return err
}

// Barrier implements catalogcache.Leader.
func (box *Sandbox) Barrier(context.Context) (uint64, error) { return box.Applied.State().Index, nil }

// WantTick implements catalogcache.Leader.
func (box *Sandbox) WantTick() {}

// Propose implements txn.Leader.
func (box *Sandbox) Propose(ctx context.Context, cmd *internalv1.Command) (res *internalv1.CommandResult, err error) {
	if err := ctx.Err(); err != nil {
		return nil, fault.Wrap(fault.KindOfContext(ctx), err, "planning the project")
	}
	st := box.Applied.State()
	cmd.By = cmp.Or(cmd.By, box.role)
	cmd.Version, cmd.Tick, cmd.TimeUs, box.by = st.Version, uint64(box.tick), uint64(box.tick), cmd.By
	if box.draft == nil {
		st, res, err = catalog.Try(st, cmd)
	} else if st, err = catalog.Draft(st, box.draft, cmd); err == nil {
		res = &internalv1.CommandResult{Index: st.Index}
	}
	if err != nil {
		return nil, err
	}
	box.access = append(box.access, cmd.GetChangeAccess().GetChanges()...)
	return res, box.set(st)
}

// Run implements txn.Jobs. It applies the changes of all steps, but checks no rows.
func (box *Sandbox) Run(ctx context.Context, cmd *internalv1.Command, req jobs.Request) (_ *internalv1.CommandResult, err error) {
	_, alter := box.session.DDL()
	for _, step := range req.Start.Plan.Steps {
		if err := alter.RefreshChanges(ctx, req.Start.Job, step.Changes); err != nil {
			return nil, err
		}
		box.checks = append(box.checks, step.Checks...)
		st, err := catalog.DraftStep(box.Applied.State(), step, uint64(box.tick), cmp.Or(cmd.By, box.role))
		if err == nil {
			err = box.set(st)
		}
		if err != nil {
			return nil, err
		}
	}
	if req.Work != nil {
		err = req.Work(ctx)
	}
	return &internalv1.CommandResult{Index: box.Applied.State().Index}, err
}
