package sinks

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// sinkRequest is a VERIFY or RESYNC on the node that runs the sink.
type sinkRequest struct {
	work   *Work
	writer *Writer  // nil: the sink is paused
	newest ids.Tick // includes all writes that were acknowledged before the request
}

// request finds a sink that supports VERIFY and RESYNC. After fault.Unavailable, the caller looks for the sink's node again.
func (r *Runner) request(ctx context.Context, id uint64) (*sinkRequest, error) {
	if err := r.Applied.Sync(ctx); err != nil {
		return nil, err
	}
	all := r.Applied.Snapshot().State.Sinks
	i := slices.IndexFunc(all, func(def *internalv1.SinkDef) bool { return def.Id == id })
	if i < 0 {
		return nil, fault.SQL(fault.NotFound, "42704", "the sink was dropped")
	}
	work, err := r.sinkWork(ctx, all[i])
	if err == nil {
		err = work.Comparable()
	}
	if err != nil {
		return nil, err
	}
	q := &sinkRequest{work: work}
	if !all[i].Connector.GetPaused() {
		r.mu.Lock()
		task := r.tasks[id]
		r.mu.Unlock()
		if task == nil {
			return nil, ErrWriterEnded
		}
		q.writer = task.writer
	}
	last, _ := r.Coord.LastTick()
	feed := *work.Feed.(*viewFeed)
	feed.least = max(feed.least, last+1, r.Written.Newest())
	q.newest, err = feed.Newest(ctx)
	return q, err
}

// explain removes secrets from an error. It also keeps clients from retrying an outage of the target as if it were one of the cluster.
func (q *sinkRequest) explain(err error) error {
	if err == nil || err == ErrWriterEnded || errors.Is(err, context.Canceled) {
		return err
	}
	text := connect.ValidText(connect.Scrub(err.Error(), q.work.Sink.Options.Secrets()))
	switch {
	case fault.KindOf(err) == fault.Unsupported:
		return fault.New(fault.Unsupported, "%s", text)
	case connect.IsOutage(err):
		return fault.SQL(fault.Conflict, "08001", "sink %q: %s", q.work.Sink.Name, text)
	}
	return fault.SQL(fault.Conflict, "58000", "sink %q: %s", q.work.Sink.Name, text)
}

// Verify compares the target of a sink that runs on this node with its input.
func (r *Runner) Verify(ctx context.Context, req *internalv1.SinkRequest) (*internalv1.VerifySinkResponse, error) {
	ctx, cancel := r.Scope.WhileServing(ctx)
	defer cancel()
	q, err := r.request(ctx, req.Sink)
	if err != nil {
		return nil, err
	}
	var d *connect.Differences
	compare := func(ctx context.Context, tick ids.Tick) (err error) {
		d, err = Compare(ctx, q.work, tick)
		return err
	}
	res, state := &internalv1.VerifySinkResponse{}, "is paused"
	if q.writer != nil {
		err = q.writer.Hold(ctx, q.newest, compare)
		state = "cannot write (see last_error in SHOW SINKS)"
	}
	if failing := new(FailingError); q.writer == nil || errors.As(err, &failing) {
		res.Notice = "the sink " + state + ", so changes that it has not written yet count as differences"
		err = compare(ctx, q.newest)
	}
	if err != nil {
		return nil, q.explain(err)
	}
	if d.Extra.Count > 0 && q.work.expires() {
		res.Notice = strings.TrimPrefix(fmt.Sprintf("%s; the target has %d rows that the view does not have, which are not counted as extra because the view's "+
			"rows expire; ALTER SINK ... RESYNC would delete them", res.Notice, d.Extra.Count), "; ")
		d.Extra = connect.Difference{}
	}
	difference := func(d connect.Difference) *internalv1.VerifySinkResponse_Difference {
		return &internalv1.VerifySinkResponse_Difference{Count: d.Count, Keys: d.Keys}
	}
	res.Rows, res.Missing, res.Extra, res.Different = d.Rows, difference(d.Missing), difference(d.Extra), difference(d.Different)
	return res, nil
}

// Resync rewrites the target of a sink that runs on this node.
func (r *Runner) Resync(ctx context.Context, req *internalv1.SinkRequest) (*internalv1.ResyncSinkResponse, error) {
	ctx, cancel := r.Scope.WhileServing(ctx)
	defer cancel()
	q, err := r.request(ctx, req.Sink)
	if err != nil {
		return nil, err
	}
	if q.writer == nil {
		return nil, fault.SQL(fault.Conflict, "55000", "sink %q is paused; run ALTER SINK ... RESUME before RESYNC", q.work.Sink.Name)
	}
	refused, err := q.writer.Resync(ctx, q.newest)
	return &internalv1.ResyncSinkResponse{Refused: refused}, q.explain(err)
}
