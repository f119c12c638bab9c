package shipping

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Follower applies and serves the shards of the partitions that this node replicates without being their primary. It is safe for
// concurrent use.
type Follower struct {
	s          *Shipper
	syncWanted atomic.Bool // see TakeSyncRequest

	mu      sync.RWMutex // held for reading while anything is applied, so that Configure can end that
	stopped bool
	views   map[ids.StreamID]ids.Tick // created_tick
	parts   map[ids.PartitionID]*inPart
	streams map[*inStream]struct{}
}

// inPart is a partition.
type inPart struct {
	primary ids.NodeID // guarded by the follower's mu
	epoch   ids.Epoch

	mu     sync.Mutex
	shards map[Key]*inShard
	closed []shippedClose // the newest few, in order

	captures []*capture // one for each running comparison
}

// shippedClose says that the partition's log up to end holds all records up to tick.
type shippedClose struct {
	tick ids.Tick
	end  uint64
}

// keptCloses is how many of them are kept: the newest that this node's log has reached counts.
const keptCloses = 8

// inShard is what is stored here of a shard.
type inShard struct {
	mark    Mark
	covered ids.Tick // the state at mark.tick is that at this tick too
	durable ids.Tick // the state at this tick survives a crash
}

func (in *Follower) init(s *Shipper) {
	in.s = s
	in.views, in.parts, in.streams = map[ids.StreamID]ids.Tick{}, map[ids.PartitionID]*inPart{}, map[*inStream]struct{}{}
}

// configure applies a placement to the partitions that are followed already. When it returns, nothing is applied to the others. New ones come with
// admit, once the targets that were here have stored their state, which would otherwise overwrite what is applied.
func (in *Follower) configure(st *internalv1.ClusterState) {
	in.mu.Lock()
	defer in.mu.Unlock()
	parts := map[ids.PartitionID]*inPart{}
	in.eachFollowed(st, func(p ids.PartitionID, cfg *internalv1.PartitionConfig) {
		if part := in.parts[p]; part != nil {
			part.primary, part.epoch = ids.NodeID(cfg.Primary), ids.Epoch(cfg.Epoch)
			parts[p] = part
		}
	})
	in.parts = parts
}

// dropViews stops applying the shards of some views.
func (in *Follower) dropViews(dropped []ids.StreamID) {
	in.mu.Lock()
	defer in.mu.Unlock()
	gone := map[ids.StreamID]bool{}
	for _, id := range dropped {
		gone[id] = true
		delete(in.views, id)
	}
	for _, part := range in.parts {
		maps.DeleteFunc(part.shards, func(k Key, _ *inShard) bool { return gone[k.View] })
	}
}

// admit adds the new views and partitions. views is Update.Views.
func (in *Follower) admit(st *internalv1.ClusterState, views map[ids.StreamID]ids.Tick) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for id, created := range views {
		if created != 0 {
			in.views[id] = created
		}
	}
	in.eachFollowed(st, func(p ids.PartitionID, cfg *internalv1.PartitionConfig) {
		if in.parts[p] == nil {
			in.parts[p] = &inPart{primary: ids.NodeID(cfg.Primary), epoch: ids.Epoch(cfg.Epoch), shards: map[Key]*inShard{}}
		}
	})
}

// eachFollowed calls fn for the partitions of which this node is a replica, but not the primary.
func (in *Follower) eachFollowed(st *internalv1.ClusterState, fn func(ids.PartitionID, *internalv1.PartitionConfig)) {
	self := string(in.s.deps.Self)
	for _, cfg := range st.Partitions {
		if cfg.Primary != self && slices.Contains(cfg.Replicas, self) {
			fn(ids.PartitionID(cfg.Id), cfg)
		}
	}
}

// DropDamaged stops applying and serving the shards for which Node.Damage fails. It ends the stream of their primary, which would otherwise
// continue to count an idle shard as a copy. The primary then offers the shard until it is accepted again.
func (in *Follower) DropDamaged() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.s.fallbacks.drop(func(k Key, _ *fallback) bool { return in.s.deps.Node.Damage(k) != nil })
	for _, part := range in.parts {
		for k := range part.shards {
			err := in.s.deps.Node.Damage(k)
			if err == nil {
				continue
			}
			delete(part.shards, k)
			for s := range in.streams {
				if s.from == part.primary {
					s.end(err)
				}
			}
		}
	}
}

// Stop rejects all further data.
func (in *Follower) Stop() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.stopped = true
	in.s.fallbacks.drop(func(Key, *fallback) bool { return true })
}

