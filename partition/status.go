package partition

import (
	"context"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Status describes the replicas of this node, by partition.
func (h *Host) Status() []replica.Status {
	var out []replica.Status
	h.replicas.all(func(hd *hosted) {
		hd.mu.Lock()
		defer hd.mu.Unlock()
		s := hd.r.Status()
		s.EndBytes = hd.r.RetainedBytes()
		out = append(out, s)
	})
	return out
}

// RecentBytes returns the memory that counts against Config.CacheBytes.
func (h *Host) RecentBytes() (bytes int64) {
	h.replicas.all(func(hd *hosted) {
		hd.mu.Lock()
		defer hd.mu.Unlock()
		bytes += hd.r.RecentBytes()
	})
	return bytes
}

// Unsettled is Status of the replicas that are held, refuse appends or have learners, without EndBytes: it may be asked with each tick, however many
// streams there are.
func (h *Host) Unsettled() []replica.Status {
	var out []replica.Status
	h.replicas.all(func(hd *hosted) {
		hd.mu.Lock()
		defer hd.mu.Unlock()
		if s := hd.r.Status(); s.Held || s.Refuses || len(s.Learners) > 0 {
			out = append(out, s)
		}
	})
	return out
}

// LogEnds returns how long a node's logs of some partitions are, in the order asked. NotFound when the node holds no
// whole copy of one of them; the errors of the connection.
func (h *Host) LogEnds(ctx context.Context, node ids.NodeID, partitions []ids.PartitionID) ([]replica.LogPosition, error) {
	out := make([]replica.LogPosition, len(partitions))
	if node == h.cfg.Node {
		var err error
		for i, p := range partitions {
			if out[i], err = h.replicas.logEnd(p); err != nil {
				return nil, err
			}
		}
		return out, nil
	}
	conn, err := h.peers.Conn(node)
	if err != nil {
		return nil, err
	}
	req := &internalv1.LogEndsRequest{To: string(node)}
	for _, p := range partitions {
		req.Partitions = append(req.Partitions, uint32(p))
	}
	resp, err := internalv1.NewReplicationClient(conn).LogEnds(ctx, req)
	if err != nil {
		return nil, fault.FromGRPC(err)
	}
	for i, p := range partitions {
		found := false
		for _, e := range resp.Ends {
			if ids.PartitionID(e.Partition) == p {
				t := logformat.TermOf(e.LastTerm)
				out[i] = replica.LogPosition{Partition: p, Epoch: ids.Epoch(e.Epoch), LastEpoch: t.Epoch, LastBoot: t.Boot, Last: logformat.LSN(e.Last), Commit: logformat.LSN(e.Commit)}
				found = true
			}
		}
		if !found {
			return nil, fault.New(fault.NotFound, "partition %d has no complete replica on node %s", p, node)
		}
	}
	return out, nil
}
