package commits

import (
	"context"
	"sync/atomic"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/proto/internalv1"
)

// Write implements internalv1.CommitsServer.
func (s *Server) Write(ctx context.Context, req *internalv1.CommitWriteRequest) (*internalv1.CommitWriteResponse, error) {
	done := make(chan *internalv1.CommitWriteResponse, 1)
	s.startWrite(req, func(resp *internalv1.CommitWriteResponse) { done <- resp })
	select {
	case resp := <-done:
		return resp, nil
	case <-ctx.Done():
		return nil, fault.Wrap(fault.KindOfContext(ctx), ctx.Err(), "a transaction's batches were not committed in time")
	}
}

// startWrite appends a transaction's batches to local partitions. It can block for backpressure. done is called once, and must not block.
func (s *Server) startWrite(req *internalv1.CommitWriteRequest, done func(*internalv1.CommitWriteResponse)) {
	resp := &internalv1.CommitWriteResponse{Written: make([]*internalv1.CommitWritten, len(req.Batches))}
	finish := afterAll(len(req.Batches), func() { done(resp) })
	for i, b := range req.Batches {
		s.Logs.Append(appendRequest(req.Transaction, b), func(res replica.AppendResult, err error) {
			if err != nil {
				resp.Written[i] = &internalv1.CommitWritten{Error: fault.Status(err).Proto()}
			} else {
				resp.Written[i] = &internalv1.CommitWritten{BaseOffset: uint64(res.BaseOffset), Bound: uint64(res.Bound), Epoch: uint64(res.Epoch)}
			}
			finish()
		})
	}
}

func appendRequest(transaction uint64, b *internalv1.CommitBatch) partition.AppendRequest {
	return partition.AppendRequest{
		Partition: ids.PartitionID(b.Partition), Stream: ids.StreamID(b.Log), Batch: b.Batch, UnchangedSince: ids.Tick(b.UnchangedSince), Keys: b.Keys,
		Claims: claimsOf(b.Claims), Transaction: transaction, Prepares: b.Prepares, Ends: streamsOf(b.Ends), Kafka: b.Kafka, ReadTick: ids.Tick(b.ReadTick),
	}
}

// End implements internalv1.CommitsServer.
func (s *Server) End(ctx context.Context, req *internalv1.CommitEndRequest) (*internalv1.CommitEndResponse, error) {
	done := make(chan *internalv1.CommitEndResponse, 1)
	s.startEnd(req, func(resp *internalv1.CommitEndResponse) { done <- resp })
	select {
	case resp := <-done:
		return resp, nil
	case <-ctx.Done():
		return &internalv1.CommitEndResponse{Partitions: req.Partitions}, nil
	}
}

// startEnd passes a transaction's outcome to local partitions. It never blocks. done is called once, and must not block.
func (s *Server) startEnd(req *internalv1.CommitEndRequest, done func(*internalv1.CommitEndResponse)) {
	failed := make([]bool, len(req.Partitions))
	finish := afterAll(len(req.Partitions), func() {
		resp := &internalv1.CommitEndResponse{}
		for i, p := range req.Partitions {
			if failed[i] {
				resp.Partitions = append(resp.Partitions, p)
			}
		}
		done(resp)
	})
	for i, p := range req.Partitions {
		end := partition.TransactionEnd{ID: req.Transaction, Tick: ids.Tick(req.Tick), Since: ids.Epoch(p.Epoch)}
		s.Logs.EndTransaction(ids.PartitionID(p.Partition), end, func(err error) {
			failed[i] = err != nil
			finish()
		})
	}
}

// afterAll returns a function whose n-th call runs f. If n is 0, f runs immediately.
func afterAll(n int, f func()) func() {
	if n == 0 {
		f()
	}
	var calls atomic.Int64
	return func() {
		if calls.Add(1) == int64(n) {
			f()
		}
	}
}
