package aggregate

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// New builds the operator for a plan.Aggregate.
func New(b *operator.Builder) (*Operator, error) {
	p := b.Op.Aggregate
	a := &Operator{
		index: b.Index, usage: b.Env.Keys, phase: p.Phase, keys: p.Keys, aggs: p.Aggs, out: b.Out, errs: b.Faults, state: b.Env.State,
		keep: b.Persistent, own: record.NewDelta(b.Out.Schema, 0), size: batch.NewChunkSize(b.Out.Schema),
	}
	a.buf = a.own
	if b.Env.Mode == kernel.AdHoc {
		if a.name = operator.Clause(plan.OpAggregate); len(p.Keys) == 0 {
			a.name = "aggregate function"
		}
	}
	a.whole = p.Panes != nil || p.Session != nil
	a.session = p.Session != nil && p.Phase == plan.AggPartial
	a.global = len(p.Keys) == 0 && p.Phase != plan.AggPartial && b.Env.Partition == 0 // one partition has the row over nothing
	if err := a.checkPlan(b); err != nil {
		return nil, err
	}
	a.apart, a.sorted = newRowGroups(p, b.In.Schema), newSortedKeys(b)
	a.masked = make(map[int]*record.Delta)
	for i := range p.Aggs {
		if f := p.Aggs[i].Filter; f > 0 && !p.Phase.ReadsPartials() {
			a.masked[f-1] = &record.Delta{}
		}
	}
	keySchema := make(record.Schema, len(p.Keys))
	a.distinct = true
	for i, k := range p.Keys {
		keySchema[i] = b.In.Schema[k]
		a.distinct = a.distinct && !keySchema[i].Type.HasForms()
	}
	var err error
	a.table = batch.NewGroupTable(keySchema, false)
	a.keyCols = record.NewDelta(keySchema, 0)
	if err := a.makeAccumulators(b); err != nil {
		return nil, err
	}
	a.fillOnly(b.Filling)
	if p.Phase == plan.AggPartial && p.Buckets > 0 {
		a.buckets = newBuckets(a, p.Buckets)
	}
	if p.Phase == plan.AggDedup {
		a.usage = nil // a key that is set aside must be a whole group, and not one of its buckets
	}
	a.adHoc = b.Env.Mode == kernel.AdHoc
	for i := range b.Out.Schema {
		b.Out.Distinct = append(b.Out.Distinct, i)
	}
	if b.Out.Distinct == nil {
		b.Out.Distinct = []int{}
	}
	if a.variant, err = newVariant(a, b); err != nil || a.variant != nil {
		return a, err
	}
	if err := a.expireBy(b); err != nil {
		return nil, err
	}
	if err := a.findWithheld(b); err != nil {
		return nil, err
	}
	a.readable = p.Rows && a.keep && !slices.ContainsFunc(p.Aggs, func(g plan.Agg) bool { return !neverFails(g) })
	if a.global && a.keep {
		_, ok, err := a.state.Get([]byte{a.index})
		a.started = ok
		return a, err
	}
	return a, nil
}

// makeAccumulators gives each aggregate the accumulator that it reads; several may share one.
func (a *Operator) makeAccumulators(b *operator.Builder) error {
	p := b.Op.Aggregate
	made, sets := map[string]int{}, map[string]*multiset{}
	col := len(p.Keys)
	for i := range p.Aggs {
		agg := &p.Aggs[i]
		id := fmt.Sprint(StateFunc(agg.Func), agg.Arg, agg.More, agg.Filter, agg.Const, agg.Advances, agg.Cohort)
		if p.Phase.ReadsPartials() || agg.KeepsValues() {
			id = fmt.Sprint(col) // two aggregates over one argument can't be told from their partials
		}
		at, ok := made[id]
		if !ok {
			at = len(a.accs)
			made[id] = at
			if err := a.makeAccumulator(agg, p, sets, col); err != nil {
				return err
			}
		}
		a.parts = append(a.parts, a.partsOf(at))
		if agg.NullUntilRow && p.Phase != plan.AggPartial {
			a.addAccumulator(&nullUntilRow{of: a.accs[at]}, -1, 0)
			at = len(a.accs) - 1
			a.parts[i] = append(a.parts[i], at)
		}
		a.of = append(a.of, at)
		a.widths = append(a.widths, len(agg.PartialTypes()))
		col += a.widths[i]
		if p.Phase == plan.AggDedup {
			a.widths[i] = len(p.OutputTypes(*agg))
		}
	}
	for _, m := range a.sets {
		m.start()
	}
	if a.rowsCol = col; p.Phase == plan.AggDedup {
		a.storeOnlySplitValues()
	}
	return nil
}

