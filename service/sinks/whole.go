package sinks

import (
	"context"
	"iter"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// allRows returns all rows as of a tick as changes. They are read as the sink takes them, and again each time that it ranges over them.
func (s *session) allRows(ctx context.Context, tick ids.Tick) iter.Seq2[*connect.Change, error] {
	return func(yield func(*connect.Change, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		parts, done := make(chan *record.Delta), make(chan struct{})
		var err error
		go func() {
			defer close(parts)
			err = s.Feed.Rows(ctx, tick, func(d *record.Delta) error {
				select {
				case parts <- d:
				case <-ctx.Done():
					return ctx.Err()
				}
				<-done // the part is valid until this returns
				return nil
			})
		}()
		defer func() {
			cancel()
			for range parts { // it ends with the feed
				done <- struct{}{}
			}
		}()
		var same map[uint64]uint64
		for d := s.nextPart(parts); d != nil; d = s.nextPart(parts) {
			b := newBatch(s.Work, tick)
			b.same = same
			b.add(tick, d)
			same = b.lastEqual()
			done <- struct{}{}
			for c := range b.changes() {
				if !yield(c, nil) {
					return
				}
			}
		}
		if err != nil {
			s.unreadable = err
			yield(nil, err)
		}
	}
}

// nextPart returns the next part of a snapshot, or nil at its end. The wait, which may include a sort, does not count as silence of the target.
func (s *session) nextPart(parts <-chan *record.Delta) *record.Delta {
	for {
		select {
		case d := <-parts:
			return d
		case <-time.After(saveEvery):
			if d := s.watchdog.Load(); d != nil {
				d.Advance()
			}
		}
	}
}
