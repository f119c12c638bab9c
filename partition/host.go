package partition

import (
	"context"
	"encoding/binary"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/ticks"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/storage"
)

// Host runs the replicas of one node. Its methods are safe for concurrent use; those that give it something in order
// (Configure, Tick) must be called one after the other.
type Host struct {
	cfg   Config
	opt   options
	store *storage.Store
	peers Peers
	log   *slog.Logger
	boot  uint64
	start time.Time

	slots   atomic.Pointer[[]*hosted] // by partition id; nil: no replica here
	clock   clusterClock
	writer  *logWriter
	flight  budget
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
	serving   sync.WaitGroup // peers' streams

	confMu    sync.Mutex
	state     *internalv1.ClusterState // the last given to Configure
	cat       *catalog
	primaries []*hosted
	early     []earlyTick

	archiver  archiver
	blocks    *blockCache
	damage    damageList
	uploading sync.Map // the names of the segments that are being uploaded
	cuts      openCuts

	adoptions chan struct{} // wakes adoptRows

	counts counts
}

type counts struct {
	appends, appendBytes, groups, pending      atomic.Int64
	compacted, copiedRecords, compactedBytes   atomic.Int64
	segmentsUploaded, bytesUploaded            atomic.Int64
	blocksFetched, bytesFetched, archiveErrors atomic.Int64
	commitNanos                                atomic.Int64 // moving average
	taken                                      sync.Map     // ids.StreamID to *taken
	refusals                                   fault.Counts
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
	mu        sync.Mutex
	r         *replica
	gone      bool     // removed: events do nothing
	inbound   *inbound // where the primary's messages come from
	ackQueued bool
	watched   bool
	held      bool   // as was told in the log
	queued    [2]int // writes in the log writer's queues; guarded by it
	used      int64  // guarded by the budget

	retention  map[ids.StreamID]retained    // only for the retention loop
	compaction map[ids.StreamID]*compaction // only for the compaction loop
	cleaned    map[ids.StreamID]*cleaned    // as well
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
	h := &Host{cfg: cfg, store: store, peers: peers, log: log, start: time.Now(), cat: &catalog{}}
	h.clock.began = h.start
	h.opt = options{
		holdWait: cfg.HoldWait, ackTimeout: cfg.AckTimeout, startGrace: cfg.StartGrace, commitTimeout: cfg.CommitTimeout,
		minInSync: cfg.MinInSync, copyWindow: cfg.CopyWindow,
	}
	h.stopCtx, h.stop = context.WithCancel(context.Background())
	h.flight = budget{limit: cfg.InFlightBytes, partitionLimit: cfg.PartitionBytes}
	h.inTick.limit = cfg.TickBytes
	h.writer = newLogWriter(store, cfg.GroupBytes, int(2*cfg.InFlightBytes))
	h.writer.written, h.writer.refused, h.writer.broken = h.written, h.writesRefused, h.writesBroken
	h.closed.notify = make(chan struct{}, 1)
	h.caller.notify = make(chan struct{}, 1)
	h.watch.init()
	h.archiver.h, h.archiver.notify = h, make(chan struct{}, 1)
	h.blocks = newBlockCache(h, cfg.Tiering.CacheBytes)
	h.trims.notify = make(chan struct{}, 1)
	h.adoptions = make(chan struct{}, 1)
	h.links.byNode, h.links.closed = map[ids.NodeID]*link{}, map[ids.NodeID]*link{}
	slots := []*hosted{}
	h.slots.Store(&slots)
	if err := h.countBoot(); err != nil {
		return nil, err
	}
	return h, h.recover()
}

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
	done    []completion
	watched []func()
	tick    bool
	closed  bool // a tick has closed
}

// event runs fn on a replica and carries out its effects; what has to wait for the lock to be free goes to out.
func (h *Host) event(hd *hosted, out *outcome, fn func(*replica)) {
	hd.mu.Lock()
	defer hd.mu.Unlock()
	if hd.gone {
		return
	}
	fn(hd.r)
	h.settle(hd, out)
}

// do is event with the rest done at once.
func (h *Host) do(hd *hosted, fn func(*replica)) {
	var out outcome
	h.event(hd, &out, fn)
	h.finish(&out)
}

