package spread

import (
	"math"
	"slices"

	"github.com/millrace/millrace/dataflow/aggregate"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Place is an operator of a stage. For a scan stage, it stands for the stage's output.
type Place struct{ Stage, Op int }

// Plan is a query whose joins and groupings run on all nodes.
type Plan struct {
	// Stages begins with the query's scan stages. The last one runs on the gateway, and the others on every node. Each Input has an Exchange.
	Stages []plan.Stage
	// Places has the place of each operator of the query's last stage.
	Places []Place
	// Watches has an Input of the last stage for each watched operator of another stage. It receives the watched columns, and nothing reads it.
	Watches map[int]int
}

var (
	local     = plan.Exchange{Local: true}
	broadcast = plan.Exchange{Broadcast: true}
	gather    = plan.Exchange{Gather: true}
)

// builder makes a Plan from the operators of a query's last stage.
type builder struct {
	*Plan
	ops       []plan.Op
	readers   []int
	exchanges [][]plan.Exchange // by operator and input; nil if it runs on the gateway
	scans     int               // stages
	last      []plan.Op
}

// New returns the spread plan of an ad hoc query, or nil if all of its last stage must run on the gateway. small reports whether a scan
// stage has so few rows that every node can receive all of them. watched lists columns of the inputs of joins, which the gateway needs too.
func New(p *plan.Plan, small func(stage int) bool, watched map[int][]int) *Plan {
	scans := len(p.Stages) - 1
	b := &builder{Plan: &Plan{Stages: slices.Clone(p.Stages[:scans]), Watches: map[int]int{}}, ops: p.Stages[scans].Ops, scans: scans}
	if p.ReadsSystem() || !b.chooseExchanges(small) {
		return nil
	}
	b.Places = make([]Place, len(b.ops))
	for i, op := range b.ops {
		if op.Input != nil {
			b.Places[i] = Place{Stage: op.Input.Stage}
		} else if b.exchanges[i] != nil {
			b.addSpread(i)
		}
	}
	for i := range b.ops {
		if b.onGateway(i) {
			b.addToGateway(i)
		} else if columns := watched[i]; columns != nil {
			b.addWatch(i, columns)
		}
	}
	if last := len(b.ops) - 1; !b.onGateway(last) {
		b.input(&b.last, last, gather)
	}
	b.Stages = append(b.Stages, plan.Stage{Ops: b.last})
	return b.Plan
}

func (b *builder) onGateway(op int) bool { return b.ops[op].Input == nil && b.exchanges[op] == nil }

// chooseExchanges decides which operators are spread. It returns false if none is.
func (b *builder) chooseExchanges(smallStage func(int) bool) (some bool) {
	n := len(b.ops)
	b.readers, b.exchanges = make([]int, n), make([][]plan.Exchange, n)
	small, keyed := make([]bool, n), make([]bool, n) // keyed: it depends on an operator that keeps rows, or is one
	for i := range b.ops {
		op := &b.ops[i]
		if op.Input != nil {
			small[i] = smallStage(op.Input.Stage)
			continue
		}
		for _, in := range op.Inputs {
			b.readers[in]++
			keyed[i] = keyed[i] || keyed[in]
		}
		if len(op.Inputs) == 0 || slices.ContainsFunc(op.Inputs, b.onGateway) {
			continue
		}
		b.exchanges[i] = exchangesOf(op, small)
		keyed[i] = keyed[i] || !passesRows(op)
		small[i] = len(op.Inputs) == 1 && small[op.Inputs[0]] && op.Kind != plan.OpUnnest
	}
	// A filter or projection of scanned rows is spread only for a reader that is.
	for i := n - 1; i >= 0; i-- {
		if b.exchanges[i] == nil || !keyed[i] {
			b.exchanges[i] = nil
			continue
		}
		for _, in := range b.ops[i].Inputs {
			keyed[in] = true
		}
		some = true
	}
	return some
}

func passesRows(op *plan.Op) bool { return op.Linear() || op.Kind == plan.OpUnion }

// exchangesOf returns how the rows of each input reach an operator that runs on all nodes, or nil if it cannot.
func exchangesOf(op *plan.Op, small []bool) (out []plan.Exchange) {
	if passesRows(op) {
		return slices.Repeat([]plan.Exchange{local}, len(op.Inputs))
	}
	if j := op.Join; j != nil && !op.HasTTL() {
		switch {
		case small[op.Inputs[1]] && j.Kind != plan.JoinRight && j.Kind != plan.JoinFull:
			return []plan.Exchange{local, broadcast}
		case small[op.Inputs[0]] && (j.Kind == plan.JoinInner || j.Kind == plan.JoinRight):
			return []plan.Exchange{broadcast, local}
		case j.Kind == plan.JoinNotIn: // a NULL on the right affects all keys
			return nil
		}
	}
	for _, key := range op.PartitionKeys() {
		if len(key) == 0 {
			return nil
		}
		out = append(out, plan.Exchange{Key: key})
	}
	return out
}

// input appends an operator that receives the rows of a scan or spread operator, and returns its index.
func (b *builder) input(to *[]plan.Op, from int, x plan.Exchange) int {
	*to = append(*to, plan.Op{Kind: plan.OpInput, Schema: b.ops[from].Schema, Input: &plan.Input{Stage: b.Places[from].Stage, Exchange: &x}})
	return len(*to) - 1
}

// extend appends an operator to the stage that ends with a spread operator, unless another one needs that stage's output.
func (b *builder) extend(from int, op plan.Op) (Place, bool) {
	at := b.Places[from]
	if at.Stage < b.scans || b.readers[from] > 1 {
		return Place{}, false
	}
	op.Inputs = []int{at.Op}
	b.Stages[at.Stage].Ops = append(b.Stages[at.Stage].Ops, op)
	return Place{at.Stage, at.Op + 1}, true
}

func (b *builder) addSpread(i int) {
	op := b.ops[i]
	if op.Linear() {
		if at, ok := b.extend(op.Inputs[0], op); ok {
			b.Places[i] = at
			return
		}
	}
	var ops []plan.Op
	op.Inputs = slices.Clone(op.Inputs)
	for k, in := range op.Inputs {
		op.Inputs[k] = b.input(&ops, in, b.exchanges[i][k])
	}
	b.Places[i] = Place{len(b.Stages), len(ops)}
	b.Stages = append(b.Stages, plan.Stage{Ops: append(ops, op)})
}

func (b *builder) addToGateway(i int) {
	op := b.ops[i]
	op.Inputs = slices.Clone(op.Inputs)
	for k, in := range op.Inputs {
		if b.onGateway(in) {
			op.Inputs[k] = b.Places[in].Op
			continue
		}
		op.Inputs[k] = b.input(&b.last, in, gather)
		if first, rest := divide(op, b.ops[in].Schema); first != nil {
			if _, ok := b.extend(in, *first); ok {
				b.last[op.Inputs[k]].Schema, op = first.Schema, *rest
			}
		}
	}
	b.Places[i] = Place{len(b.Stages), len(b.last)}
	b.last = append(b.last, op)
}

// divide returns an operator by which each node can reduce the input of another one, and what remains of that one. It returns nil if there
// is none whose state is bounded.
func divide(op plan.Op, in record.Schema) (first, rest *plan.Op) {
	if s := op.Sort; s != nil && s.Limit >= 0 && s.Offset <= math.MaxInt64-s.Limit {
		return &plan.Op{Kind: plan.OpSort, Schema: in, Sort: &plan.Sort{Keys: s.Keys, Limit: s.Limit + max(s.Offset, 0)}}, &op
	}
	if a := op.Aggregate; a != nil && a.Phase == plan.AggSingle && len(a.Keys) == 0 && !slices.ContainsFunc(a.Aggs, plan.Agg.KeepsValues) {
		partial := *a
		partial.Phase = plan.AggPartial
		final, partials := aggregate.FinalPhase(&op)
		return &plan.Op{Kind: plan.OpAggregate, Schema: partials, Aggregate: &partial}, final
	}
	return nil, nil
}

func (b *builder) addWatch(i int, columns []int) {
	watch := plan.Op{Kind: plan.OpInput, Input: &plan.Input{Stage: b.Places[i].Stage, Exchange: &gather, Columns: columns}}
	for _, c := range columns {
		watch.Schema = append(watch.Schema, b.ops[i].Schema[c])
	}
	b.Watches[i] = len(b.last)
	b.last = append(b.last, watch)
}
