package plan

import "slices"

// trait tells whether an operator is something; nil: operators of this kind never are.
type trait func(*Op) bool

func always(*Op) bool { return true }

// kind is all that is asked about a kind of operators by whoever doesn't run them. A new operator needs a line in kinds, and
// nothing else outside of dataflow and sql.
type kind struct {
	least, most int // inputs; most 0 with a least above it: any number

	stateless trait // keeps nothing between ticks, so that it can run at the sending side of an exchange
	relays    trait // may be in a Stage that is a Relay
	linear    trait // what it makes of some rows doesn't depend on others, so that results can be streamed
	appends   trait // takes no row back, as long as none of its inputs does
	marks     trait // looks at the watermark or the horizon
	gathers   bool  // keeps all rows of a tick until it ends
	timed     bool  // may put out rows because time has passed
	history   bool  // its output depends on the order of arrival, even without marks or time
}

var kinds = map[OpKind]kind{
	OpScan:         {stateless: always, linear: always, appends: func(op *Op) bool { return op.Scan != nil && op.Scan.Kind == ScanStream }},
	OpInput:        {relays: always, linear: always, appends: always},
	OpDeduplicate:  {least: 1, most: 1, appends: keepsFirst, gathers: true, history: true},
	OpRetain:       {least: 1, most: 1, marks: always, gathers: true, timed: true},
	OpValues:       {linear: always, appends: always},
	OpSeries:       {appends: always, timed: true},
	OpFilter:       {least: 1, most: 1, stateless: always, relays: always, linear: always, appends: always},
	OpProject:      {least: 1, most: 1, stateless: always, relays: always, linear: always, appends: always},
	OpUnnest:       {least: 1, most: 1, stateless: always, relays: always, linear: always, appends: always},
	OpExpand:       {least: 1, most: 1, stateless: always, relays: always, linear: always, appends: always},
	OpTumble:       {least: 1, most: 1, stateless: always, linear: always, appends: always},
	OpHop:          {least: 1, most: 1, stateless: always, linear: always, appends: always},
	OpDropLate:     {least: 1, most: 1, stateless: always, linear: always, appends: always, history: true},
	OpLate:         {least: 1, most: 1, stateless: always, linear: always, appends: always, history: true},
	OpUnion:        {least: 1, stateless: always, appends: always},
	OpAggregate:    {least: 1, most: 1, stateless: partial, relays: partial, marks: aggregateMarks},
	OpDistinct:     {least: 1, most: 1, appends: func(op *Op) bool { return !op.HasTTL() }, gathers: true},
	OpSort:         {least: 1, most: 1},
	OpEmitFinal:    {least: 1, most: 1, marks: always, gathers: true},
	OpReached:      {least: 1, most: 1, timed: true, gathers: true},
	OpSession:      {least: 1, most: 1, marks: always, gathers: true},
	OpJoin:         {least: 2, most: 2, appends: joinAppends, marks: func(op *Op) bool { return op.Join.LeftExpire != nil || op.Join.RightExpire != nil }, gathers: true},
	OpTemporalJoin: {least: 2, most: 2, appends: always, marks: func(op *Op) bool { return op.TemporalJoin.Expire != nil || op.TemporalJoin.LeftTime >= 0 }, gathers: true, history: true},
	OpMultiJoin:    {least: 2, most: MaxJoinInputs, appends: isInnerJoin, gathers: true},
	OpAsOfJoin:     {least: 2, most: 2, gathers: true},
	OpMatch:        {least: 1, most: 1, appends: always, marks: always, gathers: true},
	OpSetOp:        {least: 2, most: 2, gathers: true},
	OpTopN:         {least: 1, most: 1, marks: func(op *Op) bool { return op.TopN.Expire != nil }, gathers: true},
	OpWindow:       {least: 1, most: 1, appends: finalWindow, marks: func(op *Op) bool { return op.Window.Expire != nil || op.Window.Trim != nil || op.Window.Final }, gathers: true},
	OpUpsert:       {least: 1, most: 1},
	OpAlert:        {least: 1, most: 1, gathers: true, timed: true},
	OpRecursive:    {least: 1, gathers: true},
}

func (t trait) of(op *Op) bool { return t != nil && t(op) }

// Stateless tells whether the operator keeps nothing between ticks.
func (op *Op) Stateless() bool { return kinds[op.Kind].stateless.of(op) }

// Relays tells whether the operator may be in a Stage that is a Relay.
func (op *Op) Relays() bool { return kinds[op.Kind].relays.of(op) }

// Linear tells whether the operator's output for some rows doesn't depend on other rows.
func (op *Op) Linear() bool { return kinds[op.Kind].linear.of(op) }

// UsesMarks tells whether the operator looks at the watermark or the horizon. One that does and doesn't say so never sees any.
func (op *Op) UsesMarks() bool { return !op.ByTick && !op.HasTTL() && kinds[op.Kind].marks.of(op) }

// Gathers tells whether the operator keeps all rows that it gets until the end of the tick.
func (op *Op) Gathers() bool { return kinds[op.Kind].gathers || op.HasTTL() }

// Timed tells whether the operator may put out rows in a tick in which neither rows come nor the watermark rises.
func (op *Op) Timed() bool { return kinds[op.Kind].timed || op.ByTick || op.HasTTL() }

