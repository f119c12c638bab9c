package kafka

import (
	"context"
	"sync"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/proto/internalv1"
)

// extentService finds the offsets and sizes of partitions, on whichever node leads them.
type extentService struct {
	view  *clusterView
	logs  *partition.Host
	peers partition.Peers
}

// ofTopic implements Server.Extents.
func (s *extentService) ofTopic(ctx context.Context, name string) []*internalv1.LogExtent {
	topics := s.view.topics()
	t := topics.byName[name]
	if t == nil {
		return nil
	}
	out := make([]*internalv1.LogExtent, t.partitions)
	for at, e := range s.of(ctx, topics, t.places(), nil) {
		out[at.partition] = e
	}
	return out
}

// places returns all partitions of the topic.
func (t *topic) places() []place {
	out := make([]place, t.partitions)
	for i := range out {
		out[i] = place{t.name, int32(i)}
	}
	return out
}

// of asks the primaries of some partitions for their logs' extents, with one request per node. It omits partitions that do not exist.
func (s *extentService) of(ctx context.Context, topics *topics, places []place, timestampMs *int64) map[place]*internalv1.LogExtent {
	wanted := map[ids.NodeID]map[place]*internalv1.LogPlace{}
	for _, at := range places {
		t := topics.byName[at.topic]
		if t == nil || !t.has(at.partition) {
			continue
		}
		p, stream := t.place(int(at.partition))
		node := ids.NodeID(t.config(int(at.partition)).Primary)
		if wanted[node] == nil {
			wanted[node] = map[place]*internalv1.LogPlace{}
		}
		wanted[node][at] = &internalv1.LogPlace{Partition: uint32(p), Stream: uint64(stream), TimestampMs: timestampMs}
	}
	return s.ends(ctx, wanted)
}

// ends asks the partitions' leaders where their logs end.
func (s *extentService) ends(ctx context.Context, wanted map[ids.NodeID]map[place]*internalv1.LogPlace) map[place]*internalv1.LogExtent {
	var mu sync.Mutex
	out := map[place]*internalv1.LogExtent{}
	nodes := map[ids.NodeID]bool{}
	for node := range wanted {
		nodes[node] = true
	}
	eachNode(nodes, func(node ids.NodeID) error {
		var at []place
		var logs []*internalv1.LogPlace
		for p, l := range wanted[node] {
			at, logs = append(at, p), append(logs, l)
		}
		var found []*internalv1.LogExtent
		if node == s.view.self {
			found = s.endsHere(logs)
		} else if conn, err := s.peers.Conn(node); err != nil {
			return err
		} else if resp, err := internalv1.NewGroupsClient(conn).Ends(ctx, &internalv1.LogExtentsRequest{Logs: logs}); err != nil {
			return err
		} else {
			found = resp.Logs
		}
		mu.Lock()
		defer mu.Unlock()
		for i, e := range found[:min(len(found), len(at))] {
			out[at[i]] = e
		}
		return nil
	})
	return out
}

func (s *extentService) endsHere(logs []*internalv1.LogPlace) []*internalv1.LogExtent {
	out := make([]*internalv1.LogExtent, len(logs))
	for i, l := range logs {
		out[i] = s.extentHere(l)
	}
	return out
}

// extentHere describes a log. The result is not Known unless the log's primary is here and has settled.
func (s *extentService) extentHere(l *internalv1.LogPlace) *internalv1.LogExtent {
	p, stream := ids.PartitionID(l.Partition), ids.StreamID(l.Stream)
	end, err := s.logs.End(p, stream)
	if err != nil || !end.Established {
		return &internalv1.LogExtent{}
	}
	out := &internalv1.LogExtent{Known: true, Start: int64(end.Start), End: int64(end.Stable), AtTimestamp: int64(end.Stable)}
	if usage, err := s.logs.Tiering().Usage(p, stream); err == nil {
		out.Bytes = new(int64(usage.Total))
	}
	if l.TimestampMs != nil {
		offset, _, _, found, err := s.logs.Reader().OffsetAtTimestamp(p, stream, *l.TimestampMs)
		if out.Known = err == nil; found {
			out.AtTimestamp = min(int64(offset), out.End)
		}
	}
	return out
}

// eachNode calls fn for all nodes at once, and returns the first error.
func eachNode(nodes map[ids.NodeID]bool, fn func(ids.NodeID) error) error {
	errs := make(chan error, len(nodes))
	for node := range nodes {
		go func() { errs <- fn(node) }()
	}
	var first error
	for range nodes {
		if err := <-errs; err != nil && first == nil {
			first = err
		}
	}
	return first
}
