package changelog

import (
	"context"
	"errors"
	"math"
	"strconv"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/record"
)

const (
	// TickHeader names the header with the tick of a change, LastHeader the one that the last change of a tick has in its partition. Its value is the
	// view's id: a view that took the place of another has the same log, but the rows that it had at a tick aren't those that the log has.
	TickHeader = "tick"
	LastHeader = "last"
	// WarningHeader accompanies LastHeader while the view is incomplete.
	WarningHeader = "warning"
	// ErrorHeader says why a record has no value although the view has its row.
	ErrorHeader = "error"

	// batchBytes is from what size on a tick's changes go on in another batch.
	batchBytes = 512 << 10
	// producer numbers the log's batches by their offsets, so that one whose fate wasn't known can't follow what was written since. No
	// client's producer has so high a number.
	producer = math.MaxInt64
)

// follower writes one log while this node leads its partition.
type follower struct {
	*Writer
	at   Place
	rows *rows

	swapTick func(context.Context) (ids.Tick, error) // see Source
	swapped  ids.Tick                                // the result of swapTick
	warning  func() string

	next  ids.Offset // of the next batch
	batch recordbatch.Builder
	held  change // the last change, until it is known whether another one follows
	holds bool
	tick  ids.Tick
}

// errGap means that the view no longer retains the changes that follow the log's end.
var errGap = errors.New("the changes of the view are no longer retained")

// follow continues the log where it ends, until ctx ends or something fails.
func (f *follower) follow(ctx context.Context) error {
	tick, complete, err := f.readEnd()
	if err != nil {
		return err
	}
	if f.swapTick != nil {
		if f.swapped, err = f.swapTick(ctx); err != nil {
			return err
		}
	}
	var at Position
	switch {
	case complete:
		at = Position{Tick: tick, Complete: true}
	case 0 < tick && tick < f.swapped: // the log ends with the replaced view, and all partitions switch at the same tick
		at.Tick = f.swapped
	}
	for {
		if err := Resume(ctx, f, at); !errors.Is(err, errGap) {
			return err
		}
		at = Position{}
	}
}

// RepairAt implements Log.
func (f *follower) RepairAt(ctx context.Context, tick ids.Tick) error {
	_, err := f.compare(ctx, tick, true)
	return err
}

// RepairNow implements Log.
func (f *follower) RepairNow(ctx context.Context) (ids.Tick, error) {
	return f.compare(ctx, f.swapped, false)
}

// Follow implements Log.
func (f *follower) Follow(ctx context.Context, after ids.Tick) error {
	f.following.Store(f.at, f)
	defer f.following.CompareAndDelete(f.at, f)
	err := f.views.Subscribe(ctx, f.at.View, []ids.PartitionID{f.at.Partition}, after, func(tick ids.Tick, d *record.Delta) error {
		if d == nil || d.N == 0 {
			return nil
		}
		for _, c := range f.rows.changes(d) {
			if err := f.write(ctx, tick, c); err != nil {
				return err
			}
		}
		return f.end(ctx)
	})
	if ChangesAreGone(err) {
		return errGap
	}
	return err
}

// readEnd returns the tick of the log's last record, and whether the log has all changes of this view up to that tick.
func (f *follower) readEnd() (tick ids.Tick, whole bool, err error) {
	end, err := f.logs.End(f.at.Partition, f.at.Log)
	if err != nil {
		return 0, false, err
	}
	if !end.Established {
		return 0, false, fault.New(fault.Unavailable, "partition %d has not determined its log end offsets yet; retry", f.at.Partition)
	}
	f.next = end.End
	if end.End == end.Start {
		return 0, false, nil
	}
	err = f.each(end.End-1, func(r *recordbatch.Record) {
		tick, whole = 0, false
		for name, value := range r.Headers.All() {
			switch string(name) {
			case TickHeader:
				n, _ := strconv.ParseUint(string(value), 10, 64) // 0, which no view remembers, for what isn't one
				tick = ids.Tick(n)
			case LastHeader:
				whole = string(value) == f.viewID()
			}
		}
	})
	return tick, whole, err
}

