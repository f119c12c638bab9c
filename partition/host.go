package partition

import (
	"context"
	"encoding/binary"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/partition/compaction"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/partition/tiering"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/storage"
)

// Host runs the replicas of one node. Its methods are safe for concurrent use; those that give it something in order
// (Configure, Tick) must be called one after the other.
type Host struct {
	cfg   Config
	opt   replica.Options
	store *storage.Store
	peers Peers
	log   *slog.Logger
	boot  uint64
	start time.Time

	slots   atomic.Pointer[[]*hosted] // by partition id; nil: no replica here
	clock   clusterClock
	writer  *logWriter
	flight  budget
	buffers *buffer.Pool // see Buffers
	inTick  tickBudget
	closed  closings
	links   links
	caller  caller
	watch   watch
	trims   trimQueue
	asked   atomic.Bool           // a tick was asked for since the last one
	backups atomic.Int32          // open Archives
	broken  atomic.Pointer[error] // no write will succeed any more
	refused atomic.Pointer[error] // writes are refused for now
	stopped atomic.Bool
	stopCtx context.Context // ends when Run does
	stop    context.CancelFunc

	servingMu sync.Mutex
	serving   sync.WaitGroup // peers' requests, and repairs

	confMu    sync.Mutex
	state     *internalv1.ClusterState // the last given to Configure
	cat       *replica.Catalog
	primaries []*hosted
	early     []earlyTick

	tier                 *tiering.Tier
	compactor            *compaction.Compactor
	cuts                 openCuts
	rebuilt              rebuiltCache
	verifying            *semaphore.Weighted // see maxVerifications
	repairing, providing *semaphore.Weighted // for the batches that are fetched for this node, and for others
	known                atomic.Pointer[knownStreams]
	erasable             atomic.Uint64 // see erasable.go

	counts    counts
	latencies latencies
}

type counts struct {
	appends, appendBytes, groups, pending atomic.Int64
	commitNanos                           atomic.Int64 // moving average
	taken                                 sync.Map     // ids.StreamID to *taken
	refusals                              fault.Counts
}

// earlyTick is a tick that waits for the Raft index that it was issued at.
type earlyTick struct {
	tick  ids.Tick
	index uint64
}

// maxEarlyTicks bounds them; a tick that is left out only makes the next one coarser.
const maxEarlyTicks = 1024

// hosted is a replica with its lock, and what the host keeps with it. Lock order: confMu, hosted.mu, everything else.
type hosted struct {
	host *Host

	mu        sync.Mutex
	r         *replica.Replica
	inbound   *inbound // where the primary's messages come from
	ackQueued bool
	watched   bool
	held      bool           // as was told in the log
	queued    [2]int         // writes in the log writer's queues; guarded by it
	used      resource.Share // of Host.flight

	retention map[ids.StreamID]retained // only for the retention loop
	findings  findings
}

