package kafka

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/kafka/txn"
)

// endHere writes a transaction's markers into logs that this node leads, and ends the pending offsets of groups that it coordinates.
func (pt *participant) endHere(ctx context.Context, req *internalv1.EndTransactionRequest) *internalv1.EndTransactionResponse {
	producer := req.Marker.GetId()
	body := recordbatch.Marker(producer, int16(req.Marker.GetEpoch()), req.Commit, int32(req.CoordinatorEpoch), pt.logs.Time().UnixMilli())
	crc := recordbatch.Checksum(body)
	told := make(chan any, len(req.Partitions)+len(req.Groups)) // gets each member that knows, and nil for one that doesn't
	tell := func(who any, err error) {
		if err != nil && !knows(err) {
			who = nil
		}
		told <- who
	}
	old := func(p ids.PartitionID) bool {
		all := pt.view.State().GetPartitions()
		return int(p) >= len(all) || all[p].EpochIndex > req.State
	}
	together := map[ids.PartitionID][]partition.Marker{} // those that have one tick
	pt.members.hold(producer, func(members *txn.Members) {
		for _, p := range req.Partitions {
			k := txn.Member{Producer: producer, Partition: ids.PartitionID(p.Partition), Stream: ids.StreamID(p.Stream)}
			done := func(_ replica.AppendResult, err error) { tell(p, err) }
			switch {
			case old(k.Partition):
				tell(p, errOld)
			case !members.End(k, req.Number): // it has known that for long
				tell(p, nil)
			case req.At == nil:
				pt.logs.AppendRecords(partition.RecordBatch{Partition: k.Partition, Stream: k.Stream, Body: body, CRC: crc}, done)
			default:
				together[k.Partition] = append(together[k.Partition], partition.Marker{Stream: k.Stream, Body: body, CRC: crc, Done: done})
			}
		}
		for p, markers := range together {
			pt.logs.EndTransaction(p, partition.TransactionEnd{ID: req.At.Prepared, Tick: ids.Tick(req.At.Tick), Markers: markers}, func(error) {})
		}
	})
	for _, g := range req.Groups {
		go func() {
			lead, err := pt.journal.Lead(groupPrefix, g)
			if err == nil && (old(lead.Partition()) || lead.Since() > req.State) { // the group may have come from another partition
				err = errOld
			}
			// Whoever was let in before has written its offsets when this holds the member.
			if err == nil && pt.members.endGroup(txn.Member{Producer: producer, Partition: lead.Partition(), Group: g}, req.Number) {
				err = pt.offsets.EndOffsets(ctx, g, producer, req.Commit)
			}
			tell(g, err)
		}()
	}
	know := map[any]bool{}
	for range cap(told) {
		select {
		case m := <-told:
			know[m] = true
			continue
		case <-ctx.Done():
		}
		break
	}
	return &internalv1.EndTransactionResponse{
		Partitions: slices.DeleteFunc(slices.Clone(req.Partitions), func(p *txn.Partition) bool { return know[p] }),
		Groups:     slices.DeleteFunc(slices.Clone(req.Groups), func(g string) bool { return know[g] }),
	}
}

// hold calls fn while no batch of a producer is being appended, so that the markers that fn appends follow all admitted batches.
func (m *memberships) hold(producer int64, fn func(*txn.Members)) {
	stripe := m.stripe(txn.Member{Producer: producer})
	stripe.Lock()
	defer stripe.Unlock()
	fn(&stripe.Members)
}

// endGroup records that a producer's transaction has ended for a group. It returns false if a later transaction has superseded it.
func (m *memberships) endGroup(k txn.Member, number uint64) bool {
	stripe := m.stripe(k)
	stripe.Lock()
	defer stripe.Unlock()
	return stripe.End(k, number)
}

// errOld refuses a message that was sent before the partition's epoch began. Its sender tries again.
var errOld = fault.New(fault.Stale, "the partition's epoch began after the message was sent")

// knows reports whether an error means that a marker need not be sent again: the log was dropped, or has seen a newer epoch of the producer.
func knows(err error) bool {
	return fault.KindOf(err) == fault.NotFound || fault.ReasonOf(err) == replica.ReasonProducerEpoch
}

// question identifies an in-doubt transaction in a partition.
type question struct {
	p  ids.PartitionID
	id uint64
}

// resolveInDoubt implements Server.Unresolved.
func (pt *participant) resolveInDoubt(p ids.PartitionID, id uint64) {
	q := question{p, id}
	if _, there := pt.asking.LoadOrStore(q, true); there || pt.ctx.Err() != nil {
		return
	}
	pt.tasks.Go(func() {
		defer pt.asking.Delete(q)
		ctx, cancel := context.WithTimeout(pt.ctx, time.Second)
		defer cancel()
		resp, err := pt.resolve(ctx, &internalv1.ResolveEndRequest{Prepared: id, Partition: uint32(p)})
		switch {
		case err != nil || resp.Undecided: // the partition asks again
		case resp.End != nil:
			pt.endHere(ctx, resp.End)
		default:
			pt.logs.EndTransaction(p, partition.TransactionEnd{ID: id}, func(error) {})
		}
	})
}

func (pt *participant) resolve(ctx context.Context, req *internalv1.ResolveEndRequest) (*internalv1.ResolveEndResponse, error) {
	all, at := pt.view.State().GetPartitions(), endCoordinator(req.Prepared)
	if len(all) == 0 {
		return nil, fault.New(fault.Unavailable, "this node has not received the cluster state yet; retry")
	}
	if int(at) >= len(all) {
		return &internalv1.ResolveEndResponse{}, nil
	}
	node := ids.NodeID(all[at].Primary)
	if node == pt.view.self {
		return pt.coordinator.resolveHere(req)
	}
	conn, err := pt.peers.Conn(node)
	if err != nil {
		return nil, err
	}
	return internalv1.NewTransactionsClient(conn).ResolveEnd(ctx, req)
}