// settle carries out the effects of an event. hd.mu is held.
func (h *Host) settle(hd *hosted, out *outcome) {
	r, fx := hd.r, &hd.r.fx
	if len(fx.writes) > 0 {
		h.writer.enqueue(hd, fx.writes, r.role == RoleLearner && hd.inbound != nil && hd.inbound.bulk)
		clear(fx.writes)
		fx.writes = fx.writes[:0]
	}
	for _, p := range fx.wake {
		h.links.wake(hd, p)
	}
	for _, p := range fx.copies {
		h.links.wakeCopy(hd, p)
	}
	fx.wake, fx.copies = fx.wake[:0], fx.copies[:0]
	if len(fx.replies) > 0 || fx.ack {
		hd.answer(fx.replies, fx.ack)
		clear(fx.replies)
		fx.replies, fx.ack = fx.replies[:0], false
	}
	if len(fx.starts) > 0 {
		h.trims.push(hd, fx.starts)
		fx.starts = fx.starts[:0]
	}
	if len(fx.closings) > 0 {
		h.closed.push(fx.closings)
		out.closed = true
		clear(fx.closings)
		fx.closings = fx.closings[:0]
	}
	for _, c := range fx.calls {
		h.caller.push(hd, c)
	}
	for _, id := range fx.asks {
		if h.cfg.Unresolved != nil {
			h.cfg.Unresolved(r.id, id)
		}
	}
	fx.asks = fx.asks[:0]
	fx.calls = fx.calls[:0]
	// Answers run their callers' code: finish calls them without mu.
	out.done = append(out.done, fx.done...)
	clear(fx.done)
	fx.done = fx.done[:0]
	for _, w := range fx.watched {
		w.due = false
		out.watched = append(out.watched, w.fn)
	}
	fx.watched = fx.watched[:0]
	if fx.freed != 0 {
		h.flight.release(hd, fx.freed)
		fx.freed = 0
	}
	out.tick, fx.tick = out.tick || fx.tick, false
	if r.hard.held != hd.held {
		hd.held = r.hard.held
		h.noteHeld(r)
	}
	if !hd.watched && r.needsTime() {
		hd.watched = true
		h.watch.add(hd)
	}
}