// NewHost returns a host with the replicas that the log store holds. They do nothing before Configure.
//
// Errors: Invalid settings; those of the store; Corrupted when a replica's state can't be read.
func NewHost(cfg Config, store *storage.Store, peers Peers, log *slog.Logger) (*Host, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	h := &Host{cfg: cfg, store: store, peers: peers, log: log, start: time.Now(), cat: &replica.Catalog{}}
	h.clock.began, h.buffers = h.start, buffer.NewPool(minLeased(), cfg.BufferBytes)
	h.opt = replica.Options{
		HoldWait: cfg.HoldWait, AckTimeout: cfg.AckTimeout, StartGrace: cfg.StartGrace, CommitTimeout: cfg.CommitTimeout,
		MinInSync: cfg.MinInSync, CopyWindow: cfg.CopyWindow,
	}
	h.stopCtx, h.stop = context.WithCancel(context.Background())
	h.flight = newBudget(cfg.InFlightBytes, cfg.PartitionBytes)
	h.inTick.limit = cfg.TickBytes
	h.writer = newLogWriter(store, cfg.GroupBytes, int(2*cfg.InFlightBytes))
	h.writer.written, h.writer.refused, h.writer.broken = h.written, h.writesRefused, h.writesBroken
	h.closed.notify = make(chan struct{}, 1)
	h.caller.notify = make(chan struct{}, 1)
	h.watch.init()
	h.verifying, h.repairing, h.providing = semaphore.NewWeighted(maxVerifications), semaphore.NewWeighted(maxRepairs), semaphore.NewWeighted(maxRepairs)
	h.noteKnown(0)
	h.rebuilt.init(cfg.RebuiltBytes)
	h.tier = tiering.New(h.stopCtx, cfg.Tiering, driver{h}, tieringHost{h}, store, log)
	h.compactor = h.newCompactor()
	h.trims.notify = make(chan struct{}, 1)
	h.links.byNode, h.links.closed = map[ids.NodeID]*link{}, map[ids.NodeID]*link{}
	slots := []*hosted{}
	h.slots.Store(&slots)
	if err := h.countBoot(); err != nil {
		return nil, err
	}
	if err := h.loadErasable(); err != nil {
		return nil, err
	}
	return h, h.recover()
}

// metaKeyBoot names the stored count of process starts.
const metaKeyBoot = "partition boot"

// countBoot numbers this process: entries that an earlier one appended in the same epoch and lost are told from ours by
// it.
func (h *Host) countBoot() error {
	key := storage.MetaKey(metaKeyBoot)
	v, closer, err := h.store.Get(key)
	switch {
	case fault.KindOf(err) == fault.NotFound:
	case err != nil:
		return err
	case len(v) != 8:
		return fault.New(fault.Corrupted, "the stored restart count has %d bytes, expected 8", len(v))
	default:
		h.boot = binary.LittleEndian.Uint64(v)
		if err := closer.Close(); err != nil {
			return err
		}
	}
	// At least the clock's seconds: a folder that was put back from a backup, and so has forgotten some starts, doesn't give
	// a term out again.
	h.boot = max(h.boot+1, uint64(max(h.cfg.Now().Unix(), 0)))
	b := h.store.NewBatch()
	defer b.Close()
	b.Set(key, binary.LittleEndian.AppendUint64(nil, h.boot))
	return h.store.Commit(b, true)
}

// now is the time since the host was made.
func (h *Host) now() time.Duration { return time.Since(h.start) }

// slot returns the replica of a partition, or nil.
func (h *Host) slot(p ids.PartitionID) *hosted {
	if s := *h.slots.Load(); int(p) < len(s) {
		return s[p]
	}
	return nil
}

// all calls fn for every replica here.
func (h *Host) all(fn func(*hosted)) {
	for _, hd := range *h.slots.Load() {
		if hd != nil {
			fn(hd)
		}
	}
}

// outcome is what is left to do after an event, without the replica's lock.
type outcome struct {
	done    []replica.Completion
	watched []func()
	tick    bool
	closed  bool // a tick has closed
}

// event runs fn on a replica and carries out its effects; what has to wait for the lock to be free goes to out.
func (h *Host) event(hd *hosted, out *outcome, fn func(*replica.Replica)) {
	hd.mu.Lock()
	defer hd.mu.Unlock()
	if hd.r.Removed() {
		return
	}
	fn(hd.r)
	h.settle(hd, out)
}

// do is event with the rest done at once.
func (h *Host) do(hd *hosted, fn func(*replica.Replica)) {
	var out outcome
	h.event(hd, &out, fn)
	h.finish(&out)
}

