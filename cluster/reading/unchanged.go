package reading

import (
	"context"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Unchanged reports whether an input has the same rows at the snapshot's tick as at an earlier tick. It reads no rows, and returns false whenever it
// cannot be sure.
func (gw *Gateway) Unchanged(ctx context.Context, snap *Snapshot, in Input, since ids.Tick) bool {
	if snap.Alone || len(snap.nodes) == 0 || since == 0 || since > snap.Tick {
		return false
	}
	for node, want := range snap.nodesWith(gw.catalog(), in.Object) {
		resp, err := gw.AskProgress(ctx, node, &internalv1.ProgressRequest{
			Object: in.Object, View: in.View, MinTick: uint64(snap.Tick), UnchangedSince: uint64(since), Partitions: PartitionNumbers(want),
		})
		if err != nil || !resp.Unchanged || !coversPartitions(resp.Partitions, want) {
			return false
		}
	}
	return true
}

// unchanged answers ProgressRequest.unchanged_since for this node's partitions, once they have reached the request's tick.
func (pr *Partitions) unchanged(req *internalv1.ProgressRequest, parts []ids.PartitionID) bool {
	object, since := ids.StreamID(req.Object), ids.Tick(req.UnchangedSince)
	if since == 0 {
		return false
	}
	if req.View {
		return pr.views.Unchanged(object, parts, since)
	}
	// The log of a stream that decodes another stream's records has a different ID, and a topic may be compacted.
	if s := pr.catalog().Streams[object].GetStream(); s == nil || s.Log != 0 || s.Topic != nil {
		return false
	}
	for _, p := range parts {
		// Trimming removes records without a tick, so a log that has ever been trimmed counts as changed.
		if end, err := pr.host.End(p, object); err != nil || end.Start > 0 || end.LastTick > since {
			return false
		}
	}
	return true
}
