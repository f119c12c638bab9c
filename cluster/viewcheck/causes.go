package viewcheck

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/planner"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// This file lists the ways in which a correct view differs from its query, and that the ad hoc plan does not reproduce.

const (
	reasonPending   = "the view waits for the watermark"
	reasonExpired   = "the view's retention may have removed the rows"
	reasonTTL       = "state_ttl may have discarded the state of keys"
	reasonDisturbed = "rows may have arrived behind the view's watermark, so its result depends on their order"
	reasonInherited = "the view keeps results of an earlier definition, of removed records or of late records"
)

// maxAppendLead is how far a record's _time, which is the clock of its primary, is assumed to be ahead of its tick at most.
const maxAppendLead = time.Hour

// analysis finds the caveats of one query.
type analysis struct {
	*verification
	q       *query
	tick    int64
	losses  []stats.Loss
	tieable []*tree.Rel
	shared  map[*tree.SharedDef][]caveat
}

// caveats returns the caveats of the query's result.
func (v *verification) caveats(q *query) []caveat {
	if q.computed == nil {
		return []caveat{unknown(fmt.Sprintf("the view's query cannot be computed: %v", withoutPosition(q.unbound)))}
	}
	x := &analysis{verification: v, q: q, tick: int64(v.layout.Tick), tieable: q.tieable(), shared: map[*tree.SharedDef][]caveat{}}
	x.losses = v.census.Losses(v.c, v.def, uint64(x.tick))
	return slices.Concat(x.caveatsOf(q.computed.Rel), x.ofFinal(), x.ofRetention(), x.ofTTL(), x.ofAlert(), x.ofHistory())
}

// unsure returns a caveat that explains any difference, although rows that agree are right.
func unsure(reason string) caveat { return caveat{reason: reason, fewer: true, more: true} }

// unknown returns a caveat under which the query says nothing about the view.
func unknown(reason string) caveat {
	return caveat{reason: reason, fewer: true, more: true, partial: true}
}

// ownCaveats returns the caveats that arise in one operator.
func (x *analysis) ownCaveats(r *tree.Rel) (out []caveat) {
	ordered := false
	switch {
	case r.Kind == tree.RelScan && r.Scan.Kind == plan.ScanStream:
		out = x.ofStream(r.Scan)
	case r.Kind == tree.RelScan:
		out = x.ofInputView(r.Scan)
	case r.Kind == tree.RelTemporal && !r.Temporal.ByTime:
		out = []caveat{unknown("a temporal join has used earlier versions of rows, which are not kept")}
	case r.Kind == tree.RelTemporal:
		out, ordered = []caveat{x.pending(r.Temporal.LeftTime)}, true
		if x.readsChanges(r.In[1]) {
			out = append(out, unsure("a temporal join may have used versions that have since changed"))
		}
	case keepsFirst(r) && hasOp(x.view.Plan, func(op plan.Op) bool { return op.Deduplicate != nil && x.hasExpired(op) }):
		out = []caveat{{reason: reasonTTL, more: true, partial: true}} // a key's first row stays, and later ones may join it
	case r.Kind == tree.RelMatch:
		out, ordered = []caveat{{reason: reasonPending, fewer: true}}, true
	case r.Kind == tree.RelOver && r.Over.Final:
		out, ordered = []caveat{x.pendingOver(r.Over)}, true
		if first := r.Over.Order[0]; first.NullsFirst || x.q.Cols.Of(first.ID).ByTick {
			out = append(out, unsure("final window functions process rows in the order of their arrival"))
		}
	}
	if ordered && x.isDisturbed() {
		out = append(out, unsure(reasonDisturbed))
	}
	if values, ok := x.tied[slices.Index(x.tieable, r)]; ok {
		out = append(out, tieCaveat(r, values))
	}
	if slices.ContainsFunc(r.Nodes(), func(n *tree.Node) bool { return mayHaveMovedBack(n, time.UnixMicro(x.tick).UTC()) }) {
		out = append(out, unsure("a time that is computed from now() has moved backward, which it does not in a view"))
	}
	return out
}

