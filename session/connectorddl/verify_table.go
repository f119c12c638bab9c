package connectorddl

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/connectors"
	"github.com/millrace/millrace/service/jobs"
	"github.com/millrace/millrace/service/sources"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/syntax"
)

// resyncWait is how long ALTER TABLE ... RESYNC waits for the snapshot before it lets it continue in the background.
const resyncWait = 20 * time.Second

// capturedTable returns the definition of a table whose connector can read the upstream table.
func (ex *Executor) capturedTable(ctx context.Context, name, statement string) (*catalogcache.Snapshot, *internalv1.StreamDef, error) {
	if err := ex.catalog.Sync(ctx); err != nil {
		return nil, nil, err
	}
	c := ex.catalog.Snapshot()
	o, ok := c.Lookup(name)
	if !ok && c.Sink(name) == nil {
		return nil, nil, fault.SQL(fault.NotFound, "42P01", "table %q does not exist", name)
	}
	if !ok || o.Kind != syntax.ObjectTable || o.Connector == nil {
		return nil, nil, fault.SQL(fault.Invalid, "42809", "%q is not a table with a connector, which %s requires; SHOW SOURCES lists them", name, statement)
	}
	def := c.Streams[ids.StreamID(o.Stream.Id)]
	connector, _, err := ex.binder.Bind(c, def.Connector, sourceOptions)
	if err == nil && connector.OpenCapture == nil {
		err = fault.SQL(fault.Unsupported, "0A000", "%s is not supported for connector %s, because it cannot read rows by key; "+
			"ALTER TABLE %s RESUME WITH (start = 'earliest') reads all records again", statement, connector.Type, syntax.NameText(o.Name))
	}
	return c, def, err
}

// tableWatch notices that a captured table does not receive changes.
type tableWatch struct {
	ex     *Executor
	stream uint64
	status *internalv1.ConnectorStatus // set once the table has halted
}

func (w *tableWatch) halted(ctx context.Context) (bool, error) {
	all, _, err := connectors.ClusterStatus(ctx, w.ex.catalog, w.ex.stats)
	i := slices.IndexFunc(all, func(x *connectors.Connected) bool { return x.Status.Object == w.stream })
	switch {
	case err != nil:
		return false, err
	case i < 0:
		return false, fault.SQL(fault.NotFound, "42P01", "the table was dropped")
	case all[i].Status.State == connect.Failed || all[i].Status.State == connect.Paused:
		w.status = all[i].Status
		return true, nil
	case all[i].Status.State == connect.Away && all[i].Status.Retries > 0 && time.Since(time.UnixMicro(all[i].Status.ErrorUs)) > connectorTimeout:
		return false, fault.SQL(fault.Conflict, sqlNoConnection, "the upstream server is unreachable: %s", all[i].Status.Error)
	}
	return false, nil
}

func (ex *Executor) verifyTable(ctx context.Context, st *syntax.Verify, out result.Output) (*connect.Differences, error) {
	c, def, err := ex.capturedTable(ctx, st.Name, "VERIFY TABLE")
	if err == nil {
		err = ex.auth.MayRead(st.Name) // the result contains keys
	}
	if err != nil {
		return nil, err
	}
	watch := &tableWatch{ex: ex, stream: def.Stream.Id}
	d, err := ex.sources.Verify(ctx, c, def, watch.halted)
	if err != nil || watch.status == nil {
		return d, err
	}
	return d, out.Notice("01000", fmt.Sprintf("table %q is in state %s, so the upstream changes that it has not received count as differences", st.Name, watch.status.State))
}

// resyncTable starts a new round of the table's source. Its snapshot rewrites the upstream rows and then deletes the others.
func (ex *Executor) resyncTable(ctx context.Context, st *syntax.Resync, out result.Output) error {
	const what = "ALTER TABLE ... RESYNC"
	if err := ex.tx.BeginDDL(what); err != nil {
		return err
	}
	_, def, err := ex.capturedTable(ctx, st.Name, what)
	if st.IfExists && fault.KindOf(err) == fault.NotFound && ex.catalog.Snapshot().ByName[st.Name] == nil {
		return out.Notice("42P01", err.Error()+", skipping")
	}
	if err == nil {
		err = ex.tx.CommitBeforeDDL(ctx)
	}
	if err != nil {
		return err
	}
	paused := false
	restart := &internalv1.Command{Op: &internalv1.Command_AlterConnector{AlterConnector: &internalv1.AlterConnector{Name: st.Name, Paused: &paused, Start: sources.StartEarliest}}}
	_, err = ex.tx.RunJob(ctx, jobs.Request{Background: true, Start: &internalv1.StartJob{
		Job: &internalv1.Job{Kind: internalv1.Job_KIND_RESYNC_TABLE, Object: def.Stream.Id},
		Plan: &internalv1.JobPlan{Steps: []*internalv1.JobStep{
			{Name: "restart source", Immediate: true, Irreversible: true, Changes: []*internalv1.Command{restart}},
			{Name: "copy snapshot"},
		}},
	}})
	if def = ex.catalog.Snapshot().Streams[ids.StreamID(def.Stream.Id)]; err != nil || def == nil {
		return err
	}
	waiting, cancel := context.WithTimeout(ctx, resyncWait)
	defer cancel()
	watch := &tableWatch{ex: ex, stream: def.Stream.Id}
	tick, err := ex.sources.AwaitSnapshot(waiting, def, watch.halted)
	switch {
	case err != nil && ctx.Err() == nil && errors.Is(waiting.Err(), context.DeadlineExceeded):
		return out.Notice("01000", fmt.Sprintf("the snapshot of table %q continues in the background; SHOW SOURCES reports its state", st.Name))
	case err == nil && watch.status != nil:
		return fault.SQL(fault.Conflict, "55000", "could not resynchronize table %q, which is in state %s: %s", st.Name, watch.status.State, watch.status.Error)
	}
	ex.reader.Seen = max(ex.reader.Seen, tick)
	return err
}
