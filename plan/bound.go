package plan

import "slices"

// Bound describes what limits the state of one operator of a view.
type Bound struct {
	// By completes the phrase "bounded by". If it is empty, the state grows with the input.
	By string
	// Remedy is the change to the statement that would bound such state. It is empty if there is none.
	Remedy Remedy
}

// Remedy is a way to bound state.
type Remedy string

const (
	RemedyTTL          Remedy = "ttl"           // the view option state_ttl
	RemedyFinal        Remedy = "final"         // the view option emit = 'final', with window functions ordered by time
	RemedyRetention    Remedy = "retention"     // the view option retention, with sessions over event time
	RemedyTemporalJoin Remedy = "temporal_join" // FOR SYSTEM_TIME AS OF, instead of a join that keeps a stream's records
)

// Growth describes how a set of rows develops while records keep arriving.
type Growth string

const (
	// GrowthUnknown is for rows that may accumulate.
	GrowthUnknown Growth = ""
	// GrowthBounded is for rows that do not: those of a table, or rows that leave again.
	GrowthBounded Growth = "bounded"
	// GrowthStamped is for append-only rows whose arrival is known, so that a TTL can apply to the operator that reads them.
	GrowthStamped Growth = "stamped"
	// growthExpirable is for rows that accumulate, but would not with state_ttl.
	growthExpirable Growth = "expirable"
)

// StateBounds returns the bound of each operator of a view's plan, by stage. It is nil for operators without state, and for auxiliary ones.
func (p *Plan) StateBounds() [][]*Bound {
	bounds, _ := p.analyzeState()
	return bounds
}

// Growth describes the view's rows as another view that reads them sees them.
func (p *Plan) Growth() Growth {
	if p.Key == nil && p.IsAppendOnly() {
		return GrowthStamped
	}
	if _, out := p.analyzeState(); out == GrowthBounded {
		return out
	}
	return GrowthUnknown
}

func (p *Plan) analyzeState() (bounds [][]*Bound, last Growth) {
	bounds = make([][]*Bound, len(p.Stages))
	stages := make([]Growth, len(p.Stages))
	for i := range p.Stages {
		ops := p.Stages[i].Ops
		bounds[i] = make([]*Bound, len(ops))
		growth := make([]Growth, len(ops))
		for j := range ops {
			op := &ops[j]
			var in []Growth
			for _, k := range op.Inputs {
				in = append(in, growth[k])
			}
			if op.Input != nil {
				in = []Growth{stages[op.Input.Stage]}
			}
			if !op.Stateless() && !op.Auxiliary && len(op.Inputs) > 0 {
				b := op.bound(in, closesWindows(ops[j:]))
				if b.Remedy == RemedyTTL && p.hasStateTTL() { // the planner has exempted this operator
					b.Remedy = ""
				}
				bounds[i][j] = &b
			}
			growth[j] = op.growth(ops, in)
			if growth[j] == growthExpirable && op.Aggregate != nil && op.Aggregate.Expire != nil && p.keepsWholeWindows() {
				growth[j] = GrowthUnknown
			}
			last = growth[j]
		}
		stages[i] = last
	}
	return bounds, last
}

func (p *Plan) hasStateTTL() bool {
	return slices.ContainsFunc(p.Stages, func(s Stage) bool {
		return slices.ContainsFunc(s.Ops, func(op Op) bool { return op.TTL.Duration > 0 })
	})
}

// closesWindows reports whether the first operator's rows are held or retained by window. No TTL applies to it then.
func closesWindows(ops []Op) bool {
	if a := ops[0].Aggregate; a != nil && (a.Session != nil || a.Panes != nil && a.Panes.Final) {
		return true
	}
	return slices.ContainsFunc(ops, func(op Op) bool { return op.Kind == OpEmitFinal || op.Kind == OpRetain })
}

// keepsWholeWindows reports whether the view has emit = 'final' or a retention, so that no TTL applies to its groupings by windows.
func (p *Plan) keepsWholeWindows() bool {
	return p.Retention > 0 || slices.ContainsFunc(p.Stages, func(s Stage) bool {
		return slices.ContainsFunc(s.Ops, func(op Op) bool { return op.Kind == OpEmitFinal })
	})
}

