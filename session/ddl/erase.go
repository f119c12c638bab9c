package ddl

import (
	"cmp"
	"context"
	"fmt"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/erasure"
	"github.com/millrace/millrace/service/jobs"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/syntax"
)

// Erasures finds the records of ERASE. See erasure.Service.
type Erasures interface {
	Find(context.Context, erasure.Statement) (own *internalv1.Erasure, cascaded []*internalv1.Erasure, err error)
}

// Erase hides records, and starts the job that removes them.
func (ex *Executor) Erase(ctx context.Context, st *syntax.Erase, erasures Erasures, out result.Output) (string, error) {
	if ex.tx.IsOpen() {
		return "", fault.SQL(fault.Conflict, "25001", "ERASE cannot run inside a transaction block, because ROLLBACK cannot undo it; run it by itself")
	}
	if err := cmp.Or(ex.tx.Writable("ERASE"), ex.catalog.Sync(ctx)); err != nil {
		return "", err
	}
	relation, owner, err := ex.erasable(ctx, st)
	if err != nil {
		return "", err
	}
	var found *internalv1.Erasure
	var cascaded []*internalv1.Erasure
	err = ex.auth.ForMaintenance(func() (err error) { // a policy must not hide a matching row
		found, cascaded, err = erasures.Find(ctx, erasure.Statement{Erase: st, Relation: relation, Select: ex.SelectCurrent, Delete: ex.deleteReturning})
		return err
	})
	if err != nil {
		return "", err
	}
	// These go first, because repeating the statement would not find their rows again.
	for _, e := range cascaded {
		if _, err := ex.startErasure(ctx, e.Log, e, out); err != nil {
			return "", fault.Wrap(fault.KindOf(err), err, "the rows are deleted, but their history in the referencing tables is not erased")
		}
	}
	job, err := ex.startErasure(ctx, owner.Id, found, out)
	if err != nil {
		return "", err
	}
	return fmt.Sprint("ERASE ", found.Count), out.Notice("00000", fmt.Sprintf("job %d removes the data from views and files; SHOW ERASURES has its report", job))
}

// startErasure hides the records of one log on all nodes, and returns the job that removes them.
func (ex *Executor) startErasure(ctx context.Context, log uint64, e *internalv1.Erasure, out result.Output) (job uint64, err error) {
	res, err := ex.tx.RunJob(ctx, jobs.Request{Background: true, Start: &internalv1.StartJob{
		Job: &internalv1.Job{Kind: internalv1.Job_KIND_ERASE, Object: log, Name: ex.catalog.Snapshot().NameOf(log)}, Plan: catalog.ErasurePlan(), Erasure: e,
	}})
	if err != nil {
		return 0, err
	}
	ex.cluster.AwaitWriters(ctx, res.Index) // Kafka consumers carry no tick, so every node must have the new catalog
	if len(e.Erased) > 0 {
		err = result.Warn(out, erasure.Warnings(ex.catalog.Snapshot(), log, ex.auth.Sees))
	}
	return res.ObjectId, err
}

func (ex *Executor) deleteReturning(ctx context.Context, st *syntax.Delete, rows func(*record.Delta), cascade erasure.Cascade) (ids.Tick, error) {
	ex.writer.OnCascade = func(table *sql.Object, read ids.Tick, rows *record.Delta) error {
		if c := ex.catalog.Snapshot(); catalog.IsWidening(c.Streams[ids.StreamID(table.Stream.Id)]) { // as in erasable
			return catalog.CheckUnchanging(c.State, table.Stream.Id)
		}
		return cascade(table, read, rows)
	}
	defer func() { ex.writer.OnCascade = nil }()
	_, err := ex.writer.Change(ctx, st, result.Rows(rows))
	return ex.alter.reader.Seen, err
}

// erasable returns the target of a statement, and the stream or table that has its records.
func (ex *Executor) erasable(ctx context.Context, st *syntax.Erase) (*sql.Object, *streamv1.Stream, error) {
	from := st.Target()
	o, err := resolve.Plan(ctx, ex.names, func(c sql.Catalog) (*sql.Object, error) {
		if o, ok := sql.FindRelation(st.Src, c, from.NameAt, from.Name); ok && from.System == "" {
			return o, nil
		}
		return nil, st.Src.Fail(from.NameAt, syntax.StateNoRelation, syntax.Suggest(from.Name, c.Names()), "unknown stream or table %q", from.Name)
	})
	switch {
	case err != nil:
		return nil, nil, err
	case o.Kind != syntax.ObjectStream && o.Kind != syntax.ObjectTable:
		return nil, nil, fault.SQL(fault.Invalid, syntax.StateWrongObject, "%q is %s; erase from the streams and tables that it reads", o.Name, o.Kind.One())
	case o.Stream.Source != nil:
		return nil, nil, fault.SQL(fault.Invalid, syntax.StateWrongObject, "stream %q generates its records, and stores none", o.Name)
	}
	c := ex.catalog.Snapshot()
	owner := c.LogOf(o.Stream)
	if catalog.IsWidening(c.Streams[ids.StreamID(owner.Id)]) { // the catalog would refuse only after the rows are deleted
		err = catalog.CheckUnchanging(c.State, owner.Id)
	}
	// Any reader of a topic can define a stream over it, so only the topic's owner counts.
	return o, owner, cmp.Or(ex.auth.Owns(owner.Name), ex.auth.CheckNotInternal(ctx, owner.Name), err)
}

// SelectCurrent implements erasure.Select.
func (ex *Executor) SelectCurrent(ctx context.Context, q *syntax.Select, id uint64, emit func(*record.Delta) error) error {
	reader := ex.alter.reader
	if err := reader.CatchUp(ctx); err != nil {
		return err
	}
	p, l, err := reader.PlanRead(ctx, func(c sql.Catalog) (*plan.Plan, error) {
		if o, ok := sql.FindRelation(q.Src, c, q.From[0].NameAt, q.From[0].Name); !ok || o.Stream.GetId() != id {
			return nil, fault.SQL(fault.Conflict, "40001", "%q was renamed or dropped concurrently; run the statement again", q.From[0].Name)
		}
		return compile.PlanSelect(q, c)
	})
	if err != nil {
		return err
	}
	return reader.Run(ctx, p, l, emit)
}

// RebuildUnchanged implements erasure.SQL.Rebuild. It fails if the view or one of its dependents could give another result for the same input.
func (ex *Executor) RebuildUnchanged(ctx context.Context, c *catalogcache.Snapshot, view *sql.Object) error {
	create, s, err := ex.planRebuild(ctx, c, view, recomputeAll)
	if err != nil {
		return err
	}
	return ex.proposeUnchanged(ctx, create, s)
}

// proposeUnchanged proposes a replacement that no user has asked for, unless it would lose results.
func (ex *Executor) proposeUnchanged(ctx context.Context, create *internalv1.CreateView, s *succession) error {
	if s != nil {
		s.automatic = true
	}
	_, err := ex.proposeReplacement(ctx, createViewCommand(create), s)
	return err
}
