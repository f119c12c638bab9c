package shipping

import (
	"context"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/graph"
)

// A new partition of a view's wider copy starts from the state of an old partition, whose primary may be another node.

// sendInherited answers a FetchRequest that names a replacement.
func (s *Shipper) sendInherited(stream internalv1.Shipping_FetchServer, k Key, req *internalv1.FetchRequest) error {
	snap, release, err := s.deps.Node.InheritedShard(k, ids.StreamID(req.Heir), ids.Tick(req.Born))
	if err != nil {
		return err
	}
	defer release()
	return s.sendShard(stream, k, snap, false, ids.PartitionID(req.HeirPartition))
}

// FetchInherited stores the shard that a node has kept for a replacement under the keys of another partition, which the old view does not
// occupy. A Stale error means that the node no longer has it. The caller must delete these keys, also after an error.
func (s *Shipper) FetchInherited(ctx context.Context, from Key, replacement *graph.View, node ids.NodeID, as ids.PartitionID) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stalled := time.AfterFunc(fetchTimeout, cancel)
	defer stalled.Stop()
	conn, err := s.deps.Conn(node)
	if err != nil {
		return err
	}
	stream, err := internalv1.NewShippingClient(conn).Fetch(ctx, &internalv1.FetchRequest{
		ClusterId: s.deps.Node.ClusterID(), To: string(node), View: uint64(from.View), Partition: uint32(from.Partition), Stage: uint32(from.Stage),
		Born: uint64(replacement.Created), Heir: uint64(replacement.ID), HeirPartition: uint32(as),
	})
	if err != nil {
		return fault.FromGRPC(err)
	}
	for {
		resp, err := s.nextChunk(stream, func() { stalled.Reset(fetchTimeout) })
		if err == nil {
			err = s.storeChanges(Key{from.View, as, from.Stage}, resp.Changes)
		}
		if err != nil || resp.Copied {
			return err
		}
	}
}

func (s *Shipper) storeChanges(k Key, changes []byte) error {
	lo, hi := k.Range()
	b := s.deps.Store.NewBatch()
	defer b.Close()
	if err := b.AddChanges(changes, nil, nil, [2][]byte{lo, hi}); err != nil {
		return err
	}
	return s.deps.Store.Commit(b, false)
}

// movedKey returns a key of a view's state for another partition. It may use the memory of buf.
func movedKey(buf, key []byte, to ids.PartitionID) []byte {
	view, _, space, suffix, _ := storage.ParseStateKey(key)
	return storage.AppendStateKey(buf[:0], view, to, space, suffix)
}