// allAmong reports whether each input has one of the given kinds of growth.
func allAmong(in []Growth, kinds ...Growth) bool {
	return !slices.ContainsFunc(in, func(g Growth) bool { return !slices.Contains(kinds, g) })
}

func (op *Op) bound(in []Growth, windowed bool) Bound {
	if b := op.ownBound(); b.By != "" {
		return b
	}
	if op.Kind == OpTemporalJoin {
		in = in[1:] // left rows are not kept, or only until the watermark passes them
	}
	switch {
	case allAmong(in, GrowthBounded):
		return Bound{By: "the size of its input"}
	case allAmong(in, GrowthBounded, growthExpirable), allAmong(in, GrowthStamped) && op.takesTTL() && !windowed:
		return Bound{Remedy: RemedyTTL}
	case op.Kind == OpAggregate && op.Aggregate.Session != nil:
		return Bound{Remedy: RemedyRetention}
	case op.Kind == OpWindow && in[0] == GrowthStamped && op.couldBeFinal():
		return Bound{Remedy: RemedyFinal}
	case op.Kind == OpJoin && slices.Contains(in, GrowthBounded) && slices.Contains(in, GrowthStamped) &&
		(op.Join.Kind == JoinInner || op.Join.Kind == JoinLeft && in[0] == GrowthStamped) && len(op.Join.LeftKeys) > 0,
		op.Kind == OpMultiJoin && in[0] == GrowthStamped && allAmong(in[1:], GrowthBounded):
		return Bound{Remedy: RemedyTemporalJoin}
	}
	return Bound{}
}

// ownBound returns what bounds the operator's state whatever its input is, or the zero Bound.
func (op *Op) ownBound() Bound {
	if op.TTL.Duration > 0 {
		return Bound{By: "state_ttl"}
	}
	clock := Bound{By: "the watermark"}
	if op.ByTick {
		clock.By = "the arrival time"
	}
	when := func(is bool, b Bound) Bound {
		if is {
			return b
		}
		return Bound{}
	}
	switch op.Kind {
	case OpAggregate:
		a := op.Aggregate
		if len(a.Keys) == 0 && !slices.ContainsFunc(a.Aggs, a.keepsValues) {
			return Bound{By: "its single group"}
		}
		if a.Expire != nil && a.Rows {
			return Bound{By: "the view's rows, which are its groups"}
		}
		if a.Expire != nil && a.Expire.Retained {
			return Bound{By: "retention"}
		}
		return when(a.Expire != nil, clock)
	case OpTopN:
		if t := op.TopN; len(t.Keys) == 0 && t.AppendOnly && t.Limit >= 0 {
			return Bound{By: "its limit"}
		}
		return when(op.TopN.Expire != nil, clock)
	case OpWindow:
		w := op.Window
		if _, byRange := w.RangeBehind(); w.Final && !byRange {
			return when(!w.KeepsAll(), Bound{By: "the rows that its functions can reach, for each partition key"})
		}
		if w.Trim != nil {
			return Bound{By: clock.By + ", and the rows that its functions can reach, for each partition key"}
		}
		return when(w.Final || w.Expire != nil, clock)
	case OpJoin:
		return when(op.Join.LeftExpire != nil && op.Join.RightExpire != nil, clock)
	case OpTemporalJoin:
		return when(op.TemporalJoin.Expire != nil, Bound{By: "the watermark, and the current version of each key"})
	case OpSession:
		return when(op.Session.Expire != nil, clock)
	case OpMatch:
		if op.Match.Within > 0 && slices.ContainsFunc(op.Match.Refs, func(r MatchRef) bool { return r.Prev > 0 }) {
			return Bound{By: "the watermark and WITHIN, and the rows that PREV can reach, for each partition key"}
		}
		return when(op.Match.Within > 0, Bound{By: "the watermark and WITHIN"})
	case OpEmitFinal:
		return clock
	case OpReached:
		return Bound{By: "now()"}
	case OpRetain:
		return Bound{By: "retention"}
	case OpUpsert:
		return Bound{By: "the table's rows"}
	}
	return Bound{}
}

