package ingest

import (
	"context"
	"time"

	"google.golang.org/grpc/status"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/replica"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// Append appends a request and waits for its result. It neither deduplicates records nor counts dead letters; see Frontend.
func (ap *Appender) Append(ctx context.Context, req *millracev1.AppendRequest) (*millracev1.AppendResponse, error) {
	return ap.call(ctx, req, ap.start)
}

// starter starts the append of a request, and has it answered.
type starter func(context.Context, *request)

// call admits a request, starts it, and waits for its response.
func (ap *Appender) call(ctx context.Context, req *millracev1.AppendRequest, start starter) (*millracev1.AppendResponse, error) {
	conn, leave := ap.Admission.conn(ctx)
	defer leave()
	claim, answered := &claim{in: ap.Admission, conn: conn}, make(chan *millracev1.AppendResponse, 1)
	r := &request{AppendRequest: req, received: time.Now(), respond: func(resp *millracev1.AppendResponse) {
		claim.free() // even if the client has gone
		answered <- resp
	}}
	err := r.parse()
	if err == nil {
		err = ap.admit(ctx, r, claim)
	}
	if err != nil {
		claim.free()
		ap.Refusals.Add(err)
		return nil, err
	}
	start(ctx, r)
	select {
	case resp := <-answered:
		if resp.Error != nil {
			return nil, status.FromProto(resp.Error).Err()
		}
		return resp, nil
	case <-ctx.Done():
		return nil, fault.Wrap(fault.KindOfContext(ctx), ctx.Err(), "the outcome of the append to %q is unknown", req.Stream)
	}
}

// admit waits for a request's memory, and for the rate limit of its role.
func (ap *Appender) admit(ctx context.Context, r *request, claim *claim) error {
	if err := claim.resize(ctx, r.memory()); err != nil {
		return err
	}
	return ap.Throttle(ctx, r.appendedBytes(), AdmissionWait)
}

// refuse answers a request that has reached no partition.
func (ap *Appender) refuse(r *request, err error) {
	ap.Refusals.Add(err)
	r.answer(nil, err)
}

// finish answers a request that has been started. An error was counted where it arose.
func (ap *Appender) finish(r *request, resp *millracev1.AppendResponse, err error) {
	if err == nil {
		ap.Metrics.Appended(r.received)
	}
	r.answer(resp, err)
}

// tickPatience is how long a tick that another node has received may take to arrive here. A later one may not have been issued yet.
const tickPatience = 2 * time.Millisecond

// awaitSeen waits until names mean here what they meant at the writer's tick. A node that lags would otherwise append to a stream that the writer has
// renamed or dropped, and not to the one that now has its name. The partition would wait as long for that tick.
func (ap *Appender) awaitSeen(ctx context.Context, seen ids.Tick) error {
	if ap.Applied.Covers(seen) {
		return nil
	}
	if err := ap.Applied.CheckSeenTick(seen); err != nil {
		return err
	}
	defer time.AfterFunc(tickPatience, ap.Applied.WantTick).Stop()
	if err := ap.Applied.CatchUp(ctx, seen); err != nil || ap.Applied.Covers(seen) {
		return err
	}
	return fault.New(fault.Unavailable, "the append requires tick %d, which this node has not reached; retry", seen).
		WithReason(replica.ReasonNotOpen).WithRetryAfter(retry.Soon)
}

// start is the starter that appends a request as it is.
func (ap *Appender) start(ctx context.Context, r *request) {
	if def, underPolicies, err := ap.validate(ctx, r); err != nil {
		ap.refuse(r, err)
	} else {
		ap.startValid(ctx, r, def, underPolicies)
	}
}

// validate begins the trace of a request, finds its stream, and makes all checks except those of startBatch.
func (ap *Appender) validate(ctx context.Context, r *request) (def *streamv1.Stream, underPolicies bool, err error) {
	if trace := ap.Tracer.Call(ctx, r.Stream); trace != nil && !r.forwarded() {
		respond := r.respond
		r.respond = func(resp *millracev1.AppendResponse) {
			trace(resp)
			respond(resp)
		}
	}
	if err := ap.awaitSeen(ctx, ids.Tick(r.SeenTick)); err != nil {
		return nil, false, err
	}
	def, underPolicies, err = ap.target(ctx, r.Stream, r.forwarded())
	switch {
	case err != nil:
	case r.Batch != nil && r.Records != nil:
		err = fault.New(fault.Invalid, "an append to %q must contain either records or a batch, not both", r.Stream)
	case r.records.Count() > 0:
		err = ap.checkRecords(r.records)
		if err == nil && underPolicies {
			err = ap.CheckRecordPolicies(ctx, ids.Tick(r.SeenTick), def, r.records)
		}
	}
	return def, underPolicies, err
}

// target returns a stream if the sender of ctx may append to it.
func (ap *Appender) target(ctx context.Context, name string, forwarded bool) (def *streamv1.Stream, underPolicies bool, err error) {
	def, err = ap.Applied.Stream(ctx, name)
	if err == nil && !forwarded {
		underPolicies, err = ap.Auth.AllowAppend(ctx, ap.Auth.Relation(def.Name))
	}
	if err == nil {
		err = ap.checkWritable(ctx, def, forwarded)
	}
	return def, underPolicies, err
}

// startValid is start for a request that has passed validate.
func (ap *Appender) startValid(ctx context.Context, r *request, def *streamv1.Stream, underPolicies bool) {
	seen := ids.Tick(r.SeenTick)
	switch {
	case r.Batch != nil:
		job := appendJob{stream: def, batch: r.Batch, seenTick: seen, since: ids.Tick(r.UnchangedSince), keys: r.ChangedKeys, forwarded: r.forwarded()}
		job.done = func(a *millracev1.Appended, err error) {
			if err != nil {
				ap.finish(r, nil, err)
			} else {
				ap.finish(r, &millracev1.AppendResponse{Appended: []*millracev1.Appended{a}}, nil)
			}
		}
		if err := ap.startBatch(ctx, job, r.pool, underPolicies); err != nil {
			ap.refuse(r, err)
		}
	case r.records.Count() == 0:
		r.answer(nil, nil)
	default:
		ap.appendRecords(ctx, def, r.records, seen, func(appended []*millracev1.Appended, err error) {
			ap.finish(r, &millracev1.AppendResponse{Appended: appended}, err)
		})
	}
}

// startBatch validates and compresses a client's batch, and starts its append. job.done is called unless it returns an error.
func (ap *Appender) startBatch(ctx context.Context, job appendJob, pool *buffer.Pool, underPolicies bool) error {
	if job.forwarded { // the node that the client reached has done all this
		ap.router.append(ctx, job.leasedFrom(pool))
		return nil
	}
	if job.batch.Width == 0 {
		job.done = withoutReplacement(job.stream.Name, job.done)
	}
	if err := ap.checkWidth(ctx, job.stream, job.batch); err != nil {
		return err
	}
	if err := ap.checkBatch(job.stream, job.batch); err != nil {
		return err
	}
	if underPolicies {
		if err := ap.checkBatchPolicies(ctx, job); err != nil {
			return err
		}
	}
	who, writer, err := ap.tableWriter(ctx, job.stream, int(job.batch.Width))
	if err != nil {
		return err
	}
	ap.compressor.compress(job.batch, pool, ap.replicas(job.stream, int(job.batch.Partition)), ap.Logs.PendingBytes())
	// Check before forwarding: an oversized message would break a connection that carries other clients' appends.
	if n := len(job.batch.Payload); n > MaxBatchBytes {
		return fault.New(fault.TooLarge, "batch of partition %d has %d bytes, the limit is %d; send smaller batches",
			job.batch.Partition, n, MaxBatchBytes).WithReason("BATCH_TOO_LARGE")
	}
	if writer != nil {
		ap.appendInspected(ctx, who, writer, job)
	} else {
		ap.router.append(ctx, job.leasedFrom(pool))
	}
	return nil
}
