package partition

import (
	"context"
	"encoding/binary"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/storage"
)

// Host runs the replicas of one node: it creates and removes them, and passes appends and ticks to them. Everything else belongs to a part;
// see parts.go. Its methods are safe for concurrent use, but calls of Configure and Tick must not overlap.
type Host struct {
	cfg   Config
	opt   replica.Options
	store *storage.Store
	peers Peers
	log   *slog.Logger
	boot  uint64

	// The state that the parts share.
	replicas replicaTable
	cluster  clusterView
	life     lifetime
	clock    hostClock
	writes   writeStatus
	buffers  *buffer.Pool // see Buffers

	// The append path.
	writer    *logWriter
	flight    budget
	inTick    tickBudget
	closed    closings
	watch     watch
	asked     atomic.Bool // a tick has been requested since the last one
	counts    counts
	latencies latencies

	// cluster.mu guards these two.
	primaries []*hosted
	early     []earlyTick

	parts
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
	h := &Host{cfg: cfg, store: store, peers: peers, log: log, buffers: buffer.NewPool(minLeased(), cfg.BufferBytes)}
	h.opt = replica.Options{
		HoldWait: cfg.HoldWait, AckTimeout: cfg.AckTimeout, StartGrace: cfg.StartGrace, CommitTimeout: cfg.CommitTimeout,
		MinInSync: cfg.MinInSync, CopyWindow: cfg.CopyWindow,
	}
	h.replicas.node = cfg.Node
	h.replicas.slots.Store(&[]*hosted{})
	h.cluster.node, h.cluster.cat = cfg.Node, &replica.Catalog{}
	h.cluster.noteKnown(0)
	h.life.ctx, h.life.cancel = context.WithCancel(context.Background())
	h.clock.began, h.clock.wall = time.Now(), cfg.Now
	h.writes = writeStatus{store: store, life: &h.life, log: log}
	h.flight = newBudget(cfg.InFlightBytes, cfg.PartitionBytes)
	h.inTick.limit = cfg.TickBytes
	h.writer = newLogWriter(store, cfg.GroupBytes, int(2*cfg.InFlightBytes))
	h.writer.written, h.writer.refused, h.writer.broken = h.written, h.writes.setRefused, h.writesBroken
	h.closed.notify = make(chan struct{}, 1)
	h.watch.init()
	if err := h.countBoot(); err != nil {
		return nil, err
	}
	h.createParts() // after countBoot, because Backups needs the count
	if err := h.eraser.loadErasable(); err != nil {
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
		now := h.clock.uptime()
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
			ReadTick: req.ReadTick, Keys: req.Keys, Claims: req.Claims, Ends: req.Ends, Prepares: req.Prepares, Urgent: req.Urgent, Width: b.Width,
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
	hd := h.replicas.slot(p)
	if hd == nil {
		refuse(fault.New(fault.NotPrimary, "partition %d is not on this node; retry", p))
		return
	}
	if err := h.writes.err(); err != nil {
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
	q.ArrivalMicros = h.clock.arrival()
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
	if hd.r.Removed() || h.life.stopped.Load() { // while it waited for room
		hd.mu.Unlock()
		h.flight.release(hd, size)
		refuse(fault.New(fault.NotPrimary, "partition %d is not on this node any more; retry", p))
		return
	}
	h.counts.appends.Add(1)
	if total := h.counts.appendBytes.Add(q.RecordBytes); total/muchBytes != (total-q.RecordBytes)/muchBytes && h.cfg.Links.Observer != nil {
		h.cfg.Links.Observer.MuchAppended()
	}
	hd.r.Sequencer().Append(h.clock.uptime(), q)
	hd.settle(&out)
	hd.mu.Unlock()
	h.finish(&out)
}

// awaitRoom waits until an append has room in a tick, and among the bytes in flight.
func (h *Host) awaitRoom(hd *hosted, q *replica.Request, wait patience) error {
	if h.fillsTick(hd, q) {
		if err := h.inTick.acquire(h.life.ctx, q.RecordBytes, wait); err != nil {
			return err
		}
	}
	return h.flight.acquire(h.life.ctx, hd, int64(len(q.Payload)), wait)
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
	if h.outbound.short.Load() == 0 {
		return nil
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	var short []string
	for _, p := range hd.r.Peers().All() {
		if k := h.outbound.get(p.Node()); p.InSync() && k != nil && k.short.Load() {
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

// written passes on that groups of writes are on disk.
func (h *Host) written(group []groupEnd) {
	var out outcome
	h.counts.groups.Add(1)
	now := h.clock.uptime()
	for _, g := range group {
		g.hd.event(&out, func(r *replica.Replica) { r.Written(now, g.op) })
		h.finish(&out)
	}
}

// writesBroken fails all waiting appends after a permanent failure of the log store.
func (h *Host) writesBroken(err error) { h.abort(h.writes.setBroken(err)) }

// abort refuses all appends that wait.
func (h *Host) abort(err error) {
	h.replicas.all(func(hd *hosted) {
		hd.Update(func(r *replica.Replica) { r.Abort(err) })
	})
}

// Run works until ctx ends. When it returns, every append was answered.
func (h *Host) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() { h.writer.run(ctx) })
	wg.Go(func() { h.closed.run(ctx, h.cfg.Links.Observer) })
	wg.Go(func() { h.caller.run(ctx) })
	wg.Go(func() { h.watch.run(ctx, h) })
	wg.Go(func() { h.retainer.run(ctx) })
	wg.Go(func() { h.compactor.Run(ctx) })
	wg.Go(func() { h.tier.Run(ctx) })
	h.outbound.run(ctx)
	<-ctx.Done()
	h.life.stop()
	h.outbound.wait()
	wg.Wait()
	h.life.tasks.Wait()
	h.tier.Close()
	h.abort(fault.New(fault.Unavailable, "this node is stopping, and it is unknown whether the batch was appended; retry on another node").
		WithReason("OUTCOME_UNKNOWN"))
	return nil
}

// Time is what the cluster takes for the time: this machine's clock, or what has passed since the newest tick where that clock is far off. By it is dated what is kept, and judged what is old or out of date. It has no monotonic part.
func (h *Host) Time() time.Time { return time.UnixMicro(h.clock.now(h.clock.wallMicros())) }

// TimeReached returns a time in Unix microseconds that has passed even if this machine's clock is wrong, or the ticks are ahead after a change of
// the leader. It is 0 before the first tick.
func (h *Host) TimeReached() int64 { return h.clock.reached(h.clock.wallMicros()) }

// Tick says that tick t was issued when the leader had applied raftIndex. The host keeps it until Configure has reached
// that index. Ticks rise.
func (h *Host) Tick(t ids.Tick, raftIndex uint64) {
	h.clock.heard(t)
	h.cluster.mu.Lock()
	defer h.cluster.mu.Unlock()
	e := earlyTick{t, raftIndex}
	if h.cluster.state == nil || raftIndex > h.cluster.state.Index || len(h.early) > 0 {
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

// tick gives a tick to every primary here. cluster.mu is held.
func (h *Host) tick(e earlyTick, out *outcome) {
	h.asked.Store(false)
	now := h.clock.uptime()
	for _, hd := range h.primaries {
		hd.mu.Lock()
		if !hd.r.Removed() {
			hd.r.Sequencer().Tick(now, e.tick, e.index)
			hd.settle(out)
		}
		hd.mu.Unlock()
	}
	h.inTick.next()
}

// Closed returns the highest tick that a partition has closed here; false when the primary isn't here, or hasn't closed
// one yet.
func (h *Host) Closed(p ids.PartitionID) (ids.Tick, bool) {
	hd := h.replicas.slot(p)
	if hd == nil {
		return 0, false
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	return hd.r.Sequencer().ClosedTick()
}

// Unclosed returns the tick that has to close for readers to see all that was acknowledged here at least so long ago; 0: they do.
func (h *Host) Unclosed(p ids.PartitionID, ago time.Duration) ids.Tick {
	hd := h.replicas.slot(p)
	if hd == nil {
		return 0
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	return hd.r.Sequencer().UnclosedTick(h.clock.uptime(), ago)
}

// Horizon is replica.Sequencer.Horizon. unclosed runs under the replica's lock.
func (h *Host) Horizon(p ids.PartitionID, unclosed func(ids.StreamID, ids.Tick)) (replica.Horizon, bool) {
	hd := h.replicas.slot(p)
	if hd == nil {
		return replica.Horizon{}, false
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	return hd.r.Sequencer().Horizon(unclosed)
}

// Committed returns how far this node's log of a partition is known to be committed. It may be read up to there.
// Errors as Read.
func (h *Host) Committed(p ids.PartitionID) (logformat.LSN, error) {
	hd := h.replicas.slot(p)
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

// Read is Reader.Read. With Append, End and TrimTo, it forms the interface of a log, which packages such as cluster/journal declare.
func (h *Host) Read(c *logformat.Cursor, fn func(*logformat.Batch) (more bool, err error)) error {
	return h.reader.Read(c, fn)
}

// End returns the extent of a stream's log, which is zero if the partition has no records of the stream. Errors as Read, except those
// that concern single batches.
func (h *Host) End(p ids.PartitionID, stream ids.StreamID) (replica.LogEnd, error) {
	return h.replicas.end(p, stream)
}

// Streams returns the committed extent of each stream in a partition, or nil if the partition cannot be read here.
func (h *Host) Streams(p ids.PartitionID) []replica.StreamExtent { return h.replicas.streams(p) }
