package queues

import (
	"context"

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
)

// fill reads records until the ledger has a number of available jobs, or cannot get more.
func (r *reader) fill(ctx context.Context, want int) error {
	if err := r.locate(); err != nil {
		return err
	}
	for ctx.Err() == nil {
		var step func() error
		r.update(func(l *ledger.Ledger, now int64) {
			if r.readsChanges() {
				step = r.nextChangeStep(l)
			} else {
				step = r.nextStep(l, now, want)
			}
			r.noteDrained(l, now)
		})
		if step == nil {
			return nil
		}
		if err := step(); err != nil {
			return err
		}
	}
	return fault.Wrap(fault.Unavailable, ctx.Err(), "partition %d of the queue is still reading its records; retry", r.id.Partition)
}

// fillAndIndex is fill, followed by one step of indexing. It reports whether there was anything to index.
func (r *reader) fillAndIndex(ctx context.Context, want int) (indexed bool, err error) {
	if err := r.fill(ctx, want); err != nil {
		return false, err
	}
	var step func() error
	if r.update(func(l *ledger.Ledger, _ int64) { step = r.indexStep(l) }); step == nil {
		return false, nil
	}
	return true, step()
}

// nextStep returns the read that the ledger of a stream needs next, or nil.
func (r *reader) nextStep(l *ledger.Ledger, now int64, want int) func() error {
	pos, room := l.Position(), r.room()
	if l.Ready() >= want || room == 0 {
		return nil
	}
	if b, ok := l.DueBlock(now); ok {
		return func() error {
			records, _, err := r.describe(b.From, b.To, int(b.To-b.From))
			return r.apply(err, func(l *ledger.Ledger, now int64) { l.Wake(now, b.From, records, min(room, stepRecords)) })
		}
	}
	if pos.Admitted < pos.Indexed {
		return r.admitStep(pos, min(room, max(want-l.Ready(), minAdmission)))
	}
	return r.indexStep(l)
}

// nextChangeStep is nextStep for a change stream. Any later record may withdraw a job, so the ledger needs all of them.
func (r *reader) nextChangeStep(l *ledger.Ledger) func() error {
	pos, room, tracked := l.Position(), r.room(), l.Tracked()
	switch {
	case pos.Indexed < r.limit:
		return r.indexStep(l)
	// An admission below the tracked offset costs a pass over the rest of the log, so it waits until half the window is free.
	case pos.Admitted < pos.Indexed && room > 0 && (tracked <= pos.Admitted || room >= l.Len()):
		return r.admitStep(pos, min(room, stepRecords))
	case tracked < pos.Changed:
		return func() error {
			records, end, err := r.describe(tracked, pos.Changed, stepRecords)
			return r.apply(err, func(l *ledger.Ledger, _ int64) { l.Track(records, end) })
		}
	}
	return nil
}

func (r *reader) admitStep(pos ledger.Position, limit int) func() error {
	return func() error {
		records, end, err := r.describe(pos.Admitted, pos.Indexed, limit)
		return r.apply(err, func(l *ledger.Ledger, now int64) { l.Admit(now, records, end) })
	}
}

// indexStep returns the read that advances Position.Indexed, or nil.
func (r *reader) indexStep(l *ledger.Ledger) func() error {
	from := l.Position().Indexed
	if from >= r.limit || l.Blocks() == ledger.MaxBlocks {
		return nil
	}
	return func() (err error) {
		var records []ledger.Record
		var plain int64
		var end ids.Offset
		if r.queue.options.Delays || r.readsChanges() || r.id.Redriven {
			records, end, err = r.describe(from, r.limit, stepRecords)
		} else {
			to := min(r.limit, from+countOffsets)
			end, err = r.batches(from, to, func(b *logformat.Batch) (bool, error) {
				plain += int64(min(to, b.BaseOffset+ids.Offset(b.Count)) - max(from, b.BaseOffset))
				return true, nil
			})
		}
		return r.apply(err, func(l *ledger.Ledger, now int64) { l.Index(now, records, plain, end, r.room()) })
	}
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
	}
	end := log.Stable
	if r.queue.settings.GetReadUncommitted() {
		end = log.End
	}
	if r.id.Redriven && r.redriveTick != def.RedriveTick {
		if r.redriveEnd, err = logs.OffsetAfter(r.store.partition, r.log, ids.Tick(def.RedriveTick)); err != nil {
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
	return r.locateBarrier(pos.Barrier)
}

// firstOffset returns where the jobs of a new or reset shard begin.
func (r *reader) firstOffset(log replica.LogEnd) (ids.Offset, error) {
	logs, def := r.store.svc.Logs, r.queue.def
	switch reset := def.Resets[r.id.Partition]; {
	case r.id.Redriven:
	case reset != nil:
		return ids.Offset(reset.Offset), nil
	case def.StartNow:
		return logs.OffsetAfter(r.store.partition, r.log, ids.Tick(def.CreatedTick))
	case def.StartTimeMs != 0:
		offset, _, _, found, err := logs.OffsetAtTimestamp(r.store.partition, r.log, def.StartTimeMs)
		if !found {
			offset = log.End
		}
		return offset, err
	}
	return log.Start, nil
}