// shard returns what is stored of a shard. Called with the part's mu held.
func (in *Follower) shard(k Key, part *inPart) (*inShard, error) {
	if l := part.shards[k]; l != nil {
		return l, nil
	}
	m, err := ReadMark(in.s.deps.Store, k)
	if err != nil {
		return nil, err
	}
	l := &inShard{mark: m}
	part.shards[k] = l
	return l, nil
}

// enter finds the partition and checks that a sender is its primary. Called with mu held for reading.
func (in *Follower) enter(from ids.NodeID, k Key, epoch ids.Epoch) (*inPart, error) {
	part := in.parts[k.Partition]
	switch {
	case in.stopped:
		return nil, fault.New(fault.Unavailable, "the node is stopping")
	case part == nil:
		return nil, fault.New(fault.NotFound, "this node is not a follower of partition %d", k.Partition)
	case part.epoch != epoch || part.primary != from:
		return nil, fault.New(fault.Stale, "partition %d is in epoch %d on this node, not %d", k.Partition, part.epoch, epoch)
	case in.views[k.View] == 0:
		return nil, fault.New(fault.NotFound, "view %d does not exist on this node", k.View)
	}
	return part, in.s.deps.Node.Damage(k)
}

// open returns what is stored of a shard.
func (in *Follower) open(from ids.NodeID, k Key, epoch ids.Epoch) (Mark, error) {
	in.mu.RLock()
	defer in.mu.RUnlock()
	part, err := in.enter(from, k, epoch)
	if err != nil {
		return Mark{}, err
	}
	part.mu.Lock()
	defer part.mu.Unlock()
	l, err := in.shard(k, part)
	if err != nil {
		return Mark{}, err
	}
	in.requestSync(k, l)
	return l.mark, nil
}

// apply commits a piece that was put together.
func (in *Follower) apply(from ids.NodeID, k Key, epoch ids.Epoch, p *internalv1.ShipPiece) (Mark, error) {
	in.mu.RLock()
	defer in.mu.RUnlock()
	part, err := in.enter(from, k, epoch)
	if err != nil {
		return Mark{}, err
	}
	part.mu.Lock()
	defer part.mu.Unlock()
	l, err := in.shard(k, part)
	if err != nil {
		return Mark{}, err
	}
	if created := in.views[k.View]; created != ids.Tick(p.Born) {
		return Mark{}, fault.New(fault.Stale, "view %d begins at tick %d on this node, not %d", k.View, created, p.Born)
	}
	after, err := l.mark.after(k, p)
	if err != nil {
		return Mark{}, err
	}
	b := in.s.deps.Store.NewBatch()
	defer b.Close()
	if p.Restart && after.Copying {
		in.s.keepFallback(k, l.mark)
	}
	if p.Restart {
		b.DeleteRange(wholeRange(k)) // with the column copy of the earlier state
	}
	var upto []byte // of a shard that is being copied, a batch concerns what is there
	if l.mark.Copying && len(p.Cursor) == 0 {
		upto = l.mark.cursor
	}
	lo, hi := k.Range()
	if err := b.AddChanges(p.Changes, nil, upto, [2][]byte{lo, hi}); err != nil {
		return Mark{}, err
	}
	if err := writeMark(b, k, after); err != nil {
		return Mark{}, err
	}
	if err := in.s.deps.Store.Commit(b, false); err != nil {
		delete(part.shards, k) // who knows; it is read again
		return Mark{}, err
	}
	if p.Restart {
		l.covered, l.durable = 0, 0
	}
	l.mark = after
	for _, c := range part.captures {
		if c.key == k {
			c.offer(in.s.deps.Store, after)
		}
	}
	in.requestSync(k, l)
	in.s.counts.received.Add(int64(len(p.Changes)))
	return after, nil
}

// Applied returns the tick of each complete shard. Pass the result to Synced after syncing the store.
func (in *Follower) Applied() map[Key]ids.Tick {
	in.mu.RLock()
	defer in.mu.RUnlock()
	out := map[Key]ids.Tick{}
	for _, part := range in.parts {
		part.mu.Lock()
		for k, l := range part.shards {
			if l.mark.Tick > 0 && !l.mark.Copying {
				out[k] = l.mark.Tick
			}
		}
		part.mu.Unlock()
	}
	return out
}

// Synced reports to the primaries that an earlier result of Applied is durable.
func (in *Follower) Synced(marks map[Key]ids.Tick) {
	in.mu.RLock()
	defer in.mu.RUnlock()
	for k, tick := range marks {
		part := in.parts[k.Partition]
		if part == nil {
			continue
		}
		part.mu.Lock()
		if l := part.shards[k]; l != nil && !l.mark.Copying && l.mark.Tick >= tick {
			l.durable = max(l.durable, tick)
		}
		part.mu.Unlock()
	}
	for s := range in.streams {
		s.signal()
	}
}

