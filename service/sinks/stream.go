package sinks

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/millrace/millrace/cluster/subscribe"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// beginStream is begin for a stream: all its records come as changes, unless the target has them or they are passed over. What can be missing are those that
// were deleted before the target took them. That is told by the next record of each partition, which is noted even of one that has had none yet.
func (s *session) beginStream(ctx context.Context) error {
	ends, err := s.Ends(ctx)
	if err != nil {
		return err
	}
	anew := s.progress.Round != s.Round
	missed := s.missed(ends)
	switch {
	case anew && s.Start == Latest:
		if err := s.skip(ctx); err != nil {
			return err
		}
		s.progress.Offsets = nil
	case anew && missed == nil: // else it goes on behind what was deleted
		s.at, s.progress.From, s.progress.Offsets = 0, 0, nil
	case !anew && missed != nil:
		return missed
	case s.at == 0 && !s.Sink.Options.Bool("snapshot"):
		s.at = s.Created
	}
	next := map[int64]int64{}
	for partition, end := range ends {
		next[partition] = end.Start
		if anew && s.Start == Latest {
			next[partition] = end.End
		}
	}
	s.passed(next)
	s.progress.Round = s.Round
	return s.save(ctx, s.at)
}

// missed returns an error if records are gone that the target hasn't taken.
func (s *session) missed(ends map[int64]Extent) error {
	// The first session notes all partitions, so one without an offset was added since, and the sink needs all its records.
	if _, begun := s.progress.Offsets[0]; !begun {
		if s.Truncated() > max(s.Created, s.at) {
			return fault.New(fault.Conflict, "DeleteRecords or TRUNCATE deleted records that were appended after the sink's creation, before it had started; %s", resumeEarliest)
		}
		// Only offsets could tell whether the expired records are newer than the sink, and it has none yet.
		if s.Outlived && slices.ContainsFunc(slices.Collect(maps.Values(ends)), func(e Extent) bool { return e.Start > 0 }) {
			s.health.Note("the sink has started long after its creation, so its target lacks any records that have expired meanwhile")
		}
		return nil
	}
	for _, partition := range slices.Sorted(maps.Keys(ends)) {
		if start, next := ends[partition].Start, s.progress.Offsets[partition]; start > next {
			return errMissed(partition, next, start-1)
		}
	}
	return nil
}

const resumeEarliest = "ALTER SINK ... RESUME WITH (start = 'earliest') continues with the oldest remaining records"

func errMissed(partition, first, last int64) error {
	return fault.New(fault.Conflict, "TRUNCATE or retention deleted records %d to %d of partition %d before they were written to the target; %s",
		first, last, partition, resumeEarliest)
}

// gapCheck fails a feed whose unread records were deleted while it was connecting, for example to a partition's new primary.
type gapCheck struct {
	Changes
	next map[int64]int64 // by partition: the offset after the highest one received
}

func (c gapCheck) Change(tick ids.Tick, rows *record.Delta, last bool) error {
	if subscribe.IsRemoval(rows) {
		if partition, removed := placeOf(rows, 0); removed >= c.next[partition] {
			return errMissed(partition, c.next[partition], removed)
		}
		rows = nil
	}
	for i := 0; rows != nil && i < rows.N; i++ {
		partition, offset := placeOf(rows, i)
		c.next[partition] = max(c.next[partition], offset+1)
	}
	return c.Changes.Change(tick, rows, last)
}

// overtaken says which records retention has deleted, after the error of who reads them.
func (s *session) overtaken(ctx context.Context, err error) error {
	if ends, failed := s.Ends(ctx); failed == nil {
		return cmp.Or(s.missed(ends), err)
	}
	return err
}

// passed notes which records of a stream the target has. Those of a transaction come when it ends, behind later ones.
func (s *session) passed(next map[int64]int64) {
	if s.progress.Offsets == nil {
		s.progress.Offsets = map[int64]int64{}
	}
	for partition, offset := range next {
		s.progress.Offsets[partition] = max(s.progress.Offsets[partition], offset)
	}
	s.unsaved = true
}

// saveOffsets stores the offsets that the target has reached when the sink stops. If their records were deleted before it resumes, it would
// otherwise report them as missed.
func (s *session) saveOffsets(ctx context.Context) {
	if !s.unsaved || ctx.Err() == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastSaveLimit)
	defer cancel()
	if err := s.save(ctx, max(s.progress.Tick, ids.Tick(s.tick.Load()))); err != nil {
		s.Writer.Log.Debug("could not store the offsets of a sink that stops", "error", err)
	}
}
