package skew

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

const (
	// Buckets is the number of buckets of a new split. The usual numbers of partitions divide it, and then get equal shares.
	Buckets = 192
	// maxStageOps is the planner's bound for the operators of a stage.
	maxStageOps = 250
)

// Splits has the number of buckets for a view's groupings by their number of keys. It is 0 for groupings with DISTINCT aggregates that are not
// split. The number of keys identifies a grouping across replacements, because no change that keeps its state can alter that number.
type Splits map[int]int

// SplitsOf returns the choices of a plan, which may be nil. A replacement must repeat them in order to take over the stored values.
func SplitsOf(p *plan.Plan) Splits {
	splits := Splits{}
	for s := 0; p != nil && s < len(p.Stages); s++ {
		for _, op := range p.Stages[s].Ops {
			if a := op.Aggregate; a != nil && a.Phase != plan.AggDedup && slices.ContainsFunc(a.Aggs, plan.Agg.CanSplit) {
				splits[len(a.Keys)] = max(splits[len(a.Keys)], a.Buckets)
			}
		}
	}
	return splits
}

// Apply splits the groupings of a view's plan in place, as far as they can be split.
func (splits Splits) Apply(p *plan.Plan) {
	for len(p.Stages) < plan.MaxViewStages {
		all := groupingsOf(p)
		at := slices.IndexFunc(all, func(g grouping) bool { return splits[len(g.op.Aggregate.Keys)] > 0 })
		if at < 0 {
			return
		}
		all[at].split(p, splits[len(all[at].op.Aggregate.Keys)])
	}
}

// grouping is the phase final or single of a grouping that can be split.
type grouping struct {
	op, input *plan.Op
	from      *plan.Stage // sends the input
}

// groupingsOf returns the groupings that can be split.
func groupingsOf(p *plan.Plan) (all []grouping) {
	readers := map[int]int{} // of the output of each stage, through all inputs
	for _, s := range p.Stages {
		for _, op := range s.Ops {
			if op.Input != nil {
				readers[op.Input.Stage]++
			}
		}
	}
	for _, s := range p.Stages {
		for i := range s.Ops {
			op := &s.Ops[i]
			if op.Aggregate == nil || op.HasTTL() || !canSplit(op.Aggregate) {
				continue
			}
			input := &s.Ops[op.Inputs[0]]
			if input.Input == nil || readers[input.Input.Stage] > 1 ||
				slices.ContainsFunc(s.Ops[i+1:], readsOp(op.Inputs[0])) || slices.ContainsFunc(s.Ops[:i], readsOp(op.Inputs[0])) {
				continue
			}
			if g := (grouping{op, input, &p.Stages[input.Input.Stage]}); g.hasOwnExchange() {
				all = append(all, g)
			}
		}
	}
	return all
}

func readsOp(index int) func(plan.Op) bool {
	return func(op plan.Op) bool { return slices.Contains(op.Inputs, index) }
}

func canSplit(a *plan.Aggregate) bool {
	if a.WritesPartials() || a.Panes != nil || a.Session != nil || !slices.ContainsFunc(a.Aggs, plan.Agg.CanSplit) {
		return false
	}
	if a.Phase == plan.AggFinal {
		return true
	}
	// If another aggregate needs every retracted value, all rows of a hot key must reach one partition anyway.
	return !a.AppendOnly && !slices.ContainsFunc(a.Aggs, func(g plan.Agg) bool { return !g.CanSplit() && !g.CombinesRetractions() })
}

// hasOwnExchange reports whether the rows are partitioned for the grouping, by some of its keys.
func (g grouping) hasOwnExchange() bool {
	x, a := g.from.Exchange, g.op.Aggregate
	last := g.from.Ops[len(g.from.Ops)-1].Aggregate
	return !x.Local && !x.Broadcast && len(g.from.Ops) < maxStageOps &&
		(a.Phase == plan.AggSingle || last != nil && last.Phase == plan.AggPartial) &&
		!slices.ContainsFunc(x.Key, func(c int) bool { return !slices.Contains(a.Keys, c) })
}

