package partition

import (
	"cmp"
	"context"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
)

// retentionSuspended is the key in StreamDef.Configs that a restore sets; see catalog.RetentionSuspended.
const retentionSuspended = "millrace.retention.suspended"

// retained is what the retention loop knows of a log's first batch, so as not to read it each time.
type retained struct {
	start ids.Offset
	time  int64  // of the batch there
	bytes uint64 // of the stream before that batch
}

// producerSweep is how often producers that append no more are looked for.
const producerSweep = time.Hour

// retain removes what retention doesn't keep. The primary decides where a log starts; followers follow.
func (h *Host) retain(ctx context.Context) {
	ticker := time.NewTicker(h.cfg.RetentionInterval)
	defer ticker.Stop()
	swept := h.now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-h.trims.notify:
			for _, t := range h.trims.take() {
				h.trimTo(t)
			}
		case <-ticker.C:
			h.retainAll(ctx)
			h.buffers.Rest()
			if h.now()-swept >= producerSweep {
				swept = h.now()
				h.sweepProducers(ctx)
			}
		}
	}
}

func (q *trimQueue) take() []queuedTrim {
	q.mu.Lock()
	defer q.mu.Unlock()
	out := q.queue
	q.queue = nil
	return out
}

func (h *Host) retainAll(ctx context.Context) {
	h.rebuilt.dropIdle()
	h.all(func(hd *hosted) {
		if ctx.Err() != nil {
			return
		}
		if err := h.retainOne(hd); err != nil {
			h.log.Warn("could not apply retention to a partition; it will be retried", "partition", hd.r.ID(), "error", err)
		}
		if err := h.trimSummaries(hd); err != nil {
			h.log.Warn("could not delete the summaries of removed batches; it will be retried", "partition", hd.r.ID(), "error", err)
		}
		if err := h.trimColumnFiles(hd); err != nil {
			h.log.Warn("could not delete the column files of removed batches; it will be retried", "partition", hd.r.ID(), "error", err)
		}
		if err := h.discardAbandonedFiles(ctx, hd); err != nil && ctx.Err() == nil {
			h.log.Warn("could not discard the column file of an interrupted copy; it will be retried", "partition", hd.r.ID(), "error", err)
		}
		if err := h.sweepIndex(ctx, hd); err != nil {
			h.log.Warn("could not sweep the log index; it will be retried", "partition", hd.r.ID(), "error", err)
		}
	})
}

// retainOne applies the streams' retention to a partition whose primary is here.
func (h *Host) retainOne(hd *hosted) (first error) {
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
	now := h.clock.passed(h.cfg.Now().UnixMicro())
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
		first = cmp.Or(first, h.retainLog(hd, &l.LogState, oldest, most)) // damage concerns only one log
	}
	h.do(hd, func(r *replica.Replica) { r.Retention().TrimIndex() })
	return first
}

// retainLog removes the batches of one log that are older than oldest, or whose removal leaves at least `most` bytes, unless a view or queue needs them.
// Evicted batches expire a block at a time, so that retention never waits for the archive.
func (h *Host) retainLog(hd *hosted, l *replica.LogState, oldest int64, most uint64) error {
	needed, err := h.needed(hd.r, l.Stream)
	if err != nil {
		return h.damaged(hd, err)
	}
	needed = min(needed, h.queuedFrom(l.Partition, l.Stream))
	first := retained{start: l.Start}
	keep := func(b *logformat.Header) bool {
		if b.Base <= l.Start && l.Start < b.End() {
			first.time, first.bytes = b.TimeMicros, b.StreamBytes
		}
		expired := b.TimeMicros < oldest || l.CommittedBytes-min(b.BytesAfter(), l.CommittedBytes) >= most
		return b.End() > l.Start && (!expired || b.End() > needed)
	}
	var at logformat.Position
	g, i, err := h.tier.SearchBlocks(l.Partition, l.Stream, l.Start, l.Local, keep)
	if g != nil && ids.Offset(g.Blocks[i].Base) < l.Local {
		at.Base, first = ids.Offset(g.Blocks[i].Base), retained{l.Start, g.Last[i].TimeMicros, g.Blocks[i].StreamBytes}
	} else if err == nil {
		at, err = logformat.Search(h.store, l.Partition, l.Stream, l.Local, l.Committed, keep)
	}
	if err != nil {
		return h.damaged(hd, err)
	}
	if at.Base <= l.Start {
		hd.retention[l.Stream] = first
		return nil
	}
	delete(hd.retention, l.Stream)
	to, err := h.trimPointAt(l, at.Base, at)
	if err != nil {
		return h.damaged(hd, err)
	}
	h.do(hd, func(r *replica.Replica) { h.trim(r, l.Stream, to) })
	return nil
}