func (x *analysis) readsChanges(r *tree.Rel) bool {
	x.q.Live = true // an ad hoc query has no retractions
	defer func() { x.q.Live = false }()
	return !x.q.AppendOnly(r)
}

// ofStream returns the caveats of a stream's records.
func (x *analysis) ofStream(s *tree.ScanRel) (out []caveat) {
	stream := x.c.Streams[ids.StreamID(s.Object.ID)]
	log := x.c.Streams[ids.StreamID(cmp.Or(stream.Stream.Log, stream.Stream.Id))]
	// The query computes the watermark from the records that it reads, so it accepts some that were late for the view.
	late := x.dropsLate(s.Object.ID)
	upTo := func(c caveat, tick, eventTime int64) caveat {
		for i, name := range s.Names {
			switch hidden := i >= len(s.Object.Columns); {
			case s.Cols[i] == s.Event:
				c = c.exactAfter(s.Event, eventTime)
			case late || !hidden:
			case name == plan.ColTick:
				c = c.exactAfter(s.Cols[i], tick)
			case name == plan.ColTime || name == plan.ColArrival:
				c = c.exactAfter(s.Cols[i], tick+maxAppendLead.Microseconds())
			}
		}
		return c
	}
	for _, loss := range x.losses {
		if loss.Input != s.Object.ID || !late && loss.Tick != 0 && loss.Tick+uint64(x.margin.Microseconds()) <= x.view.From {
			continue
		}
		c := caveat{reason: fmt.Sprintf("records of %q have been %s", loss.Name, loss.Cause), more: true, fewer: late, partial: true}
		tick := int64(loss.Tick) + x.margin.Microseconds()
		switch {
		case loss.Tick == 0:
		case loss.Cause == stats.LossTrimmed && x.margin == 0:
			c = upTo(c, tick, stats.NewestRemoved(stream, log, stream.Stream.WatermarkColumn, x.census.Removed[loss.Input], 0))
		default:
			c = upTo(c, tick, stats.NewestEventTime(stream, tick))
		}
		out = append(out, c)
	}
	if tick := x.inheritedUntil(); tick > 0 {
		out = append(out, upTo(unsure(reasonInherited), tick, stats.NewestEventTime(stream, tick)))
	}
	return out
}

// dropsLate reports whether the view compares the records of a stream with its watermark.
func (x *analysis) dropsLate(stream uint64) bool {
	return hasOp(x.view.Plan, func(op plan.Op) bool {
		return op.Scan != nil && x.c.Whole(op.Scan.Object) == stream && slices.Contains(op.Scan.Columns, plan.ColWatermark)
	})
}

// inheritedUntil returns a tick up to which the view may have processed its input otherwise than its query says, or 0.
func (f *facts) inheritedUntil() int64 {
	h := f.def.Inheritance
	if h == nil || !h.Irreproducible && h.ContinuedTick == nil && len(h.Validity) == 0 {
		return 0
	}
	return int64(max(f.def.CreatedTick, f.def.PatchedTick, h.GetContinuedTick()))
}

// ofInputView returns the caveats of the rows of a view or table.
func (x *analysis) ofInputView(s *tree.ScanRel) (out []caveat) {
	input := x.c.Objects[ids.StreamID(s.Object.ID)]
	for _, loss := range x.losses {
		if loss.Input == s.Object.ID {
			c := caveat{reason: fmt.Sprintf("rows of %q have been %s", loss.Name, loss.Cause), more: true, partial: true}
			if c, some := x.unexpired(c, input, s.Cols); some {
				out = append(out, c)
			}
		}
	}
	if x.inheritedUntil() > 0 {
		out = append(out, unsure(reasonInherited))
	}
	return out
}

