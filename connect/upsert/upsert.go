// Package upsert writes a commit into a table of a database in batches, and finds the rows that the table refuses: a batch that fails is tried again in halves.
package upsert

import (
	"context"
	"time"

	"github.com/millrace/millrace/connect"
)

// maxLater is how many rows of a commit are tried again behind the others.
const maxLater = 10_000

// Table is what is written to, within a transaction.
type Table interface {
	// Try applies changes, all or none.
	Try(ctx context.Context, changes []connect.Change) error
	// Refused returns why a row wasn't taken; nil: an error of Try isn't about what stands in a row. others says that other rows have a part in that.
	Refused(err error) (reason error, others bool)
}

// Write applies a commit. Rows that only others stand in the way of are put off: two may swap a unique value, or one be named before the one it refers to.
func Write(ctx context.Context, t Table, c *connect.Commit) error {
	w := &writer{Table: t, refuse: c.Refuse}
	var b batch
	for c, err := range c.Changes {
		if err != nil {
			return err
		}
		if b.add(c); !b.full() {
			continue
		}
		if err := w.applyPaced(ctx, b.changes); err != nil {
			return err
		}
		b.reset()
	}
	if err := w.applyPaced(ctx, b.changes); err != nil {
		return err
	}
	return w.applyLater(ctx)
}

type writer struct {
	Table
	refuse func(*connect.Change, error) error
	pace   connect.Pace
	later  batch
	reason []error
}

// applyPaced applies a batch in steps that the table completes in a few seconds, so that a slow table shows its progress.
func (w *writer) applyPaced(ctx context.Context, changes []connect.Change) error {
	for len(changes) > 0 {
		n, began := w.pace.Limit(len(changes)), time.Now()
		err := w.Try(ctx, changes[:n])
		if err == nil {
			w.pace.Observe(n, time.Since(began))
		} else if _, others := w.Refused(err); others && n < len(changes) {
			return w.apply(ctx, changes) // a constraint may hold only for all rows together
		}
		if err := w.resolve(ctx, changes[:n], err); err != nil {
			return err
		}
		changes = changes[n:]
	}
	return nil
}

// applyLater tries what was put off again, for as long as that helps, and refuses the rest.
func (w *writer) applyLater(ctx context.Context) error {
	for n := 0; len(w.later.changes) > 0; {
		changes, reason := w.later.changes, w.reason
		w.later, w.reason = batch{}, nil
		if n == len(changes) {
			for i := range changes {
				if err := w.refuse(&changes[i], reason[i]); err != nil {
					return err
				}
			}
			return nil
		}
		n = len(changes)
		if err := w.apply(ctx, changes); err != nil {
			return err
		}
	}
	return nil
}

// apply applies changes, in halves where the table refuses them, until the rows that it means are found.
func (w *writer) apply(ctx context.Context, changes []connect.Change) error {
	return w.resolve(ctx, changes, w.Try(ctx, changes))
}

// resolve handles the result of Try.
func (w *writer) resolve(ctx context.Context, changes []connect.Change, err error) error {
	if connect.Advanced(ctx); err == nil {
		return nil
	}
	reason, others := w.Refused(err)
	switch {
	case reason == nil:
		return err
	case len(changes) > 1:
		half := len(changes) / 2
		if err = w.apply(ctx, changes[:half]); err != nil {
			return err
		}
		return w.apply(ctx, changes[half:])
	case !others || len(w.later.changes) >= maxLater:
		return w.refuse(&changes[0], reason)
	}
	w.later.add(&changes[0])
	w.reason = append(w.reason, reason)
	return nil
}