// trimPointAt finds a new start in the segment log. local is its place in the stream's own log.
func (h *Host) trimPointAt(l *replica.LogState, start ids.Offset, local logformat.Position) (replica.TrimPoint, error) {
	to := replica.TrimPoint{Start: start, Local: local, Segment: logformat.Position{Base: l.Archived, Bytes: l.SegmentBytes}, Evicted: l.Local, Archived: l.Archived}
	if start >= l.Archived {
		return to, nil
	}
	err := h.tier.SegmentsFrom(l.Partition, l.Stream, start, func(g *logformat.Segment) bool { to.Segment = g.At; return false })
	if err == nil && to.Segment.LSN == 0 {
		err = replica.ErrLogChanged
	}
	return to, err
}

// lowWater is RetentionHolds.LowWater.
func (h *Host) lowWater(p ids.PartitionID, s ids.StreamID) (ids.Offset, ids.StreamID) {
	if h.cfg.Links.Holds == nil {
		return ^ids.Offset(0), 1
	}
	return h.cfg.Links.Holds.LowWater(p, s)
}

func (h *Host) queuedFrom(p ids.PartitionID, s ids.StreamID) ids.Offset {
	if h.cfg.Links.Holds == nil {
		return ^ids.Offset(0)
	}
	return h.cfg.Links.Holds.QueuedFrom(p, s)
}

// trim removes the front of a log whose primary is here, unless a view that was made meanwhile needs it. It is asked for with the
// replica's lock held: so a view finds the log's start either before it is asked for, and is heeded, or as it is afterwards.
func (h *Host) trim(r *replica.Replica, s ids.StreamID, to replica.TrimPoint) bool {
	needed, since := h.lowWater(r.ID(), s)
	if l := r.Log(s); !l.Primary || min(needed, l.Stable, h.queuedFrom(r.ID(), s)) < to.Start {
		return false
	}
	return r.Retention().TrimLog(s, to, since)
}

// Current tells that the node knows the catalog's newest state, of which next is the id of the next object: from then on logs that were
// trimmed without a note of when are taken to have been trimmed just now. Before, after a restart, states may come that are older than
// what was trimmed. Only the first call does anything.
func (h *Host) Current(next ids.StreamID) {
	if h.opt.CatalogCurrent.Swap(true) {
		return
	}
	h.all(func(hd *hosted) { h.do(hd, func(r *replica.Replica) { r.Retention().DateStarts(next) }) })
}

// Start returns the offset of a stream's first record in a partition, and since when it is the first: objects whose id is `since` or
// higher were made later, and have never seen an earlier one. Errors as Read.
func (h *Host) Start(p ids.PartitionID, stream ids.StreamID) (start ids.Offset, since ids.StreamID, err error) {
	hd := h.slot(p)
	if hd == nil {
		return 0, 0, fault.New(fault.NotPrimary, "partition %d is not on this node; retry", p)
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	if err := hd.r.Readable(); err != nil {
		return 0, 0, err
	}
	if start = hd.r.LogStart(stream); start == 0 {
		return 0, 0, nil
	}
	if since = hd.r.LogSince(stream); since == 0 {
		return 0, 0, fault.New(fault.Unavailable, "partition %d: it is not known yet when the log of stream %d was last trimmed; retry", p, stream)
	}
	return start, since, nil
}

// trimTo removes what the primary has removed.
func (h *Host) trimTo(t queuedTrim) {
	hd := t.hd
	if t.stream == 0 {
		h.do(hd, func(r *replica.Replica) { r.Retention().StartsApplied(t.all) })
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
			h.do(hd, func(r *replica.Replica) { r.Retention().NoteSince(t.stream, t.since) })
		}
		return
	}
	at, err := logformat.Search(h.store, hd.r.ID(), t.stream, l.Local, l.Committed, func(b *logformat.Header) bool { return b.End() > start })
	if err != nil {
		h.log.Warn("trimming a follower's log failed", "partition", hd.r.ID(), "error", h.damaged(hd, err))
		return
	}
	h.do(hd, func(r *replica.Replica) {
		if r.Role() != replica.RolePrimary { // it may have become that meanwhile, and decides by itself then
			r.Retention().Trim(t.stream, start, at, t.since)
			r.Retention().TrimIndex()
		}
	})
}

// sweepProducers forgets producers that haven't appended for long.
func (h *Host) sweepProducers(ctx context.Context) {
	cutoff := h.clock.passed(h.cfg.Now().UnixMicro()) - h.cfg.ProducerRetention.Microseconds()
	h.all(func(hd *hosted) {
		err := h.producers(hd.r.ID(), func(k logformat.ProducerKey, raw []byte) error {
			var rec logformat.ProducerRecord
			if err := rec.Decode(raw); err != nil {
				return err
			}
			if int64(rec.Tick) < cutoff {
				h.do(hd, func(r *replica.Replica) { r.Retention().ExpireProducer(k, ids.Tick(max(cutoff, 0))) })
			}
			return ctx.Err()
		})
		if err != nil && ctx.Err() == nil {
			h.log.Warn("could not scan for expired producers", "partition", hd.r.ID(), "error", h.damaged(hd, err))
		}
	})
}

// push queues what a primary told.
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
