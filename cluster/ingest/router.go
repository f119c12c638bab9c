package ingest

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/lifetime"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// ForwardedKey is the response header with which a node accepts a stream of forwarded appends.
const ForwardedKey = "millrace-forwarded"

// forwardQueue bounds the batches that wait for the stream to another node. Admission bounds their bytes.
const forwardQueue = 256

// answerWait is how long a live node that has left a partition may still answer the batches that it was sent.
const answerWait = time.Second

// appendJob is one batch on its way to its partition's primary. done is called once, from any goroutine.
type appendJob struct {
	stream    *streamv1.Stream
	batch     *millracev1.Batch
	lease     *buffer.Lease // of its payload; may be nil
	seenTick  ids.Tick
	since     ids.Tick        // see partition.AppendRequest.UnchangedSince
	keys      []uint64        // see partition.AppendRequest.Keys
	forwarded bool            // from another node: never forwarded again, or two nodes could bounce it
	at        ids.PartitionID // the cluster partition and the log of the batch; set by append
	log       ids.StreamID
	done      func(*millracev1.Appended, error)
}

// leasedFrom returns a job whose payload is reused when the log no longer needs it. pool may be nil.
func (job appendJob) leasedFrom(pool *buffer.Pool) appendJob {
	lease, done := pool.Adopt(job.batch.Payload), job.done
	if job.lease = lease; lease != nil {
		job.done = func(a *millracev1.Appended, err error) {
			if done(a, err); err == nil { // a failed job can still be queued for another node
				lease.Release()
			}
		}
	}
	return job
}

// router sends batches to their partition's primary, locally or over one stream per node.
type router struct {
	self    ids.NodeID
	host    *partition.Host
	peers   *peers.Pool
	applied *catalogcache.Applied
	tracer  Tracer
	scope   *lifetime.Scope
	log     *slog.Logger
	refused *fault.Counts // batches that reached no primary

	maxStaleness time.Duration

	mu       sync.Mutex
	closed   bool
	forwards map[ids.NodeID]*forward
	wait     sync.WaitGroup
}

// ReasonNoPrimary is the reason of an append that reached no primary, and is therefore safe to retry.
const ReasonNoPrimary = "NO_PRIMARY"

// append starts the job. It may block while the log or the other node has too much in flight.
func (r *router) append(ctx context.Context, job appendJob) {
	c, p := r.applied.Snapshot(), job.batch.Partition
	var ok bool
	if job.at, job.log, ok = c.Place(job.stream, int(p)); !ok && job.forwarded { // the sender has a newer catalog
		job.done(nil, fault.New(fault.Unavailable, "partition %d of %q is not known on its primary yet; retry", p, job.stream.Name).WithReason(replica.ReasonNotOpen))
		return
	} else if !ok {
		job.done(nil, fault.New(fault.Invalid, "partition %d: stream %q has partitions 0 to %d", p, job.stream.Name, c.PartitionsOf(job.stream)-1))
		return
	}
	primary, ok := c.Primary(job.at)
	switch {
	case !ok:
		err := fault.New(fault.Unavailable, "partition %d currently has no primary; retry", p).WithReason(ReasonNoPrimary)
		r.refused.Add(err)
		job.done(nil, err)
	case primary == r.self:
		r.appendHere(job)
	case job.forwarded:
		job.done(nil, fault.New(fault.NotPrimary, "partition %d has moved to node %s; retry", p, c.Name(string(primary))))
	default:
		f, err := r.forwardTo(primary)
		if err != nil {
			job.done(nil, err)
			return
		}
		f.send(ctx, job)
	}
}

func (r *router) appendHere(job appendJob) {
	start := time.Now()
	r.host.Append(partition.AppendRequest{
		Partition: job.at, Stream: job.log,
		Batch: job.batch, Lease: job.lease, SeenTick: job.seenTick, UnchangedSince: job.since, Keys: job.keys,
		Checked: !job.forwarded,
	}, func(res replica.AppendResult, err error) {
		if err != nil {
			job.done(nil, err)
			return
		}
		r.tracer.Appended(job.stream.Name, job.at, res, start)
		appended := &millracev1.Appended{Partition: job.batch.Partition, BaseOffset: uint64(res.BaseOffset), Count: res.Count, Tick: uint64(res.Tick)}
		if res.Duplicate {
			r.scope.Go(func() { job.done(r.confirmDuplicate(job, appended)) }) // must not block the log's goroutine
			return
		}
		job.done(appended, nil)
	})
}

// configure fails the batches that wait for a node that is no longer their primary, because it may never answer. Their outcome is unknown. A node that
// is alive gets answerWait first: one that stops leaves the in-sync set right after its handover, and that news can overtake its answers.
func (r *router) configure(c *catalogcache.Snapshot) {
	r.mu.Lock()
	forwards := slices.Collect(maps.Values(r.forwards))
	r.mu.Unlock()
	for _, f := range forwards {
		stranded := f.stranded(c)
		if c.Members[f.node].GetState() == internalv1.MemberState_MEMBER_STATE_DEAD {
			f.abandon(stranded, c)
		} else if len(stranded) > 0 {
			time.AfterFunc(answerWait, func() { f.abandon(stranded, c) })
		}
	}
}

func (r *router) forwardTo(node ids.NodeID) (*forward, error) {
	// The primary trusts this node's authorization, and a node without ticks learns of no REVOKE.
	if err := r.applied.Fresh(r.maxStaleness); err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil, fault.New(fault.Unavailable, "this node is stopping; retry on another node")
	}
	if f := r.forwards[node]; f != nil {
		return f, nil
	}
	conn, err := r.peers.Conn(node)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	f := &forward{
		node: node, cancel: cancel, jobs: make(chan appendJob, forwardQueue),
		pending: map[uint64]appendJob{}, done: make(chan struct{}),
	}
	r.forwards[node] = f
	r.wait.Go(func() {
		defer cancel()
		err := f.run(ctx, conn)
		r.mu.Lock()
		delete(r.forwards, node)
		r.mu.Unlock()
		f.fail(err)
		r.log.Debug("forwarding ended", "to", node, "err", err)
	})
	return f, nil
}