// settle carries out the effects of an event. hd.mu is held.
func (h *Host) settle(hd *hosted, out *outcome) {
	r, fx := hd.r, hd.r.Effects()
	if len(fx.Writes) > 0 {
		h.writer.enqueue(hd, fx.Writes, r.Role() == replica.RoleLearner && hd.inbound != nil && hd.inbound.bulk)
		clear(fx.Writes)
		fx.Writes = fx.Writes[:0]
	}
	for _, p := range fx.Send {
		h.links.wake(hd, p)
	}
	for _, p := range fx.Copy {
		h.links.wakeCopy(hd, p)
	}
	fx.Send, fx.Copy = fx.Send[:0], fx.Copy[:0]
	if len(fx.Replies) > 0 || fx.Ack {
		hd.answer(fx.Replies, fx.Ack)
		clear(fx.Replies)
		fx.Replies, fx.Ack = fx.Replies[:0], false
	}
	if len(fx.Starts) > 0 {
		h.trims.push(hd, fx.Starts)
		fx.Starts = fx.Starts[:0]
	}
	if len(fx.Closings) > 0 {
		h.closed.push(fx.Closings)
		out.closed = true
		clear(fx.Closings)
		fx.Closings = fx.Closings[:0]
	}
	for _, c := range fx.Calls {
		h.caller.push(hd, c)
	}
	for _, id := range fx.Unresolved {
		if h.cfg.Links.Transactions != nil {
			h.cfg.Links.Transactions.Unresolved(r.ID(), id)
		}
	}
	fx.Unresolved = fx.Unresolved[:0]
	fx.Calls = fx.Calls[:0]
	// Answers run their callers' code: finish calls them without mu.
	out.done = append(out.done, fx.Done...)
	clear(fx.Done)
	fx.Done = fx.Done[:0]
	out.watched = fx.TakeCallbacks(out.watched)
	if fx.Freed != 0 {
		h.flight.release(hd, fx.Freed)
		fx.Freed = 0
	}
	out.tick, fx.WantTick = out.tick || fx.WantTick, false
	if r.Held() != hd.held {
		hd.held = r.Held()
		h.noteHeld(r)
	}
	if r.Failed() {
		h.found(hd, damage.Location{Kind: damage.Replica}, r.Status().Err)
	}
	if !hd.watched && r.NeedsTime() {
		hd.watched = true
		h.watch.add(hd)
	}
}

// noteHeld tells of a replica that stops, or goes on, for an operator's sake.
func (h *Host) noteHeld(r *replica.Replica) {
	if r.Held() {
		h.log.Error("a replica has acknowledged batches that are missing from its primary's log; it keeps them and stops "+
			"replicating until an operator runs millrace cluster recover", "partition", r.ID(), "committed", r.Commit(), "error", r.Status().Err)
		return
	}
	h.log.Warn("a held replica resumed after an operator ran recovery", "partition", r.ID(), "epoch", r.Epoch())
}

// finish does what an event left: it answers producers and asks for a tick.
func (h *Host) finish(out *outcome) {
	if out.closed { // once for all partitions that have closed a tick as it came: each wakes those who read them
		out.closed = false
		poke(h.closed.notify)
	}
	if len(out.done) > 0 {
		now := h.now()
		for _, c := range out.done {
			h.counts.pending.Add(-1)
			if c.Err != nil {
				h.counts.refusals.Add(c.Err)
			} else if c.At != 0 {
				h.noteCommit(now - c.At)
			}
			c.Done(c.Result, c.Err)
		}
		clear(out.done)
		out.done = out.done[:0]
	}
	for _, fn := range out.watched {
		fn()
	}
	clear(out.watched)
	out.watched = out.watched[:0]
	if out.tick {
		out.tick = false
		if h.asked.CompareAndSwap(false, true) {
			h.cfg.Coordinator.RequestTick()
		}
	}
}

// noteCommit keeps a moving average over about the last 16 commits. Concurrent updates may lose one. Ticks are as far apart as
// that, so a disk that stalls once, with many commits waiting, must not slow them after it: each counts as twice the average at most.
func (h *Host) noteCommit(d time.Duration) {
	old := h.counts.commitNanos.Load()
	d = min(d, time.Duration(2*old)+time.Millisecond)
	h.counts.commitNanos.Store(old + (int64(d)-old)/16)
}

