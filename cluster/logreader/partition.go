package logreader

import (
	"context"
	"errors"
	"io"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/logrows"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// ErrStop is for a callback of Records that needs no further batches. Records returns it unchanged.
var ErrStop = errors.New("no further records are needed")

// Records passes batches of one log to take, wherever its primary is. The first response has no records and reports the extent of the log.
func (rd *Reader) Records(ctx context.Context, req *internalv1.RecordsRequest, take func(*internalv1.RecordsResponse) error) error {
	return rd.records(ctx, req, make(chan struct{}, 1), take)
}

// Serve answers another node's request for the batches of a log whose primary is here.
func (rd *Reader) Serve(req *internalv1.RecordsRequest, stream internalv1.Query_RecordsServer) error {
	return rd.recordsHere(stream.Context(), req, make(chan struct{}, 1), func(b *internalv1.RecordsResponse) error {
		return reading.SendPieces(b.Raw, func(piece []byte, more bool) error {
			if more {
				return stream.Send(&internalv1.RecordsResponse{Raw: piece, More: true})
			}
			b.Raw = piece
			return stream.Send(b)
		})
	})
}

// records reads a log at its partition's primary. turn is passed to recordsHere if that is this node.
func (rd *Reader) records(ctx context.Context, req *internalv1.RecordsRequest, turn chan struct{}, take func(*internalv1.RecordsResponse) error) error {
	node, ok := rd.Applied.Snapshot().Primary(ids.PartitionID(req.Partition))
	if !ok {
		return fault.New(fault.Unavailable, "partition %d currently has no primary", req.Partition)
	}
	if node == rd.Self {
		return rd.recordsHere(ctx, req, turn, take)
	}
	client, err := rd.Peers.QueryClient(node)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := client.Records(ctx, req)
	if err != nil {
		return fault.FromGRPC(err)
	}
	var raw reading.Pieces
	for {
		resp, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fault.FromGRPC(err)
		}
		whole := false
		if resp.Raw, whole, err = raw.Add(resp.Raw, resp.More); err != nil {
			return err
		}
		if !whole {
			continue
		}
		if err := take(resp); err != nil {
			return err
		}
	}
}

// recordsHere reads a log whose primary is here. It reads one chunk at a time while holding a slot of the semaphore turn. The response that
// take receives is valid only during that call.
func (rd *Reader) recordsHere(ctx context.Context, req *internalv1.RecordsRequest, turn chan struct{}, take func(*internalv1.RecordsResponse) error) error {
	p, id := ids.PartitionID(req.Partition), ids.StreamID(req.Stream)
	if node, _ := rd.Applied.Snapshot().Primary(p); node != rd.Self {
		return fault.New(fault.NotPrimary, "partition %d has moved; retry", p)
	}
	if req.MaxTick != 0 {
		return rd.pieceHere(req, take)
	}
	end, err := rd.Logs.End(p, id)
	if err != nil {
		return rd.Reads.Spared(p, err)
	}
	if !end.Established && (!req.Follow || req.FromEnd) {
		return fault.New(fault.Unavailable, "the new primary of partition %d has not yet contacted the other replicas; retry", p).WithRetryAfter(retry.Soon)
	}
	from := max(ids.Offset(req.Offset), end.Start)
	if req.FailIfRemoved { // the cursor reports it
		from = ids.Offset(req.Offset)
	}
	switch {
	case req.FromEnd:
		from = end.End
	case req.FromTimeUs != 0:
		if from, err = rd.Logs.Reader().OffsetAtTime(p, id, req.FromTimeUs); err != nil {
			return err
		}
	}
	if req.Newest > 0 && end.End > ids.Offset(req.Newest) {
		from = max(from, end.End-ids.Offset(req.Newest))
	}
	if err := take(&internalv1.RecordsResponse{BaseOffset: uint64(from), StartOffset: uint64(from), EndOffset: uint64(end.End)}); err != nil {
		return err
	}
	first := from
	stop := end.End
	waits := false // the read has stopped at an open transaction
	for {
		for from < stop {
			select {
			case turn <- struct{}{}:
			case <-ctx.Done():
				return ctx.Err()
			}
			var buf logrows.Buffer // not kept across chunks, because a follower may wait long for the next
			var undecodable error
			cursor := logformat.NewCursor(p, id, from)
			cursor.To, cursor.MaxBytes, cursor.Isolation = stop, readBytes, logformat.InOffsetOrder
			cursor.FailIfRemoved = req.FailIfRemoved
			err = rd.Logs.Read(cursor, func(b *logformat.Batch) (bool, error) {
				raw, err := buf.Raw(b)
				if err != nil {
					undecodable = err // another replica would fail too
					return false, err
				}
				return true, take(&internalv1.RecordsResponse{
					BaseOffset: uint64(b.BaseOffset), Count: b.Count, Tick: uint64(b.Tick), TimeUs: b.TimeMicros,
					Raw: raw, StartOffset: uint64(first), EndOffset: uint64(stop), Schema: b.Schema, Kafka: b.Kafka,
				})
			})
			<-turn
			if err != nil && undecodable == nil {
				err = rd.Reads.Spared(p, err)
			}
			if err != nil {
				return err
			}
			if waits = cursor.Blocked; cursor.Next == from {
				break // the log was truncated, or a transaction is open
			}
			if from = cursor.Next; req.Progress {
				if err := take(&internalv1.RecordsResponse{BaseOffset: uint64(from)}); err != nil {
					return err
				}
			}
		}
		if !req.Follow {
			return nil
		}
		err := rd.Applied.Await(ctx, func(c *catalogcache.Snapshot) (bool, error) {
			if node, _ := c.Primary(p); node != rd.Self {
				return false, fault.New(fault.NotPrimary, "partition %d has moved; retry", p)
			}
			if c.Streams[id] == nil {
				if uint64(id) >= c.State.NextObjectId { // IDs are never reused, so this node's catalog is behind
					return false, fault.New(fault.Unavailable, "this node does not know the stream yet; retry").WithRetryAfter(retry.Soon)
				}
				return false, fault.New(fault.NotFound, "the stream was dropped").WithReason("UNKNOWN_STREAM")
			}
			e, err := rd.Logs.End(p, id)
			stop = e.End
			return stop > from && (!waits || e.Stable > from), err
		})
		if err != nil {
			return err
		}
	}
}
