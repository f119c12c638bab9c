package commits

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/storage"
)

// Write is what a transaction appends to one log in one partition.
type Write struct {
	Partition ids.PartitionID // of the cluster
	Log       ids.StreamID
	// Since, if not 0, is the closed tick as of which the batches were made: the transaction is refused when a key that they change has been
	// changed by another since.
	Since    ids.Tick
	ReadTick ids.Tick // see partition.AppendRequest; only Server.Commit obeys it
	Batches  []Batch  // in their order
}

// Batch is some records, and hashes of the keys that they change where Write.Since is set. It has no producer.
type Batch struct {
	*millracev1.Batch
	Keys   []uint64
	Claims *replica.Claims // instead of keys and Write.Since
	Kafka  bool            // see partition.AppendRequest
}

// Result is where a transaction has come to.
type Result struct {
	Tick  ids.Tick       // from which on all of it counts
	Bases [][]ids.Offset // of each write's batches
	// Pending says that the logs may not have the transaction's markers yet.
	Pending bool
}

// ReasonConflict is the reason of the error when somebody else has changed the same; its kind is fault.Conflict.
const ReasonConflict = replica.ReasonChanged

const (
	requestBytes = 2 << 20 // of batches in one request to a node; a larger batch goes alone
	prepareTime  = 10 * time.Second
	// endWithin is how long partitions are told that a transaction is aborted. Those that don't hear it ask.
	endWithin = time.Second
	// abortWithin is how long an abort is repeated in the background for the partitions that have not confirmed it.
	abortWithin = 10 * time.Second
)

// Commit makes all writes count at one tick that isn't below seen, or none of them, as long as what they claim holds. It tries again, until ctx ends, while
// partitions move, or others claim the opposite.
//
// Errors: Conflict with ReasonConflict; Stale with catalog.ReasonStaleWidth; what the logs refuse batches for; Unavailable with OUTCOME_UNKNOWN when ctx has ended before the coordinator's
// answer came.
func (s *Server) Commit(ctx context.Context, seen ids.Tick, writes []Write, claims ...Claim) (Result, error) {
	if len(writes) == 0 {
		return Result{Tick: seen}, nil
	}
	s.committing.Add(1)
	defer s.committing.Add(-1)
	more, err := s.claim(ctx, claims)
	if err != nil {
		return Result{}, err
	}
	writes = append(writes[:len(writes):len(writes)], more...)
	return retry.Call(ctx, betweenTries, func(int) (Result, bool, error) {
		if res, ok, err := s.commitUnreplicated(ctx, seen, writes); ok {
			return res, false, err
		}
		res, err := s.try(ctx, seen, writes)
		return res, transient(err) && fault.ReasonOf(err) != "OUTCOME_UNKNOWN" && !fault.HasReason(err, storage.ReasonDiskFull), err
	})
}

// transient reports whether the same batches may be accepted later. Batches with a stale width must be placed again by the caller.
func transient(err error) bool {
	return fault.Retryable(err) && !fault.HasReason(err, catalog.ReasonStaleWidth)
}

// betweenTries differs from one to the next: two that have claimed what the other wants would meet again.
func betweenTries(n int) time.Duration {
	most := min(time.Duration(n)*5*time.Millisecond, 100*time.Millisecond)
	return most/2 + rand.N(most)
}

func (s *Server) try(ctx context.Context, seen ids.Tick, writes []Write) (Result, error) {
	t, err := s.prepare(ctx, seen, writes)
	if err != nil {
		return Result{}, err
	}
	return t.commit(ctx, writes)
}

// prepare begins a transaction, and prepares it in all partitions. After an error it has been aborted.
func (s *Server) prepare(ctx context.Context, seen ids.Tick, writes []Write) (*attempt, error) {
	id, err := s.newID(ctx)
	if err != nil {
		return nil, err
	}
	t := &attempt{srv: s, id: id, begun: s.Newest(), tick: seen, partitions: map[ids.PartitionID]ids.Epoch{}}
	for _, w := range writes {
		t.bases = append(t.bases, make([]ids.Offset, len(w.Batches)))
	}
	if err := t.prepare(ctx, writes); err != nil {
		t.abort(writes)
		return nil, err
	}
	return t, nil
}

