package commits

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/replica"
)

// maxUnreplicatedBytes bounds one atomic write, because it delays all partitions of the node.
const maxUnreplicatedBytes = 1 << 20

// unreplicatedTries bounds the attempts at an atomic write without conditions, to about 50 ms.
const unreplicatedTries = 32

// unreplicated reports whether this node has the only replica of all partitions of the writes.
func (s *Server) unreplicated(writes []Write) bool {
	all := s.State().GetPartitions()
	return !slices.ContainsFunc(writes, func(w Write) bool {
		return int(w.Partition) >= len(all) || ids.NodeID(all[w.Partition].GetPrimary()) != s.Self || len(all[w.Partition].GetReplicas()) != 1
	})
}

// commitUnreplicated commits writes with one atomic write to the store, if no other node has a replica of their partitions. If ok is false, nothing
// has been written, and the transaction needs two-phase commit.
func (s *Server) commitUnreplicated(ctx context.Context, seen ids.Tick, writes []Write) (res Result, ok bool, err error) {
	if !s.unreplicated(writes) {
		return res, false, nil
	}
	size := 0
	var reqs []partition.AppendRequest
	for _, w := range writes {
		for _, b := range w.Batches {
			if size += len(b.Payload); b.Claims != nil || w.ReadTick != 0 || size > maxUnreplicatedBytes {
				return res, false, nil
			}
			reqs = append(reqs, partition.AppendRequest{Partition: w.Partition, Stream: w.Log, Batch: b.Batch, SeenTick: seen, UnchangedSince: w.Since, Keys: b.Keys, Kafka: b.Kafka, Checked: true})
		}
	}
	type answer struct {
		results []replica.AppendResult
		err     error
	}
	got := make(chan answer, 1)
	// The usual obstacle is a tick that is just opening. Records for streams wait for it, because markers would leave gaps in their offsets.
	patient := !slices.ContainsFunc(writes, func(w Write) bool { return w.Since != 0 })
	for tries := 1; !s.Logs.AppendTogether(reqs, func(results []replica.AppendResult, err error) { got <- answer{results, err} }); tries++ {
		if !patient || tries == unreplicatedTries || retry.Pause(ctx, time.Duration(tries)*100*time.Microsecond) != nil {
			return res, false, nil
		}
	}
	select {
	case a := <-got:
		if a.err != nil {
			return res, true, a.err
		}
		at := 0
		for _, w := range writes {
			bases := make([]ids.Offset, len(w.Batches))
			for i := range bases {
				bases[i], res.Tick = a.results[at].BaseOffset, max(res.Tick, a.results[at].Tick)
				at++
			}
			res.Bases = append(res.Bases, bases)
		}
		return res, true, nil
	case <-ctx.Done():
		return res, true, fault.Wrap(fault.Unavailable, ctx.Err(), "it is unknown whether the transaction was committed").WithReason("OUTCOME_UNKNOWN")
	}
}
