package jobs

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/test/kit/process"
)

// fixed is a connector whose upstream table has one row, and whose target accepts everything.
var fixed = &connect.Connector{
	Type: "fixed", Source: []connect.Option{{Name: "table"}, {Name: "start"}}, Sink: []connect.Option{{Name: "table"}},
	OpenCapture: func(_ context.Context, spec connect.CaptureSpec) (connect.Capture, error) { return oneRow{spec}, nil },
	OpenSink:    func(context.Context, connect.SinkSpec) (connect.Sink, error) { return discard{}, nil },
}

type oneRow struct{ spec connect.CaptureSpec }

func (oneRow) Describe(context.Context) (*connect.Description, error) {
	return &connect.Description{Format: "json"}, nil
}

func (c oneRow) Read(ctx context.Context, to connect.CaptureIntake) error {
	table := to.Table(0)
	if c.spec.Tables[0].Position == "" {
		table.BeginSnapshot()
		if err := errors.Join(table.Send(ctx, connect.Record{Value: []byte(`{"id": 1}`)}), to.Reached(ctx, "")); err != nil {
			return err
		}
		table.EndSnapshot()
		table.Pin("1")
		if err := to.Reached(ctx, ""); err != nil {
			return err
		}
	}
	to.Behind(0)
	<-ctx.Done()
	return ctx.Err()
}

func (oneRow) Scan(context.Context, func(connect.Record) error) (func(string) bool, error) {
	return nil, errors.ErrUnsupported
}

func (oneRow) Confirm([]string)                {}
func (oneRow) Drop(context.Context, int) error { return nil }
func (oneRow) Close() error                    { return nil }

type discard struct{}

func (discard) Check(context.Context) error                    { return nil }
func (discard) Position(context.Context) (uint64, bool, error) { return 0, false, nil }
func (discard) Keys(context.Context, func(string) error) error { return nil }
func (discard) Close() error                                   { return nil }

func (discard) Write(_ context.Context, c *connect.Commit) error {
	for _, err := range c.Changes {
		if err != nil {
			return err
		}
	}
	return nil
}

func (discard) Compare(_ context.Context, rows []connect.Change) ([]connect.Comparison, error) {
	return make([]connect.Comparison, len(rows)), nil
}

func (n *testNode) expectJob(name, kind, state string) {
	n.t.Helper()
	must(n.t, n.awaitJobs(name))
	if j := n.newestJob(name); j.kind != kind || j.state != state {
		n.t.Errorf("the newest job of %s is %v, want %s %s", name, j, kind, state)
	}
}

// TestInterruptResyncs cancels the only step of each kind of resync, and stops the node there.
func TestInterruptResyncs(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n := start(t, dir, &pauses{})
	n.createTable("t")
	n.sql("CREATE SINK k FROM t WITH (connector = 'fixed', table = 'k'); CREATE TABLE captured (id BIGINT PRIMARY KEY) WITH (connector = 'fixed', table = 'c')")

	s, _ := n.pausedAt("k", 0, "ALTER SINK k RESYNC")
	n.sql("CANCEL JOB " + n.newestJob("k").id)
	if err := <-s.done; process.SQLState(err) != "57014" {
		t.Errorf("the canceled statement returned %v", err)
	}
	n.sql("ALTER SINK k RESYNC")
	n.expectJob("k", "resync sink", "succeeded")

	n.pausedAt("k", 0, "ALTER SINK k RESYNC")
	n.pausedAt("captured", 0, "ALTER TABLE captured RESYNC")
	n.refuses("CANCEL JOB "+n.newestJob("captured").id, "55000")
	n.stop()
	n = start(t, dir, &pauses{})
	n.expectJob("captured", "resync table", "succeeded")
	n.expect("SELECT id FROM captured", "1")
	n.expectJob("k", "resync sink", "failed")
	n.sql("ALTER SINK k RESYNC")
}

// TestInterruptViewRestart restores a backup whose view has just been restarted, which no statement can cause.
func TestInterruptViewRestart(t *testing.T) {
	t.Parallel()
	n := start(t, t.TempDir(), &pauses{})
	n.createTable("t")
	n.expect("CREATE MATERIALIZED VIEW v AS SELECT sum(n) FROM t; SELECT * FROM v", "6")
	store := backupAfter(n, catalog.CurrentVersion, func(st *internalv1.ClusterState) []*internalv1.Command {
		v := st.Views[slices.IndexFunc(st.Views, func(v *internalv1.ViewDef) bool { return v.Name == "v" })]
		return []*internalv1.Command{{Op: &internalv1.Command_RestartView{RestartView: &internalv1.RestartView{Id: v.Id, CreatedTick: v.CreatedTick}}}}
	})
	n.stop()

	dir, p := restored(t, store), &pauses{}
	restart := p.pauseAt("v", 0, nil)
	n = start(t, dir, p)
	must(t, restart.await())
	n.refuses("CANCEL JOB "+n.newestJob("v").id, "55000")
	n.stop()
	n = start(t, dir, &pauses{})
	n.expectJob("v", "restart view", "succeeded")
	n.expect("SELECT * FROM v", "6")
}
