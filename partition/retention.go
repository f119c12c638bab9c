package partition

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/partition/tiering"
	"github.com/millrace/millrace/storage"
)

// retentionSuspended is the key in StreamDef.Configs that a restore sets; see catalog.RetentionSuspended.
const retentionSuspended = "millrace.retention.suspended"

// retainer deletes what the logs no longer need: expired batches, their derived files and index entries, and idle producers. One goroutine
// does all of that except tryTrim, and only that goroutine uses hosted.retention.
type retainer struct {
	replicas          *replicaTable
	clock             *hostClock
	store             *storage.Store
	links             *Links
	log               *slog.Logger
	interval          time.Duration // Config.RetentionInterval
	producerRetention time.Duration

	tier     *tiering.Tier
	reader   *Reader
	files    *Files
	repairer *Repairer
	backups  *Backups

	// Each round also frees the idle memory of these two.
	rebuilt *rebuiltCache
	buffers *buffer.Pool

	trims trimQueue
}

// retained is what the retention loop knows of a log's first batch, so as not to read it each time.
type retained struct {
	start ids.Offset
	time  int64  // of the batch there
	bytes uint64 // of the stream before that batch
}

// producerSweep is how often producers that append no more are looked for.
const producerSweep = time.Hour

// run applies retention until ctx ends. A primary decides where its logs start, and the followers apply its decision.
func (rt *retainer) run(ctx context.Context) {
	ticker := time.NewTicker(rt.interval)
	defer ticker.Stop()
	swept := rt.clock.uptime()
	for {
		select {
		case <-ctx.Done():
			return
		case <-rt.trims.notify:
			for _, t := range rt.trims.take() {
				rt.trimTo(t)
			}
		case <-ticker.C:
			rt.retainAll(ctx)
			rt.buffers.Rest()
			if rt.clock.uptime()-swept >= producerSweep {
				swept = rt.clock.uptime()
				rt.sweepProducers(ctx)
			}
		}
	}
}

func (rt *retainer) retainAll(ctx context.Context) {
	rt.rebuilt.dropIdle()
	rt.replicas.all(func(hd *hosted) {
		if ctx.Err() != nil {
			return
		}
		if err := rt.retainOne(hd); err != nil {
			rt.log.Warn("could not apply retention to a partition; it will be retried", "partition", hd.r.ID(), "error", err)
		}
		if err := rt.files.trimSummaries(hd); err != nil {
			rt.log.Warn("could not delete the summaries of removed batches; it will be retried", "partition", hd.r.ID(), "error", err)
		}
		if err := rt.files.trimColumnFiles(hd); err != nil {
			rt.log.Warn("could not delete the column files of removed batches; it will be retried", "partition", hd.r.ID(), "error", err)
		}
		if err := rt.repairer.discardAbandonedFiles(ctx, hd); err != nil && ctx.Err() == nil {
			rt.log.Warn("could not discard the column file of an interrupted copy; it will be retried", "partition", hd.r.ID(), "error", err)
		}
		if err := rt.sweepIndex(ctx, hd); err != nil {
			rt.log.Warn("could not sweep the log index; it will be retried", "partition", hd.r.ID(), "error", err)
		}
	})
}

// retainOne applies the streams' retention to a partition whose primary is here.
func (rt *retainer) retainOne(hd *hosted) (first error) {
	type log struct {
		replica.LogState
		maxAge, maxLen int64
	}
	var logs []log // copies: they are searched on disk, without mu
	hd.mu.Lock()
	r := hd.r
	if !hd.r.Removed() && r.Role() == replica.RolePrimary {
		for s := range r.Streams() {
			def, l := r.Catalog().Streams[s], r.Log(s)
			if def == nil || l.Start == l.Committed || def.Stream.RetentionUs <= 0 && def.Stream.RetentionBytes <= 0 {
				continue
			}
			if def.Configs[retentionSuspended] != "" || catalog.CompactsOnly(def) {
				continue
			}
			logs = append(logs, log{l, def.Stream.RetentionUs, def.Stream.RetentionBytes})
		}
	}
	replica.ForgetDropped(hd.retention, r.Catalog())
	hd.mu.Unlock()
	if hd.retention == nil {
		hd.retention = map[ids.StreamID]retained{}
	}
	now := rt.clock.passedMicros()
	for _, l := range logs {
		oldest := int64(-1 << 62)
		if l.maxAge > 0 {
			oldest = now - l.maxAge
		}
		most := uint64(1) << 63
		if l.maxLen > 0 {
			most = uint64(l.maxLen)
		}
		if known, ok := hd.retention[l.Stream]; ok && known.start == l.Start && known.time >= oldest && l.CommittedBytes-known.bytes <= most {
			continue
		}
		first = cmp.Or(first, rt.retainLog(hd, &l.LogState, oldest, most)) // damage concerns only one log
	}
	hd.Update(func(r *replica.Replica) { r.Retention().TrimIndex() })
	return first
}

