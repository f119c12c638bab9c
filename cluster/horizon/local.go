package horizon

import (
	"context"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
)

// maxWrites bounds the logs that an answer lists. The writes to further logs count for all relations.
const maxWrites = 64

// Local is this node's answer to a round.
func (f *Finder) Local(ctx context.Context, req *internalv1.HorizonRequest) (*internalv1.HorizonResponse, error) {
	st := f.Catalog.State()
	if st == nil {
		return nil, catalogcache.NotReady()
	}
	resp := f.Consensus.Horizon()
	resp.Epochs = make([]uint64, len(st.Partitions))
	var led []ids.PartitionID
	for i, p := range st.Partitions {
		if ids.NodeID(p.Primary) != f.Self {
			continue
		}
		h, ok := f.Logs.Horizon(ids.PartitionID(p.Id), func(log ids.StreamID, tick ids.Tick) { addWrite(resp, uint64(log), uint64(tick)) })
		if !ok {
			continue
		}
		resp.Epochs[i], resp.ClosedTick = uint64(h.Epoch), max(resp.ClosedTick, uint64(h.Closed))
		resp.KafkaOpen = resp.KafkaOpen || h.KafkaOpen
		if req.AwaitKafka {
			led = append(led, ids.PartitionID(p.Id))
		}
	}
	if req.AwaitKafka {
		return resp, f.Kafka.AwaitMarkers(ctx, led)
	}
	return resp, nil
}

// addWrite merges a write into the answer's entry for its log.
func addWrite(resp *internalv1.HorizonResponse, log, tick uint64) {
	find := func() int {
		return slices.IndexFunc(resp.Writes, func(w *internalv1.HorizonResponse_Write) bool { return w.Log == log })
	}
	at := find()
	if at < 0 && len(resp.Writes) >= maxWrites {
		log = 0
		at = find()
	}
	switch {
	case at < 0:
		resp.Writes = append(resp.Writes, &internalv1.HorizonResponse_Write{Log: log, Tick: tick})
	case tick == 0 || resp.Writes[at].Tick == 0: // the leader's tick includes every acknowledged write
		resp.Writes[at].Tick = 0
	default:
		resp.Writes[at].Tick = max(resp.Writes[at].Tick, tick)
	}
}
