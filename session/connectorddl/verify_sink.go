package connectorddl

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/connectors"
	"github.com/millrace/millrace/service/jobs"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// sinkMovePause is the wait before a statement looks for a sink again that is starting or moving to another node.
const sinkMovePause = 100 * time.Millisecond

// verifySink runs VERIFY SINK.
func (ex *Executor) verifySink(ctx context.Context, st *syntax.Verify, out result.Output) (*connect.Differences, error) {
	var res *internalv1.VerifySinkResponse
	err := ex.onSinkNode(ctx, st, st.Name, func(ctx context.Context, node internalv1.QueryClient, req *internalv1.SinkRequest) (err error) {
		res, err = node.VerifySink(ctx, req)
		return err
	})
	if err == nil && res.Notice != "" {
		err = out.Notice("01000", res.Notice)
	}
	if err != nil {
		return nil, err
	}
	difference := func(d *internalv1.VerifySinkResponse_Difference) connect.Difference {
		return connect.Difference{Count: d.GetCount(), Keys: d.GetKeys()}
	}
	return &connect.Differences{Rows: res.Rows, Missing: difference(res.Missing), Extra: difference(res.Extra), Different: difference(res.Different)}, nil
}

// resyncSink runs ALTER SINK ... RESYNC.
func (ex *Executor) resyncSink(ctx context.Context, st *syntax.Resync, out result.Output) error {
	if err := ex.tx.BeginDDL("ALTER SINK"); err != nil {
		return err
	}
	var res *internalv1.ResyncSinkResponse
	def, err := ex.findSink(ctx, st, st.Name)
	if err == nil {
		_, err = ex.tx.RunJob(ctx, jobs.Request{
			Start: &internalv1.StartJob{
				Job:  &internalv1.Job{Kind: internalv1.Job_KIND_RESYNC_SINK, Object: def.Id, Name: def.Name},
				Plan: &internalv1.JobPlan{Steps: []*internalv1.JobStep{{Name: "write rows"}}},
			},
			Work: func(ctx context.Context) error {
				return ex.onSinkNode(ctx, st, st.Name, func(ctx context.Context, node internalv1.QueryClient, req *internalv1.SinkRequest) (err error) {
					res, err = node.ResyncSink(ctx, req)
					return err
				})
			},
		})
	}
	switch {
	case st.IfExists && fault.KindOf(err) == fault.NotFound:
		return out.Notice("42P01", fmt.Sprintf("sink %q does not exist, skipping", st.Name))
	case err != nil || res.Refused == 0:
		return err
	}
	return out.Notice("01000", fmt.Sprintf("the target rejected %d rows; see dead_letters(%s)", res.Refused, syntax.Literal(st.Name)))
}

// findSink returns the sink that a statement names.
func (ex *Executor) findSink(ctx context.Context, st syntax.Statement, name string) (*internalv1.SinkDef, error) {
	def, err := resolve.WithCatalog(ctx, ex.catalog, func(k sql.Catalog) (*internalv1.SinkDef, error) {
		c := k.(*catalogcache.Snapshot)
		return c.Sink(name), c.HasConnected(syntax.ObjectSink, name)
	})
	if err != nil {
		return nil, err
	}
	return def, ex.auth.Authorize(ctx, st) // the sink may have been unknown on this node when the statement's rule was checked
}

// onSinkNode makes a call to the node that runs a sink, and repeats it while the sink is starting or moving.
func (ex *Executor) onSinkNode(ctx context.Context, st syntax.Statement, name string, call func(context.Context, internalv1.QueryClient, *internalv1.SinkRequest) error) error {
	def, err := ex.findSink(ctx, st, name)
	if err != nil {
		return err
	}
	sink := &connectors.Connected{Sink: true, Status: &internalv1.ConnectorStatus{Object: def.Id}}
	deadline := time.Now().Add(ex.tx.Timeout())
	return retry.Do(ctx, retry.Every(sinkMovePause), func(int) (bool, error) {
		node, err := ex.cluster.QueryClient(connectors.RunnerOf(ex.catalog.Snapshot(), sink))
		if err == nil {
			err = fault.FromGRPC(call(ctx, node, &internalv1.SinkRequest{Sink: def.Id}))
		}
		return err != nil && fault.Retryable(err) && !time.Now().After(deadline), err
	})
}
