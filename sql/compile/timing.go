package compile

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/plan/timing"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// Timing analyzes the plan of a view and those of the views below it. find returns the relation of a scan, or nil if it should be ignored.
func Timing(p *plan.Plan, find func(*plan.Scan) *sql.Object) *timing.View {
	views := map[*plan.Plan]*timing.View{}
	var input func(*plan.Scan) timing.Input
	input = func(scan *plan.Scan) timing.Input {
		switch o := find(scan); {
		case scan.Table:
			return timing.Input{}
		case o != nil && scan.Kind == plan.ScanStream && o.Stream != nil:
			return timing.Input{EventTime: o.Stream.WatermarkColumn, Ties: formats.OriginalDelay(o.Stream) == 0}
		case o != nil && o.Plan != nil:
			if views[o.Plan] == nil {
				views[o.Plan] = timing.Of(o.Plan, input)
			}
			return timing.Input{View: views[o.Plan]}
		}
		return timing.Input{Ignored: true}
	}
	return timing.Of(p, input)
}

// checkTiming refuses a new plan that would drop rows that are on time. It also removes the rules for discarding state that can never apply, so
// that EXPLAIN and the warnings about unbounded state are accurate. The results do not depend on that, because the runtime applies the holds.
func checkTiming(p *plan.Plan, v *syntax.CreateView, c sql.Catalog) error {
	if !p.DependsOnHistory() {
		return nil
	}
	t := Timing(p, func(scan *plan.Scan) *sql.Object {
		if o, ok := c.Lookup(scan.Name); ok && o.ID == scan.Object {
			return o
		}
		return nil
	})
	if at := slices.IndexFunc(t.Overtakes, func(op *plan.Op) bool { return op.Match != nil || op.Window != nil }); at >= 0 {
		what := "MATCH_RECOGNIZE"
		if t.Overtakes[at].Window != nil {
			what = "emit = 'final' with window functions"
		}
		return v.Src.Unsupported(v.Query.At, "in each join below it, limit the distance between the event times with BETWEEN, or use FOR SYSTEM_TIME",
			"%s requires rows in the order of event time, but its input can produce a row at any time after the watermark has passed it", what)
	}
	for i, holds := range t.Holds {
		for k, hold := range holds {
			// The retention discards the groups of its stage even without a horizon.
			if op := &p.Stages[i].Ops[k]; hold.Horizon == plan.Forever && (op.Aggregate == nil || !p.RetainsChanges() || i < len(p.Stages)-1) {
				keepState(op)
			}
		}
	}
	return nil
}

func keepState(op *plan.Op) {
	switch {
	case op.Aggregate != nil:
		op.Aggregate.Expire, op.Aggregate.Packed = nil, op.Aggregate.Packed && op.Aggregate.Panes == nil
	case op.TopN != nil:
		op.TopN.Expire = nil
	case op.Window != nil:
		op.Window.Expire, op.Window.Trim = nil, nil
	case op.Join != nil:
		op.Join.LeftExpire, op.Join.RightExpire, op.Join.LeftLate, op.Join.RightLate = nil, nil, nil, nil
		op.Join.Chained = false
	}
}
