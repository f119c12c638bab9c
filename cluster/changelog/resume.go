package changelog

import (
	"context"

	"github.com/millrace/millrace/cluster/subscribe"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views"
)

// Log is a changelog in one record format: a partition of a view's topic, or the stream of CHANGELOG FROM.
type Log interface {
	// RepairAt writes the difference between the relation's rows at a tick and the log.
	RepairAt(ctx context.Context, tick ids.Tick) error
	// RepairNow is RepairAt for a recent tick, which it returns. The log gets only the net effect of the changes up to that tick.
	RepairNow(ctx context.Context) (ids.Tick, error)
	// Follow writes the changes after a tick, until ctx ends or it fails. If those changes are gone, the log must be resumed as incomplete.
	Follow(ctx context.Context, after ids.Tick) error
}

// Position is where a log ends.
type Position struct {
	// Tick is the tick up to which a complete log has all changes. An incomplete log should be repaired at exactly that tick, unless it is 0.
	Tick     ids.Tick
	Complete bool
}

// Resume repairs a log if it is incomplete, and then follows its relation.
func Resume(ctx context.Context, log Log, at Position) (err error) {
	// An exact repair comes first, because the changes after its tick then keep their own ticks.
	if !at.Complete && at.Tick != 0 {
		if err = log.RepairAt(ctx, at.Tick); err != nil && !ChangesAreGone(err) {
			return err
		}
		at.Complete = err == nil
	}
	if !at.Complete {
		if at.Tick, err = log.RepairNow(ctx); err != nil {
			return err
		}
	}
	return log.Follow(ctx, at.Tick)
}

// ChangesAreGone reports whether a relation can no longer be read or followed at the requested tick.
func ChangesAreGone(err error) bool {
	return fault.HasReason(err, views.ReasonTickNotRetained) || fault.HasReason(err, subscribe.ReasonColumnsChanged)
}
