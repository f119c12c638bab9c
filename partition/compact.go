package partition

import (
	"cmp"
	"context"
	"math"
	"time"

	rules "github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// A table's log is compacted by key: the primary appends the rows again whose last record lies in the front of the log,
// and then the front is removed. A copy is appended only while no other record of its key can have come since (see
// copyIn), so it is the same row once more, a record as any other: nobody who reads the log or its replicas needs to know
// of it, and whatever a crash interrupts is simply begun again.

// compaction is what is known of one table's log in one partition. Only the compaction loop uses it.
type compaction struct {
	// since identifies this node's time as the primary. It spans epochs, because the removal waits a minute, and a replica that keeps
	// leaving and joining would otherwise prevent it forever.
	since ids.Epoch
	again int64 // bytes of the log from which on it is looked at again

	// A pass that skipped rows of open transactions is repeated for the same front, once the stable offset has reached repeatAt.
	repeatFront, repeatAt ids.Offset

	trimTo ids.Offset // everything below is superseded or copied; 0: nothing waits
	tick   ids.Tick   // by records up to this tick
}

// compacted is a table's log as the loop found it.
type compacted struct {
	stream ids.StreamID
	def    *millracev1.Stream
	epoch  ids.Epoch
	since  ids.Epoch // see compaction
	log    streamLog
	stable ids.Offset // no transaction is open that began below
	closed ids.Tick

	vacuum   ids.Tick // see StreamDef.VacuumTick
	width    uint32
	widening *internalv1.TableWidening // nil if the table has never been widened
}

func (l *compacted) bytes() int64 { return int64(l.log.committedBytes - l.log.startBytes) }

// compact is the loop that compacts the logs of tables, one after the other.
func (h *Host) compact(ctx context.Context) {
	ticker := time.NewTicker(h.cfg.RetentionInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			h.all(func(hd *hosted) {
				for _, l := range hd.tables() {
					if ctx.Err() != nil {
						return
					}
					if err := h.compactLog(ctx, hd, l); err != nil && ctx.Err() == nil {
						h.log.Warn("compaction of a table's log was interrupted; it will be retried", "partition", hd.r.id, "stream", l.stream, "error", err)
					}
				}
				if h.cfg.CompactBytes == 0 {
					return
				}
				if err := h.cleanTopics(ctx, hd); err != nil && ctx.Err() == nil {
					h.log.Warn("compaction of a topic's log was interrupted; it will be retried", "partition", hd.r.id, "error", err)
				}
			})
		}
	}
}

// tables returns the logs of tables of which the primary is here.
func (hd *hosted) tables() []*compacted {
	hd.mu.Lock()
	defer hd.mu.Unlock()
	r := hd.r
	if hd.gone || r.role != RolePrimary || !r.primary.hasClosed {
		hd.compaction = nil
		return nil
	}
	forgetDropped(hd.compaction, r)
	var out []*compacted
	for s := range r.streams {
		// While a table is being widened, the old partitions have rows that exist nowhere else, and the new ones need their tombstones.
		if def := r.cat.streams[s]; def != nil && len(def.Stream.PrimaryKey) > 0 && !rules.IsWidening(def) {
			out = append(out, r.tableLog(def))
		}
	}
	return out
}

// tableLog describes a table's log in this partition, which may be empty.
func (r *replica) tableLog(def *internalv1.StreamDef) *compacted {
	s := ids.StreamID(def.Stream.Id)
	st := cmp.Or(r.streams[s], &streamLog{})
	l := &compacted{
		stream: s, def: def.Stream, epoch: r.epoch(), since: r.primary.since, log: *st, stable: st.stable(), closed: r.primary.closed,
		width: r.cat.widthOf(def), widening: def.Widening, vacuum: ids.Tick(def.VacuumTick),
	}
	l.log.recent, l.log.open = nil, nil
	return l
}

// mustCompact reports whether a log begins with records that are compacted whatever their size: those before a VACUUM FULL, and those that were placed
// by an earlier width, among which a Kafka consumer would find old versions of the rows that have moved.
func (h *Host) mustCompact(p ids.PartitionID, l *compacted) (old bool) {
	through := ids.Tick(l.widening.GetLastOldTick())
	if l.closed >= l.vacuum { // otherwise the copies could get a tick that is to be compacted again
		through = max(through, l.vacuum)
	}
	// An error only postpones the pass.
	_ = h.ReadTicks(p, l.stream, l.log.start, through, func(*Batch) (bool, error) {
		old = true
		return false, nil
	})
	return old
}