func (f *follower) viewID() string { return strconv.FormatUint(uint64(f.at.View), 10) }

// each hands the log's records to fn, from the batch that holds an offset on.
func (f *follower) each(from ids.Offset, fn func(*recordbatch.Record)) error {
	return f.eachAt(from, func(_ ids.Offset, r *recordbatch.Record) { fn(r) })
}

// eachAt is each with the records' offsets.
func (f *follower) eachAt(from ids.Offset, fn func(ids.Offset, *recordbatch.Record)) error {
	return f.eachWhile(from, func(at ids.Offset, r *recordbatch.Record) bool { fn(at, r); return true })
}

// eachWhile is eachAt that stops when fn returns false.
func (f *follower) eachWhile(from ids.Offset, fn func(ids.Offset, *recordbatch.Record) bool) error {
	var buf []byte
	return f.logs.Read(logformat.NewCursor(f.at.Partition, f.at.Log, from), func(b *logformat.Batch) (bool, error) {
		it, err := recordbatch.Open(b.Payload, &buf)
		if err != nil {
			return false, err
		}
		for it.Next() {
			if !fn(b.BaseOffset+ids.Offset(it.OffsetDelta), &it.Record) {
				return false, nil
			}
		}
		return true, it.Err()
	})
}

// write adds a change of a tick.
func (f *follower) write(ctx context.Context, tick ids.Tick, c change) error {
	if f.holds {
		if err := f.add(ctx, false); err != nil {
			return err
		}
	}
	f.held, f.holds, f.tick = c, true, tick
	return nil
}

// end says that the last change was the tick's last.
func (f *follower) end(ctx context.Context) error {
	if !f.holds {
		return nil
	}
	if err := f.add(ctx, true); err != nil {
		return err
	}
	return f.append(ctx)
}

// add puts the change that is held into the batch, and appends that when it is large enough.
func (f *follower) add(ctx context.Context, last bool) error {
	f.holds = false
	for i := range f.held.times {
		if f.batch.Count() == 0 {
			head := recordbatch.Plain(recordbatch.None)
			head.ProducerID, head.ProducerEpoch, head.BaseSequence = producer, 0, int32(f.next&math.MaxInt32)
			f.batch.Reset(head)
		}
		r := recordbatch.Record{OffsetDelta: int32(f.batch.Count()), Timestamp: int64(f.tick) / 1000, Value: f.held.value}
		if f.rows.keyed {
			r.Key = f.held.key
		}
		r.Headers.Add(TickHeader, strconv.AppendUint(nil, uint64(f.tick), 10))
		if f.held.problem != nil {
			r.Headers.Add(ErrorHeader, []byte(f.held.problem.Error()))
		}
		if last && i == f.held.times-1 {
			r.Headers.Add(LastHeader, []byte(f.viewID()))
			if f.warning != nil {
				if text := f.warning(); text != "" {
					r.Headers.Add(WarningHeader, []byte(text))
				}
			}
		}
		f.batch.Add(&r)
		if f.batch.Bytes() >= batchBytes {
			if err := f.append(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// append brings the batch into the log, and waits for that.
func (f *follower) append(ctx context.Context) error {
	count := f.batch.Count()
	if count == 0 {
		return nil
	}
	body, err := f.batch.Body()
	if err != nil {
		return err
	}
	body = append([]byte(nil), body...) // the log may keep it
	f.batch.Reset(recordbatch.Plain(recordbatch.None))
	done := make(chan error, 1)
	f.logs.AppendRecords(partition.RecordBatch{Partition: f.at.Partition, Stream: f.at.Log, Body: body, CRC: recordbatch.Checksum(body)},
		func(res replica.AppendResult, err error) {
			if err == nil && (res.Duplicate || res.BaseOffset != f.next) {
				err = fault.New(fault.Unavailable, "partition %d: the log has advanced since it was read; retry", f.at.Partition)
			}
			done <- err
		})
	select {
	case err = <-done:
	case <-ctx.Done():
		return ctx.Err()
	}
	f.next += ids.Offset(count)
	return err
}
