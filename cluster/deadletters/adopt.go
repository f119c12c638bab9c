package deadletters

import (
	"context"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

const (
	// adoptTimeout bounds one request for counts.
	adoptTimeout = 2 * time.Second
	// logsPerRequest keeps a response below the limit of a message, even if each count has maxRanges.
	logsPerRequest = 128
)

// adoptCounts copies the counts of the logs that this node follows from their primaries.
func (d *Counter) adoptCounts(ctx context.Context, c *catalogcache.Snapshot) {
	behind := map[ids.NodeID][]*internalv1.DeadLetterCount{}
	for _, part := range c.State.Partitions {
		if ids.NodeID(part.Primary) == d.Self || !slices.Contains(part.InSync, string(d.Self)) {
			continue
		}
		for _, s := range c.State.Streams {
			p := ids.PartitionID(part.Id)
			end, err := d.Logs.End(p, catalogcache.RecordsOf(s.Stream))
			if err != nil || end.End == end.Start || catalogcache.AlwaysDecodes(s.Stream) {
				continue
			}
			k := d.of(logID{ids.StreamID(s.Stream.Id), p})
			if k.mu.Lock(); k.count.next < end.End {
				primary := ids.NodeID(part.Primary)
				behind[primary] = append(behind[primary], &internalv1.DeadLetterCount{Partition: part.Id, Stream: s.Stream.Id, Next: uint64(k.count.next)})
			}
			k.mu.Unlock()
		}
	}
	for _, node := range slices.Sorted(maps.Keys(behind)) {
		for logs := range slices.Chunk(behind[node], logsPerRequest) {
			if err := d.adoptFrom(ctx, node, logs); err != nil {
				d.Log.Debug("cannot fetch the counts of dead letters; retrying", "node", node, "err", err)
				break
			}
		}
	}
}

func (d *Counter) adoptFrom(ctx context.Context, node ids.NodeID, logs []*internalv1.DeadLetterCount) error {
	conn, err := d.Peers.Conn(node)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, adoptTimeout)
	defer cancel()
	resp, err := internalv1.NewDeadLettersClient(conn).Counts(ctx, &internalv1.DeadLetterCounts{Logs: logs})
	for _, l := range resp.GetLogs() {
		var count ranges
		if err := count.decode(l.Ranges); err != nil {
			return err
		}
		k := d.of(logID{ids.StreamID(l.Stream), ids.PartitionID(l.Partition)})
		if k.mu.Lock(); count.next > k.count.next {
			k.count, k.changed = count, true
		}
		k.mu.Unlock()
	}
	return err
}

// Register adds the service for other nodes.
func (d *Counter) Register(to grpc.ServiceRegistrar) {
	internalv1.RegisterDeadLettersServer(to, &service{d: d})
}

type service struct {
	internalv1.UnimplementedDeadLettersServer
	d *Counter
}

// Counts implements internalv1.DeadLettersServer.
func (s *service) Counts(_ context.Context, req *internalv1.DeadLetterCounts) (*internalv1.DeadLetterCounts, error) {
	resp := &internalv1.DeadLetterCounts{}
	for _, l := range req.Logs {
		s.d.mu.Lock()
		k := s.d.logs[logID{ids.StreamID(l.Stream), ids.PartitionID(l.Partition)}]
		s.d.mu.Unlock()
		if k == nil {
			continue
		}
		if k.mu.Lock(); uint64(k.count.next) > l.Next {
			resp.Logs = append(resp.Logs, &internalv1.DeadLetterCount{Partition: l.Partition, Stream: l.Stream, Ranges: k.count.append(nil)})
		}
		k.mu.Unlock()
	}
	return resp, nil
}