// unexpired adds to a caveat the regions of a view's columns in which its retention has removed no row. some is false if it has removed none at all.
func (x *analysis) unexpired(c caveat, view *sql.Object, columns []int) (_ caveat, some bool) {
	p, def := view.Plan, x.c.Views[ids.StreamID(view.ID)]
	if p.Retention == 0 || def.Expired != nil && def.Expired.Column != "" {
		return c, true // a predecessor has removed rows by other rules
	}
	if expired, ok := x.expired[view.ID]; ok {
		if column, delay, ok := p.ExpiryColumn(); ok {
			c = c.exactAfter(columns[column], plus(expired, x.margin.Microseconds()-delay))
		}
		return c, expired != math.MinInt64 || def.Inheritance != nil
	}
	// The rows that have expired appeared a retention ago, so their records had arrived by then.
	arrival, eventTime := max(x.tick-p.Retention+plan.NowStep, int64(def.Expired.GetTick())), int64(math.MinInt64)
	for _, s := range x.timedStreams(view.ID) {
		eventTime = max(eventTime, stats.NewestEventTime(s, arrival))
	}
	for _, t := range p.Times {
		if eventTime != math.MinInt64 && (t.Window == nil || !t.Window.End) {
			c = c.exactAfter(columns[t.Col], eventTime)
		}
	}
	return c, true
}

// ofRetention returns the caveats of the view's own retention.
func (x *analysis) ofRetention() []caveat {
	p := x.view.Plan
	arrival := x.tick - p.Retention + plan.NowStep
	if p.Retention == 0 || int64(stats.OldestInput(x.c, x.view.ID)) > arrival {
		return nil
	}
	c, some := x.unexpired(caveat{reason: reasonExpired, fewer: true}, x.view, x.q.computed.IDs())
	if !some {
		return nil
	}
	for _, id := range x.q.computed.Rel.Outs() {
		switch info := x.q.Cols.Of(id); {
		case p.RetainsByTick() && info.ByTick && info.Window != nil:
			c = c.exactAfter(id, arrival)
		case !p.RetainsChanges() && x.q.hiddenColumn(id, plan.ColTick) == id: // no row appears before its records
			c = c.exactAfter(id, max(arrival, int64(x.def.Expired.GetTick())))
		}
	}
	// A record for an expired window is dropped, although it could change the rows of other windows.
	if x.isDisturbed() && hasOp(p, func(op plan.Op) bool {
		return op.Session != nil || op.Window != nil || op.Aggregate != nil && (op.Aggregate.Session != nil || op.Aggregate.Panes != nil)
	}) {
		return []caveat{c, unsure(reasonDisturbed)}
	}
	return []caveat{c}
}

// pending returns the caveat of rows that the view holds back until its watermark has passed a column.
func (x *analysis) pending(column int) caveat {
	info, watermark := x.q.Cols.Of(column), plus(x.watermark(), -x.longestWait())
	if info.ByTick {
		watermark = plan.NowAt(x.tick)
	}
	return caveat{reason: reasonPending, fewer: true}.exactBefore(column, plus(watermark, -info.OrderLag()))
}

func (x *analysis) pendingOver(o *tree.OverRel) caveat {
	if slices.ContainsFunc(o.Funcs, planner.LooksAhead) {
		return caveat{reason: reasonPending, fewer: true}
	}
	return x.pending(o.Order[0].ID)
}

// ofFinal returns the caveats of emit = 'final' for windows. A row has appeared if the watermark has passed all of its times.
func (x *analysis) ofFinal() (out []caveat) {
	if !x.q.definition.EmitFinal || x.q.View.FinalOver {
		return nil
	}
	for _, id := range x.q.computed.Rel.Outs() {
		if info := x.q.Cols.Of(id); info.Timed || info.ByTick && info.Window != nil {
			out = append(out, x.pending(id))
		}
	}
	if out == nil {
		return []caveat{{reason: reasonPending, fewer: true}}
	}
	return out
}

// ofTTL returns the caveats of state_ttl, apart from that of a deduplication.
func (x *analysis) ofTTL() (out []caveat) {
	p := x.view.Plan
	if x.q.unordered {
		out = append(out, unsure("the view deduplicates in an order of arrival that a query cannot see"))
	}
	expires := func(op plan.Op) bool { return op.Deduplicate == nil && x.hasExpired(op) }
	switch {
	case !hasOp(p, expires):
		return out
	case p.IsAppendOnly() && !hasOp(p, func(op plan.Op) bool { return expires(op) && op.Join == nil }):
		return append(out, caveat{reason: reasonTTL, fewer: true})
	}
	return append(out, unknown(reasonTTL))
}