// partsOf returns an accumulator, and the set that it reads if there is one.
func (a *Operator) partsOf(at int) []int {
	switch acc := a.accs[at].(type) {
	case *valueAgg:
		return []int{at, int(acc.set.number)}
	case *groupFold:
		return []int{at, int(acc.set.number)}
	}
	return []int{at}
}

// StateFunc returns the same function for all functions that keep the same state, unless they keep their values.
func StateFunc(f plan.AggFunc) plan.AggFunc {
	switch f {
	case plan.AggAvg:
		return plan.AggSum
	case plan.AggBoolOr:
		return plan.AggBoolAnd
	case plan.AggBitOr, plan.AggBitXor:
		return plan.AggBitAnd
	case plan.AggStddevPop, plan.AggStddevSamp, plan.AggVarPop:
		return plan.AggVarSamp
	}
	if f.Pair() {
		return plan.AggCorr
	}
	return f
}

// makeAccumulator appends the accumulator of one aggregate, whose partials begin with column col, and the set that it
// is the first to read.
func (a *Operator) makeAccumulator(agg *plan.Agg, p *plan.Aggregate, sets map[string]*multiset, col int) error {
	if !agg.KeepsValues() && (agg.Func != plan.AggApproxCountDistinct || p.AppendOnly) {
		acc, err := newAccumulator(agg, p.AppendOnly, !p.AppendOnly && !agg.Advances && p.Phase == plan.AggSingle, &a.rows)
		if err != nil {
			return err
		}
		if x, ok := acc.(*indexedExtremes); ok {
			x.number = uint16(len(a.accs))
			a.indexed = append(a.indexed, x)
		}
		a.addAccumulator(acc, col, agg.Filter)
		return nil
	}
	// The values themselves are kept. Aggregates over the same values (min, median, count distinct) share one set; the first of them stores it.
	set := newMultiset(agg, p.AppendOnly, a.whole)
	set.packed, set.oneGroup = p.Packed, len(p.Keys) == 0
	id := setIdentity(agg, set)
	shared, ok := sets[id]
	if !ok {
		shared, sets[id] = set, set
	}
	var acc accumulator
	var err error
	if agg.Func == plan.AggUser {
		acc, err = newGroupFold(agg, shared, !ok, a.errs)
	} else {
		acc, err = newValueAgg(agg, shared, !ok)
	}
	if err != nil {
		return err
	}
	// The set comes behind the aggregate that is the first to read it, and has the partials' columns: what reads a set has no state of its own.
	a.addAccumulator(acc, -1, 0)
	if !ok {
		shared.number = uint16(len(a.accs))
		a.sets = append(a.sets, shared)
		a.addAccumulator(shared, col, 0)
	}
	return nil
}

func (a *Operator) addAccumulator(acc accumulator, first, filter int) {
	a.accs = append(a.accs, acc)
	a.firsts = append(a.firsts, first)
	if a.phase.ReadsPartials() {
		filter = 0 // the partials' rows have passed it
	}
	a.filters = append(a.filters, filter)
}

// fillOnly restricts the incoming rows to some aggregates, unless there are none.
func (a *Operator) fillOnly(aggs []int) {
	if len(aggs) == 0 {
		return
	}
	a.filling = make([]bool, len(a.accs))
	for _, i := range aggs {
		for _, acc := range a.parts[i] {
			a.filling[acc] = true
		}
	}
}

// expireBy puts the keys' columns in the order that they have in the state: first the one that a group is forgotten by.
func (a *Operator) expireBy(b *operator.Builder) error {
	p := b.Op.Aggregate
	a.keyOrder = batch.AllColumns(len(p.Keys))
	if p.Expire == nil || p.Rows || p.Phase == plan.AggPartial || !a.keep {
		return nil
	}
	at := p.Expire.Col
	if at < 0 || at >= len(p.Keys) || !b.Out.Schema[at].Type.IsInstant() || p.Expire.Delay < 0 {
		return operator.Defect("operator %d expires groups by column %d, which is not a time column in its key", b.Index, at)
	}
	a.keyOrder = keyOrderOf(p)
	var err error
	a.expiry, err = timeindex.NewExpiry(a.state, []byte{a.index}, p.Expire)
	return err
}

// newVariant returns the variant that the plan asks for, nil for none.
func newVariant(a *Operator, b *operator.Builder) (variant, error) {
	p := b.Op.Aggregate
	if p.Panes == nil && p.Session == nil {
		return nil, nil
	}
	n := len(p.Keys)
	if n < 2 || p.Phase != plan.AggFinal && !a.session || p.Panes != nil && p.Session != nil {
		return nil, operator.Defect("operator %d groups by panes or sessions in phase %s with %d keys", b.Index, p.Phase, n)
	}
	for _, k := range p.Keys[n-2:] {
		if err := b.CheckTimeColumn(k); err != nil {
			return nil, err
		}
	}
	switch {
	case a.session:
		return nil, nil
	case p.Panes != nil:
		return newPaneGroups(a, b)
	}
	return newSessionGroups(a, b)
}

