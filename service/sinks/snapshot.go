package sinks

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/ids"
)

// While an initial snapshot is being written, Progress.Offsets has its tick and its round under these keys, which no partition has.
const (
	snapshotTickKey  = -2
	snapshotRoundKey = -3
)

// whole writes all rows, or repeats an interrupted initial snapshot.
func (s *session) whole(ctx context.Context) error {
	s.health.Set(connect.Snapshot)
	newest, err := s.Feed.Newest(ctx)
	if err != nil {
		return err
	}
	if s.at != 0 || s.progress.Tick != 0 || s.Restored != 0 || s.Retained == nil || !s.expires() {
		return s.snapshotAt(ctx, newest)
	}
	// The first snapshot of rows that expire is as of the sink's creation. A later one would lack the rows that expired while the target was unavailable.
	if !s.startsLate {
		retained, err := s.Retained(ctx, s.Created)
		if err != nil {
			return err
		}
		if retained {
			err = s.snapshotAt(ctx, s.Created)
			s.startsLate = err != nil && outage(err) == nil && ctx.Err() == nil // the remedy may be to correct a row
			return err
		}
	}
	if err = s.snapshotAt(ctx, newest); err == nil {
		s.health.Note("the first snapshot is later than the sink's creation, so the target lacks any row that expired in between")
	}
	return err
}

// snapshotAt writes all rows as of a tick, unless an interrupted snapshot continues at its own.
func (s *session) snapshotAt(ctx context.Context, tick ids.Tick) error {
	if _, gathers := s.sink.(connect.Gatherer); s.at != 0 || s.keepsTick || s.unsupported.Load() == nil || gathers {
		return s.resumableSnapshot(ctx, tick)
	}
	return s.pinnedSnapshot(ctx, tick)
}

// resumableSnapshot continues a snapshot that an outage has interrupted, or else starts one at a tick.
func (s *session) resumableSnapshot(ctx context.Context, tick ids.Tick) error {
	resumed := s.interrupted(true)
	err := s.writeWhole(ctx, &connect.Commit{Tick: uint64(cmp.Or(resumed, tick)), Previous: uint64(s.at)})
	if err == nil || outage(err) != nil || errors.Is(err, connect.ErrCantReplace) || s.progress.Offsets[partialTickKey] == 0 {
		return err
	}
	// The remedy may be to correct a row, which only a newer tick shows.
	if s.dropPartial(); resumed != 0 && s.unreadable != nil {
		err = connect.Outage(err, "the interrupted snapshot cannot be continued, so it starts again")
	}
	return errors.Join(err, s.save(ctx, s.progress.Tick))
}

// pinnedSnapshot writes the initial snapshot to a target that cannot take rows back, such as a queue. Every attempt uses the tick of the first attempt.
// With a newer tick, the messages would get other IDs, and the target would never be told about rows that were deleted between the attempts.
func (s *session) pinnedSnapshot(ctx context.Context, first ids.Tick) error {
	tick := ids.Tick(s.progress.Offsets[snapshotTickKey])
	repeated := tick != 0 && uint64(s.progress.Offsets[snapshotRoundKey]) == s.Round
	if !repeated {
		tick = first
		s.progress.Offsets[snapshotTickKey], s.progress.Offsets[snapshotRoundKey] = int64(tick), int64(s.Round)
		if err := s.save(ctx, s.progress.Tick); err != nil {
			return err
		}
	}
	err := s.writeWhole(ctx, &connect.Commit{Tick: uint64(tick)})
	switch {
	case s.stopped:
		// The remedy for a refused row is to correct it, which only a newer tick shows.
		s.unpin()
		return errors.Join(err, s.save(ctx, s.progress.Tick))
	case repeated && s.unreadable != nil && outage(s.unreadable) == nil:
		return fmt.Errorf("the interrupted initial snapshot cannot be repeated (%v): %w", s.unreadable, connect.ErrCantReplace)
	}
	return err
}

func (s *session) unpin() {
	delete(s.progress.Offsets, snapshotTickKey)
	delete(s.progress.Offsets, snapshotRoundKey)
}

// writeWhole completes a commit with all rows as of its tick, writes it, and saves the progress.
func (s *session) writeWhole(ctx context.Context, c *connect.Commit) error {
	s.health.Set(connect.Snapshot)
	// A row that only the target has may have expired, and the view cannot say. Only RESYNC deletes it.
	c.Refresh = c.Previous != 0 && !c.Resync && len(s.Sink.Key) > 0 && s.expires()
	c.Whole, c.Changes = !c.Refresh, s.allRows(ctx, ids.Tick(c.Tick))
	if err := s.write(ctx, c); err != nil {
		return err
	}
	if c.Refresh {
		s.health.Note("all rows of the view were written again; because its rows expire, the target keeps every other row, also one that was deleted " +
			"or that a restore has lost, and it lacks any row that expired before it was written")
	}
	if err := s.sameTarget(ctx); err != nil {
		return err
	}
	s.progress.Round, s.progress.From = s.Round, 0
	s.unpin()
	return s.settle(ctx, s.at, true)
}
