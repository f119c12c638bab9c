package partition

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// replicationService is the receiving side of replication. It passes the primaries' messages to this node's followers and learners, and
// serves the requests of other replicas for batches and column files. Each stream has its own state and lock; see inbound.
type replicationService struct {
	internalv1.UnimplementedReplicationServer
	node       ids.NodeID
	replicas   *replicaTable
	cluster    *clusterView
	life       *lifetime
	clock      *hostClock
	store      *storage.Store
	writer     *logWriter
	buffers    *buffer.Pool
	links      *Links
	log        *slog.Logger
	ackTimeout time.Duration

	files     *Files
	repairer  *Repairer
	providing *semaphore.Weighted // bounds the requests for batches and files that are served at once
}

// inbound is one stream of a peer that is the primary of partitions.
type inbound struct {
	from   ids.NodeID
	bulk   bool // copies come on it
	mu     sync.Mutex
	acks   []*hosted              // TakeAck has something
	direct []*internalv1.LogReply // as they are, at most maxReplies
	closed bool
	full   bool // a reply found no room: the stream ends, and the primary asks again on the next
	notify chan struct{}

	files logformat.FileAssembler

	agreedBelow ids.StreamID // lower IDs mean the same objects on both nodes

	short    func() bool // whether this node's disk is nearly full
	heldBack time.Time   // since when entries are, or were until it took them all the same; zero: they aren't
}

// maxReplies bounds the answers that wait for a primary to take them.
const maxReplies = 1 << 14

// reply queues answers. in.mu is held.
func (in *inbound) reply(m ...*internalv1.LogReply) {
	if len(in.direct)+len(m) > maxReplies {
		in.full = true
		return
	}
	in.direct = append(in.direct, m...)
}

// answer queues what a replica has to tell its primary. Its lock is held.
func (hd *hosted) answer(replies []*internalv1.LogReply, ack bool) {
	in := hd.inbound
	if in == nil {
		return // the stream is gone; the next one begins with a probe
	}
	in.mu.Lock()
	in.reply(replies...)
	if ack && !hd.ackQueued {
		hd.ackQueued = true
		in.acks = append(in.acks, hd)
	}
	in.mu.Unlock()
	poke(in.notify)
}

// attach makes the stream the one that gets the replica's answers. The replica's lock is held.
func (hd *hosted) attach(in *inbound) {
	if hd.inbound != in {
		hd.inbound, hd.ackQueued = in, false
	}
}

