package truncate

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// truncatePause is how long TRUNCATE waits before it asks again for records that a view still needs.
const truncatePause = 250 * time.Millisecond

// Views makes the state of this node's views durable, after which the views no longer need the logs that they have read.
type Views interface {
	ReleaseLogs()
}

// Truncator truncates streams.
type Truncator struct {
	Self             ids.NodeID
	Applied          *catalogcache.Applied
	Peers            *peers.Pool
	Logs             *partition.Host
	Views            Views
	StatementTimeout time.Duration
}

// Stream removes the records that a stream has now from every partition, and follows partitions that move meanwhile.
func (t *Truncator) Stream(ctx context.Context, stream uint64) error {
	ctx, cancel := retry.WithinDeadline(ctx, t.StatementTimeout)
	defer cancel()
	def := t.Applied.Snapshot().Streams[ids.StreamID(stream)].GetStream()
	if def == nil {
		return fault.SQL(fault.NotFound, "42P01", "the stream was dropped")
	}
	done := make([]bool, t.Applied.Snapshot().PartitionsOf(def))
	return retry.Do(ctx, retry.Promptly, func(int) (bool, error) {
		c := t.Applied.Snapshot()
		led := map[ids.NodeID][]uint32{}
		for i := range done {
			if p, _, _ := c.Place(def, i); !done[i] {
				primary, _ := c.Primary(p)
				led[primary] = append(led[primary], uint32(i))
			}
		}
		err := t.whileFlushingViews(ctx, c, func() error {
			var g errgroup.Group
			for node, partitions := range led {
				g.Go(func() error {
					err := t.truncateAt(ctx, node, &internalv1.TruncateRequest{Stream: stream, Partitions: partitions})
					for _, i := range partitions {
						done[i] = err == nil
					}
					return err
				})
			}
			return g.Wait()
		})
		if err == nil {
			return false, nil
		}
		return fault.Retryable(err), fault.Wrap(fault.KindOf(err), err, "stream %q may be truncated in only some partitions; run TRUNCATE again", def.Name)
	})
}

// whileFlushingViews runs f. A log is kept until the views over it are durable on all replicas, so while f takes long, every node is asked to flush them.
func (t *Truncator) whileFlushingViews(ctx context.Context, c *catalogcache.Snapshot, f func() error) error {
	ctx, cancel := context.WithCancel(ctx)
	var g errgroup.Group
	g.Go(func() error {
		for retry.Pause(ctx, truncatePause) == nil {
			peers.AskAll(ctx, t.Peers, c, peers.AskTimeout, func(ctx context.Context, client internalv1.QueryClient) (*internalv1.TruncateResponse, error) {
				if client == nil {
					return t.Local(ctx, &internalv1.TruncateRequest{})
				}
				return client.Truncate(ctx, &internalv1.TruncateRequest{})
			})
		}
		return nil
	})
	err := f()
	cancel()
	_ = g.Wait() // it never fails
	return err
}

func (t *Truncator) truncateAt(ctx context.Context, node ids.NodeID, req *internalv1.TruncateRequest) error {
	if node == t.Self {
		_, err := t.Local(ctx, req)
		return err
	}
	client, err := t.Peers.QueryClient(node)
	if err != nil {
		return err
	}
	if _, err = client.Truncate(ctx, req); err != nil {
		return fault.FromGRPC(err)
	}
	return nil
}

// Local truncates partitions whose primary is here. A request without partitions only makes this node's views durable.
func (t *Truncator) Local(ctx context.Context, req *internalv1.TruncateRequest) (*internalv1.TruncateResponse, error) {
	if len(req.Partitions) == 0 {
		t.Views.ReleaseLogs()
		return &internalv1.TruncateResponse{}, nil
	}
	c, host := t.Applied.Snapshot(), t.Logs
	def := c.Streams[ids.StreamID(req.Stream)].GetStream()
	if def == nil {
		return nil, fault.New(fault.Unavailable, "a node's catalog does not have the stream yet; retry")
	}
	// All ends are fixed first, so that records that arrive during the wait for one partition are kept in the others.
	ends := make([]ids.Offset, len(req.Partitions))
	for k, i := range req.Partitions {
		p, log, ok := c.Place(def, int(i))
		end, err := host.End(p, log)
		if !ok || err != nil || !end.Established {
			return nil, fault.New(fault.Unavailable, "partition %d has no primary at the moment", i)
		}
		ends[k] = end.End
	}
	var g errgroup.Group
	g.SetLimit(16)
	for k, i := range req.Partitions {
		p, log, _ := c.Place(def, int(i))
		g.Go(func() error { return trimWhenFree(ctx, host, p, log, ends[k]) })
	}
	return &internalv1.TruncateResponse{}, g.Wait()
}

// trimWhenFree removes the records below an offset from all in-sync replicas, once no view or open transaction needs them.
func trimWhenFree(ctx context.Context, host *partition.Host, p ids.PartitionID, log ids.StreamID, to ids.Offset) error {
	return retry.Do(ctx, retry.Every(truncatePause), func(int) (bool, error) {
		_, err := host.TrimTo(ctx, p, log, to)
		if err == nil {
			return false, host.Trimmed(ctx, p)
		}
		// Giving up before the deadline lets the cause reach the client, instead of a timeout.
		deadline, limited := ctx.Deadline()
		return fault.HasReason(err, replica.ReasonInUse) && (!limited || time.Until(deadline) >= 2*truncatePause), err
	})
}