// retainLog removes the batches of one log that are older than oldest, or whose removal leaves at least `most` bytes, unless a view or queue needs them.
// Evicted batches expire a block at a time, so that retention never waits for the archive.
func (rt *retainer) retainLog(hd *hosted, l *replica.LogState, oldest int64, most uint64) error {
	needed, err := rt.needed(hd.r, l.Stream)
	if err != nil {
		return hd.ReportDamage(err)
	}
	needed = min(needed, rt.links.queuedFrom(l.Partition, l.Stream))
	first := retained{start: l.Start}
	keep := func(b *logformat.Header) bool {
		if b.Base <= l.Start && l.Start < b.End() {
			first.time, first.bytes = b.TimeMicros, b.StreamBytes
		}
		expired := b.TimeMicros < oldest || l.CommittedBytes-min(b.BytesAfter(), l.CommittedBytes) >= most
		return b.End() > l.Start && (!expired || b.End() > needed)
	}
	var at logformat.Position
	g, i, err := rt.tier.SearchBlocks(l.Partition, l.Stream, l.Start, l.Local, keep)
	if g != nil && ids.Offset(g.Blocks[i].Base) < l.Local {
		at.Base, first = ids.Offset(g.Blocks[i].Base), retained{l.Start, g.Last[i].TimeMicros, g.Blocks[i].StreamBytes}
	} else if err == nil {
		at, err = logformat.Search(rt.store, l.Partition, l.Stream, l.Local, l.Committed, keep)
	}
	if err != nil {
		return hd.ReportDamage(err)
	}
	if at.Base <= l.Start {
		hd.retention[l.Stream] = first
		return nil
	}
	delete(hd.retention, l.Stream)
	to, err := rt.trimPointAt(l, at.Base, at)
	if err != nil {
		return hd.ReportDamage(err)
	}
	hd.Update(func(r *replica.Replica) { rt.trim(r, l.Stream, to) })
	return nil
}

// needed returns the first offset that the views need. That is below their low-water mark if a transaction begins before the mark and commits
// at or after it, because a reader of committed records returns to the transaction's batches at its marker.
func (rt *retainer) needed(r *replica.Replica, s ids.StreamID) (need ids.Offset, err error) {
	low, _ := rt.links.lowWater(r.ID(), s)
	if need = low; low == ^ids.Offset(0) {
		return need, nil
	}
	err = rt.reader.endedFrom(r.ID(), s, low, func(_ ids.Offset, t *logformat.EndedTransaction) bool {
		if t.Commits {
			need = min(need, t.First)
		}
		return t.Stable < low
	})
	return need, err
}

// trimPointAt finds a new start in the segment log. local is its place in the stream's own log.
func (rt *retainer) trimPointAt(l *replica.LogState, start ids.Offset, local logformat.Position) (replica.TrimPoint, error) {
	to := replica.TrimPoint{Start: start, Local: local, Segment: logformat.Position{Base: l.Archived, Bytes: l.SegmentBytes}, Evicted: l.Local, Archived: l.Archived}
	if start >= l.Archived {
		return to, nil
	}
	err := rt.tier.SegmentsFrom(l.Partition, l.Stream, start, func(g *logformat.Segment) bool { to.Segment = g.At; return false })
	if err == nil && to.Segment.LSN == 0 {
		err = replica.ErrLogChanged
	}
	return to, err
}

// trim removes the front of a log whose primary is here, unless a new view needs it. The caller holds the replica's lock, so a view that reads
// the log's start either holds the trim back or sees its result.
func (rt *retainer) trim(r *replica.Replica, s ids.StreamID, to replica.TrimPoint) bool {
	needed, since := rt.links.lowWater(r.ID(), s)
	if l := r.Log(s); !l.Primary || min(needed, l.Stable, rt.links.queuedFrom(r.ID(), s)) < to.Start {
		return false
	}
	return r.Retention().TrimLog(s, to, since)
}

// trimTo applies a start offset that the primary has announced.
func (rt *retainer) trimTo(t queuedTrim) {
	hd := t.hd
	if t.stream == 0 {
		hd.Update(func(r *replica.Replica) { r.Retention().StartsApplied(t.all) })
		return
	}
	hd.mu.Lock()
	var l replica.LogState
	if !hd.r.Removed() && hd.r.Role() != replica.RolePrimary && hd.r.Retention().SetCleaning(t.stream, t.clean) {
		l = hd.r.Log(t.stream)
	}
	stored := hd.r.CommitIsStored()
	hd.mu.Unlock()
	if !stored { // the search would miss batches. As with those that are not committed here yet, the next announcement trims them
		return
	}
	start := min(t.start, l.Committed)
	if start <= l.Local {
		if start == l.Local && t.since != 0 {
			hd.Update(func(r *replica.Replica) { r.Retention().NoteSince(t.stream, t.since) })
		}
		return
	}
	at, err := logformat.Search(rt.store, hd.r.ID(), t.stream, l.Local, l.Committed, func(b *logformat.Header) bool { return b.End() > start })
	if err != nil {
		rt.log.Warn("trimming a follower's log failed", "partition", hd.r.ID(), "error", hd.ReportDamage(err))
		return
	}
	hd.Update(func(r *replica.Replica) {
		if r.Role() != replica.RolePrimary { // a replica that has been promoted meanwhile decides its own start
			r.Retention().Trim(t.stream, start, at, t.since)
			r.Retention().TrimIndex()
		}
	})
}

