package shipping

import (
	"bytes"
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/graph"
)

// Fetch implements internalv1.ShippingServer: a primary that lacks state of a shard gets what is stored here of it.
func (x server) Fetch(req *internalv1.FetchRequest, stream internalv1.Shipping_FetchServer) error {
	s := x.s
	k := Key{ids.StreamID(req.View), ids.PartitionID(req.Partition), uint8(req.Stage)}
	v, primary, ready := s.deps.Node.Lookup(k)
	switch cluster := s.deps.Node.ClusterID(); {
	case !ready:
		return fault.New(fault.Unavailable, "state replication: this node has not received the cluster state yet, or is stopping")
	case req.ClusterId != cluster || req.To != string(s.deps.Self):
		return fault.New(fault.Invalid, "state replication: the request is for node %s of cluster %q, but this is node %s of cluster %q", req.To, req.ClusterId, s.deps.Self, cluster)
	case req.Heir != 0:
		return s.sendInherited(stream, k, req)
	case v == nil || uint64(v.Created) < req.Born:
		return fault.New(fault.Conflict, "state replication: view %d is not known on this node yet", k.View)
	case len(req.Key) > 0:
		return s.sendValue(stream, k, req.Key)
	case primary && !req.AnyRole:
		return fault.New(fault.Conflict, "state replication: this node is the primary of partition %d of view %d", k.Partition, k.View)
	}
	if err := s.deps.Node.Damage(k); err != nil {
		return err
	}
	snap, release := s.snapshotOf(k)
	defer release()
	m, err := ReadMark(snap, k)
	if err != nil {
		return err
	}
	if m.Copying || uint64(m.Created) != req.Born { // half a copy, or state from before the view began anew, is none
		m = Mark{}
	}
	first := &internalv1.FetchResponse{Mark: m.proto()}
	has, err := s.deps.Node.Progress(snap, k)
	if err == nil {
		first.Progress, err = proto.Marshal(has)
	}
	if err != nil {
		return err
	}
	if err := stream.Send(first); err != nil || req.Look || m.Tick == 0 {
		return err
	}
	return s.sendShard(stream, k, snap, req.AnyRole, k.Partition)
}

// sendShard sends all of a shard with the keys of a partition, at the rate at which state is shipped. With onlyVerify, it reads the shard and sends
// empty chunks.
func (s *Shipper) sendShard(stream internalv1.Shipping_FetchServer, k Key, snap *storage.Snapshot, onlyVerify bool, as ids.PartitionID) error {
	lo, hi := k.Range()
	for done := false; !done; {
		b := s.deps.Store.NewBatch()
		cursor, err := fillChunk(b, snap, lo, hi, s.cfg.ChunkBytes, as)
		if done = cursor == nil; done {
			cursor = hi
		}
		m := &internalv1.FetchResponse{Changes: b.Changes(), Cursor: cursor, Copied: done}
		b.Close()
		if err != nil {
			return err
		}
		if onlyVerify {
			m.Changes = nil
			err = stream.Send(m)
		} else {
			err = s.sendChunk(stream, m)
		}
		if err != nil {
			return err
		}
		lo = cursor
	}
	return nil
}

// sendValue sends the value of one key of a shard.
func (s *Shipper) sendValue(stream internalv1.Shipping_FetchServer, k Key, key []byte) error {
	if lo, hi := k.Range(); bytes.Compare(key, lo) < 0 || bytes.Compare(key, hi) >= 0 {
		return fault.New(fault.Invalid, "state replication: the key does not belong to partition %d of view %d", k.Partition, k.View)
	}
	value, err := s.deps.Store.Load(nil, key)
	if err != nil {
		return err
	}
	return s.sendChunk(stream, &internalv1.FetchResponse{Changes: value, Cursor: key})
}

func (s *Shipper) sendChunk(stream internalv1.Shipping_FetchServer, m *internalv1.FetchResponse) error {
	if err := s.awaitRate(stream); err != nil {
		return err
	}
	s.pay(time.Now(), len(m.Changes), 1)
	for len(m.Changes) > s.cfg.ChunkBytes { // a single pair may be larger than any message
		if err := stream.Send(&internalv1.FetchResponse{Changes: m.Changes[:s.cfg.ChunkBytes]}); err != nil {
			return err
		}
		m.Changes = m.Changes[s.cfg.ChunkBytes:]
	}
	return stream.Send(m)
}

// awaitRate waits until the rate limit admits the next chunk. It sends empty messages meanwhile, because the receiver abandons a silent stream.
func (s *Shipper) awaitRate(stream internalv1.Shipping_FetchServer) error {
	const step = fetchTimeout / 5
	for left := s.pause(time.Now()); left > 0; left -= step {
		if err := stream.Send(&internalv1.FetchResponse{}); err != nil {
			return err
		}
		select {
		case <-time.After(min(left, step)):
		case <-stream.Context().Done():
			return stream.Context().Err()
		case <-s.ctx.Done():
			return fault.New(fault.Unavailable, "state replication: this node is stopping")
		}
	}
	return nil
}

// Recovery describes a shard that its primary needs from another replica.
type Recovery struct {
	Key  Key
	View *graph.View
	// Usable reports whether the target can resume from a replica's state.
	Usable func(Mark, *internalv1.TargetProgress) bool
	// AnyRole lets Probe and Verify ask the primary too. It must be false for Fetch.
	AnyRole bool
	// Commit stores one chunk of the state. It must fail once the shard is no longer wanted.
	Commit func(*storage.Batch) error
}