// Append takes a batch for a partition whose primary is here and calls done once, from any goroutine: with where it is
// once it is committed, or with the error for which it was refused. done must not block. Append itself may block for
// Config.AppendWait while too much is in flight, and as long while the open tick is full.
//
// Errors: NotPrimary; Unavailable (too few in-sync replicas, no tick yet); Exhausted with a delay, also while the disk is
// nearly full (DISK_FULL), or for good when it is full; NotFound UNKNOWN_STREAM; Conflict OUT_OF_SEQUENCE, UNKNOWN_PRODUCER or DUPLICATE_SEQUENCE; Invalid,
// TooLarge, Corrupted for the batch itself; the store's, when the disk fails. With reason OUTCOME_UNKNOWN, and with an
// error of the store, the batch may be appended or not; sent again with its sequence number it is there once.
func (h *Host) Append(req AppendRequest, done func(replica.AppendResult, error)) {
	h.take(req.Partition, patience{most: h.cfg.AppendWait}, done, func() (*replica.Request, error) {
		b := req.Batch
		if err := checkBatch(&req, h.cfg.MaxBatchBytes); err != nil {
			return nil, err
		}
		if req.Claims != nil && req.Transaction == 0 {
			return nil, fault.New(fault.Invalid, "conflict checks require a transaction")
		}
		q := &replica.Request{
			Header: logformat.Header{
				Stream: req.Stream, Base: req.Base, Count: b.Count, Producer: b.ProducerId, Sequence: b.Sequence, Compression: b.Compression,
				Uncompressed: b.UncompressedBytes, PayloadLen: uint32(len(b.Payload)), PayloadCRC: b.Crc32C,
			},
			Payload: b.Payload, Lease: req.Lease, RecordBytes: int64(b.UncompressedBytes), WriterSchema: b.Schema, SeenTick: req.SeenTick, UnchangedSince: req.UnchangedSince, FixedBase: req.Generated,
			Keys: req.Keys, Claims: req.Claims, Ends: req.Ends, Prepares: req.Prepares, Urgent: req.Urgent, Width: b.Width,
			Done: h.counts.counted(Log{req.Partition, req.Stream}, len(b.Payload), done),
		}
		if req.Kafka {
			if err := q.UseRecordBatch(req.Transaction); err != nil {
				return nil, err
			}
		}
		if req.Transaction != 0 {
			q.Producer, q.Sequence, q.Flags = req.Transaction&^logformat.KafkaProducerBit, 0, logformat.FlagTransactional
		}
		if logformat.IsBulk(req.Transaction) {
			q.Locks, q.Ends = req.Ends, nil
		}
		return q, nil
	})
}

// take gives an append to its replica. check says what it is, once it is worth looking at; wait is how long it may wait for room.
func (h *Host) take(p ids.PartitionID, wait patience, done func(replica.AppendResult, error), check func() (*replica.Request, error)) {
	h.counts.pending.Add(1)
	refuse := func(err error) {
		h.counts.pending.Add(-1)
		h.counts.refusals.Add(err)
		done(replica.AppendResult{}, err)
	}
	hd := h.slot(p)
	if hd == nil {
		refuse(fault.New(fault.NotPrimary, "partition %d is not on this node; retry", p))
		return
	}
	if err := h.writeError(); err != nil {
		refuse(err)
		return
	}
	q, err := check()
	if err != nil {
		refuse(err)
		return
	}
	size := int64(len(q.Payload))
	if err = h.store.Room(); err == nil {
		err = h.roomOfOthers(hd)
	}
	if err != nil && (q.Urgent || size <= vitalBytes && h.cfg.Links.Appends != nil && h.cfg.Links.Appends.Vital(q.Stream)) {
		err = nil // the store refuses what really has no room
	}
	switch {
	case err != nil:
	case q.Urgent:
		h.flight.force(hd, size)
	default:
		err = h.awaitRoom(hd, q, wait)
	}
	q.ArrivalMicros = h.clock.stamp(h.cfg.Now().UnixMicro())
	if err != nil {
		hd.mu.Lock()
		hd.r.Sequencer().NoteRejected(q.Stream, &q.Header, q.ArrivalMicros)
		hd.mu.Unlock()
		refuse(err)
		return
	}
	if h.cfg.Links.Observer != nil {
		h.cfg.Links.Observer.Received(q.Stream, q.RecordBytes)
	}
	var out outcome
	hd.mu.Lock()
	if hd.r.Removed() || h.stopped.Load() { // while it waited for room
		hd.mu.Unlock()
		h.flight.release(hd, size)
		refuse(fault.New(fault.NotPrimary, "partition %d is not on this node any more; retry", p))
		return
	}
	h.counts.appends.Add(1)
	if total := h.counts.appendBytes.Add(q.RecordBytes); total/muchBytes != (total-q.RecordBytes)/muchBytes && h.cfg.Links.Observer != nil {
		h.cfg.Links.Observer.MuchAppended()
	}
	hd.r.Sequencer().Append(h.now(), q)
	h.settle(hd, &out)
	hd.mu.Unlock()
	h.finish(&out)
}

