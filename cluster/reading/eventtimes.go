package reading

import (
	"context"
	"maps"
	"math"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/pruning"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// EventTimes returns the highest event time that each partition of a stream had at a tick. Partitions without one are omitted.
func (gw *Gateway) EventTimes(ctx context.Context, stream *streamv1.Stream, tick ids.Tick) (map[uint32]int64, error) {
	snap, err := gw.tryReadable(ctx, []Input{{Object: stream.Id, Name: stream.Name}}, tick)
	if err != nil {
		return nil, err
	}
	highest := map[uint32]int64{}
	err = askEach(ctx, snap.nodesWith(gw.catalog(), stream.Id), func(ctx context.Context, node ids.NodeID, parts []uint32) (*internalv1.EventTimesResponse, error) {
		req := &internalv1.EventTimesRequest{Stream: stream.Id, Partitions: parts, Tick: uint64(tick)}
		if node == gw.self {
			return gw.local.EventTimes(ctx, req)
		}
		client, err := gw.QueryClient(node)
		if err != nil {
			return nil, err
		}
		resp, err := client.EventTimes(ctx, req)
		return resp, fault.FromGRPC(err)
	}, func(resp *internalv1.EventTimesResponse) { maps.Copy(highest, resp.Highest) })
	return highest, err
}

// EventTimes is this node's share of Gateway.EventTimes. The partitions have closed the tick.
func (pr *Partitions) EventTimes(ctx context.Context, req *internalv1.EventTimesRequest) (*internalv1.EventTimesResponse, error) {
	parts, err := pr.Requested(req.Partitions)
	if err != nil {
		return nil, err
	}
	c, tick := pr.catalog(), ids.Tick(req.Tick)
	stream := c.Streams[ids.StreamID(req.Stream)].GetStream()
	if stream == nil {
		return nil, pr.Gone("stream", &plan.Scan{Object: req.Stream})
	}
	layout := catalog.Layout(c.State, stream)
	resp := &internalv1.EventTimesResponse{Highest: map[uint32]int64{}}
	for lane, id := range append([]uint64{stream.Id}, stream.Topic.GetLanes()...) {
		for _, p := range parts {
			number, ok := layout.Partition(p, lane)
			if !ok || layout.AddedAfter(p, lane) >= tick {
				continue
			}
			highest, ok, err := pr.highestEventTime(ctx, c.Streams[ids.StreamID(id)].Stream, p, tick)
			if err != nil {
				return nil, pr.Spared(p, err)
			}
			if ok {
				resp.Highest[uint32(number)] = highest
			}
		}
	}
	return resp, nil
}

// highestEventTime reads one log up to a tick. It decodes only the blocks that have no summary.
func (pr *Partitions) highestEventTime(ctx context.Context, def *streamv1.Stream, p ids.PartitionID, tick ids.Tick) (highest int64, ok bool, err error) {
	w, err := pr.newLogWalk(ctx, def, &plan.Scan{Kind: plan.ScanStream, Object: def.Id, Name: def.Name}, p, func(*record.Delta) error { return nil })
	if err != nil {
		return 0, false, err
	}
	w.useSummaries(func(_ *pruning.Summary, exact bool) pruning.Action {
		if exact {
			return pruning.Skip
		}
		return pruning.Read
	}, false)
	all := pruning.Unbounded()
	bounds := all.OfHeaders()
	bounds.MaxTick = int64(min(tick, math.MaxInt64))
	loc, err := pr.host.Reader().Locate(p, catalogcache.RecordsOf(def), bounds)
	if err != nil {
		return 0, false, err
	}
	if n := len(loc.Markers); n > 0 {
		loc.To = max(loc.To, loc.Markers[n-1]+1)
	}
	w.begin(loc, tick, quietForQuery)
	if err := w.visit(ctx, loc.First, loc.To); err != nil {
		return 0, false, err
	}
	highest, ok = w.plain.log.Decoder.MaxEventTime, w.plain.log.Decoder.HasEventTime
	// Retention may have removed the record that has raised the views' watermark.
	if seen, has := pr.views.HighestEventTime(ids.StreamID(def.Id), p, tick); has && (!ok || seen > highest) {
		return seen, true, nil
	}
	return highest, ok, nil
}