// DependsOnHistory reports whether the operator's output can depend on when or in which order its rows arrived.
func (op *Op) DependsOnHistory() bool { return kinds[op.Kind].history || op.UsesMarks() || op.Timed() }

// HasInputs tells whether the operator can have n inputs.
func (op *Op) HasInputs(n int) bool {
	k, ok := kinds[op.Kind]
	return ok && n >= k.least && (n <= k.most || k.most < k.least)
}

func partial(op *Op) bool { return op.Aggregate != nil && op.Aggregate.Phase == AggPartial }

func keepsFirst(op *Op) bool { return op.Deduplicate == nil || !op.Deduplicate.Replaces }

func finalWindow(op *Op) bool { return op.Window != nil && op.Window.Final }

func aggregateMarks(op *Op) bool {
	a := op.Aggregate
	return a.Expire != nil && !a.Rows || a.Panes != nil || a.Session != nil
}

func joinAppends(op *Op) bool {
	j := op.Join
	return j != nil && (j.Kind == JoinInner || j.Kind == JoinSemi) && j.LeftAppendOnly && j.RightAppendOnly
}

// AppendOnly tells of each stage whether no row of its output is ever taken back. How a view's rows are stored depends on it, so that
// for a plan that exists the answer must stay what it is.
func (p *Plan) AppendOnly() []bool {
	out := make([]bool, len(p.Stages))
	for i := range p.Stages {
		appends := p.appendingOps(i, out)
		out[i] = len(appends) > 0 && appends[len(appends)-1]
	}
	if p.Retention > 0 && len(out) > 0 {
		out[len(out)-1] = !p.RetainsChanges()
	}
	return out
}

// appendingOps reports for each operator of stage i whether it retracts no rows, given the same for the earlier stages.
func (p *Plan) appendingOps(i int, stages []bool) []bool {
	ops := p.Stages[i].Ops
	appends := make([]bool, len(ops))
	for k := range ops {
		op := &ops[k]
		inputs := op.Inputs
		appends[k] = kinds[op.Kind].appends.of(op)
		switch {
		case op.Kind == OpInput:
			appends[k] = op.Input != nil && op.Input.Stage >= 0 && op.Input.Stage < i && stages[op.Input.Stage]
		case op.Kind == OpTemporalJoin && op.TemporalJoin != nil && op.TemporalJoin.Appended && len(inputs) == 2:
			inputs = inputs[:1] // whatever happens on the right: no row is taken back
		}
		for _, in := range inputs {
			appends[k] = appends[k] && in >= 0 && in < k && appends[in]
		}
	}
	return appends
}

// AppendingOps reports for each operator of a stage whether it retracts no rows.
func (p *Plan) AppendingOps(stage int) []bool { return p.appendingOps(stage, p.AppendOnly()) }

// ReadsOnlyAppends reports whether no input row of an operator is ever retracted.
func (p *Plan) ReadsOnlyAppends(stage, index int) bool {
	op := &p.Stages[stage].Ops[index]
	if op.Aggregate != nil { // its input may be partial aggregates, which can stand for retractions
		return op.Aggregate.AppendOnly
	}
	appends := p.AppendingOps(stage)
	return !slices.ContainsFunc(op.Inputs, func(in int) bool { return !appends[in] })
}

// DependsOnHistory reports whether the output can depend on when or in which order the input rows arrived, or on rows that were retracted since.
func (p *Plan) DependsOnHistory() bool {
	for i := range p.Stages {
		for j := range p.Stages[i].Ops {
			if p.Stages[i].Ops[j].DependsOnHistory() {
				return true
			}
		}
	}
	return p.Retention > 0
}

// ReadsVersions reports whether the output can depend on the rows that an input view or table had at an earlier time.
func (p *Plan) ReadsVersions() bool {
	return slices.ContainsFunc(p.Stages, func(s Stage) bool {
		return slices.ContainsFunc(s.Ops, func(op Op) bool { return op.Kind == OpTemporalJoin || op.Kind == OpAlert })
	})
}

// ReadsSystem tells whether an ad-hoc query reads PostgreSQL's catalog, or calls functions of it.
func (p *Plan) ReadsSystem() bool {
	exprs := make([]*Expr, 0, 16)
	for i := range p.Stages {
		for j := range p.Stages[i].Ops {
			op := &p.Stages[i].Ops[j]
			if op.Scan != nil && op.Scan.Kind == ScanSystem || slices.ContainsFunc(op.appendExprs(exprs), (*Expr).callsSystem) {
				return true
			}
		}
	}
	return false
}

func (e *Expr) callsSystem() bool {
	for i := range e.Args {
		if e.Args[i].callsSystem() {
			return true
		}
	}
	return e.Kind == ExprSystem
}

// HasExpr reports whether any expression of the plan, at any depth, satisfies a condition.
func (p *Plan) HasExpr(is func(Expr) bool) bool {
	var within func(e Expr) bool
	within = func(e Expr) bool { return is(e) || slices.ContainsFunc(e.Args, within) }
	return anyExpr(p.Stages, within)
}

// IsAppendOnly tells whether no row of the plan's output is ever taken back.
func (p *Plan) IsAppendOnly() bool {
	stages := p.AppendOnly()
	return len(stages) > 0 && stages[len(stages)-1]
}