// fetch asks a replica for what it has of a shard.
func (s *Shipper) fetch(ctx context.Context, r *Recovery, node ids.NodeID, look bool, key []byte) (internalv1.Shipping_FetchClient, error) {
	conn, err := s.deps.Conn(node)
	if err != nil {
		return nil, err
	}
	k := r.Key
	stream, err := internalv1.NewShippingClient(conn).Fetch(ctx, &internalv1.FetchRequest{
		ClusterId: s.deps.Node.ClusterID(), To: string(node), View: uint64(k.View), Partition: uint32(k.Partition), Stage: uint32(k.Stage),
		Born: uint64(r.View.Created), Look: look, AnyRole: r.AnyRole, Key: key,
	})
	return stream, fault.FromGRPC(err)
}

// first takes the first response: the mark of what there is, without tick if that doesn't help.
func (r *Recovery) first(stream internalv1.Shipping_FetchClient) (Mark, error) {
	resp, err := stream.Recv()
	if err != nil {
		return Mark{}, fault.FromGRPC(err)
	}
	has := &internalv1.TargetProgress{}
	if err := proto.Unmarshal(resp.Progress, has); err != nil {
		return Mark{}, fault.Wrap(fault.Corrupted, err, "another replica's progress of view %q", r.View.Name)
	}
	if m := markOf(resp.Mark); r.Usable(m, has) {
		return m, nil
	}
	return Mark{}, nil
}

// Fetch replaces the local shard with a replica's. After an error, the shard may be a partial copy.
func (s *Shipper) Fetch(r *Recovery, node ids.NodeID) error {
	return s.eachChunk(r, node, func(m Mark, changes []byte, restart bool) error { return s.storeChunk(r, m, changes, restart) })
}

// Verify returns nil if a replica has read all of a usable state.
func (s *Shipper) Verify(r *Recovery, node ids.NodeID) error {
	return s.eachChunk(r, node, func(Mark, []byte, bool) error { return nil })
}

func (s *Shipper) eachChunk(r *Recovery, node ids.NodeID, fn func(m Mark, changes []byte, restart bool) error) error {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	stalled := time.AfterFunc(fetchTimeout, cancel) // a chunk takes no longer
	defer stalled.Stop()
	stream, err := s.fetch(ctx, r, node, false, nil)
	if err != nil {
		return err
	}
	m, err := r.first(stream)
	if err != nil || m.Tick == 0 {
		return errors.Join(err, fault.New(fault.Unavailable, "node %s no longer has the requested state", node))
	}
	for restart := true; ; restart = false {
		resp, err := s.nextChunk(stream, func() { stalled.Reset(fetchTimeout) })
		if err != nil {
			return err
		}
		m.Copying, m.cursor = !resp.Copied, resp.Cursor
		if resp.Copied {
			m.cursor = nil
		}
		if err := fn(m, resp.Changes, restart); err != nil || resp.Copied {
			return err
		}
	}
}

// FetchValue returns the value that a replica has under a key of a view's state, at whichever tick. The caller must verify it.
func (s *Shipper) FetchValue(v *graph.View, key []byte, node ids.NodeID) ([]byte, error) {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	stalled := time.AfterFunc(fetchTimeout, cancel)
	defer stalled.Stop()
	stream, err := s.fetch(ctx, &Recovery{Key: shardOf(key), View: v}, node, true, key)
	if err != nil {
		return nil, err
	}
	resp, err := s.nextChunk(stream, func() { stalled.Reset(fetchTimeout) })
	return resp.GetChanges(), err
}

// nextChunk puts the next chunk together of the messages that it comes in, of which the last has a cursor; alive is called with each.
func (s *Shipper) nextChunk(stream internalv1.Shipping_FetchClient, alive func()) (*internalv1.FetchResponse, error) {
	var whole []byte
	for {
		alive()
		resp, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF):
			return nil, fault.New(fault.Unavailable, "the state copy ended before it was complete")
		case err != nil:
			return nil, fault.FromGRPC(err)
		case len(whole)+len(resp.Changes) > s.cfg.BatchBytes:
			return nil, fault.New(fault.TooLarge, "the state contains a row of more than %d bytes", s.cfg.BatchBytes)
		case len(resp.Cursor) == 0:
			whole = append(whole, resp.Changes...)
			continue
		}
		if len(whole) > 0 {
			resp.Changes = append(whole, resp.Changes...)
		}
		return resp, nil
	}
}

// storeChunk commits a piece of another replica's state with the mark of what is here then.
func (s *Shipper) storeChunk(r *Recovery, m Mark, changes []byte, restart bool) error {
	k := r.Key
	lo, hi := k.Range()
	b := s.deps.Store.NewBatch()
	defer b.Close()
	if restart {
		b.DeleteRange(wholeRange(k)) // with the column copy of the earlier state
	}
	if err := b.AddChanges(changes, nil, nil, [2][]byte{lo, hi}); err != nil {
		return err
	}
	if err := writeMark(b, k, m); err != nil {
		return err
	}
	return r.Commit(b)
}

// fetchTimeout is how long a replica may take to say what it has.
const fetchTimeout = 5 * time.Second

// Probe returns the mark of a replica's state, which is zero unless that state is usable. A Conflict error means that the node is
// reachable but cannot answer yet.
func (s *Shipper) Probe(r *Recovery, node ids.NodeID) (Mark, error) {
	ctx, cancel := context.WithTimeout(s.ctx, fetchTimeout)
	defer cancel()
	stream, err := s.fetch(ctx, r, node, true, nil)
	if err != nil {
		return Mark{}, err
	}
	return r.first(stream)
}
