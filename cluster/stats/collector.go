package stats

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/deadletters"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views"
)

// Ticks reports the newest tick that this node has received, and when it arrived.
type Ticks interface {
	LastTick() (ids.Tick, time.Time)
}

// Connectors reports the status of the sources and sinks that run on this node.
type Connectors interface {
	Status() []*internalv1.ConnectorStatus
}

// Collector reports this node's statistics and gathers those of the others.
type Collector struct {
	Self        ids.NodeID
	Applied     *catalogcache.Applied
	Peers       *peers.Pool
	Coord       Ticks
	Logs        *partition.Host
	Views       *views.Status
	DeadLetters *deadletters.Counter
	Connectors  Connectors
}

// Local returns the statistics of the partitions whose primary is here.
func (co *Collector) Local(ctx context.Context, req *internalv1.StatsRequest) (*internalv1.StatsResponse, error) {
	c := co.Applied.Snapshot()
	resp := &internalv1.StatsResponse{}
	if req.Only != 0 {
		resp.Views = co.Views.DetailedStats(ids.StreamID(req.View), ids.StreamID(req.Only))
		return resp, nil
	}
	streams, selected := c.State.Streams, []ids.StreamID(nil)
	if len(req.Objects) > 0 {
		streams = nil
	}
	for _, id := range req.Objects {
		if selected = append(selected, ids.StreamID(id)); c.Streams[ids.StreamID(id)] != nil {
			streams = append(streams, c.Streams[ids.StreamID(id)])
		}
	}
	byStream := map[ids.StreamID]*internalv1.StreamStats{}
	for _, s := range streams {
		st := &internalv1.StreamStats{Stream: s.Stream.Id}
		byStream[ids.StreamID(s.Stream.Id)] = st
		resp.Streams = append(resp.Streams, st)
	}
	within, cancel := context.WithTimeout(ctx, deadletters.CountTimeout)
	defer cancel()
	for _, p := range c.State.Partitions {
		if ids.NodeID(p.Primary) != co.Self {
			continue
		}
		bytes := uint64(0)
		for id, st := range byStream {
			end, err := co.Logs.End(ids.PartitionID(p.Id), catalogcache.RecordsOf(c.Streams[id].Stream))
			if err != nil {
				return nil, err
			}
			st.Records += uint64(end.End - end.Start)
			if st.Removed += uint64(end.Start); end.Start > 0 && req.InputsOf != 0 && slices.Contains(c.Graph.Inputs(req.InputsOf), c.Whole(uint64(id))) {
				st.RemovedTick = max(st.RemovedTick, uint64(co.firstTick(ids.PartitionID(p.Id), catalogcache.RecordsOf(c.Streams[id].Stream), end)))
			}
			usage, err := co.Logs.Tiering().Usage(ids.PartitionID(p.Id), catalogcache.RecordsOf(c.Streams[id].Stream))
			if err != nil {
				return nil, err
			}
			st.Bytes += uint64(usage.Total)
			st.EvictedBytes += uint64(usage.Total - usage.Local)
			st.ArchivedBytes += uint64(usage.Archived)
			if c.Streams[id].Stream.Log == 0 { // an alias shares another stream's log
				bytes += uint64(end.Bytes)
			}
			if req.Disk {
				disk, err := co.Logs.Files().DiskBytes(ids.PartitionID(p.Id), id, catalogcache.RecordsOf(c.Streams[id].Stream))
				if err != nil {
					return nil, err
				}
				st.DiskBytes += uint64(disk)
			}
			if !req.Dead || catalogcache.AlwaysDecodes(c.Streams[id].Stream) {
				continue
			}
			dead, left, err := co.DeadLetters.Count(within, ids.PartitionID(p.Id), c.Streams[id].Stream, end)
			if err != nil {
				return nil, err
			}
			st.Dead += dead
			st.DeadUnread += left
		}
		resp.Partitions = append(resp.Partitions, &internalv1.PartitionStats{Partition: p.Id, EndBytes: bytes, Primary: true, Epoch: p.Epoch})
	}
	resp.Views = co.Views.DetailedStats(ids.StreamID(req.View), selected...)
	resp.Connectors = co.Connectors.Status()
	return resp, nil
}

// All asks every live member for its statistics, and waits at most limit. It also returns the IDs of the members that did not answer.
func (co *Collector) All(ctx context.Context, req *internalv1.StatsRequest, limit time.Duration) (stats []*internalv1.StatsResponse, silent []string) {
	all, silent := co.ask(ctx, co.Applied.Snapshot(), req, limit)
	return slices.DeleteFunc(all, func(s *internalv1.StatsResponse) bool { return s == nil }), silent
}

// ByMember returns the statistics of the members of c in their order, with nil for a member that did not answer.
func (co *Collector) ByMember(ctx context.Context, c *catalogcache.Snapshot) []*internalv1.StatsResponse {
	all, _ := co.ask(ctx, c, &internalv1.StatsRequest{}, peers.AskTimeout)
	return all
}

func (co *Collector) ask(ctx context.Context, c *catalogcache.Snapshot, req *internalv1.StatsRequest, limit time.Duration) ([]*internalv1.StatsResponse, []string) {
	return peers.AskAll(ctx, co.Peers, c, limit, func(ctx context.Context, client internalv1.QueryClient) (*internalv1.StatsResponse, error) {
		if client == nil {
			return co.Local(ctx, req)
		}
		return client.Stats(ctx, req)
	})
}

// firstTick returns the tick of a log's first retained batch, or else that of the last batch that it has had.
func (co *Collector) firstTick(p ids.PartitionID, log ids.StreamID, end replica.LogEnd) ids.Tick {
	tick, cursor := end.LastTick, logformat.NewCursor(p, log, end.Start)
	cursor.MaxTick, cursor.Lazy = end.LastTick, true
	_ = co.Logs.Read(cursor, func(b *logformat.Batch) (bool, error) { // after an error, the last tick is a safe bound
		tick = b.Tick
		return false, nil
	})
	return tick
}
