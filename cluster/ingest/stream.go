package ingest

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// Stream is a client's or another node's stream of appends. The caller of Recv owns the request's memory.
type Stream interface {
	Context() context.Context
	Recv() (*millracev1.AppendRequest, error)
	Send(*millracev1.AppendResponse) error
}

// ServeForwarded serves a stream of appends from another node.
func (ap *Appender) ServeForwarded(stream Stream) error { return ap.serve(stream, nil) }

// serve serves a client's stream of appends with start, or another node's if start is nil. It stops reading while too many bytes are in flight, so
// gRPC's flow control applies backpressure.
func (ap *Appender) serve(stream Stream, start starter) error {
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	out := newOutbox()
	sent := make(chan error, 1)
	go func() {
		err := out.run(stream)
		cancel(err) // stop accepting appends that cannot be answered
		sent <- err
	}()
	var err error
	inFlight := semaphore.NewWeighted(ap.ConnInFlightBytes)
	if start == nil {
		err = ap.receiveForwarded(ctx, stream, inFlight, out)
	} else {
		err = ap.receive(ctx, cancel, stream, inFlight, out, start)
	}
	// Answer every accepted request before the stream ends, so that a client that closes its side gets all results.
	if err == nil {
		err = inFlight.Acquire(ctx, ap.ConnInFlightBytes)
	}
	out.close()
	if serr := <-sent; serr != nil {
		return serr
	}
	return err
}

// receive reads a client's appends. It pauses while the node or the connection is at its memory limit, and rejects a request that turns out
// not to fit. fail cancels ctx.
func (ap *Appender) receive(ctx context.Context, fail context.CancelCauseFunc, stream Stream, inFlight *semaphore.Weighted, out *outbox, start starter) error {
	conn, leave := ap.Admission.conn(ctx)
	defer leave()
	lanes := newWorkers(ap.Scope.Guarded, fail)
	defer lanes.close()
	size := int64(0)
	for {
		claim, keep, err := ap.Admission.reserve(ctx, conn, size)
		if err != nil {
			return fault.Wrap(fault.Canceled, context.Cause(ctx), "append stream")
		}
		req, err := stream.Recv()
		keep()
		if err != nil {
			claim.free()
			if errors.Is(err, io.EOF) {
				return nil
			}
			return err
		}
		r := &request{AppendRequest: req, received: time.Now(), pool: ap.Logs.Buffers()}
		refusal := r.parse()
		size = r.memory()
		weight := min(size, ap.ConnInFlightBytes)
		if err := inFlight.Acquire(ctx, weight); err != nil {
			claim.free()
			return fault.Wrap(fault.Canceled, err, "append stream")
		}
		r.respond = func(resp *millracev1.AppendResponse) {
			out.put(resp)
			claim.free()
			inFlight.Release(weight)
		}
		if refusal == nil {
			refusal = ap.admit(ctx, r, claim)
		}
		if refusal != nil {
			ap.refuse(r, refusal)
			continue
		}
		lanes.do(req.Batch.GetPartition(), len(req.Batch.GetPayload()), func() { start(ctx, r) })
	}
}

// receiveForwarded reads the appends of another node, which has already done admission control.
func (ap *Appender) receiveForwarded(ctx context.Context, stream Stream, inFlight *semaphore.Weighted, out *outbox) error {
	for {
		req, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		ap.forwardedAt.Store(int64(time.Since(ap.began)))
		r := &request{AppendRequest: req, pool: ap.Logs.Buffers()}
		if err := r.parse(); err != nil {
			return err
		}
		weight := min(r.memory(), ap.ConnInFlightBytes)
		if err := inFlight.Acquire(ctx, weight); err != nil {
			return fault.Wrap(fault.Canceled, err, "append stream")
		}
		r.respond = func(resp *millracev1.AppendResponse) {
			out.put(resp)
			inFlight.Release(weight)
		}
		ap.start(ctx, r)
	}
}

// outbox sends responses in order. It is bounded by the requests in flight, whose quota is released after put.
type outbox struct {
	mu     sync.Mutex
	ready  *sync.Cond
	queue  []*millracev1.AppendResponse
	closed bool
}

func newOutbox() *outbox {
	o := &outbox{}
	o.ready = sync.NewCond(&o.mu)
	return o
}

func (o *outbox) put(r *millracev1.AppendResponse) {
	o.mu.Lock()
	o.queue = append(o.queue, r)
	o.mu.Unlock()
	o.ready.Signal()
}

func (o *outbox) close() {
	o.mu.Lock()
	o.closed = true
	o.mu.Unlock()
	o.ready.Signal()
}

// run sends until the outbox is closed and empty, or the stream breaks.
func (o *outbox) run(stream Stream) error {
	var batch []*millracev1.AppendResponse
	for {
		o.mu.Lock()
		for len(o.queue) == 0 && !o.closed {
			o.ready.Wait()
		}
		batch, o.queue = o.queue, batch[:0]
		done := len(batch) == 0
		o.mu.Unlock()
		if done {
			return nil
		}
		for _, r := range batch {
			if err := stream.Send(r); err != nil {
				return err
			}
		}
	}
}