// commit has a prepared transaction decided.
func (t *attempt) commit(ctx context.Context, writes []Write) (Result, error) {
	d, err := t.srv.decide(ctx, &internalv1.CommitDecideRequest{Transaction: t.id, Tick: uint64(t.tick), Partitions: t.members(), BegunTick: uint64(t.begun)})
	switch {
	case err != nil:
		return Result{}, fault.Wrap(fault.Unavailable, err, "it is unknown whether the transaction was committed").WithReason("OUTCOME_UNKNOWN")
	case d.Tick == 0:
		t.abort(writes)
		return Result{}, fault.New(fault.Unavailable, "the transaction took too long, and was aborted; retry").WithReason(ReasonAborted)
	}
	return Result{Tick: ids.Tick(d.Tick), Bases: t.bases, Pending: true}, nil
}

// attempt is one try to commit.
type attempt struct {
	srv   *Server
	id    uint64
	begun ids.Tick

	mu         sync.Mutex
	tick       ids.Tick // the highest bound
	bases      [][]ids.Offset
	partitions map[ids.PartitionID]ids.Epoch
}

func (t *attempt) members() (out []*internalv1.CommitPartition) {
	for p, e := range t.partitions {
		out = append(out, &internalv1.CommitPartition{Partition: uint32(p), Epoch: uint64(e)})
	}
	return out
}

// piece is a batch on its way: the at-th of writes[write].
type piece struct {
	write, at int
	msg       *internalv1.CommitBatch
}

// prepare appends all batches. Ticks wait from the last batch of a log on, so those go together, after all others.
func (t *attempt) prepare(whole context.Context, writes []Write) error {
	ctx, cancel := context.WithTimeout(whole, prepareTime+time.Duration(sizeOf(writes)>>20)*time.Second)
	defer cancel()
	var first, last []piece
	for i, w := range writes {
		for k, b := range w.Batches {
			p := piece{i, k, &internalv1.CommitBatch{
				Partition: uint32(w.Partition), Log: uint64(w.Log), Batch: b.Batch, UnchangedSince: uint64(w.Since), Keys: b.Keys, Claims: claimsMessage(b.Claims), Prepares: k == len(w.Batches)-1,
				Kafka: b.Kafka, ReadTick: uint64(w.ReadTick),
			}}
			if b.Claims != nil {
				p.msg.UnchangedSince = 0
			}
			if p.msg.Prepares {
				last = append(last, p)
			} else {
				first = append(first, p)
			}
		}
	}
	err := t.write(ctx, first)
	if err == nil {
		err = t.write(ctx, last)
	}
	if whole.Err() == nil && (fault.KindOf(err) == fault.Deadline || errors.Is(err, context.DeadlineExceeded)) {
		return fault.Wrap(fault.Unavailable, err, "a partition did not accept the transaction's records in time; retry")
	}
	return err
}

func sizeOf(writes []Write) (n int) {
	for _, w := range writes {
		for _, b := range w.Batches {
			n += len(b.Payload)
		}
	}
	return n
}

