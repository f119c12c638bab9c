package partition

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// protocolVersion is of replication.proto.
const protocolVersion = 1

// outbound is the sending side of replication. It has one link to each node with another replica of a partition whose primary is here.
type outbound struct {
	node       ids.NodeID
	replicas   *replicaTable
	clock      *hostClock
	store      *storage.Store
	rebuilt    *rebuiltCache
	peers      Peers
	log        *slog.Logger
	frameBytes int
	copyLimit  *rate.Limiter

	wg    sync.WaitGroup
	short atomic.Int32 // the number of nodes whose disk is nearly full

	mu     sync.RWMutex // guards the fields below
	byNode map[ids.NodeID]*link
	closed map[ids.NodeID]*link // the last link to a node that has none now; it may still be running
	wanted map[ids.NodeID]bool
	ctx    context.Context // nil before run
}

// link is the stream to one node, and a second one for copies. Replicas are queued, not messages: what is sent is
// decided when the stream can take it, so a slow peer costs no memory, and a message says all there is to say.
type link struct {
	set    *outbound
	node   ids.NodeID
	cancel context.CancelFunc

	mu    sync.Mutex
	dirty []linkItem  // MessageFor may have something; these and no others are marked as queued
	copy  []linkItem  // NextCopy may; marked as CopyQueued
	short atomic.Bool // the node's disk is nearly full
	up    bool
	ended bool // takes nothing any more

	running sync.WaitGroup

	notify, notifyCopy chan struct{}
}

type linkItem struct {
	hd *hosted
	p  *replica.Peer
}

// run allows links to be opened until ctx ends. It does not block.
func (o *outbound) run(ctx context.Context) {
	o.mu.Lock()
	o.ctx = ctx
	wanted := o.wanted
	o.mu.Unlock()
	o.reconcile(wanted)
}

func (o *outbound) wait() { o.wg.Wait() }

// reconcile opens and closes links.
func (o *outbound) reconcile(wanted map[ids.NodeID]bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.wanted = wanted
	if o.ctx == nil || o.ctx.Err() != nil {
		return
	}
	for node, k := range o.byNode {
		if !wanted[node] {
			k.cancel()
			delete(o.byNode, node)
			o.closed[node] = k
		}
	}
	for node := range wanted {
		if o.byNode[node] != nil {
			continue
		}
		ctx, cancel := context.WithCancel(o.ctx)
		k := &link{set: o, node: node, cancel: cancel, notify: make(chan struct{}, 1), notifyCopy: make(chan struct{}, 1)}
		o.byNode[node] = k
		before := o.closed[node]
		delete(o.closed, node)
		for _, run := range []func(context.Context){k.run, k.runCopies} {
			k.running.Add(1)
			o.wg.Go(func() {
				defer k.running.Done()
				if before != nil { // the last that it tells replicas is that the node can't be reached
					before.running.Wait()
				}
				run(ctx)
			})
		}
	}
}

func (o *outbound) get(node ids.NodeID) *link {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return o.byNode[node]
}

// connect reports the reachable peers to a new primary. The caller holds the replica's lock, so a link that changes meanwhile reports afterwards.
func (o *outbound) connect(r *replica.Replica) {
	for _, p := range r.Peers().All() {
		if k := o.get(p.Node()); k != nil && p.Down() {
			k.mu.Lock()
			up := k.up
			k.mu.Unlock()
			if up {
				r.Peers().Connected(p.Node())
			}
		}
	}
}

// wake queues a replica for sending. Its lock is held.
func (o *outbound) wake(hd *hosted, p *replica.Peer) {
	if p.SendQueued {
		return
	}
	if k := o.get(p.Node()); k != nil {
		k.mu.Lock()
		if p.SendQueued = !k.ended; p.SendQueued {
			k.dirty = append(k.dirty, linkItem{hd, p})
		}
		k.mu.Unlock()
		poke(k.notify)
	}
}

// wakeCopy queues a replica for copying. Its lock is held.
func (o *outbound) wakeCopy(hd *hosted, p *replica.Peer) {
	if p.CopyQueued {
		return
	}
	if k := o.get(p.Node()); k != nil {
		k.mu.Lock()
		if p.CopyQueued = !k.ended; p.CopyQueued {
			k.copy = append(k.copy, linkItem{hd, p})
		}
		k.mu.Unlock()
		poke(k.notifyCopy)
	}
}

// Pauses between attempts to reach a peer.
const (
	redialMin = 20 * time.Millisecond
	redialMax = 500 * time.Millisecond
)