// partial returns the grouping as a partial phase, and the operators of its stage before it.
func (g grouping) partial() (plan.Aggregate, []plan.Op) {
	if a := g.op.Aggregate; a.Phase == plan.AggSingle {
		return plan.Aggregate{Phase: plan.AggPartial, Keys: a.Keys, Aggs: a.Aggs}, g.from.Ops
	}
	last := len(g.from.Ops) - 1
	return *g.from.Ops[last].Aggregate, g.from.Ops[:last]
}

// split inserts a stage with phase dedup before the grouping.
func (g grouping) split(p *plan.Plan, buckets int) {
	partial, below := g.partial()
	reads := []int{len(below) - 1}
	if g.op.Aggregate.Phase == plan.AggFinal {
		reads = g.from.Ops[len(below)].Inputs
	}
	partial.Buckets, partial.Aggs = buckets, slices.Clone(partial.Aggs)
	for i := range partial.Aggs {
		partial.Aggs[i].Split = partial.Aggs[i].CanSplit()
	}
	keys, final := len(partial.Keys), *g.op.Aggregate
	byKey := &plan.Exchange{Key: []int{}}
	for _, c := range g.from.Exchange.Key {
		byKey.Key = append(byKey.Key, slices.Index(final.Keys, c))
	}
	sent := plan.Op{Kind: plan.OpAggregate, Inputs: reads, Schema: g.schemaOf(&partial), Aggregate: &partial}
	// The bucket alone selects the partition, so that the values stay where they are when the type of a key is converted.
	g.from.Ops, g.from.Exchange = append(slices.Clip(below), sent), &plan.Exchange{Key: []int{keys}}

	from := g.input.Input.Stage
	stage := plan.Stage{Ops: g.dedupOps(from, &sent), Exchange: byKey}
	final.Phase, final.Keys, final.Aggs = plan.AggFinal, firstColumns(keys), nil
	for _, a := range partial.Aggs {
		final.Aggs = append(final.Aggs, a.Deduplicated())
	}
	g.op.Aggregate, g.input.Schema = &final, stage.Ops[len(stage.Ops)-1].Schema
	for _, s := range p.Stages {
		for _, op := range s.Ops {
			if op.Input != nil && op.Input.Stage >= from {
				op.Input.Stage++
			}
		}
	}
	p.Stages = slices.Insert(p.Stages, from+1, stage)
}

// dedupOps returns the operators of the stage that reads the partial phase.
func (g grouping) dedupOps(from int, sent *plan.Op) []plan.Op {
	a, keys := *sent.Aggregate, len(sent.Aggregate.Keys)
	a.Phase, a.Keys, a.Aggs = plan.AggDedup, firstColumns(keys+1), slices.Clone(a.Aggs)
	dedup := plan.Op{Kind: plan.OpAggregate, Inputs: []int{0}, Schema: g.schemaOf(&a), Aggregate: &a}
	if x := g.op.Aggregate.Expire; x != nil && !x.Retained { // only the last stage knows what a retention has removed
		a.Expire, dedup.ByTick = x, g.op.ByTick
	}
	withoutBucket := plan.Op{Kind: plan.OpProject, Inputs: []int{1}, Project: &plan.Project{}}
	for c, f := range dedup.Schema {
		if c != keys {
			withoutBucket.Schema = append(withoutBucket.Schema, f)
			withoutBucket.Project.Exprs = append(withoutBucket.Project.Exprs, column(c, f.Type))
		}
	}
	return []plan.Op{{Kind: plan.OpInput, Schema: sent.Schema, Input: &plan.Input{Stage: from}}, dedup, withoutBucket}
}

// schemaOf returns the output columns of the grouping's phase partial or dedup.
func (g grouping) schemaOf(a *plan.Aggregate) record.Schema {
	keys := len(g.op.Aggregate.Keys)
	schema := append(slices.Clone(g.op.Schema[:keys]), record.Field{Name: "bucket", Type: record.BigInt})
	for i, agg := range a.Aggs {
		for j, t := range a.OutputTypes(agg) {
			schema = append(schema, record.Field{Name: plan.PartialName(g.op.Schema[keys+i].Name, j), Type: t})
		}
	}
	return append(schema, record.Field{Name: "rows", Type: record.BigInt})
}

func firstColumns(n int) []int {
	columns := make([]int, n)
	for i := range columns {
		columns[i] = i
	}
	return columns
}

func column(at int, t record.Type) plan.Expr { return plan.Expr{Kind: plan.ExprCol, Type: t, Col: at} }
