package views

import (
	"context"
	"time"

	"github.com/millrace/millrace/dataflow/ttl"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/store"
)

const (
	// An alert keeps its changes of alertHistory for alertGrace after it was loaded. After an outage or a pause, its tick advances at once past
	// changes that _alert_history has yet to store.
	alertGrace   = 5 * time.Minute
	alertHistory = ids.Tick(30 * 24 * time.Hour / time.Microsecond)
)

// history is for how long the target keeps its output deltas although no reader needs them. It is 0 for an earlier stage.
func (o *output) history() ids.Tick {
	switch {
	case !o.plan.Last:
		return 0
	case o.view.Def.Alert != nil && time.Since(o.since) < alertGrace:
		return max(ids.Tick(o.view.history.Load()), o.cfg.RetainTicks, alertHistory)
	case o.view.pending.Load(): // for the readers that will switch to it
		return max(ids.Tick(o.view.history.Load()), o.cfg.RetainTicks)
	case o.view.history.Load() > 0:
		return ids.Tick(o.view.history.Load())
	}
	return o.cfg.RetainTicks
}

// withSinks lowers the tick up to which views have durably read the target's output to what sinks have taken of it.
func (o *output) withSinks(low ids.Tick) ids.Tick {
	if taken, ok := (*o.durability.sinks.Load())[o.view.ID]; ok && o.plan.Last {
		return min(low, taken)
	}
	return low
}

// leastGrace is the lowest default of grace, in ticks. It gives a new view over this one the time to attach its sources.
const leastGrace = ids.Tick(10_000_000)

// grace is for how long expired rows of an append-only view stay in the store, for reads at earlier ticks. Without the option
// history, a short retention shortens it: the expired rows should not outnumber the others.
func (o *output) grace() ids.Tick {
	if o.view.history.Load() > 0 {
		return o.history()
	}
	return min(o.history(), max(ids.Tick(o.view.Plan.Retention), leastGrace))
}

// expiredTimePatience is how long the statistics of a view wait for its ticks.
const expiredTimePatience = time.Second

// addExpiredTime adds to a view's statistics the event time up to which its retention has removed rows.
func (v *view) addExpiredTime(st *internalv1.ViewStats, targets []*target) {
	if !v.Plan.RetainsChanges() || v.Plan.RetainsByTick() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), expiredTimePatience)
	defer cancel()
	for _, t := range targets {
		if !t.plan.Last {
			continue
		}
		if cutoff, ok, err := t.expiredTime(ctx); err != nil {
			st.Partitions -= min(st.Partitions, 1) // the answer does not cover this partition
		} else if ok && (st.ExpiredTime == nil || cutoff > *st.ExpiredTime) {
			st.ExpiredTime = &cutoff
		}
	}
}

// deletable returns the highest tick whose rows may be deleted from an append-only view with a retention, or 0. done is the
// tick that the target has finished, which can be above applied, and low is the result of needed.
func (o *output) deletable(now time.Time, applied, done, low ids.Tick) ids.Tick {
	if !o.plan.Last || o.view.Plan.Retention == 0 || !o.plan.Codec.Appended() || applied < o.view.Created {
		return 0
	}
	// After a start, sinks have not reported their positions yet.
	if now.Sub(o.since) < time.Duration(min(o.cfg.RetainTicks, leastGrace))*time.Microsecond {
		return 0
	}
	age := ids.Tick(o.view.Plan.Retention) + o.grace()
	return min(done-min(done, age), o.withSinks(low))
}

// expireRows makes the next batch delete the rows that the view's retention has removed.
func (o *output) expireRows(data *store.Partition, now time.Time, applied, low ids.Tick) error {
	if through := o.deletable(now, applied, applied, low); through > 0 {
		return data.Expire(through)
	}
	return nil
}

// hasExpired reports whether a flush would delete rows or output deltas. Without it, a view whose input has stopped would
// keep them indefinitely, including the retractions of all that has expired. Called with mu held.
func (t *target) hasExpired(now time.Time) bool {
	if t.backfilling() || t.view.Plan.Retention == 0 && !t.plan.Timed() {
		return false
	}
	// The tick is estimated first, because asking the group would end its rest.
	if !t.output.expiredAt(t.data, now, t.applied, t.rt.closed.Highest()) {
		return false
	}
	return t.output.expiredAt(t.data, now, t.applied, t.done())
}

// expiredAt reports whether a flush would delete rows or output deltas if the target had reached the tick done.
func (o *output) expiredAt(data *store.Partition, now time.Time, applied, done ids.Tick) bool {
	low, history := o.needed(applied), o.history()
	if oldest, ok := data.OldestDeltas(); ok && oldest+history+history/8 <= done && oldest <= o.withSinks(low) {
		return true
	}
	through := o.deletable(now, applied, done, low)
	return through > 0 && data.HasRowsUpTo(through)
}

func (t *target) expiredTime(ctx context.Context) (cutoff int64, ok bool, err error) {
	if err := t.lockToRead(ctx); err != nil {
		return 0, false, err
	}
	defer t.mu.Unlock()
	if err := t.gone(); err != nil {
		return 0, false, err
	}
	return ttl.StoredCutoff(t.data.State(), byte(len(t.plan.Ops)-1))
}
