package viewcheck

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/views/progress"
)

// facts is what the catalog and the nodes report about a view and its inputs at one moment.
type facts struct {
	c      *catalogcache.Snapshot
	view   *sql.Object
	def    *internalv1.ViewDef
	census stats.Census
	totals *stats.ViewTotals
	// margin is added to the times up to which rows have been removed, for those that are removed during the comparison.
	margin time.Duration
	// expired has, for the view and for its inputs that remove closed windows, the event time up to which they have done so. It is
	// math.MinInt64 if a view has removed none, and math.MaxInt64 if it has not answered.
	expired    map[uint64]int64
	watermarks map[uint64]int64 // see stats.ViewTotals
}

func (ch *Checker) gather(ctx context.Context, view uint64, margin time.Duration) (*facts, error) {
	if err := ch.Applied.Sync(ctx); err != nil {
		return nil, err
	}
	c := ch.Applied.Snapshot()
	f := &facts{c: c, view: c.Objects[ids.StreamID(view)], def: c.Views[ids.StreamID(view)], margin: margin, expired: map[uint64]int64{}}
	switch {
	case f.view == nil || c.ByName[f.view.Name] == nil || c.ByName[f.view.Name].ID != view:
		return nil, reading.WasReplaced(c.NameOf(view))
	case !Verifiable(f.view):
		return nil, fault.SQL(fault.Invalid, "42809", "%q is not a materialized view or alert", f.view.Name)
	}
	if f.census = ch.Stats.CensusFor(ctx, c, view); f.census.Missing > 0 {
		return nil, fault.New(fault.Unavailable, "cannot verify %q because some partitions do not respond; see SHOW PROBLEMS", f.view.Name)
	}
	f.totals = totalsOf(f.census.Views, view)
	for _, id := range append(slices.Clone(depgraph.InputsOf(f.def)), view) {
		o := c.Objects[ids.StreamID(c.Newest(id))]
		if o == nil || o.Plan == nil {
			continue
		}
		closes := o.Plan.RetainsChanges() && !o.Plan.RetainsByTick()
		if !closes && (id != view || !f.waits()) {
			continue
		}
		details := totalsOf(ch.Stats.ViewTotals(ctx, o.ID), o.ID)
		if id == view {
			f.watermarks = maps.Clone(details.Watermarks)
			maps.DeleteFunc(f.watermarks, func(id uint64, _ int64) bool { return progress.IsResumedID(id) })
		}
		switch {
		case !closes:
		case int(details.Covered) < c.ViewWidth(o.ID):
			f.expired[o.ID] = math.MaxInt64
		case details.ExpiredTime == nil:
			f.expired[o.ID] = math.MinInt64
		default:
			f.expired[o.ID] = *details.ExpiredTime
		}
	}
	return f, nil
}

// covers reports whether the caveats of f at a tick explain as much as those of later facts.
func (f *facts) covers(later *facts, tick ids.Tick) bool {
	for id, time := range later.expired {
		if time > plus(f.expired[id], f.margin.Microseconds()) {
			return false
		}
	}
	sameLoss := func(a, b stats.Loss) bool {
		return a.Input == b.Input && a.Cause == b.Cause && b.Tick <= a.Tick+uint64(f.margin.Microseconds()) &&
			proto.Equal(f.c.Streams[ids.StreamID(a.Input)], later.c.Streams[ids.StreamID(a.Input)]) &&
			(f.margin > 0 || f.census.Removed[a.Input] == later.census.Removed[a.Input])
	}
	return proto.Equal(f.def, later.def) && f.isDisturbed() == later.isDisturbed() && f.maxAheadChanged() == later.maxAheadChanged() &&
		slices.EqualFunc(f.census.Losses(f.c, f.def, uint64(tick)), later.census.Losses(later.c, later.def, uint64(tick)), sameLoss)
}

// advanceTo returns by how much the expired windows have advanced in event time, which can be faster than the clock.
func (f *facts) advanceTo(later *facts) (most time.Duration) {
	const limit = 365 * 24 * time.Hour
	for id, to := range later.expired {
		if from := f.expired[id]; from != math.MinInt64 && to != math.MaxInt64 && to > from {
			most = max(most, time.Duration(min(to-from, limit.Microseconds()))*time.Microsecond)
		}
	}
	return most
}

// isDisturbed reports whether rows may have reached the view behind its watermark. Views count such rows as late or report them as their last
// error, and a view that has inherited its state may have lost those counts.
func (f *facts) isDisturbed() bool {
	return f.totals.Late > 0 || f.totals.LastError != "" || f.def.Inheritance != nil || f.def.Widening != nil
}

// timedStreams returns the streams with a WATERMARK from which the rows of a view derive.
func (f *facts) timedStreams(view uint64) (out []*internalv1.StreamDef) {
	found := f.c.LogsOf(plan.ScanView, view)
	if found == nil {
		found = map[uint64]bool{}
	}
	for _, n := range f.c.Graph.Required(depgraph.Query, view) {
		found[n.ID] = true
	}
	for _, id := range slices.Sorted(maps.Keys(found)) {
		if s := f.c.Streams[ids.StreamID(id)]; s.GetStream().GetWatermarkColumn() != "" && f.c.Whole(id) == id {
			out = append(out, s)
		}
	}
	return out
}

// watermark returns a time that the watermarks of all operators of the view have reached, or math.MinInt64.
func (f *facts) watermark() int64 {
	if len(f.watermarks) == 0 {
		return math.MinInt64
	}
	for _, s := range f.timedStreams(f.view.ID) {
		if _, ok := f.watermarks[s.Stream.Id]; !ok {
			return math.MinInt64
		}
	}
	return slices.Min(slices.Collect(maps.Values(f.watermarks)))
}

// longestWait returns how much longer than the query implies an operator of the view waits for the watermark, in microseconds.
func (f *facts) longestWait() int64 {
	return compile.Timing(f.view.Plan, func(scan *plan.Scan) *sql.Object {
		if s := f.c.Streams[ids.StreamID(scan.Object)]; s != nil {
			return &sql.Object{Stream: s.Stream}
		}
		return f.c.Objects[ids.StreamID(f.c.Newest(scan.Object))]
	}).LongestWait()
}

// waits reports whether the view may hold rows back until the watermark reaches them.
func (f *facts) waits() bool {
	return f.def.EmitFinal || hasOp(f.view.Plan, func(op plan.Op) bool { return op.TemporalJoin != nil })
}

func hasOp(p *plan.Plan, is func(plan.Op) bool) bool {
	return slices.ContainsFunc(p.Stages, func(s plan.Stage) bool { return slices.ContainsFunc(s.Ops, is) })
}

// plus adds a duration to a time. The lowest and the highest value stand for infinities.
func plus(time, duration int64) int64 {
	sum := time + duration
	switch {
	case time == math.MinInt64 || time == math.MaxInt64:
		return time
	case duration > 0 && sum < time:
		return math.MaxInt64
	case duration < 0 && sum > time:
		return math.MinInt64
	}
	return sum
}