// durable returns a shard's durable tick.
func (in *Follower) durable(k Key) ids.Tick {
	in.mu.RLock()
	defer in.mu.RUnlock()
	part := in.parts[k.Partition]
	if part == nil {
		return 0
	}
	part.mu.Lock()
	defer part.mu.Unlock()
	if l := part.shards[k]; l != nil {
		return l.durable
	}
	return 0
}

// server implements the service.
type server struct {
	internalv1.UnimplementedShippingServer
	s *Shipper
}

// Register adds the shipping service to a gRPC server.
func (s *Shipper) Register(r grpc.ServiceRegistrar) {
	internalv1.RegisterShippingServer(r, server{s: s})
}

// inStream is one primary's stream.
type inStream struct {
	in     *Follower
	from   ids.NodeID
	stream internalv1.Shipping_ShipServer
	end    context.CancelCauseFunc
	wake   chan struct{} // buffered: something has become durable

	mu     sync.Mutex // of Send, and of told
	told   map[uint64]ids.Tick
	shards map[uint64]openShard // used by the receiver; written with mu held
	parts  []byte               // of the piece that is being put together
	size   int                  // of what came of it, in bytes
	of     uint64               // its shard
}

type openShard struct {
	key   Key
	epoch ids.Epoch
}

func (s *inStream) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (x server) checkHello(h *internalv1.ShipHello) error {
	switch {
	case h == nil || h.Version != protocolVersion:
		return fault.New(fault.Unsupported, "state replication: protocol version %d is not supported; this node uses version %d", h.GetVersion(), protocolVersion)
	case x.s.deps.Node.ClusterID() == "":
		return fault.New(fault.Unavailable, "state replication: this node has not received the cluster state yet")
	case h.ClusterId != x.s.deps.Node.ClusterID() || h.To != string(x.s.deps.Self):
		return fault.New(fault.Conflict, "state replication: the request is for node %s of cluster %q, but this is node %s of cluster %q", h.To, h.ClusterId, x.s.deps.Self, x.s.deps.Node.ClusterID())
	}
	return nil
}

// Ship implements internalv1.ShippingServer.
func (x server) Ship(stream internalv1.Shipping_ShipServer) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	h, in := first.Hello, &x.s.in
	if err := x.checkHello(h); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	s := &inStream{
		in: in, from: ids.NodeID(h.From), stream: stream, end: cancel, wake: make(chan struct{}, 1),
		told: map[uint64]ids.Tick{}, shards: map[uint64]openShard{},
	}
	in.mu.Lock()
	in.streams[s] = struct{}{}
	in.mu.Unlock()
	defer func() {
		in.mu.Lock()
		delete(in.streams, s)
		in.mu.Unlock()
	}()
	go func() { cancel(s.receive()) }() // ends with the stream, soon after this method
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-x.s.ctx.Done():
			return fault.New(fault.Unavailable, "state replication: this node is stopping")
		case <-s.wake:
			if err := s.tellDurable(); err != nil {
				return err
			}
		}
	}
}

// receive takes requests until the stream ends.
func (s *inStream) receive() error {
	for {
		req, err := s.stream.Recv()
		if err != nil {
			return err
		}
		resp := &internalv1.ShipResponse{}
		for _, o := range req.Open {
			s.open(o, resp)
		}
		if req.Piece != nil {
			if err := s.piece(req.Piece, resp); err != nil {
				return err
			}
		}
		if req.Notice != nil {
			s.notice(req.Notice)
		}
		if len(resp.Bases)+len(resp.Done)+len(resp.Refused) == 0 {
			continue
		}
		s.mu.Lock()
		err = s.stream.Send(resp)
		s.mu.Unlock()
		if err != nil {
			return err
		}
	}
}

func (s *inStream) open(o *internalv1.ShipOpen, resp *internalv1.ShipResponse) {
	l := openShard{Key{ids.StreamID(o.View), ids.PartitionID(o.Partition), uint8(o.Stage)}, ids.Epoch(o.Epoch)}
	m, err := s.in.open(s.from, l.key, l.epoch)
	if err != nil {
		resp.Refused = append(resp.Refused, &internalv1.ShipRefused{Lane: o.Lane, Reason: err.Error()})
		return
	}
	s.mu.Lock()
	for id, old := range s.shards {
		if old.key == l.key {
			delete(s.shards, id) // opened anew
			delete(s.told, id)
		}
	}
	s.shards[o.Lane] = l
	s.mu.Unlock()
	s.signal() // what is durable already
	resp.Bases = append(resp.Bases, &internalv1.ShipBase{Lane: o.Lane, Mark: m.proto()})
}

