package queues

import (
	"context"
	"time"

	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
)

const (
	// stepRecords bounds the records that one step decodes, and countOffsets the offsets whose batches it only counts.
	stepRecords, countOffsets = 1 << 13, 1 << 18
	// minAdmission is the least number of records that is read to refill a window.
	minAdmission = 128
	// fillSlice is the time after which a fill lets others use the reader.
	fillSlice = 100 * time.Millisecond
)

// fill reads records until the ledger has a number of available jobs, or cannot get more. done is false if it has only used up its time.
func (r *reader) fill(ctx context.Context, want int) (done bool, err error) {
	if err := r.locate(); err != nil {
		return false, err
	}
	r.followed = false
	for until := time.Now().Add(fillSlice); ctx.Err() == nil; {
		var step func() error
		var unstored int
		stored := r.update(func(l *ledger.Ledger, now int64) {
			if unstored = l.Unstored(); r.readsChanges() || r.followsChanges() {
				step = r.nextChangeStep(ctx, l, want)
			} else {
				step = r.nextStep(l, now, want)
			}
		})
		switch {
		case step == nil:
			r.stride = minAdmission
			return true, nil
		case time.Now().After(until):
			return false, nil
		case unstored > ledger.MaxJobs:
			step = func() error { return stored.Wait(ctx) }
		}
		if err := step(); err != nil {
			return false, err
		}
	}
	return false, fault.Wrap(fault.Unavailable, ctx.Err(), "partition %d of the queue is still reading its records; retry", r.id.Partition)
}

// fillAndCount is fill, followed by one step of counting the other jobs. It reports whether there may be more to do.
func (r *reader) fillAndCount(ctx context.Context, want int) (more bool, err error) {
	if done, err := r.fill(ctx, want); !done {
		return err == nil, err
	}
	var step func() error
	r.update(func(l *ledger.Ledger, _ int64) {
		if step = r.auditStep(l); step == nil {
			step = r.indexStep(l)
		}
	})
	if step == nil {
		return false, nil
	}
	return true, step()
}

// nextStep returns the read that the ledger of a stream needs next, or nil.
func (r *reader) nextStep(l *ledger.Ledger, now int64, want int) func() error {
	if f, ok := l.NextFollowers(); ok {
		room := r.spareAfterFold(l) / 2
		return func() error {
			records, end, err := r.describe(f.From, f.To, min(max(room, minAdmission), stepRecords))
			return r.apply(err, func(l *ledger.Ledger, now int64) { l.Unfold(now, f.From, records, end, room) })
		}
	}
	open, _ := l.Unclaimed()
	missing := want - l.Ready() - open
	if due, _ := l.NextDue(); missing <= 0 || due > now && l.Position().Admitted >= r.limit {
		return nil
	}
	r.spareAfterFold(l)
	return r.intakeStep(l, now, min(r.room(), max(missing, r.stride)))
}

// intakeStep returns a read that leads to about size more jobs in the window, or nil.
func (r *reader) intakeStep(l *ledger.Ledger, now int64, size int) func() error {
	pos, index := l.Position(), r.indexStep(l)
	switch b, due := l.DueBlock(now); {
	case size == 0:
		return nil
	case due && (index == nil || !r.queue.options.Ordered): // a record that has not been indexed may precede the block's jobs
		return r.wakeStep(b, min(max(size, r.spare()), stepRecords))
	case !due && pos.Admitted < pos.Indexed:
		return r.admitStep(pos, size)
	}
	return index
}

func (r *reader) wakeStep(b ledger.Block, room int) func() error {
	return func() error {
		records, _, err := r.describe(b.From, b.To, int(b.To-b.From))
		return r.apply(err, func(l *ledger.Ledger, now int64) { l.Wake(now, b.From, records, room) })
	}
}

func (r *reader) admitStep(pos ledger.Position, limit int) func() error {
	return func() error {
		r.stride = min(2*r.stride, stepRecords)
		records, end, err := r.describe(pos.Admitted, pos.Indexed, limit)
		return r.apply(err, func(l *ledger.Ledger, now int64) { l.Admit(now, records, end) })
	}
}