// checkPlan checks the columns that the aggregate reads and writes.
func (a *Operator) checkPlan(b *operator.Builder) error {
	p := b.Op.Aggregate
	for _, k := range p.Keys {
		if err := b.CheckColumn(k, record.Unknown); err != nil {
			return err
		}
	}
	var out []record.Type
	for i, k := range p.Keys {
		if p.Phase.ReadsPartials() && k != i {
			return operator.Defect("operator %d (final) has key column %d at %d", b.Index, i, k)
		}
		out = append(out, b.In.Schema[k].Type)
	}
	if err := checkSplit(b); err != nil {
		return err
	}
	if p.FirstAggColumn() > len(p.Keys) {
		out = append(out, record.BigInt)
	}
	// `in` follows the partials, which only the final phase reads as columns: they lie behind the keys, in the aggregates' order, and the rows' count behind them.
	in := len(p.Keys)
	for i := range p.Aggs {
		agg := &p.Aggs[i]
		partials, err := a.checkAgg(b, agg, in)
		if err != nil {
			return err
		}
		if p.Phase.ReadsPartials() {
			in += len(partials)
		}
		out = append(out, p.OutputTypes(*agg)...)
	}
	switch p.Phase {
	case plan.AggFinal, plan.AggDedup:
		if err := b.CheckColumn(in, record.BigInt); err != nil {
			return err
		}
	case plan.AggPartial, plan.AggSingle:
	default:
		return operator.Defect("operator %d has invalid phase %q", b.Index, p.Phase)
	}
	if p.WritesPartials() {
		out = append(out, record.BigInt)
	}
	if len(out) != len(b.Out.Schema) {
		return operator.Defect("operator %d writes %d columns, not %d", b.Index, len(out), len(b.Out.Schema))
	}
	for i, t := range out {
		if b.Out.Schema[i].Type != t {
			return operator.Defect("operator %d writes column %d as %s, not %s", b.Index, i, t, b.Out.Schema[i].Type)
		}
	}
	return nil
}

// checkAgg checks one aggregate, whose partials begin with column `at` in phase final, and returns their types.
func (a *Operator) checkAgg(b *operator.Builder, agg *plan.Agg, at int) ([]record.Type, error) {
	p := b.Op.Aggregate
	t, ok := agg.Func.Result(agg.ArgType)
	if agg.Func == plan.AggUser { // NewFold checks its types
		t, ok = agg.Type, true
	}
	if !ok || t != agg.Type || len(agg.More) != len(agg.MoreTypes) || len(agg.Order) != len(agg.OrderTypes) {
		return nil, operator.Defect("operator %d uses aggregate %s(%s) returning %s, which does not exist", b.Index, agg.Func, agg.ArgType, agg.Type)
	}
	if agg.Func.Pair() && len(agg.More) != 1 {
		return nil, operator.Defect("operator %d has a %s of %d arguments", b.Index, agg.Func, 1+len(agg.More))
	}
	// A partial minimum can't be taken back once its row is deleted, unless partials are kept with their counts (Retract).
	isExtreme := agg.Func == plan.AggMin || agg.Func == plan.AggMax
	if isExtreme && !p.AppendOnly && !agg.Retract && !agg.Advances && (p.Phase != plan.AggSingle || a.whole) {
		return nil, operator.Defect("operator %d is the %s phase of %s over input with retractions, which requires Retract",
			b.Index, p.Phase, agg.Func)
	}
	partials := agg.PartialTypes()
	if p.Phase.ReadsPartials() {
		for i, t := range partials {
			if err := b.CheckColumn(at+i, t); err != nil {
				return nil, err
			}
		}
		return partials, nil
	}
	if agg.Filter > 0 {
		if err := b.CheckColumn(agg.Filter-1, record.Boolean); err != nil {
			return nil, err
		}
	}
	if agg.Func == plan.AggCountStar {
		return partials, nil
	}
	// count() asks only whether there is a value, so its argument may have any type.
	argType := agg.ArgType
	if agg.Func == plan.AggCount && !agg.Distinct {
		argType = record.Unknown
	}
	if err := b.CheckColumn(agg.Arg, argType); err != nil {
		return nil, err
	}
	for i, c := range agg.More {
		if err := b.CheckColumn(c, agg.MoreTypes[i]); err != nil {
			return nil, err
		}
	}
	for i, k := range agg.Order {
		if err := b.CheckColumn(k.Col, agg.OrderTypes[i]); err != nil {
			return nil, err
		}
	}
	return partials, nil
}