// run keeps the stream open until ctx ends.
func (k *link) run(ctx context.Context) {
	defer k.drain()
	backoff := retry.Backoff{Min: redialMin, Max: redialMax}
	for ctx.Err() == nil {
		begin := time.Now()
		err := k.serve(ctx)
		k.setUp(false) // so that all replicas begin with a probe on the next stream
		if ctx.Err() != nil {
			return
		}
		if time.Since(begin) > time.Second {
			backoff.Reset()
		}
		k.set.log.Debug("replication stream ended", "to", k.node, "error", err)
		_ = backoff.Wait(ctx) // the loop checks ctx
	}
}

// drain drops what is queued; a later link to the same node begins anew.
func (k *link) drain() {
	k.mu.Lock()
	dirty, copies := k.dirty, k.copy
	k.dirty, k.copy, k.ended = nil, nil, true
	k.mu.Unlock()
	unqueue(dirty)
	unqueueCopies(copies)
}

// unqueue takes the marks off replicas that were in line when a stream broke. Without that they would count as queued
// for ever, and never be sent anything again.
func unqueue(items []linkItem) {
	for _, it := range items {
		if it.hd == nil {
			continue // it was sent to
		}
		it.hd.mu.Lock()
		it.p.SendQueued = false
		it.hd.mu.Unlock()
	}
}

// unqueueCopies is unqueue for those in line to be copied to.
func unqueueCopies(items []linkItem) {
	for _, it := range items {
		it.hd.mu.Lock()
		it.p.CopyQueued = false
		it.hd.mu.Unlock()
	}
}

// setShort notes whether the node's disk is nearly full.
func (k *link) setShort(short bool) {
	if k.short.Swap(short) == short {
		return
	}
	if short {
		k.set.short.Add(1)
	} else {
		k.set.short.Add(-1)
	}
}

// setUp tells all replicas that the peer can, or can't, be reached.
func (k *link) setUp(up bool) {
	k.mu.Lock()
	if up != k.up {
		k.up = up
	}
	k.mu.Unlock()
	k.setShort(false) // until it says so
	k.set.replicas.all(func(hd *hosted) {
		hd.Update(func(r *replica.Replica) {
			if up {
				r.Peers().Connected(k.node)
			} else {
				r.Peers().Disconnected(k.node)
			}
		})
	})
}

// open opens a stream and starts a goroutine that takes what comes back; failed gets its end.
func (k *link) open(ctx context.Context, bulk bool) (s grpc.BidiStreamingClient[internalv1.ReplicateRequest, internalv1.ReplicateResponse], failed <-chan error, err error) {
	conn, err := k.set.peers.Conn(k.node)
	if err != nil {
		return nil, nil, err
	}
	s, err = internalv1.NewReplicationClient(conn).Replicate(ctx, grpc.ForceCodecV2(NewCodec(nil)))
	if err != nil {
		return nil, nil, err
	}
	hello := &internalv1.ReplicateHello{Version: protocolVersion, From: string(k.set.node), To: string(k.node), Bulk: bulk}
	if err := s.Send(&internalv1.ReplicateRequest{Hello: hello}); err != nil {
		_ = s.CloseSend() // ends a call that gRPC reopens
		_, reason := s.Recv()
		return nil, nil, cmp.Or(reason, err)
	}
	end := make(chan error, 1)
	k.set.wg.Go(func() {
		for {
			m, err := s.Recv()
			if err != nil {
				end <- err
				return
			}
			k.take(m)
		}
	})
	return s, end, nil
}

// take gives answers to their replicas.
func (k *link) take(answer *internalv1.ReplicateResponse) {
	k.setShort(answer.DiskShort)
	var out outcome
	for _, m := range answer.Replies {
		if hd := k.set.replicas.slot(ids.PartitionID(m.Partition)); hd != nil {
			hd.event(&out, func(r *replica.Replica) { r.ReceiveReply(k.set.clock.uptime(), k.node, m) })
			hd.finish(&out)
		}
	}
}

// serve sends what replicas have to say, as they are queued, until the stream breaks.
func (k *link) serve(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, failed, err := k.open(ctx, false)
	if err != nil {
		return err
	}
	k.setUp(true)
	var items []linkItem
	for {
		select {
		case <-k.notify:
		case err := <-failed:
			return err
		}
		for {
			k.mu.Lock()
			items, k.dirty = k.dirty, items[:0]
			k.mu.Unlock()
			if len(items) == 0 {
				break
			}
			if err := k.send(s, items); err != nil {
				unqueue(items)
				return err
			}
			clear(items)
		}
	}
}