// awaitRoom waits until an append has room in a tick, and among the bytes in flight.
func (h *Host) awaitRoom(hd *hosted, q *replica.Request, wait patience) error {
	if h.fillsTick(hd, q) {
		if err := h.inTick.acquire(h.stopCtx, q.RecordBytes, wait); err != nil {
			return err
		}
	}
	return h.flight.acquire(h.stopCtx, hd, int64(len(q.Payload)), wait)
}

// fillsTick tells whether an append counts against Config.TickBytes. Not those of transactions, which views get with the marker whenever they came; nor those that will
// be refused: during a failover clients send them again and again.
func (h *Host) fillsTick(hd *hosted, q *replica.Request) bool {
	if q.Flags != 0 || !h.Viewed(q.Stream) {
		return false
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	return hd.r.Sequencer().Refusal() == nil
}

// vitalBytes bounds the batches of AppendPolicy.Vital.
const vitalBytes = 64 << 10

// roomOfOthers refuses what couldn't be committed without replicas whose disks are nearly full. These hold back what they are sent, and while it isn't committed nobody can read.
func (h *Host) roomOfOthers(hd *hosted) error {
	if h.links.short.Load() == 0 {
		return nil
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	var short []string
	for _, p := range hd.r.Peers().All() {
		if k := h.links.get(p.Node()); p.InSync() && k != nil && k.short.Load() {
			short = append(short, string(p.Node()))
		}
	}
	if len(short) == 0 || len(hd.r.Config().InSync)-len(short) >= hd.r.Sequencer().MinInSync() {
		return nil
	}
	return fault.New(fault.Exhausted, "partition %d: the disks of required replicas are nearly full (millrace cluster status lists the nodes); free "+
		"disk space there, or shorten the retention of a stream with ALTER STREAM name SET (retention = '1 day'); appends resume automatically", hd.r.ID()).WithReason(storage.ReasonDiskFull).WithRetryAfter(time.Second)
}

// checkBatch refuses what can't be stored.
func checkBatch(req *AppendRequest, limit int) error {
	b := req.Batch
	switch {
	case b == nil || b.Count == 0 || len(b.Payload) == 0:
		return fault.New(fault.Invalid, "the batch has no records")
	case len(b.Payload) > limit || int64(b.UncompressedBytes) > 4*int64(limit):
		return fault.New(fault.TooLarge, "a batch of %d bytes (%d uncompressed) exceeds the limit of %d bytes; send smaller batches",
			len(b.Payload), b.UncompressedBytes, limit)
	case b.Count > b.UncompressedBytes && !req.Generated:
		return fault.New(fault.Invalid, "invalid batch: %d records cannot fit in %d bytes", b.Count, b.UncompressedBytes)
	case !req.Kafka && b.Compression == millracev1.Compression_COMPRESSION_NONE && int(b.UncompressedBytes) != len(b.Payload):
		return fault.New(fault.Invalid, "an uncompressed batch of %d bytes declares a size of %d bytes", len(b.Payload), b.UncompressedBytes)
	case b.Compression < 0 || b.Compression > millracev1.Compression_COMPRESSION_ZSTD:
		return fault.New(fault.Unsupported, "unknown compression type %d", b.Compression)
	case b.ProducerId == 0 && b.Sequence != 0 || b.ProducerId != 0 && b.Sequence == 0:
		return fault.New(fault.Invalid, "a batch must have both a producer ID and a sequence of at least 1, or neither; got %d and %d", b.ProducerId, b.Sequence)
	}
	if req.Checked {
		return nil
	}
	if sum := formats.Checksum(b.Payload); sum != b.Crc32C {
		return fault.New(fault.Corrupted, "the batch was corrupted in transit: its checksum is %08x, expected %08x; send it again", sum, b.Crc32C)
	}
	return nil
}

// writeError tells why nothing can be written.
func (h *Host) writeError() error {
	if h.stopped.Load() {
		return fault.New(fault.Unavailable, "this node is stopping; retry on another node")
	}
	if err := h.broken.Load(); err != nil {
		return *err
	}
	if err := h.refused.Load(); err != nil {
		return *err
	}
	return unwritable(h.store.Healthy())
}

// unwritable is what an append is told of a log that takes nothing any more. What is wrong with the log, such as that it is
// damaged, isn't wrong with the append: one under way may be committed elsewhere yet, and others are welcome there.
func unwritable(err error) error {
	if err == nil {
		return nil
	}
	return fault.Wrap(fault.Unavailable, err, "this node's log is no longer writable; retry")
}

// written passes on that groups of writes are on disk.
func (h *Host) written(group []groupEnd) {
	var out outcome
	h.counts.groups.Add(1)
	now := h.now()
	for _, g := range group {
		h.event(g.hd, &out, func(r *replica.Replica) { r.Written(now, g.op) })
		h.finish(&out)
	}
}

func (h *Host) writesRefused(err error) {
	if err == nil {
		h.log.Info("the log is writable again")
		h.refused.Store(nil)
		return
	}
	if h.refused.Swap(&err) == nil {
		h.log.Warn("the log is temporarily not writable; appends are rejected", "error", err)
	}
}

func (h *Host) writesBroken(err error) {
	h.log.Error("the log is no longer writable; appends are rejected, but reads continue", "error", err)
	err = unwritable(err)
	h.broken.Store(&err)
	h.abort(err)
}

// abort refuses all appends that wait.
func (h *Host) abort(err error) {
	h.all(func(hd *hosted) {
		h.do(hd, func(r *replica.Replica) { r.Abort(err) })
	})
}

// Run works until ctx ends. When it returns, every append was answered.
func (h *Host) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() { h.writer.run(ctx) })
	wg.Go(func() { h.closed.run(ctx, h.cfg.Links.Observer) })
	wg.Go(func() { h.caller.run(ctx, h) })
	wg.Go(func() { h.watch.run(ctx, h) })
	wg.Go(func() { h.retain(ctx) })
	wg.Go(func() { h.compactor.Run(ctx) })
	wg.Go(func() { h.tier.Run(ctx) })
	h.links.run(ctx, h)
	<-ctx.Done()
	h.servingMu.Lock()
	h.stopped.Store(true)
	h.servingMu.Unlock()
	h.stop()
	h.links.wait()
	wg.Wait()
	h.serving.Wait()
	h.tier.Close()
	h.abort(fault.New(fault.Unavailable, "this node is stopping, and it is unknown whether the batch was appended; retry on another node").
		WithReason("OUTCOME_UNKNOWN"))
	return nil
}