// piece takes (a part of) a batch. The pieces of one come one after the other.
func (s *inStream) piece(p *internalv1.ShipPiece, resp *internalv1.ShipResponse) error {
	if p.Lane != s.of {
		s.parts, s.size, s.of = nil, 0, p.Lane
	}
	if s.size += len(p.Changes); s.size > s.in.s.cfg.BatchBytes {
		return fault.New(fault.TooLarge, "state replication: a batch exceeds %d bytes", s.in.s.cfg.BatchBytes)
	}
	l, ok := s.shards[p.Lane]
	if p.More {
		if ok { // else nobody will want it
			s.parts = append(s.parts, p.Changes...)
		}
		return nil
	}
	if len(s.parts) > 0 {
		p.Changes = append(s.parts, p.Changes...)
	}
	done := &internalv1.ShipDone{Lane: p.Lane, Bytes: uint64(s.size)}
	s.parts, s.size = nil, 0
	resp.Done = append(resp.Done, done)
	if !ok {
		return nil // refused before; the sender will hear of it
	}
	m, err := s.in.apply(s.from, l.key, l.epoch, p)
	if err != nil {
		s.mu.Lock()
		delete(s.shards, p.Lane)
		s.mu.Unlock()
		resp.Refused = append(resp.Refused, &internalv1.ShipRefused{Lane: p.Lane, Reason: err.Error()})
		return nil
	}
	if p.Restart { // the new copy may have a tick that was already reported as durable
		s.mu.Lock()
		delete(s.told, p.Lane)
		s.mu.Unlock()
	}
	if !m.Copying {
		done.Tick = uint64(m.Tick)
	}
	return nil
}

// notice takes what the primary says about its partitions. What it says of shards counts for those alone that are open on
// this stream: it may not know yet that a batch was refused, because this node has heard of a new epoch earlier.
func (s *inStream) notice(n *internalv1.ShipNotice) {
	gone := s.noticed(n)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range gone {
		delete(s.shards, id)
		delete(s.told, id)
	}
}

// noticed returns the shards of views that are gone, which no primary closes.
func (s *inStream) noticed(n *internalv1.ShipNotice) (gone []uint64) {
	in := s.in
	in.mu.RLock()
	defer in.mu.RUnlock()
	said := map[ids.PartitionID]bool{}
	for _, c := range n.Closed {
		p := ids.PartitionID(c.Partition)
		part := in.parts[p]
		if part == nil || part.primary != s.from {
			continue
		}
		said[p] = true
		part.mu.Lock()
		if n := len(part.closed); c.Tick > 0 && (n == 0 || part.closed[n-1].tick < ids.Tick(c.Tick)) {
			if n >= keptCloses {
				part.closed = append(part.closed[:0], part.closed[1:]...)
			}
			part.closed = append(part.closed, shippedClose{ids.Tick(c.Tick), c.End})
		}
		part.mu.Unlock()
	}
	covered := map[Key]*internalv1.ShipCovered{} // of any partition
	for _, v := range n.Covered {
		covered[Key{View: ids.StreamID(v.View), Stage: uint8(v.Stage)}] = v
	}
	for id, o := range s.shards {
		if _, ok := in.views[o.key.View]; !ok {
			gone = append(gone, id)
			continue
		}
		part, v := in.parts[o.key.Partition], covered[Key{View: o.key.View, Stage: o.key.Stage}]
		if !said[o.key.Partition] || part.epoch != o.epoch || v == nil || slices.Contains(v.Behind, uint32(o.key.Partition)) {
			continue
		}
		part.mu.Lock()
		if l := part.shards[o.key]; l != nil && l.mark.Tick > 0 && !l.mark.Copying {
			l.covered = max(l.covered, ids.Tick(v.Tick))
		}
		part.mu.Unlock()
	}
	return gone
}

// tellDurable tells what has become durable since it was told last.
func (s *inStream) tellDurable() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	resp := &internalv1.ShipResponse{}
	for id, l := range s.shards {
		if tick := s.in.durable(l.key); tick > s.told[id] {
			s.told[id] = tick
			resp.Done = append(resp.Done, &internalv1.ShipDone{Lane: id, Durable: uint64(tick)})
		}
	}
	if len(resp.Done) == 0 {
		return nil
	}
	return s.stream.Send(resp)
}