// write appends pieces: those for one node in their order, a request at a time.
func (t *attempt) write(ctx context.Context, pieces []piece) error {
	if len(pieces) == 0 {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	all := t.srv.State().GetPartitions()
	by := map[ids.NodeID][]piece{}
	for _, p := range pieces {
		if int(p.msg.Partition) >= len(all) || all[p.msg.Partition].Primary == "" {
			return fault.New(fault.Unavailable, "partition %d currently has no primary; retry", p.msg.Partition)
		}
		node := ids.NodeID(all[p.msg.Partition].Primary)
		by[node] = append(by[node], p)
	}
	errs := make(chan error, len(by))
	for node, mine := range by {
		go func() {
			for len(mine) > 0 {
				n, size := 0, 0
				for n < len(mine) && (n == 0 || size+proto.Size(mine[n].msg) <= requestBytes) {
					size += proto.Size(mine[n].msg)
					n++
				}
				if err := t.send(ctx, node, mine[:n]); err != nil {
					errs <- err
					return
				}
				mine = mine[n:]
			}
			errs <- nil
		}()
	}
	var err error
	for range by {
		e := <-errs
		switch {
		case e == nil:
		case err == nil:
			err = e
			cancel() // what the others say from here on may be of this
		case transient(err) && !transient(e) && fault.KindOf(e) != fault.Canceled:
			err = e // what is refused for good counts, though another was only late
		}
	}
	return err
}

var errMoved = fault.New(fault.Unavailable, "a partition of the transaction has moved to another node; retry")

// whileLed returns a context that ends with errMoved once another node leads one of the pieces' partitions: a node that hangs would else hold up the
// transaction for as long as it may take.
func (t *attempt) whileLed(ctx context.Context, node ids.NodeID, pieces []piece) (context.Context, context.CancelFunc) {
	led, cancel := context.WithCancelCause(ctx)
	t.srv.tasks.Go(func() {
		for {
			changed, all := t.srv.Changed(), t.srv.State().GetPartitions()
			for _, p := range pieces {
				if ids.NodeID(all[p.msg.Partition].Primary) != node {
					cancel(errMoved)
				}
			}
			select {
			case <-changed:
			case <-led.Done():
				return
			}
		}
	})
	return led, func() { cancel(nil) }
}

// send appends pieces at one node.
func (t *attempt) send(ctx context.Context, node ids.NodeID, pieces []piece) error {
	req := &internalv1.CommitWriteRequest{Transaction: t.id}
	for _, p := range pieces {
		req.Batches = append(req.Batches, p.msg)
	}
	if node != t.srv.Self {
		var cancel context.CancelFunc
		ctx, cancel = t.whileLed(ctx, node, pieces)
		defer cancel()
	}
	resp, err := t.srv.writeAt(ctx, node, req)
	if err != nil && errors.Is(context.Cause(ctx), errMoved) {
		return errMoved
	}
	if err != nil {
		return err
	}
	if len(resp.Written) != len(pieces) {
		return fault.New(fault.Internal, "a node returned results for only %d of %d batches", len(resp.Written), len(pieces))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, w := range resp.Written {
		if w.Error != nil {
			if e := error(fault.FromStatus(status.FromProto(w.Error))); err == nil || transient(err) {
				err = e
			}
			continue
		}
		p := pieces[i]
		t.bases[p.write][p.at] = ids.Offset(w.BaseOffset)
		t.tick = max(t.tick, ids.Tick(w.Bound))
		at := ids.PartitionID(p.msg.Partition)
		t.partitions[at] = max(t.partitions[at], ids.Epoch(w.Epoch))
	}
	return err
}

// writeAt calls Write on a node.
func (s *Server) writeAt(ctx context.Context, node ids.NodeID, req *internalv1.CommitWriteRequest) (*internalv1.CommitWriteResponse, error) {
	if proto.Size(req) <= relayedBytes {
		if res, ok, err := s.relayed(ctx, node, &internalv1.CommitCall{Write: req}); ok {
			return res.GetWrite(), err
		}
	}
	if node == s.Self {
		return s.Write(ctx, req)
	}
	conn, err := s.Peers.Conn(node)
	if err != nil {
		return nil, err
	}
	resp, err := internalv1.NewCommitsClient(conn).Write(ctx, req)
	return resp, fromRPC(err)
}

// abort tells the partitions that nothing comes of it. That needs no decision: nobody else can commit it. It waits until they know, so that
// the next attempt finds no key held by this one.
func (t *attempt) abort(writes []Write) {
	req := &internalv1.CommitEndRequest{Transaction: t.id}
	for _, w := range writes {
		if !slices.ContainsFunc(req.Partitions, func(p *internalv1.CommitPartition) bool { return p.Partition == uint32(w.Partition) }) {
			req.Partitions = append(req.Partitions, &internalv1.CommitPartition{Partition: uint32(w.Partition)})
		}
	}
	if req.Partitions = t.srv.end(req, endWithin); len(req.Partitions) == 0 {
		return
	}
	// A partition that was not prepared would hold the transaction's keys for a long time before it asks.
	t.srv.tasks.Go(func() {
		ctx, cancel := context.WithTimeout(t.srv.ctx, abortWithin)
		defer cancel()
		for tries := 1; len(req.Partitions) > 0 && retry.Pause(ctx, betweenTries(tries)) == nil; tries++ {
			req = &internalv1.CommitEndRequest{Transaction: t.id, Partitions: t.srv.end(req, endWithin)}
		}
	})
}
