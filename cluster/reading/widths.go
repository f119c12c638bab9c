package reading

import (
	"context"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// WithinView returns those of the nodes' partitions that a view occupies. The result may be nodes itself.
func WithinView(c *catalogcache.Snapshot, nodes map[ids.NodeID][]ids.PartitionID, view uint64) map[ids.NodeID][]ids.PartitionID {
	return restrict(nodes, partitionsOf(c, Input{Object: view, View: true}))
}

// grownCount returns the cluster's partition count, or 0 if it has never grown. A gateway that has not applied a growth would miss the records in
// the new partitions, so each reported tick comes with a count that was read after it.
func (pr *Partitions) grownCount() uint32 {
	if st := pr.catalog().State; st.OriginalPartitions != 0 {
		return st.PartitionCount
	}
	return 0
}

// Checksum summarizes a view's rows, independently of their order and placement.
type Checksum struct {
	Rows int64
	Sum  uint64
}

// Checksum returns the checksum of a view at the snapshot's tick.
func (gw *Gateway) Checksum(ctx context.Context, snap *Snapshot, view uint64) (Checksum, error) {
	var total Checksum
	err := askEach(ctx, WithinView(gw.catalog(), snap.nodes, view), func(ctx context.Context, node ids.NodeID, parts []uint32) (*internalv1.ChecksumResponse, error) {
		req := &internalv1.ChecksumRequest{View: view, Partitions: parts, Tick: uint64(snap.Tick)}
		if node == gw.self {
			return gw.local.Checksum(ctx, req)
		}
		client, err := gw.QueryClient(node)
		if err != nil {
			return nil, err
		}
		resp, err := client.Checksum(ctx, req)
		return resp, fault.FromGRPC(err)
	}, func(resp *internalv1.ChecksumResponse) {
		total.Rows, total.Sum = total.Rows+resp.Rows, total.Sum+resp.Sum
	})
	return total, err
}

// Checksum is this node's share of Gateway.Checksum.
func (pr *Partitions) Checksum(ctx context.Context, req *internalv1.ChecksumRequest) (*internalv1.ChecksumResponse, error) {
	parts, err := pr.Requested(req.Partitions)
	if err != nil {
		return nil, err
	}
	rows, sum, err := pr.views.Checksum(ctx, ids.StreamID(req.View), parts, ids.Tick(req.Tick))
	return &internalv1.ChecksumResponse{Rows: rows, Sum: sum}, NotServedYet(err)
}

// askEach calls ask for all nodes concurrently, and add for one response at a time.
func askEach[R any](ctx context.Context, nodes map[ids.NodeID][]ids.PartitionID, ask func(context.Context, ids.NodeID, []uint32) (R, error), add func(R)) error {
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	for node, parts := range nodes {
		g.Go(func() error {
			resp, err := ask(ctx, node, PartitionNumbers(parts))
			if err == nil {
				mu.Lock()
				defer mu.Unlock()
				add(resp)
			}
			return err
		})
	}
	return g.Wait()
}