// Time is what the cluster takes for the time: this machine's clock, or what has passed since the newest tick where that clock is far off. By it is dated what is kept, and judged what is old or out of date. It has no monotonic part.
func (h *Host) Time() time.Time { return time.UnixMicro(h.clock.now(h.cfg.Now().UnixMicro())) }

// TimeReached returns a time in Unix microseconds that has passed even if this machine's clock is wrong, or the ticks are ahead after a change of
// the leader. It is 0 before the first tick.
func (h *Host) TimeReached() int64 { return h.clock.reached(h.cfg.Now().UnixMicro()) }

// Tick says that tick t was issued when the leader had applied raftIndex. The host keeps it until Configure has reached
// that index. Ticks rise.
func (h *Host) Tick(t ids.Tick, raftIndex uint64) {
	h.clock.heard(t)
	h.confMu.Lock()
	defer h.confMu.Unlock()
	e := earlyTick{t, raftIndex}
	if h.state == nil || raftIndex > h.state.Index || len(h.early) > 0 {
		if len(h.early) == maxEarlyTicks {
			h.early = append(h.early[:0], h.early[1:]...)
		}
		h.early = append(h.early, e)
		return
	}
	var out outcome
	h.tick(e, &out)
	h.finish(&out)
}

// tick gives a tick to every primary here. confMu is held.
func (h *Host) tick(e earlyTick, out *outcome) {
	h.asked.Store(false)
	now := h.now()
	for _, hd := range h.primaries {
		hd.mu.Lock()
		if !hd.r.Removed() {
			hd.r.Sequencer().Tick(now, e.tick, e.index)
			h.settle(hd, out)
		}
		hd.mu.Unlock()
	}
	h.inTick.next()
}