// compactLog takes the next step with one table's log.
func (h *Host) compactLog(ctx context.Context, hd *hosted, l *compacted) error {
	if hd.compaction == nil {
		hd.compaction = map[ids.StreamID]*compaction{}
	}
	c := hd.compaction[l.stream]
	if c == nil || c.since != l.since {
		c = &compaction{since: l.since, again: h.cfg.CompactBytes}
		hd.compaction[l.stream] = c
	}
	if c.trimTo != 0 {
		return h.trimCompacted(hd, l, c)
	}
	forced := h.mustCompact(hd.r.id, l)
	if (l.bytes() < c.again || h.cfg.CompactBytes == 0) && !forced || l.stable < c.repeatAt {
		return nil
	}
	pass := &compactionPass{h: h, hd: hd, l: l, front: l.log.committed, limit: min(l.stable, cmp.Or(c.repeatFront, l.stable)), forced: forced}
	// The copies in the new partitions supersede the records of moved keys.
	pass.moved, pass.tick = rules.MovedKeys(l.def, hd.r.id, math.MaxInt64), ids.Tick(l.widening.GetCopiedTick())
	worth, err := pass.run(ctx)
	if err != nil {
		return err
	}
	if pass.skipped {
		c.repeatFront, c.repeatAt = pass.front, pass.seen
		return nil
	}
	c.repeatFront = 0
	if !worth {
		c.again = max(h.cfg.CompactBytes, 2*l.bytes())
		return nil
	}
	c.trimTo, c.tick = pass.front, pass.tick
	if c.again = h.cfg.CompactBytes; pass.front == l.log.committed { // what is left is the rows, once
		c.again = max(c.again, 2*pass.liveBytes)
	}
	h.counts.compacted.Add(1)
	return nil
}

// trimCompacted removes the front of a log once nobody reads it or asks for the rows as they were before its records were
// superseded: a view of the table that is computed anew has the rows right from then on only.
func (h *Host) trimCompacted(hd *hosted, l *compacted, c *compaction) error {
	if l.closed < c.tick || l.closed-c.tick < h.cfg.CompactDelay {
		return nil
	}
	if low, _ := h.lowWater(hd.r, l.stream); low < c.trimTo {
		return nil
	}
	if c.trimTo > l.log.start {
		at, err := h.searchLocal(hd.r.id, l.stream, l.log.start, l.log.committed, func(b *header) bool { return b.end() > c.trimTo })
		if err != nil {
			if fault.KindOf(err) == fault.Corrupted {
				return h.damaged(hd, err)
			}
			return err
		}
		h.do(hd, func(r *replica) {
			if r.primary.since == c.since && !rules.IsWidening(r.cat.streams[l.stream]) && h.trim(r, l.stream, trimPoint{start: at.base, local: at, evicted: l.log.start}) {
				r.trimIndex()
				h.counts.compactedBytes.Add(int64(at.bytes - l.log.startBytes))
			}
		})
	}
	c.trimTo = 0
	return nil
}

// hush holds appends to a stream back until a time, so that everything that has come can be committed.
func (r *replica) hush(s ids.StreamID, until time.Duration) {
	r.primary.hushed, r.primary.hushedUntil = s, until
}

// unhush lets them in again.
func (r *replica) unhush(now time.Duration) {
	r.primary.hushed = 0
	if r.role == RolePrimary {
		r.release(now)
	}
}

// copyIn appends a batch of copies, of rows that have no records from the offset q.expect on, if the log still ends there.
// That is what makes a copy the last record of its key when it comes.
func (r *replica) copyIn(now time.Duration, q *appendReq) {
	switch st := cmp.Or(r.streams[q.stream], &streamLog{}); {
	case r.refusal() != nil:
		r.refuse(q, r.refusal())
	case !r.openFor(q):
		r.refuse(q, r.notOpen(q))
	case st.next != q.expect || r.lockedByBulk(q.stream): // a copy must not follow an uncommitted change of its row
		r.refuse(q, fault.New(fault.Conflict, "partition %d: stream %d has new records starting at offset %d", r.id, q.stream, q.expect).WithReason(ReasonChanged))
	default:
		r.admit(now, q)
	}
}