// send sends what the queued replicas have to say, several of them in one message. A replica that has more than fits
// is queued again behind the others. Those that are done with, or begun, are taken out of items.
func (k *link) send(s grpc.BidiStreamingClient[internalv1.ReplicateRequest, internalv1.ReplicateResponse], items []linkItem) error {
	frame, size := &internalv1.ReplicateRequest{}, 0
	flush := func() error {
		if len(frame.Appends) == 0 {
			return nil
		}
		err := s.Send(frame)
		frame, size = &internalv1.ReplicateRequest{}, 0
		return err
	}
	for i, it := range items {
		items[i] = linkItem{} // it may be queued again from here on
		for more := true; more; {
			var m *internalv1.LogAppend
			it.hd.mu.Lock()
			it.p.SendQueued = false
			m = it.hd.r.Peers().MessageFor(it.p, k.set.clock.uptime(), k.set.frameBytes-size)
			var out outcome
			it.hd.settle(&out)
			it.hd.mu.Unlock()
			it.hd.finish(&out)
			if m == nil {
				break
			}
			n := messageSize(m)
			if size > 0 && size+n > k.set.frameBytes {
				if err := flush(); err != nil {
					return err
				}
			}
			frame.Appends, size = append(frame.Appends, m), size+n
			more = len(m.Entries) > 0
			if size >= k.set.frameBytes*3/4 {
				if err := flush(); err != nil {
					return err
				}
			}
		}
	}
	return flush()
}

func messageSize(m *internalv1.LogAppend) int {
	n := 64 + 16*len(m.Starts)
	for _, e := range m.Entries {
		n += len(e.Payload) + len(e.Header) + 16
	}
	return n
}

// runCopies reads from disk for those that are behind, and sends it on a stream of its own, opened when there is
// something to copy.
func (k *link) runCopies(ctx context.Context) {
	backoff := retry.Backoff{Min: redialMin, Max: redialMax}
	for ctx.Err() == nil {
		select {
		case <-k.notifyCopy:
		case <-ctx.Done():
			return
		}
		if !k.hasCopies() {
			continue
		}
		err := k.serveCopies(ctx)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			backoff.Reset()
			continue
		}
		k.set.log.Debug("copy stream ended", "to", k.node, "error", err)
		_ = backoff.Wait(ctx) // the loop checks ctx
		// What was under way is lost, and whoever is in line waits for a stream that isn't there: ask each replica again
		// where it is.
		k.mu.Lock()
		items := k.copy
		k.copy = nil
		k.mu.Unlock()
		unqueueCopies(items)
		k.set.replicas.all(func(hd *hosted) {
			hd.Update(func(r *replica.Replica) {
				if r.Peers().CopyingTo(k.node) {
					r.Peers().Connected(k.node)
				}
			})
		})
	}
}

func (k *link) hasCopies() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.copy) > 0
}

// copyIdle is how long a copy stream without work stays open.
const copyIdle = 5 * time.Second

func (k *link) serveCopies(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, failed, err := k.open(ctx, true)
	if err != nil {
		return err
	}
	idle := time.NewTimer(copyIdle)
	defer idle.Stop()
	copies := map[ids.PartitionID]*replicaCopy{}
	for {
		k.mu.Lock()
		items := k.copy
		k.copy = nil
		k.mu.Unlock()
		for i, it := range items {
			if err := k.copyOne(ctx, s, it, copies); err != nil {
				unqueueCopies(items[i:])
				return err
			}
		}
		if len(items) > 0 {
			idle.Reset(copyIdle)
			select {
			case err := <-failed:
				return err
			default:
				continue
			}
		}
		select {
		case <-k.notifyCopy:
		case err := <-failed:
			return err
		case <-idle.C:
			// A copy that is under way waits for acknowledgements on this stream; those are not lost by closing it now,
			// since they stand for all before them and the next stream repeats them.
			if k.copiesUnderWay() {
				idle.Reset(copyIdle)
				continue
			}
			return nil
		}
	}
}

func (k *link) copiesUnderWay() (yes bool) {
	k.set.replicas.all(func(hd *hosted) {
		hd.mu.Lock()
		defer hd.mu.Unlock()
		if hd.r.Peers().CopyingTo(k.node) {
			yes = true
		}
	})
	return yes
}

// replicaCopy is what a learner has been sent since its last probe.
type replicaCopy struct {
	exporter
	job replica.CopyJob // the last one
}