// hasExpired reports whether an operator has a TTL that some of its input may have outlived.
func (x *analysis) hasExpired(op plan.Op) bool {
	return op.TTL.Duration > 0 && int64(stats.OldestInput(x.c, x.view.ID))+op.TTL.Duration < x.tick+2*plan.NowStep
}

// ofAlert returns the caveats under which the pending and firing instances of an alert are not the rows of its query.
func (x *analysis) ofAlert() (out []caveat) {
	if x.view.Kind != syntax.ObjectAlert {
		return nil
	}
	if x.view.Plan.SharedLabels {
		out = append(out, caveat{reason: "the alert keeps one of the rows that have the same labels", fewer: true})
	}
	if hasOp(x.view.Plan, func(op plan.Op) bool { return op.Alert != nil && op.Alert.On != 0 }) {
		out = append(out, unsure("the option until makes instances depend on their past"))
	}
	if hasOp(x.view.Plan, func(op plan.Op) bool { return op.Alert != nil && op.Alert.Keep > 0 }) {
		out = append(out, caveat{reason: "the option keep lets instances outlast their rows", more: true})
	}
	return out
}

// ofHistory returns the caveats that concern the whole view.
func (x *analysis) ofHistory() (out []caveat) {
	add := func(applies bool, reason string) {
		if applies {
			out = append(out, unsure(reason))
		}
	}
	p := x.view.Plan
	add(x.def.Incomplete != "", "the view has set keys aside")
	add(x.replanned, "the view keeps a plan from an earlier release, or from before a change to an object that it uses")
	add(x.maxAheadChanged(), "max_ahead of an input has changed since the view was computed")
	add(p.HasJoin() && !x.dropsTheSame(), "the view joins its inputs in another order, and so drops other late records")
	add(x.isDisturbed() && hasOp(p, func(op plan.Op) bool { return op.Join != nil && op.Join.LeftLate != nil }), reasonDisturbed)
	add(hasOp(p, countsExactly), "approx_count_distinct is exact in a view whose input changes, but not in a query")
	if h := x.def.Inheritance; h != nil && h.ContinuedTick != nil && p.IsAppendOnly() { // its old rows may have any values
		out = append(out, caveat{reason: reasonInherited, more: true})
	}
	return out
}

func countsExactly(op plan.Op) bool {
	return op.Aggregate != nil && !op.Aggregate.AppendOnly && slices.ContainsFunc(op.Aggregate.Aggs, func(a plan.Agg) bool { return a.Func == plan.AggApproxCountDistinct }) ||
		op.Window != nil && slices.ContainsFunc(op.Window.Funcs, func(f plan.WindowFunc) bool { return f.Agg != nil && f.Agg.Func == plan.AggApproxCountDistinct })
}

func (f *facts) maxAheadChanged() bool {
	return f.view.Plan.DependsOnHistory() && slices.ContainsFunc(f.timedStreams(f.view.ID), func(s *internalv1.StreamDef) bool {
		return s.MaxAheadSince > catalog.Ancestor(f.def)
	})
}

// dropsTheSame reports whether the query and the view drop the late records of the same streams before they join them.
func (x *analysis) dropsTheSame() bool {
	view, query := map[uint64]bool{}, map[uint64]bool{}
	x.q.WalkAll(x.q.computed.Rel, func(r *tree.Rel) {
		if r.Kind == tree.RelScan {
			query[r.Scan.Object.ID], view[r.Scan.Object.ID] = query[r.Scan.Object.ID] || r.Scan.Drop, false
		}
	})
	for _, s := range x.view.Plan.Stages {
		for _, op := range s.Ops {
			if op.DropLate == nil {
				continue
			}
			if scan := s.Ops[op.Inputs[0]].Scan; scan != nil {
				if _, read := view[x.c.Whole(scan.Object)]; read {
					view[x.c.Whole(scan.Object)] = true
				}
			}
		}
	}
	return maps.Equal(view, query)
}