// keepsValues reports whether an aggregate stores the values of its group.
func (a *Aggregate) keepsValues(g Agg) bool {
	extreme := (g.Func == AggMin || g.Func == AggMax) && !g.Advances
	return g.KeepsValues() || !a.AppendOnly && (extreme || g.Func == AggApproxCountDistinct)
}

// takesTTL reports whether state_ttl applies to the operator, given stamped inputs.
func (op *Op) takesTTL() bool {
	switch op.Kind {
	case OpAggregate:
		return len(op.Aggregate.Keys) > 1 || len(op.Aggregate.Keys) == 1 && op.Aggregate.Phase != AggDedup // whose last key is the bucket
	case OpTopN:
		return len(op.TopN.Keys) > 0
	case OpJoin:
		return op.Join.Kind != JoinNotIn
	}
	return op.Kind == OpDistinct || op.Kind == OpDeduplicate || op.Kind == OpMultiJoin && isInnerJoin(op)
}

// couldBeFinal reports whether emit = 'final' would bound the state of window functions, if they are ordered by event time.
func (op *Op) couldBeFinal() bool {
	w := op.Window
	return !w.Final && len(w.Order) > 0 && !w.Order[0].Desc && op.Schema[w.Order[0].Col].Type.IsInstant() && !w.KeepsAll() &&
		!slices.ContainsFunc(w.Funcs, func(f WindowFunc) bool { return !f.CanBeFinal() })
}

// growth describes the operator's output. ops is its stage.
func (op *Op) growth(ops []Op, in []Growth) Growth {
	switch {
	case op.Scan != nil && op.Scan.Table, op.Kind == OpValues:
		return GrowthBounded
	case op.Scan != nil && op.Scan.Kind == ScanStream:
		return GrowthStamped
	case op.Scan != nil:
		return op.Scan.Growth
	case len(in) == 0, !keepsFirst(op):
		return GrowthUnknown
	case op.Auxiliary && op.Kind == OpDistinct:
		return GrowthBounded
	case op.Auxiliary && slices.Contains(in, GrowthBounded):
		return in[1-slices.Index(in, GrowthBounded)] // so the spatial join sees the inputs that the statement gave it
	case op.Kind == OpTemporalJoin && op.TemporalJoin.LeftTime < 0:
		return in[0]
	case allAmong(in, GrowthBounded), op.Kind == OpFilter && op.dropsReached(ops), op.hasFewRows():
		return GrowthBounded
	case op.Stateless(), op.Kind == OpInput, op.Kind == OpDeduplicate, isInnerJoin(op), op.Aggregate != nil && op.Aggregate.WritesPartials():
		if allAmong(in, GrowthStamped) {
			return GrowthStamped
		}
	case op.HasTTL() && op.Kind != OpJoin:
		return GrowthBounded
	case op.Kind != OpJoin && op.Kind != OpMultiJoin && in[0] == GrowthStamped && op.takesTTL():
		return growthExpirable
	}
	if allAmong(in, GrowthBounded, growthExpirable) {
		return growthExpirable
	}
	return GrowthUnknown
}

// hasFewRows reports whether the statement itself limits the number of the operator's rows.
func (op *Op) hasFewRows() bool {
	return op.Kind == OpAggregate && op.Aggregate.Phase != AggPartial && len(op.Aggregate.Keys) == 0 ||
		op.Kind == OpTopN && len(op.TopN.Keys) == 0 && op.TopN.Limit >= 0
}

// dropsReached reports whether a filter rejects each row from the time at which now() reaches it.
func (op *Op) dropsReached(ops []Op) bool {
	conditions := []Expr{op.Filter.Pred}
	if op.Filter.Pred.Kind == ExprAnd {
		conditions = op.Filter.Pred.Args
	}
	for in := &ops[op.Inputs[0]]; in.Kind == OpReached; in = &ops[in.Inputs[0]] {
		if slices.ContainsFunc(conditions, func(e Expr) bool {
			return e.Kind == ExprNot && e.Args[0].Kind == ExprCol && e.Args[0].Col == len(in.Schema)-1
		}) {
			return true
		}
	}
	return false
}
