package truncate

import (
	"cmp"
	"context"
	"slices"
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
	"github.com/millrace/millrace/proto/streamv1"
)

// truncatePause is how long TRUNCATE waits before it asks again for records that a view still needs.
const truncatePause = 250 * time.Millisecond

// Views makes the state of this node's views durable, after which the views no longer need the logs that they have read.
type Views interface {
	ReleaseLogs()
	// SlowestReader returns the view that needs the oldest records of a log, or 0.
	SlowestReader(log ids.StreamID, p ids.PartitionID) ids.StreamID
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

// Ends returns the end offset of each partition of a stream, and the tick of its newest batch. All nodes must run this release, because an older one
// would truncate the stream.
func (t *Truncator) Ends(ctx context.Context, stream uint64) ([]uint64, ids.Tick, error) {
	def, err := t.definition(stream)
	if err != nil {
		return nil, 0, err
	}
	count := t.Applied.Snapshot().PartitionsOf(def)
	ends, ticks := make([]uint64, count), make([]uint64, count)
	err = t.onEachPrimary(ctx, def, len(ends), func(ctx context.Context, node ids.NodeID, partitions []uint32) error {
		res, err := t.truncateAt(ctx, node, &internalv1.TruncateRequest{Stream: stream, Partitions: partitions, FindEnds: true})
		for k, end := range res.GetEnds() {
			ends[partitions[k]], ticks[partitions[k]] = end, res.LastTick
		}
		return err
	})
	return ends, ids.Tick(slices.Max(ticks)), err
}

// Stream removes the records below the result of Ends. Without ends, it removes the records that the stream has now.
func (t *Truncator) Stream(ctx context.Context, stream uint64, ends []uint64) error {
	def, err := t.definition(stream)
	if err != nil {
		return err
	}
	c := t.Applied.Snapshot()
	err = t.whileFlushingViews(ctx, c, func() error {
		return t.onEachPrimary(ctx, def, cmp.Or(len(ends), c.PartitionsOf(def)), func(ctx context.Context, node ids.NodeID, partitions []uint32) error {
			req := &internalv1.TruncateRequest{Stream: stream, Partitions: partitions}
			for k := 0; k < len(partitions) && len(ends) > 0; k++ {
				req.Ends = append(req.Ends, ends[partitions[k]])
			}
			_, err := t.truncateAt(ctx, node, req)
			return err
		})
	})
	if err != nil {
		return fault.Wrap(fault.KindOf(err), err, "stream %q may be truncated in only some partitions", def.Name).WithReason(fault.ReasonOf(err))
	}
	return nil
}

func (t *Truncator) definition(stream uint64) (*streamv1.Stream, error) {
	def := t.Applied.Snapshot().Streams[ids.StreamID(stream)].GetStream()
	if def == nil {
		return nil, fault.SQL(fault.NotFound, "42P01", "the stream was dropped")
	}
	return def, nil
}

// onEachPrimary calls request for the first count partitions of a stream, grouped by their primaries. It follows partitions that move meanwhile.
func (t *Truncator) onEachPrimary(ctx context.Context, def *streamv1.Stream, count int, request func(context.Context, ids.NodeID, []uint32) error) error {
	ctx, cancel := retry.WithinDeadline(ctx, t.StatementTimeout)
	defer cancel()
	done := make([]bool, count)
	return retry.Do(ctx, retry.Promptly, func(int) (bool, error) {
		c := t.Applied.Snapshot()
		led := map[ids.NodeID][]uint32{}
		for i := range done {
			if p, _, _ := c.Place(def, i); !done[i] {
				primary, _ := c.Primary(p)
				led[primary] = append(led[primary], uint32(i))
			}
		}
		var g errgroup.Group
		for node, partitions := range led {
			g.Go(func() error {
				err := request(ctx, node, partitions)
				for _, i := range partitions {
					done[i] = err == nil
				}
				return err
			})
		}
		err := g.Wait()
		return err != nil && fault.Retryable(err), err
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

func (t *Truncator) truncateAt(ctx context.Context, node ids.NodeID, req *internalv1.TruncateRequest) (*internalv1.TruncateResponse, error) {
	if node == t.Self {
		return t.Local(ctx, req)
	}
	client, err := t.Peers.QueryClient(node)
	if err != nil {
		return nil, err
	}
	res, err := client.Truncate(ctx, req)
	return res, fault.FromGRPC(err)
}

// Local truncates partitions whose primary is here. A request without partitions only makes this node's views durable.
func (t *Truncator) Local(ctx context.Context, req *internalv1.TruncateRequest) (*internalv1.TruncateResponse, error) {
	if len(req.Partitions) == 0 {
		t.Views.ReleaseLogs()
		return &internalv1.TruncateResponse{}, nil
	}
	// A view that was created before the statement holds the log only once this node knows of it.
	if !req.FindEnds {
		if err := t.Applied.Sync(ctx); err != nil {
			return nil, err
		}
	}
	c, host := t.Applied.Snapshot(), t.Logs
	def := c.Streams[ids.StreamID(req.Stream)].GetStream()
	if def == nil {
		return nil, fault.New(fault.Unavailable, "a node's catalog does not have the stream yet; retry")
	}
	// All ends are fixed first, so that records that arrive during the wait for one partition are kept in the others.
	ends, last := make([]uint64, len(req.Partitions)), ids.Tick(0)
	for k, i := range req.Partitions {
		p, log, ok := c.Place(def, int(i))
		end, err := host.End(p, log)
		if !ok || err != nil || !end.Established {
			return nil, fault.New(fault.Unavailable, "partition %d has no primary at the moment", i)
		}
		if ends[k], last = uint64(end.End), max(last, end.LastTick); k < len(req.Ends) {
			ends[k] = min(ends[k], req.Ends[k])
		}
	}
	if req.FindEnds {
		return &internalv1.TruncateResponse{Ends: ends, LastTick: uint64(last)}, nil
	}
	var g errgroup.Group
	g.SetLimit(16)
	for k, i := range req.Partitions {
		p, log, _ := c.Place(def, int(i))
		g.Go(func() error {
			err := trimWhenFree(ctx, host, p, log, ids.Offset(ends[k]))
			if view := c.NameOf(uint64(t.Views.SlowestReader(log, p))); view != "" && fault.HasReason(err, replica.ReasonInUse) {
				return fault.Wrap(fault.KindOf(err), err, "the slowest view over it is %q", view).WithReason(replica.ReasonInUse)
			}
			return err
		})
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