// noteHeld tells of a replica that stops, or goes on, for an operator's sake.
func (h *Host) noteHeld(r *replica) {
	if r.hard.held {
		h.log.Error("a replica has acknowledged batches that are missing from its primary's log; it keeps them and stops "+
			"replicating until an operator runs millrace cluster recover", "partition", r.id, "committed", r.commit, "error", r.cause)
		return
	}
	h.log.Warn("a held replica resumed after an operator ran recovery", "partition", r.id, "epoch", r.epoch())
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
			if c.err != nil {
				h.counts.refusals.Add(c.err)
			} else if c.at != 0 {
				h.noteCommit(now - c.at)
			}
			c.done(c.result, c.err)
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
func (h *Host) Append(req AppendRequest, done func(AppendResult, error)) {
	h.take(req.Partition, patience{most: h.cfg.AppendWait}, done, func() (*appendReq, error) {
		b := req.Batch
		if err := checkBatch(&req, h.cfg.MaxBatchBytes); err != nil {
			return nil, err
		}
		if req.Claims != nil && req.Transaction == 0 {
			return nil, fault.New(fault.Invalid, "conflict checks require a transaction")
		}
		q := &appendReq{
			header: header{
				stream: req.Stream, base: req.Base, count: b.Count, producer: b.ProducerId, sequence: b.Sequence, compression: b.Compression,
				uncompressed: b.UncompressedBytes, payloadLen: uint32(len(b.Payload)), payloadCRC: b.Crc32C,
			},
			payload: b.Payload, unpacked: int64(b.UncompressedBytes), schema: b.Schema, seen: req.SeenTick, since: req.UnchangedSince, made: req.Generated,
			keys: req.Keys, claims: req.Claims, ends: req.Ends, prepares: req.Prepares, urgent: req.Urgent, width: b.Width,
			done: h.counts.counted(Log{req.Partition, req.Stream}, len(b.Payload), done),
		}
		if req.Kafka {
			if err := q.useRecordBatch(req.Transaction); err != nil {
				return nil, err
			}
		}
		if req.Transaction != 0 {
			q.producer, q.sequence, q.flags = req.Transaction&^kafkaProducer, 0, flagTransactional
		}
		if IsBulk(req.Transaction) {
			q.locks, q.ends = req.Ends, nil
		}
		return q, nil
	})
}

// take gives an append to its replica. check says what it is, once it is worth looking at; wait is how long it may wait for room.
func (h *Host) take(p ids.PartitionID, wait patience, done func(AppendResult, error), check func() (*appendReq, error)) {
	h.counts.pending.Add(1)
	refuse := func(err error) {
		h.counts.pending.Add(-1)
		h.counts.refusals.Add(err)
		done(AppendResult{}, err)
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
	size := int64(len(q.payload))
	if err = h.store.Room(); err == nil {
		err = h.roomOfOthers(hd)
	}
	if err != nil && (q.urgent || size <= vitalBytes && h.cfg.Vital != nil && h.cfg.Vital(q.stream)) {
		err = nil // the store refuses what really has no room
	}
	switch {
	case err != nil:
	case q.urgent:
		h.flight.force(hd, size)
	default:
		err = h.awaitRoom(hd, q, wait)
	}
	q.wall = h.clock.stamp(h.cfg.Now().UnixMicro())
	if err != nil {
		hd.mu.Lock()
		hd.r.miss(q.stream, &q.header, q.wall)
		hd.mu.Unlock()
		refuse(err)
		return
	}
	var out outcome
	hd.mu.Lock()
	if hd.gone || h.stopped.Load() { // while it waited for room
		hd.mu.Unlock()
		h.flight.release(hd, size)
		refuse(fault.New(fault.NotPrimary, "partition %d is not on this node any more; retry", p))
		return
	}
	h.counts.appends.Add(1)
	if total := h.counts.appendBytes.Add(q.unpacked); total/muchBytes != (total-q.unpacked)/muchBytes && h.cfg.MuchAppended != nil {
		h.cfg.MuchAppended()
	}
	hd.r.append(h.now(), q)
	h.settle(hd, &out)
	hd.mu.Unlock()
	h.finish(&out)
}

// awaitRoom waits until an append has room in a tick, and among the bytes in flight.
func (h *Host) awaitRoom(hd *hosted, q *appendReq, wait patience) error {
	if h.fillsTick(hd, q) {
		if err := h.inTick.acquire(h.stopCtx, q.unpacked, wait); err != nil {
			return err
		}
	}
	return h.flight.acquire(h.stopCtx, hd, int64(len(q.payload)), wait)
}

// fillsTick tells whether an append counts against Config.TickBytes. Not those of transactions, which views get with the marker whenever they came; nor those that will
// be refused: during a failover clients send them again and again.
func (h *Host) fillsTick(hd *hosted, q *appendReq) bool {
	if q.flags != 0 || h.cfg.Viewed == nil || !h.cfg.Viewed(q.stream) {
		return false
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	return hd.r.refusal() == nil
}

// vitalBytes bounds the batches of Config.Vital.
const vitalBytes = 64 << 10

// roomOfOthers refuses what couldn't be committed without replicas whose disks are nearly full. These hold back what they are sent, and while it isn't committed nobody can read.
func (h *Host) roomOfOthers(hd *hosted) error {
	if h.links.short.Load() == 0 {
		return nil
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	var short []string
	for _, p := range hd.r.primary.peers {
		if k := h.links.get(p.node); p.inSync && k != nil && k.short.Load() {
			short = append(short, string(p.node))
		}
	}
	if len(short) == 0 || len(hd.r.cfg.InSync)-len(short) >= hd.r.minInSync() {
		return nil
	}
	return fault.New(fault.Exhausted, "partition %d: the disks of required replicas are nearly full (millrace cluster status lists the nodes); free "+
		"disk space there, or shorten the retention of a stream with ALTER STREAM name SET (retention = '1 day'); appends resume automatically", hd.r.id).WithReason(storage.ReasonDiskFull).WithRetryAfter(time.Second)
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
		h.event(g.hd, &out, func(r *replica) { r.written(now, g.op) })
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
		h.do(hd, func(r *replica) { r.abort(err) })
	})
}

// Run works until ctx ends. When it returns, every append was answered.
func (h *Host) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() { h.writer.run(ctx) })
	wg.Go(func() { h.closed.run(ctx) })
	wg.Go(func() { h.caller.run(ctx, h) })
	wg.Go(func() { h.watch.run(ctx, h) })
	wg.Go(func() { h.retain(ctx) })
	wg.Go(func() { h.compact(ctx) })
	wg.Go(func() { h.adoptRows(ctx) })
	if h.cfg.Tiering.Store != nil {
		wg.Go(func() { h.archiver.run(ctx) })
		wg.Go(func() { h.watchDamage(ctx) })
	}
	h.links.run(ctx, h)
	<-ctx.Done()
	h.servingMu.Lock()
	h.stopped.Store(true)
	h.servingMu.Unlock()
	h.stop()
	h.links.wait()
	wg.Wait()
	h.serving.Wait()
	h.blocks.close()
	h.abort(fault.New(fault.Unavailable, "this node is stopping, and it is unknown whether the batch was appended; retry on another node").
		WithReason("OUTCOME_UNKNOWN"))
	return nil
}