// Closed returns the highest tick that a partition has closed here; false when the primary isn't here, or hasn't closed
// one yet.
func (h *Host) Closed(p ids.PartitionID) (ids.Tick, bool) {
	hd := h.slot(p)
	if hd == nil {
		return 0, false
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	return hd.r.Sequencer().ClosedTick()
}

// Unclosed returns the tick that has to close for readers to see all that was acknowledged here at least so long ago; 0: they do.
func (h *Host) Unclosed(p ids.PartitionID, ago time.Duration) ids.Tick {
	hd := h.slot(p)
	if hd == nil {
		return 0
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	return hd.r.Sequencer().UnclosedTick(h.now(), ago)
}

// Committed returns how far this node's log of a partition is known to be committed. It may be read up to there.
// Errors as Read.
func (h *Host) Committed(p ids.PartitionID) (logformat.LSN, error) {
	hd := h.slot(p)
	if hd == nil {
		return 0, fault.New(fault.NotPrimary, "partition %d is not on this node; retry", p)
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	if err := hd.r.Readable(); err != nil {
		return 0, err
	}
	return hd.r.Commit(), nil
}

// PendingBytes is how much was appended here and isn't on all in-sync replicas' disks yet.
func (h *Host) PendingBytes() int64 { return h.flight.inUse() }

// Load returns how busy the log is.
func (h *Host) Load() Load {
	compacted, tiered := h.compactor.Counters(), h.tier.Counters()
	return Load{
		Appends: uint64(h.counts.appends.Load()), AppendBytes: uint64(h.counts.appendBytes.Load()),
		Refused: h.counts.refusals.Total(), Groups: uint64(h.counts.groups.Load()),
		PendingAppends: h.counts.pending.Load(), PendingBytes: h.flight.inUse(),
		CommitTime:  time.Duration(h.counts.commitNanos.Load()),
		Compactions: compacted.Passes, CopiedRecords: compacted.CopiedRecords, CompactedBytes: compacted.RemovedBytes,
		SegmentsUploaded: tiered.SegmentsUploaded, BytesUploaded: tiered.BytesUploaded,
		BlocksFetched: tiered.BlocksFetched, BytesFetched: tiered.BytesFetched, ArchiveErrors: tiered.Errors,
	}
}
