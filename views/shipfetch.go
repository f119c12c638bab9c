package views

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// Fetch implements internalv1.ShippingServer: a primary that lacks state of a lane gets what is stored here of it.
func (x shippingServer) Fetch(req *internalv1.FetchRequest, stream internalv1.Shipping_FetchServer) error {
	rt := x.rt
	k := laneKey{ids.StreamID(req.View), ids.PartitionID(req.Partition), uint8(req.Stage)}
	inv := rt.all.Load()
	switch v := inv.views[k.view]; {
	case inv.clusterID == "" || inv.views == nil:
		return fault.New(fault.Unavailable, "state replication: this node has not received the cluster state yet, or is stopping")
	case req.ClusterId != inv.clusterID || req.To != string(rt.cfg.NodeID):
		return fault.New(fault.Invalid, "state replication: the request is for node %s of cluster %q, but this is node %s of cluster %q", req.To, req.ClusterId, rt.cfg.NodeID, inv.clusterID)
	case v == nil || uint64(v.Created) < req.Born:
		return fault.New(fault.Conflict, "state replication: view %d is not known on this node yet", k.view)
	case rt.runsLane(inv, k):
		return fault.New(fault.Conflict, "state replication: this node is the primary of partition %d of view %d", k.p, k.view)
	}
	snap := rt.store.Snapshot()
	defer snap.Close()
	m, err := readMark(snap, k)
	if err != nil {
		return err
	}
	if m.copying || uint64(m.born) != req.Born { // half a copy, or state from before the view began anew, is none
		m = mark{}
	}
	first := &internalv1.FetchResponse{Mark: m.proto()}
	has, err := storedProgress(snap, k)
	if err == nil {
		first.Progress, err = proto.Marshal(has)
	}
	if err != nil {
		return err
	}
	if err := stream.Send(first); err != nil || req.Look || m.tick == 0 {
		return err
	}
	return rt.ship.sendLane(stream, k, snap)
}

// runsLane tells whether a lane's target runs here.
func (rt *Runtime) runsLane(inv *inventory, k laneKey) bool {
	for _, t := range inv.targets {
		if laneOf(t) == k {
			return true
		}
	}
	return false
}

// sendLane sends all of a lane, at the rate at which state is shipped.
func (s *shipper) sendLane(stream internalv1.Shipping_FetchServer, k laneKey, snap *storage.Snapshot) error {
	lo, hi := laneRange(k)
	for done := false; !done; {
		b := s.rt.store.NewBatch()
		cursor, err := fillChunk(b, snap, lo, hi, s.cfg.ChunkBytes)
		if done = cursor == nil; done {
			cursor = hi
		}
		m := &internalv1.FetchResponse{Changes: b.Changes(), Cursor: cursor, Copied: done}
		b.Close()
		if err != nil {
			return err
		}
		now := time.Now()
		if pause := s.pause(now); pause > 0 {
			select {
			case <-time.After(pause):
			case <-stream.Context().Done():
				return stream.Context().Err()
			case <-s.rt.ctx.Done():
				return fault.New(fault.Unavailable, "state replication: this node is stopping")
			}
		}
		s.pay(now, len(m.Changes))
		for len(m.Changes) > s.cfg.ChunkBytes { // a single pair may be larger than any message
			if err := stream.Send(&internalv1.FetchResponse{Changes: m.Changes[:s.cfg.ChunkBytes]}); err != nil {
				return err
			}
			m.Changes = m.Changes[s.cfg.ChunkBytes:]
		}
		if err := stream.Send(m); err != nil {
			return err
		}
		lo = cursor
	}
	return nil
}

// fetch asks a replica for what it has of a lane.
func (rt *Runtime) fetch(ctx context.Context, l *lack, node ids.NodeID, look bool) (internalv1.Shipping_FetchClient, error) {
	conn, err := rt.peers.Conn(node)
	if err != nil {
		return nil, err
	}
	k := KeyOf(l.plan, l.p)
	stream, err := internalv1.NewShippingClient(conn).Fetch(ctx, &internalv1.FetchRequest{
		ClusterId: rt.clusterID(), To: string(node), View: uint64(k.view), Partition: uint32(k.p), Stage: uint32(k.stage),
		Born: uint64(l.plan.View.Created), Look: look,
	})
	return stream, fault.FromGRPC(err)
}

// first takes the first response: the mark of what there is, without tick if that doesn't help.
func (l *lack) first(stream internalv1.Shipping_FetchClient) (mark, error) {
	resp, err := stream.Recv()
	if err != nil {
		return mark{}, fault.FromGRPC(err)
	}
	has := &internalv1.TargetProgress{}
	if err := proto.Unmarshal(resp.Progress, has); err != nil {
		return mark{}, fault.Wrap(fault.Corrupted, err, "another replica's progress of view %q", l.plan.View.Name)
	}
	if m := markOf(resp.Mark); l.usable(m, has) {
		return m, nil
	}
	return mark{}, nil
}

// takeOver stores what another replica has of a target in the place of what is here.
func (rt *Runtime) takeOver(l *lack, node ids.NodeID) error {
	ctx, cancel := context.WithCancel(rt.ctx)
	defer cancel()
	stalled := time.AfterFunc(fetchPatience, cancel) // a chunk takes no longer
	defer stalled.Stop()
	stream, err := rt.fetch(ctx, l, node, false)
	if err != nil {
		return err
	}
	m, err := l.first(stream)
	if err != nil || m.tick == 0 {
		return errors.Join(err, fault.New(fault.Unavailable, "node %s no longer has the requested state", node))
	}
	for restart := true; ; restart = false {
		resp, err := rt.nextChunk(stream, func() { stalled.Reset(fetchPatience) })
		if err != nil {
			return err
		}
		m.copying, m.cursor = !resp.Copied, resp.Cursor
		if resp.Copied {
			m.cursor = nil
		}
		if err := rt.storeChunk(l, m, resp.Changes, restart); err != nil || resp.Copied {
			return err
		}
	}
}

// nextChunk puts the next chunk together of the messages that it comes in, of which the last has a cursor; alive is called with each.
func (rt *Runtime) nextChunk(stream internalv1.Shipping_FetchClient, alive func()) (*internalv1.FetchResponse, error) {
	var whole []byte
	for {
		alive()
		resp, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF):
			return nil, fault.New(fault.Unavailable, "the state copy ended before it was complete")
		case err != nil:
			return nil, fault.FromGRPC(err)
		case len(whole)+len(resp.Changes) > rt.cfg.Ship.BatchBytes:
			return nil, fault.New(fault.TooLarge, "the state contains a row of more than %d bytes", rt.cfg.Ship.BatchBytes)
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
func (rt *Runtime) storeChunk(l *lack, m mark, changes []byte, restart bool) error {
	k := KeyOf(l.plan, l.p)
	lo, hi := laneRange(k)
	b := rt.store.NewBatch()
	defer b.Close()
	if restart {
		b.DeleteRange(lo, hi)
	}
	if err := b.AddChanges(changes, nil, nil, [2][]byte{lo, hi}); err != nil {
		return err
	}
	if err := writeMark(b, k, m); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended {
		return fault.New(fault.Canceled, "partition %d of view %q has moved", l.p, l.plan.View.Name)
	}
	return rt.store.Commit(b, false)
}