// Replicate implements internalv1.ReplicationServer.
func (s *replicationService) Replicate(stream grpc.BidiStreamingServer[internalv1.ReplicateRequest, internalv1.ReplicateResponse]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	hello := first.Hello
	switch {
	case hello == nil || hello.Version != protocolVersion:
		return fault.New(fault.Unsupported, "replication protocol version %d is not supported; this node uses version %d", hello.GetVersion(), protocolVersion)
	case hello.To != string(s.node):
		return fault.New(fault.Conflict, "this is node %s, not %s", s.node, hello.To).WithReason("WRONG_NODE")
	case hello.From == hello.To:
		return fault.New(fault.Conflict, "node %s cannot replicate to itself", hello.From).WithReason("WRONG_NODE")
	case !s.life.begin():
		return fault.New(fault.Unavailable, "this node is stopping")
	}
	defer s.life.tasks.Done()
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	defer context.AfterFunc(s.life.ctx, cancel)()
	in := &inbound{from: ids.NodeID(hello.From), bulk: hello.Bulk, short: s.store.Short, notify: make(chan struct{}, 1)}
	received := make(chan error, 1)
	s.life.tasks.Go(func() { received <- s.receive(ctx, in, first, stream) })
	sent := make(chan error, 1)
	s.life.tasks.Go(func() { sent <- in.send(ctx, stream) })
	select {
	case err = <-received:
		cancel()
		<-sent
	case err = <-sent:
		// The receiving goroutine ends once this method has returned and so ended the stream.
	case <-ctx.Done():
		<-sent
	}
	in.mu.Lock()
	in.closed = true
	in.mu.Unlock()
	s.replicas.all(func(hd *hosted) {
		hd.mu.Lock()
		if hd.inbound == in {
			hd.inbound = nil
		}
		hd.mu.Unlock()
	})
	if errors.Is(err, io.EOF) || errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// send sends answers until ctx ends; what gathers while one message is being sent goes in the next.
func (in *inbound) send(ctx context.Context, stream grpc.BidiStreamingServer[internalv1.ReplicateRequest, internalv1.ReplicateResponse]) error {
	var acks []*hosted
	var room <-chan time.Time // while the primary believes that there is none: nothing else may be on its way to it then
	for short := false; ; {
		select {
		case <-in.notify:
		case <-room:
		case <-ctx.Done():
			return nil
		}
		was := short
		if short = in.short(); short {
			room = time.After(roomTold)
		}
		in.mu.Lock()
		acks, in.acks = in.acks, acks[:0]
		replies := in.direct
		in.direct = nil
		in.mu.Unlock()
		for _, hd := range acks {
			hd.mu.Lock()
			if hd.inbound == in { // else the answers go to a newer stream
				hd.ackQueued = false
				if m := hd.r.TakeAck(); m != nil {
					replies = append(replies, m)
				}
			}
			hd.mu.Unlock()
		}
		clear(acks)
		if len(replies) == 0 && short == was {
			continue
		}
		if err := stream.Send(&internalv1.ReplicateResponse{Replies: replies, DiskShort: short}); err != nil {
			return err
		}
	}
}

// receive processes a primary's messages until the stream ends. It pauses while the log writer's queue is full.
func (s *replicationService) receive(ctx context.Context, in *inbound, m *internalv1.ReplicateRequest, stream grpc.BidiStreamingServer[internalv1.ReplicateRequest, internalv1.ReplicateResponse]) error {
	for {
		if err := s.writer.wait(ctx, in.bulk); err != nil {
			return err
		}
		in.mu.Lock()
		full := in.full
		in.mu.Unlock()
		if full {
			return fault.New(fault.Exhausted, "node %s is not reading its %d pending responses", in.from, maxReplies)
		}
		if err := s.waitForRoom(ctx, in, m); err != nil {
			return err
		}
		if m.File != nil {
			if err := s.receiveFile(ctx, in, m); err != nil {
				return err
			}
		}
		for _, a := range m.Appends {
			if err := s.receiveAppend(ctx, in, a); err != nil {
				return err
			}
		}
		for _, r := range m.Resets {
			if err := checkTerm(r.Term, r.TermStart); err != nil {
				return err
			}
			s.receiveOn(in, r.Partition, r.Term, func(rep *replica.Replica) { rep.ReceiveReset(s.clock.uptime(), in.from, r) })
		}
		var err error
		if m, err = stream.Recv(); err != nil {
			return err
		}
	}
}

const (
	// roomInterval is how often a follower whose disk is nearly full looks for room.
	roomInterval = 100 * time.Millisecond
	// roomTold is how often it looks whether the primary can be told that there is room again.
	roomTold = 500 * time.Millisecond
)

// waitForRoom holds a primary's entries back while the disk is nearly full, so that the primary continues without this replica. The remaining
// space is for this node's own deletions, which would otherwise queue behind the entries.
//
// If the replica is still in sync after three acknowledgement timeouts, the primary cannot continue without it. The replica then accepts the
// few entries that were appended before the primary learned of the full disk, because no tick closes until they are committed.
func (s *replicationService) waitForRoom(ctx context.Context, in *inbound, m *internalv1.ReplicateRequest) error {
	entries := slices.ContainsFunc(m.Appends, func(a *internalv1.LogAppend) bool { return len(a.Entries) > 0 })
	if !entries && m.File == nil {
		return nil
	}
	if s.store.Spare() == nil {
		in.heldBack = time.Time{}
		return nil
	}
	ticker := time.NewTicker(roomInterval)
	defer ticker.Stop()
	if in.heldBack.IsZero() {
		in.heldBack = time.Now()
		poke(in.notify) // the primary should know
		s.log.Warn("this node's disk is nearly full; it stops replicating partitions that have enough other replicas", "primary", in.from, "error", s.store.Spare())
	}
	for s.store.Spare() != nil {
		if time.Since(in.heldBack) > 3*s.ackTimeout && slices.ContainsFunc(m.Appends, s.inSyncFor) {
			return nil
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	in.heldBack = time.Time{}
	return nil
}

// inSyncFor reports whether this node is in the in-sync set of a message's partition.
func (s *replicationService) inSyncFor(a *internalv1.LogAppend) bool {
	hd := s.replicas.slot(ids.PartitionID(a.Partition))
	if hd == nil {
		return false
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	return slices.Contains(hd.r.Config().InSync, string(s.node))
}

func (s *replicationService) receiveAppend(ctx context.Context, in *inbound, a *internalv1.LogAppend) error {
	m, err := replica.DecodeAppend(a)
	if err == nil {
		err = checkTerm(a.Term, a.TermStart)
	}
	if err != nil {
		// The message was corrupted in transit. The primary starts over on a new stream.
		return fault.Wrap(fault.Corrupted, err, "unexpected message from node %s for partition %d", in.from, a.Partition)
	}
	if err := s.awaitStreams(ctx, in, m); err != nil {
		return err
	}
	if s.links.Observer != nil && !in.bulk {
		m.EachBatch(s.links.Observer.Received)
	}
	m.ReuseIn(s.buffers)
	s.receiveOn(in, a.Partition, a.Term, func(r *replica.Replica) { r.Receive(s.clock.uptime(), in.from, m) })
	return nil
}

// checkTerm refuses what no primary says: a replica would remember it for good.
func checkTerm(t *internalv1.LogTerm, start uint64) error {
	if t.GetEpoch() == 0 || t.GetEpoch() > maxEpoch || t.GetBoot() == 0 || start == 0 {
		return fault.New(fault.Corrupted, "invalid message for term %d/%d, which begins at %d", t.GetEpoch(), t.GetBoot(), start)
	}
	return nil
}

// maxEpoch is far above any epoch that a partition will have.
const maxEpoch = 1 << 56

// receiveOn passes a message to its replica, or replies that the replica is missing.
func (s *replicationService) receiveOn(in *inbound, partition uint32, t *internalv1.LogTerm, fn func(*replica.Replica)) {
	missing := func() {
		in.mu.Lock()
		in.reply(&internalv1.LogReply{Partition: partition, Kind: internalv1.LogReplyKind_LOG_REPLY_KIND_MISSING, Term: t})
		in.mu.Unlock()
		poke(in.notify)
	}
	hd := s.replicas.slot(ids.PartitionID(partition))
	if hd == nil {
		missing()
		return
	}
	var out outcome
	hd.mu.Lock()
	in.mu.Lock()
	closed := in.closed
	in.mu.Unlock()
	switch {
	case closed:
		hd.mu.Unlock()
		return
	case hd.r.Removed(), !slices.Contains(hd.r.Config().GetReplicas(), string(in.from)):
		// The replica has been removed, or this node has yet to apply the configuration that includes the sender.
		hd.mu.Unlock()
		missing()
		return
	}
	current, late := hd.inbound, logformat.TermOf(t).Less(hd.r.Term())
	hd.attach(in)
	fn(hd.r)
	hd.settle(&out)
	if late && current != nil { // a former primary gets its rejection, but not the acknowledgements that the current one waits for
		hd.attach(current)
	}
	hd.mu.Unlock()
	hd.finish(&out)
}

// LogEnds implements internalv1.ReplicationServer.
func (s *replicationService) LogEnds(_ context.Context, req *internalv1.LogEndsRequest) (*internalv1.LogEndsResponse, error) {
	if req.To != string(s.node) {
		return nil, fault.New(fault.Conflict, "this is node %s, not %s", s.node, req.To).WithReason("WRONG_NODE")
	}
	resp := &internalv1.LogEndsResponse{}
	for _, p := range req.Partitions {
		pos, err := s.replicas.logEnd(ids.PartitionID(p))
		if err != nil {
			continue
		}
		resp.Ends = append(resp.Ends, &internalv1.LogPosition{
			Partition: p, Epoch: uint64(pos.Epoch), Last: uint64(pos.Last), Commit: uint64(pos.Commit),
			LastTerm: &internalv1.LogTerm{Epoch: uint64(pos.LastEpoch), Boot: pos.LastBoot},
		})
	}
	return resp, nil
}
