package systable

import (
	"context"
	"time"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/record"
)

// scan passes the selected rows of a table to emit, and returns the tick of the read. It retries only until emit has been called.
func (s *Store) scan(ctx context.Context, name string, current bool, columns []string, where []Condition, emit func(record.Schema, *record.Delta) error) (ids.Tick, error) {
	var least ids.Tick
	mayLookUp := s.MaxStaleness >= time.Second // a lookup's tick can be that old
	for attempt := 1; ; attempt++ {
		table, err := s.lookUp(ctx, name)
		if table == nil {
			return 0, err
		}
		if current && least == 0 { // after the lookup, so that a missing table costs no tick
			if least, err = reading.CurrentTick(ctx, s.Reader.Leader); err != nil {
				return 0, err
			}
		}
		selected, err := newSelection(table, columns, where)
		if err != nil {
			return 0, err
		}
		var l *reading.Snapshot
		if mayLookUp && attempt == 1 && selected.isOneRow() {
			l = s.Reader.RowSnapshot(ctx, table, least)
		}
		if l == nil {
			l, err = s.Reader.Snapshot(ctx, table, least, s.Reader.Written.Newest())
		}
		started := false
		if err == nil {
			err = s.Reader.Gateway.Query(ctx, selected.orderedPlan(), l, func(d *record.Delta) error {
				started = true
				return emit(selected.schema, d)
			})
		}
		switch {
		case err == nil:
			return l.Tick, nil
		case started || attempt == reading.MaxExpiredRetries:
			return 0, err
		case reading.IsReplaced(err):
			if err := s.Applied.Sync(ctx); err != nil {
				return 0, err
			}
		case l != nil && attempt == 1 && (reading.RowChanged(err) || reading.Elsewhere(err)): // the next attempt asks the primaries for a tick
		case !reading.TickExpired(err) || retry.Pause(ctx, retry.Soon) != nil:
			return 0, err
		}
	}
}
