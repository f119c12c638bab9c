package views

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/store"
)

// subscribeBytes is how much a subscription takes from a target at a time, in bytes of encoded deltas.
const subscribeBytes = 128 << 10

// Subscribe passes the view's output deltas in some partitions to fn, in tick order, starting above the tick after. Each run of deltas is
// followed by a call with nil rows, which reports that all the partitions are complete through its tick. Subscribe continues until ctx or fn
// ends it. It never delays the view: a subscriber that lags beyond the retention gets TICK_NOT_RETAINED. fn must not change the delta.
//
// Errors: as BeginRead; NotFound with reason TICK_NOT_RETAINED; those of fn.
func (r *Reader) Subscribe(ctx context.Context, view ids.StreamID, parts []ids.PartitionID, after ids.Tick, fn func(tick ids.Tick, rows *record.Delta) error) error {
	return r.SubscribeEvery(ctx, view, parts, after, 0, fn)
}

// SubscribeEvery is Subscribe with fewer wakeups: it delivers the deltas whenever the view has passed a multiple of gap. With a gap of 0, it
// delivers them at once.
func (r *Reader) SubscribeEvery(ctx context.Context, view ids.StreamID, parts []ids.PartitionID, after, gap ids.Tick, fn func(tick ids.Tick, rows *record.Delta) error) error {
	v, targets, err := r.findAll(view, parts)
	if err != nil {
		return err
	}
	if len(targets) == 0 {
		return fault.New(fault.Invalid, "a subscription to view %d specifies none of its partitions", view)
	}
	if gap > 0 {
		defer r.priority.prefer(v)()
	} else {
		gap = 1
		defer r.priority.watch(v)()
	}
	if after < v.Created {
		if _, err := awaitAll(ctx, targets, v.Created); err != nil {
			return err
		}
		return fault.New(fault.NotFound, "tick %d is earlier than the creation of view %q at tick %d", after, v.Name, v.Created).
			WithReason(ReasonTickNotRetained)
	}
	for {
		// Ticks without changes are reported too, because a caller that merges several nodes waits for the slowest.
		upto, err := awaitAll(ctx, targets, after-after%gap+gap)
		if err != nil {
			return err
		}
		deltas, upto, err := changes(ctx, targets, after, upto)
		if err != nil {
			return err
		}
		for _, td := range deltas {
			d, err := td.Decoded(v.Codec.Schema())
			if err != nil {
				return err
			}
			if d.N == 0 { // retention has removed rows, of which subscribers are not notified
				continue
			}
			if err := fn(td.Tick, d); err != nil {
				return err
			}
		}
		after = upto
		if err := fn(after, nil); err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return fault.Wrap(kindOfContext(ctx), err, "a subscription to view %q ended", v.Name)
		}
	}
}

// changes returns the deltas of targets in (after, upto], which all have done, by tick; with a lower upto if that is much.
func changes(ctx context.Context, targets []*target, after, upto ids.Tick) ([]store.TickDelta, ids.Tick, error) {
	var out []store.TickDelta
	for _, t := range targets {
		if ids.Tick(t.output.last.Load()) <= after {
			continue // without its lock, which the tick that it works on holds
		}
		some, all, err := t.changes(ctx, after, upto, subscribeBytes)
		if err != nil {
			return nil, 0, err
		}
		if out = append(out, some...); !all {
			upto = some[len(some)-1].Tick
		}
	}
	if len(targets) > 1 {
		slices.SortStableFunc(out, func(a, b store.TickDelta) int { return cmp.Compare(a.Tick, b.Tick) })
	}
	for len(out) > 0 && out[len(out)-1].Tick > upto {
		out = out[:len(out)-1] // it is read again
	}
	return out, upto, nil
}