// sweepProducers deletes the producers that have been idle for Config.ProducerRetention.
func (rt *retainer) sweepProducers(ctx context.Context) {
	cutoff := rt.clock.passedMicros() - rt.producerRetention.Microseconds()
	rt.replicas.all(func(hd *hosted) {
		err := eachProducer(rt.store, hd.r.ID(), func(k logformat.ProducerKey, raw []byte) error {
			var rec logformat.ProducerRecord
			if err := rec.Decode(raw); err != nil {
				return err
			}
			if int64(rec.Tick) < cutoff {
				hd.Update(func(r *replica.Replica) { r.Retention().ExpireProducer(k, ids.Tick(max(cutoff, 0))) })
			}
			return ctx.Err()
		})
		if err != nil && ctx.Err() == nil {
			rt.log.Warn("could not scan for expired producers", "partition", hd.r.ID(), "error", hd.ReportDamage(err))
		}
	})
}

// trimQueue has the start offsets that primaries have announced, until the retainer applies them.
type trimQueue struct {
	mu     sync.Mutex
	queue  []queuedTrim
	notify chan struct{}
}

// queuedTrim is one stream's start offset or, without a stream, the end of one announcement.
type queuedTrim struct {
	hd     *hosted
	stream ids.StreamID
	start  ids.Offset
	since  ids.StreamID
	clean  replica.Cleaning
	all    replica.StartOffsets
}

// push queues a primary's announcements.
func (q *trimQueue) push(hd *hosted, told []replica.StartOffsets) {
	q.mu.Lock()
	for _, t := range told {
		for _, s := range t.Starts {
			q.queue = append(q.queue, queuedTrim{
				hd: hd, stream: ids.StreamID(s.Stream), start: ids.Offset(s.Start), since: ids.StreamID(s.Since),
				clean: replica.Cleaning{To: ids.Offset(s.Clean), Tombstones: ids.Offset(s.Tombstones)},
			})
		}
		q.queue = append(q.queue, queuedTrim{hd: hd, all: t})
	}
	q.mu.Unlock()
	poke(q.notify)
}

func (q *trimQueue) take() []queuedTrim {
	q.mu.Lock()
	defer q.mu.Unlock()
	out := q.queue
	q.queue = nil
	return out
}

// tryTrim is one attempt of Host.TrimTo. If it returns nil, it calls durable once the new start is on disk.
func (rt *retainer) tryTrim(p ids.PartitionID, s ids.StreamID, to ids.Offset, durable func()) (start ids.Offset, err error) {
	hd := rt.replicas.slot(p)
	if hd == nil {
		return 0, fault.New(fault.NotPrimary, "partition %d is not on this node; retry", p)
	}
	l, err := hd.Log(s)
	switch {
	case err != nil:
		return 0, err
	case !l.Primary:
		return 0, hd.r.MovedError()
	case to > l.Committed:
		return l.Start, fault.New(fault.Invalid, "partition %d: the log of stream %d ends at offset %d, so it cannot be trimmed to offset %d", p, s, l.Committed, to)
	case to <= l.Start:
		durable()
		return l.Start, nil
	}
	// The disk is read without the replica's lock, so TrimLog checks what may have changed meanwhile.
	needed, err := rt.needed(hd.r, s)
	if err != nil {
		return l.Start, hd.ReportDamage(err)
	}
	at, err := logformat.Search(rt.store, p, s, l.Local, l.Committed, func(b *logformat.Header) bool { return b.End() > to })
	if err != nil {
		return l.Start, hd.ReportDamage(err)
	}
	point, err := rt.trimPointAt(&l, to, at)
	if err != nil {
		return l.Start, err
	}
	start, err = l.Start, hd.r.MovedError()
	hd.Update(func(r *replica.Replica) {
		low, since := rt.links.lowWater(r.ID(), s)
		switch log := r.Log(s); {
		case r.Role() != replica.RolePrimary || !log.Exists:
		case log.Stable < to:
			err = fault.New(fault.Conflict, "partition %d, stream %d: a transaction is open at offset %d; records below offset %d will be removed when it ends",
				p, s, log.Stable, to).WithReason(replica.ReasonInUse)
		case min(low, needed) < to:
			err = fault.New(fault.Conflict, "partition %d, stream %d: views still need the records from offset %d; retry once they have read up to offset %d",
				p, s, min(low, needed), to).WithReason(replica.ReasonInUse)
		case !r.Retention().TrimLog(s, point, since):
			err = replica.ErrLogChanged
		default:
			r.Retention().TrimIndex()
			start, err = r.LogStart(s), nil
			r.OnDurable(durable)
		}
	})
	return start, err
}
