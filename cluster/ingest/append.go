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
)

// Append implements millracev1.IngestServer.
func (ap *Appender) Append(ctx context.Context, req *millracev1.AppendRequest) (*millracev1.AppendResponse, error) {
	received := time.Now()
	conn, leave := ap.Admission.conn(ctx)
	defer leave()
	claim := &claim{in: ap.Admission, conn: conn}
	err := claim.resize(ctx, requestBytes(req))
	if err == nil {
		if err = ap.Throttle(ctx, recordBytes(req), AdmissionWait); err != nil {
			claim.free()
		}
	}
	if err != nil {
		ap.Refusals.Add(err)
		return nil, err
	}
	answered := make(chan *millracev1.AppendResponse, 1)
	ap.start(ctx, req, nil, received, func(r *millracev1.AppendResponse) {
		claim.free() // even if the client has gone
		answered <- r
	})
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

func refusalOf(req *millracev1.AppendRequest, err error) *millracev1.AppendResponse {
	return &millracev1.AppendResponse{RequestId: req.RequestId, Error: fault.Status(err).Proto()}
}

// requestBytes estimates the memory of a request, including its overhead.
func requestBytes(req *millracev1.AppendRequest) int64 {
	const overhead = 256
	n := int64(overhead)
	if req.Batch != nil {
		n += int64(len(req.Batch.Payload))
	}
	for _, r := range req.Records.GetRecords() {
		n += int64(len(r.Key)+len(r.Value)) + overhead
	}
	return n
}

// recordBytes returns the bytes that a request appends.
func recordBytes(req *millracev1.AppendRequest) int64 {
	n := int64(0)
	if req.Batch != nil {
		n = int64(len(req.Batch.Payload))
	}
	for _, r := range req.Records.GetRecords() {
		n += int64(len(r.Key) + len(r.Value))
	}
	return n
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

// start validates a request and starts its appends. answer is called once, from any goroutine. received is when a client's request arrived,
// and is zero for a forwarded request. If pool is not nil, the caller gives up the memory of the batch's payload for reuse there.
func (ap *Appender) start(ctx context.Context, req *millracev1.AppendRequest, pool *buffer.Pool, received time.Time, answer func(*millracev1.AppendResponse)) {
	forwarded := received.IsZero()
	if trace := ap.Tracer.Call(ctx, req.Stream); trace != nil && !forwarded {
		reply := answer
		answer = func(r *millracev1.AppendResponse) {
			trace(r)
			reply(r)
		}
	}
	refuse := func(err error) {
		ap.Refusals.Add(err)
		answer(refusalOf(req, err))
	}
	seen := ids.Tick(req.SeenTick)
	if err := ap.awaitSeen(ctx, seen); err != nil {
		refuse(err)
		return
	}
	def, err := ap.Applied.Stream(ctx, req.Stream)
	underPolicies := false
	if err == nil && !forwarded {
		underPolicies, err = ap.Auth.AllowAppend(ctx, ap.Auth.Relation(def.Name))
	}
	if err != nil {
		refuse(err)
		return
	}
	if err := ap.checkWritable(ctx, def, forwarded); err != nil {
		refuse(err)
		return
	}
	switch {
	case req.Batch != nil && req.Records != nil:
		refuse(fault.New(fault.Invalid, "an append to %q must contain either records or a batch, not both", req.Stream))
	case req.Batch != nil:
		job := appendJob{stream: def, batch: req.Batch, seenTick: seen, since: ids.Tick(req.UnchangedSince), keys: req.ChangedKeys, forwarded: forwarded}
		job.done = func(a *millracev1.Appended, err error) {
			if err != nil {
				answer(refusalOf(req, err)) // already counted where it was rejected
				return
			}
			ap.Metrics.Appended(received)
			answer(&millracev1.AppendResponse{RequestId: req.RequestId, Appended: []*millracev1.Appended{a}, Tick: a.Tick})
		}
		if err := ap.startBatch(ctx, job, pool, underPolicies); err != nil {
			refuse(err)
		}
	case len(req.Records.GetRecords()) == 0:
		answer(&millracev1.AppendResponse{RequestId: req.RequestId})
	default:
		err := ap.checkRecords(req.Records.Records)
		if err == nil && underPolicies {
			err = ap.CheckRecordPolicies(ctx, seen, def, req.Records.Records)
		}
		if err != nil {
			refuse(err)
			return
		}
		ap.appendRecords(ctx, def, req.Records.Records, seen, func(appended []*millracev1.Appended, err error) {
			resp := &millracev1.AppendResponse{RequestId: req.RequestId, Appended: appended}
			for _, a := range appended {
				resp.Tick = max(resp.Tick, a.Tick)
			}
			if err != nil {
				resp.Error = fault.Status(err).Proto()
			} else {
				ap.Metrics.Appended(received)
			}
			answer(resp)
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
