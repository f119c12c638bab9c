package systable

import (
	"context"

	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/sql"
)

// changeAttempt is what the earlier attempts of a change have decided for the next one.
type changeAttempt struct {
	failures int
	lookUp   bool     // try to read a single row at an already closed tick
	least    ids.Tick // if not 0, the read includes all writes that precede the change
}

// changeOutcome is how an attempt has ended.
type changeOutcome uint8

const (
	changeFinished      changeOutcome = iota // it has committed, or failed permanently
	changeNeedsSnapshot                      // the lookup cannot read the row here and now
	changeOutdated                           // this node's definition of the table is outdated
	changeLostInput                          // a partition has moved after it had returned rows, or the tick has expired
	changeUnconfirmed                        // the result may come from an old read, and no conditional write would detect that
	changeConflict                           // another writer has changed one of the rows
)

// change evaluates and commits a mutation, and repeats it until it has finished. It returns the number of changed rows.
func (s *Store) change(ctx context.Context, name string, m mutation) (int, error) {
	ctx, cancel := retry.WithinDeadline(ctx, s.StatementTimeout)
	defer cancel()
	for a := (changeAttempt{lookUp: true}); ; {
		table, err := s.lookUp(ctx, name)
		if err != nil {
			return 0, err
		} else if table == nil {
			return 0, m.withoutTable(name)
		}
		changed, outcome, err := s.attempt(ctx, table, m, &a)
		switch outcome {
		case changeFinished:
			return changed, err
		case changeNeedsSnapshot:
			a.lookUp = false
			continue // this is not a failure
		case changeOutdated:
			err = s.Applied.Sync(ctx)
		case changeLostInput:
			if retry.Pause(ctx, retry.Soon) == nil {
				err = nil
			}
		case changeUnconfirmed:
			a.least, err = reading.CurrentTick(ctx, s.Reader.Leader)
		case changeConflict:
			a.lookUp = false
			s.Reader.Leader.RequestTick() // it includes the conflicting change
			if err = retry.Pause(ctx, retry.AfterConflict(a.failures+1)); err != nil {
				err = fault.Wrap(fault.Unavailable, err, "table %q: too many concurrent changes of the same rows; retry", name).WithReason("TABLE_BUSY")
			}
		}
		if err != nil {
			return 0, err
		}
		a.failures++
	}
}

// attempt reads at one tick, computes the new rows, and commits them on the condition that the old ones have not changed since.
func (s *Store) attempt(ctx context.Context, table *sql.Object, m mutation, a *changeAttempt) (changed int, _ changeOutcome, err error) {
	reads, err := m.prepare(table)
	if err != nil {
		return 0, changeFinished, err
	}
	if reads == readsRange && a.least == 0 { // no commit detects a row that the read has missed
		return 0, changeUnconfirmed, nil
	}
	var l *reading.Snapshot
	if a.lookUp && reads == readsRow {
		l = s.Reader.RowSnapshot(ctx, table, a.least)
	}
	if a.lookUp = l != nil; !a.lookUp {
		// The read need not wait for this node's latest writes, because the commit detects a tick that is too old.
		l, err = s.Reader.Snapshot(ctx, table, a.least, 0)
	}
	if reading.IsReplaced(err) {
		return 0, changeOutdated, nil
	} else if err != nil {
		return 0, changeFinished, err
	}

	w, err := m.evaluate(ctx, s, table, l)
	switch {
	case a.lookUp && (reading.RowChanged(err) || reading.Elsewhere(err)):
		return 0, changeNeedsSnapshot, nil
	case reading.IsReplaced(err):
		return 0, changeOutdated, nil
	case reading.Elsewhere(err) || reading.TickExpired(err) && a.failures < reading.MaxExpiredRetries:
		return 0, changeLostInput, err
	case err != nil:
		return 0, changeFinished, err
	case a.least == 0 && !a.lookUp && !w.coversRead: // a lookup is current, because the primary has confirmed its row
		return 0, changeUnconfirmed, nil
	}

	// The rows must be placed by a catalog that is as new as the read.
	if _, err := s.Applied.Covering(ctx, l.Tick); err != nil {
		return 0, changeFinished, err
	}
	switch err := s.commit(ctx, table, w, l.Tick, a.least); {
	case commits.IsConflict(err):
		return 0, changeConflict, nil
	case err != nil:
		return 0, changeFinished, err
	}
	return len(w.keys), changeFinished, nil
}

// commit commits writes at one tick, no older than seen, unless one of their keys has changed after the tick of the read.
func (s *Store) commit(ctx context.Context, table *sql.Object, w rowWrites, read, seen ids.Tick) (err error) {
	if len(w.keys) == 0 {
		return nil
	}
	set := commits.NewSet(s.Applied, s.Appender)
	for i, key := range w.keys {
		if err := set.AddRow(table.Stream, read, key, w.values[i]); err != nil {
			return err
		}
	}
	var res commits.Result
	if writes := set.Writes(); commits.IsSingleBatch(writes) {
		res.Tick, err = s.Producers.Append(ctx, table.Stream, writes[0], seen)
	} else {
		res, err = s.Commits.Commit(ctx, seen, writes)
	}
	if err == nil {
		s.Reader.Written.Raise(res.Tick)
	}
	return err
}