// Time is what the cluster takes for the time: this machine's clock, or what has passed since the newest tick where that clock is far off. By it is dated what is kept, and judged what is old or out of date. It has no monotonic part.
func (h *Host) Time() time.Time { return time.UnixMicro(h.clock.now(h.cfg.Now().UnixMicro())) }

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
		if !hd.gone {
			hd.r.tick(now, e.tick, e.index)
			h.settle(hd, out)
		}
		hd.mu.Unlock()
	}
	h.inTick.next()
}

// OnClosed registers fn, which is called for each tick that a partition whose primary is here closes, in order for each
// partition; of several that close at once only the highest. Call it before Run. fn must not block.
func (h *Host) OnClosed(fn func(ticks.Closing)) { h.closed.fns = append(h.closed.fns, fn) }

// Closed returns the highest tick that a partition has closed here; false when the primary isn't here, or hasn't closed
// one yet.
func (h *Host) Closed(p ids.PartitionID) (ids.Tick, bool) {
	hd := h.slot(p)
	if hd == nil {
		return 0, false
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	ps := &hd.r.primary
	return ps.closed, ps.hasClosed && hd.r.role == RolePrimary
}

// Unclosed returns the tick that has to close for readers to see all that was acknowledged here at least so long ago; 0: they do.
func (h *Host) Unclosed(p ids.PartitionID, ago time.Duration) ids.Tick {
	hd := h.slot(p)
	if hd == nil {
		return 0
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	for _, d := range slices.Backward(hd.r.primary.data) {
		if hd.r.role == RolePrimary && h.now()-d.since >= ago {
			return d.Tick
		}
	}
	return 0
}

// Committed returns how far this node's log of a partition is known to be committed. It may be read up to there.
// Errors as Read.
func (h *Host) Committed(p ids.PartitionID) (LSN, error) {
	hd := h.slot(p)
	if hd == nil {
		return 0, fault.New(fault.NotPrimary, "partition %d is not on this node; retry", p)
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	if err := hd.readable(); err != nil {
		return 0, err
	}
	return hd.r.commit, nil
}

// PendingBytes is how much was appended here and isn't on all in-sync replicas' disks yet.
func (h *Host) PendingBytes() int64 { return h.flight.inUse() }

// Load returns how busy the log is.
func (h *Host) Load() Load {
	return Load{
		Appends: uint64(h.counts.appends.Load()), AppendBytes: uint64(h.counts.appendBytes.Load()),
		Refused: h.counts.refusals.Total(), Groups: uint64(h.counts.groups.Load()),
		PendingAppends: h.counts.pending.Load(), PendingBytes: h.flight.inUse(),
		CommitTime:  time.Duration(h.counts.commitNanos.Load()),
		Compactions: uint64(h.counts.compacted.Load()), CopiedRecords: uint64(h.counts.copiedRecords.Load()),
		CompactedBytes:   uint64(h.counts.compactedBytes.Load()),
		SegmentsUploaded: uint64(h.counts.segmentsUploaded.Load()), BytesUploaded: uint64(h.counts.bytesUploaded.Load()),
		BlocksFetched: uint64(h.counts.blocksFetched.Load()), BytesFetched: uint64(h.counts.bytesFetched.Load()),
		ArchiveErrors: uint64(h.counts.archiveErrors.Load()),
	}
}
