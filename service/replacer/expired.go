package replacer

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/subscribe"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql"
)

// expiredAtSwap returns, for each new view of a swap that involves a retention, the rows that its readers must ignore in the difference.
func (r *Replacer) expiredAtSwap(ctx context.Context, index uint64) (map[uint64]*internalv1.ExpiredRows, error) {
	c := r.Applied.Snapshot()
	out := map[uint64]*internalv1.ExpiredRows{}
	for _, old := range c.HiddenViews() {
		if old.SwapIndex != index || old.ReplacedBy == 0 {
			continue
		}
		from, to := c.Objects[ids.StreamID(old.Id)], c.Objects[ids.StreamID(old.ReplacedBy)]
		if from == nil || to == nil || from.Plan.Retention == 0 && to.Plan.Retention == 0 && old.Expired == nil {
			continue
		}
		last, _ := r.Applied.LastReadable(ids.StreamID(old.Id))
		s := swap{Replacer: r, c: c, from: from, to: to, last: max(last, ids.Tick(old.LastTick))}
		expired, err := s.expired(ctx, old.Expired)
		if fault.Retryable(err) || ctx.Err() != nil {
			return nil, err
		}
		// After any other error, a view has failed or lost that tick. Its readers get the same error, and cannot continue with a difference.
		out[to.ID] = expired
	}
	return out, nil
}

// swap is a view and its replacement. last is the last tick at which the old view had the name.
type swap struct {
	*Replacer
	c        *catalogcache.Snapshot
	from, to *sql.Object
	last     ids.Tick
}

// expired adds what either view has expired to the rows that had expired at earlier replacements. Those stay expired for readers, which never
// received the versions that a longer retention has brought back.
func (s swap) expired(ctx context.Context, earlier *internalv1.ExpiredRows) (*internalv1.ExpiredRows, error) {
	out := &internalv1.ExpiredRows{}
	proto.Merge(out, earlier)
	for _, view := range []*sql.Object{s.from, s.to} {
		if retention := ids.Tick(view.Plan.Retention); retention > 0 && retention < s.last && view.Plan.Appends() {
			out.Tick = max(out.Tick, uint64(s.last-retention))
		}
	}
	column, delay, ok := subscribe.SharedExpiryColumn(s.from, s.to)
	if !ok || s.from.Columns[column].Name != out.Column {
		out.Column, out.Time = "", 0
	}
	if !ok {
		return out, nil
	}
	for _, views := range [][2]*sql.Object{{s.from, s.to}, {s.to, s.from}} {
		time, some, err := s.expiredTime(ctx, views[0], views[1], column, delay)
		if err != nil {
			return out, err
		}
		if some && (out.Column == "" || time > out.Time) {
			out.Column, out.Time = s.from.Columns[column].Name, time
		}
	}
	return out, nil
}

// expiredTime returns the value of a column up to which the rows of a view have expired. A row is final in both views once the watermark is delay
// past that value.
func (s swap) expiredTime(ctx context.Context, view, other *sql.Object, column int, delay int64) (time int64, some bool, err error) {
	def, retention := s.c.Views[ids.StreamID(view.ID)], ids.Tick(view.Plan.Retention)
	if retention == 0 || ids.Tick(def.CreatedTick)+retention > s.last { // the retention of its oldest rows began at its creation
		return 0, false, nil
	}
	v := s.Stats.ViewTotals(ctx, view.ID)[view.ID]
	switch {
	case v != nil && v.Stalled(): // its readers cannot compute a difference
		return 0, false, nil
	case v == nil || int(v.Covered) < catalog.ViewWidth(s.c.State, def) || ids.Tick(v.Tick) < s.last:
		return 0, false, fault.New(fault.Unavailable, "view %q has not reached the swap in all partitions", view.Name)
	}
	if view.Plan.RetainsChanges() {
		if v.ExpiredTime == nil {
			return 0, false, nil
		}
		// The statistics are newer than the swap. Within one retention, they cover only rows that were final then.
		if time = *v.ExpiredTime - delay; s.Applied.TickAge(s.last).Microseconds() < view.Plan.Retention {
			return time, true, nil
		}
		oldest, _, hasRows, err := s.Rows.TimeRange(ctx, view, column, s.last)
		if hasRows {
			time = min(time, oldest-1)
		}
		return time, err == nil, err
	}
	// Final rows appear and expire in the order of the column, so all rows before the oldest one have expired.
	oldest, _, hasRows, err := s.Rows.TimeRange(ctx, view, column, s.last)
	if err != nil || hasRows {
		return oldest - 1, hasRows, err
	}
	_, newest, hasRows, err := s.Rows.TimeRange(ctx, other, column, s.last)
	return newest, hasRows && other.Plan.Appends(), err
}