// copyOne sends one message's worth of a replica's log from disk, and queues the replica again while there is more.
func (k *link) copyOne(ctx context.Context, s grpc.BidiStreamingClient[internalv1.ReplicateRequest, internalv1.ReplicateResponse], it linkItem,
	copies map[ids.PartitionID]*replicaCopy) error {
	var job replica.CopyJob
	var ok bool
	// Before it is looked at what there is to copy: whatever comes after that queues it again.
	it.hd.mu.Lock()
	it.p.CopyQueued = false
	it.hd.mu.Unlock()
	it.hd.Update(func(r *replica.Replica) { job, ok = r.Peers().NextCopy(it.p) })
	if !ok {
		return nil
	}
	if job.Reset {
		return k.sendReset(s, it, job)
	}
	c := copies[it.hd.ID()]
	if c == nil || c.hd != it.hd || !job.Continues(c.job) || job.Files != c.job.Files {
		if c = (&replicaCopy{exporter{store: k.set.store, rebuilt: k.set.rebuilt, hd: it.hd}, job}); job.Files {
			c.sent = map[ids.StreamID]sentFile{}
		}
	}
	delete(copies, it.hd.ID()) // unless the chunk is sent, its file must be sent again
	chunk, err := c.chunk(job.From, job.Through, k.set.frameBytes)
	if err = it.hd.ReportDamage(err); fault.HasReason(err, ReasonDamaged) {
		it.hd.Update(func(r *replica.Replica) { r.CannotCopy(it.p, job, err) })
		return nil // the repair resumes this copy, and the other partitions continue meanwhile
	} else if err != nil {
		return err
	}
	var m *internalv1.LogAppend
	it.hd.Update(func(r *replica.Replica) {
		m = r.Peers().Copied(it.p, job, chunk.entries, chunk.last, chunk.pos)
		r.Peers().ContinueCopy(it.p)
	})
	if m == nil {
		return nil
	}
	if copies[it.hd.ID()] = c; chunk.file != nil {
		err := chunk.file.Send(func(part *internalv1.ColumnFilePart) error {
			return cmp.Or(awaitCopy(ctx, k.set.copyLimit, len(part.Data)), s.Send(&internalv1.ReplicateRequest{File: part, FilePartition: m.Partition, FileTerm: m.Term}))
		})
		if err != nil {
			return err
		}
	}
	if err := awaitCopy(ctx, k.set.copyLimit, messageSize(m)); err != nil {
		return err
	}
	return s.Send(&internalv1.ReplicateRequest{Appends: []*internalv1.LogAppend{m}})
}

// awaitCopy waits until Config.CopyLimit, which may be nil, allows a number of bytes.
func awaitCopy(ctx context.Context, limit *rate.Limiter, bytes int) error {
	if limit == nil {
		return nil
	}
	return limit.WaitN(ctx, min(bytes, limit.Burst()))
}

// sendReset sends a learner what it needs to begin behind the log's start: where the streams were, and what the
// producers got.
func (k *link) sendReset(s grpc.BidiStreamingClient[internalv1.ReplicateRequest, internalv1.ReplicateResponse], it linkItem, job replica.CopyJob) error {
	var base *internalv1.LogReset
	it.hd.Update(func(r *replica.Replica) { base = r.Peers().BeginReset(it.p, job) })
	if base == nil {
		return nil
	}
	if err := fillReset(k.set.store, base); err != nil {
		return it.hd.ReportDamage(err)
	}
	part := &internalv1.LogReset{}
	send := func(last bool) error {
		part.Partition, part.Term, part.TermStart, part.Probe = base.Partition, base.Term, base.TermStart, base.Probe
		part.Base, part.BaseTerm, part.BaseBytes, part.Last = base.Base, base.BaseTerm, base.BaseBytes, last
		err := s.Send(&internalv1.ReplicateRequest{Resets: []*internalv1.LogReset{part}})
		part = &internalv1.LogReset{Part: part.Part + 1}
		return err
	}
	size := 0
	err := eachProducer(k.set.store, ids.PartitionID(base.Partition), func(key logformat.ProducerKey, rec []byte) error {
		part.Producers = append(part.Producers, &internalv1.LogResetProducer{
			Stream: uint64(key.Stream), ProducerId: key.ID, Record: append([]byte(nil), rec...),
		})
		if size += len(rec) + 32; size < k.set.frameBytes {
			return nil
		}
		size = 0
		return send(false)
	})
	if err != nil {
		return it.hd.ReportDamage(err)
	}
	part.Streams = base.Streams // with the last part, from which on the replica has a log
	return send(true)
}

// fillReset sets BaseBytes, which only the index has.
func fillReset(store *storage.Store, m *internalv1.LogReset) error {
	v, closer, err := store.Get(logformat.IndexKey(ids.PartitionID(m.Partition), logformat.LSN(m.Base)+1))
	if err != nil {
		return err // NotFound means that the index has been trimmed, so the reset is out of date
	}
	defer closer.Close()
	head, _, err := logformat.DecodeIndex(v)
	m.BaseBytes = head.TotalBytes
	return err
}