// close fails the pending batches and waits for the streams to end.
func (r *router) close() {
	r.mu.Lock()
	r.closed = true
	for _, f := range r.forwards {
		f.cancel()
	}
	r.mu.Unlock()
	r.wait.Wait()
}

// forward is the stream of appends to one other node.
type forward struct {
	node   ids.NodeID
	cancel context.CancelFunc
	jobs   chan appendJob
	done   chan struct{} // closed when the stream accepts no more jobs

	mu      sync.Mutex
	ended   error // why the stream ended; set before done is closed
	next    uint64
	pending map[uint64]appendJob
}

func (f *forward) send(ctx context.Context, job appendJob) {
	select {
	case f.jobs <- job:
		// If the stream has ended meanwhile, no goroutine is left to take the job.
		select {
		case <-f.done:
			f.drain()
		default:
		}
	case <-f.done:
		job.done(nil, f.unsent())
	case <-ctx.Done():
		job.done(nil, fault.Wrap(fault.Canceled, ctx.Err(), "append to partition %d", job.batch.Partition))
	}
}

// run sends jobs and dispatches answers until the stream breaks or ctx ends.
func (f *forward) run(ctx context.Context, conn grpc.ClientConnInterface) error {
	stream, err := openForward(ctx, conn)
	if err != nil {
		return err
	}
	received := make(chan error, 1)
	go func() { received <- f.receive(stream) }()
	for {
		select {
		case job := <-f.jobs:
			f.mu.Lock()
			f.next++
			id := f.next
			f.pending[id] = job
			f.mu.Unlock()
			req := &millracev1.AppendRequest{
				RequestId: id, Stream: job.stream.Name, SeenTick: uint64(job.seenTick), Batch: job.batch,
				UnchangedSince: uint64(job.since), ChangedKeys: job.keys,
			}
			if err := stream.Send(req); err != nil && !errors.Is(err, io.EOF) {
				f.cancel()
				<-received
				return err
			}
		case err := <-received: // also after a Send that met io.EOF
			return err
		}
	}
}

// openForward opens the stream to another node and waits until that node accepts it. If it does not, no batch has been sent, so all can be retried.
func openForward(ctx context.Context, conn grpc.ClientConnInterface) (millracev1.Ingest_AppendStreamClient, error) {
	stream, err := internalv1.NewAppendsClient(conn).Forward(ctx)
	if err != nil {
		return nil, err
	}
	if header, err := stream.Header(); err != nil || len(header.Get(ForwardedKey)) > 0 {
		return stream, err
	}
	_, err = stream.Recv() // a stream without the header has ended, and Recv returns the reason
	return nil, err
}

func (f *forward) receive(stream millracev1.Ingest_AppendStreamClient) error {
	for {
		resp, err := stream.Recv()
		if err != nil {
			return err
		}
		switch job, ok := f.take(resp.RequestId); {
		case !ok:
		case resp.Error != nil:
			job.done(nil, fault.FromStatus(status.FromProto(resp.Error)))
		case len(resp.Appended) != 1:
			job.done(nil, fault.New(fault.Internal, "node %s acknowledged a batch %d times", f.node, len(resp.Appended)))
		default:
			job.done(resp.Appended[0], nil)
		}
	}
}

// stranded returns the IDs of the jobs whose partition has moved away from the stream's node. After a handover, that node is still in sync and
// answers them itself, so their outcome does not become unknown.
func (f *forward) stranded(c *catalogcache.Snapshot) []uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []uint64
	for id, job := range f.pending {
		if _, ok := c.Primary(job.at); !ok || !slices.Contains(c.State.Partitions[job.at].InSync, string(f.node)) {
			out = append(out, id)
		}
	}
	return out
}

// abandon fails those of the stranded jobs that still have no answer.
func (f *forward) abandon(stranded []uint64, c *catalogcache.Snapshot) {
	for _, id := range stranded {
		if job, ok := f.take(id); ok {
			job.done(nil, fault.New(fault.Unavailable, "partition %d has moved from node %s; retry", job.batch.Partition, c.Name(string(f.node))))
		}
	}
}

// take removes a job from those that wait for an answer.
func (f *forward) take(id uint64) (job appendJob, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	job, ok = f.pending[id]
	delete(f.pending, id)
	return job, ok
}

// fail ends the stream and fails its jobs. The outcome of those that were sent is unknown.
func (f *forward) fail(err error) {
	f.mu.Lock()
	f.ended = err
	pending := f.pending
	f.pending = map[uint64]appendJob{}
	f.mu.Unlock()
	close(f.done)
	for _, job := range pending {
		job.done(nil, f.unanswered())
	}
	f.drain()
}

func (f *forward) drain() {
	for {
		select {
		case job := <-f.jobs:
			job.done(nil, f.unsent())
		default:
			return
		}
	}
}

func (f *forward) reason() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.ended
}

// unanswered returns the error for a batch that may have been appended.
func (f *forward) unanswered() error {
	return fault.Wrap(fault.Unavailable, f.reason(), "lost the connection to node %s; retry", f.node)
}

// unsent returns the error for a batch that never left this node, and may be sent to the next primary.
func (f *forward) unsent() error {
	return fault.Wrap(fault.Unavailable, f.reason(), "no connection to node %s, the partition's primary; retry", f.node).WithReason(ReasonNoPrimary)
}