// indexStep returns the read that advances Position.Indexed, or nil.
func (r *reader) indexStep(l *ledger.Ledger) func() error {
	pos := l.Position()
	if pos.Indexed >= r.limit || l.Blocks() == ledger.MaxBlocks {
		return nil
	}
	needsRecords := r.topic.Partitions > 1 && !pos.Scattered || l.HasExcluded(pos.Indexed, r.limit)
	return func() error {
		records, plain, end, err := r.survey(pos.Indexed, r.limit, needsRecords)
		if err != nil {
			return err
		}
		erased, err := r.countErased(pos.Indexed, end, records)
		return r.apply(err, func(l *ledger.Ledger, now int64) {
			if l.Index(now, records, plain, end, r.spare()); l.Position().Indexed == end && plain == 0 {
				l.NoteDiscarded(now, erased)
			}
		})
	}
}

// survey describes the first records of a range, or only counts them as plain if that tells the ledger enough. It returns where to continue.
func (r *reader) survey(from, to ids.Offset, needsRecords bool) (records []ledger.Record, plain int64, end ids.Offset, err error) {
	q, counted := r.queue, min(to, from+countOffsets)
	if needsRecords || q.options.Delays || q.stream.ForQueue || q.compacted || r.id.Redriven || r.erasures.touch(from, counted) {
		records, end, err = r.describe(from, to, stepRecords)
		return records, 0, end, err
	}
	end, err = r.batches(from, counted, func(b *logformat.Batch) (bool, error) {
		plain += int64(min(counted, b.BaseOffset+ids.Offset(b.Count)) - max(from, b.BaseOffset))
		return true, nil
	})
	return nil, plain, end, err
}

// apply passes the result of a read to the ledger, unless the read has failed.
func (r *reader) apply(err error, fn func(*ledger.Ledger, int64)) error {
	if err == nil {
		r.update(fn)
	}
	return err
}

// locate finds the part of the log that has jobs. It applies a reset of the shard, and the deletion of records.
func (r *reader) locate() error {
	logs, def := r.store.svc.Logs, r.queue.def
	log, err := logs.End(r.store.partition, r.log)
	if err != nil {
		return err
	}
	if log.LeaderSince != r.store.since {
		return errMoved(r.store.partition)
	}
	var pos ledger.Position
	r.update(func(l *ledger.Ledger, _ int64) { pos = l.Position() })
	if generation := max(1, def.Resets[r.id.Partition].GetIndex()); pos.Generation < generation {
		first, err := r.firstOffset(log)
		if err := r.apply(err, func(l *ledger.Ledger, _ int64) { l.Reset(generation, max(first, log.Start)) }); err != nil {
			return err
		}
		r.erasures = erasures{}
	}
	end := log.Stable
	if r.queue.settings.GetReadUncommitted() {
		end = log.End
	}
	if r.id.Redriven && r.redriveTick != def.RedriveTick {
		if r.redriveEnd, err = logs.Reader().OffsetAfter(r.store.partition, r.log, ids.Tick(def.RedriveTick)); err != nil {
			return err
		}
	}
	r.update(func(l *ledger.Ledger, now int64) {
		if r.shard.end, r.active = end, r.active || r.redriveTick != def.RedriveTick; r.id.Redriven {
			r.shard.end, end = r.redriveEnd, min(end, r.redriveEnd)
		}
		if log.Start > r.start && r.id.Redriven { // dead letters are not jobs before REDRIVE
			l.Discard(now, log.Start, 0)
		} else if log.Start > r.start {
			l.Discard(now, log.Start, int64(log.Start-min(log.Start, l.Position().Indexed)))
		}
	})
	r.start, r.limit, r.redriveTick = log.Start, end, def.RedriveTick
	if err := r.noticeErasures(); err != nil {
		return err
	}
	return r.locateBarriers(pos.Barrier)
}

// firstOffset returns where the jobs of a new or reset shard begin.
func (r *reader) firstOffset(log replica.LogEnd) (ids.Offset, error) {
	logs, def := r.store.svc.Logs, r.queue.def
	switch reset := def.Resets[r.id.Partition]; {
	case r.id.Redriven:
	case reset != nil:
		return ids.Offset(reset.Offset), nil
	case def.StartNow:
		return logs.Reader().OffsetAfter(r.store.partition, r.log, ids.Tick(def.CreatedTick))
	case def.StartTimeMs != 0:
		offset, _, _, found, err := logs.Reader().OffsetAtTimestamp(r.store.partition, r.log, def.StartTimeMs)
		if !found {
			offset = log.End
		}
		return offset, err
	}
	return log.Start, nil
}
