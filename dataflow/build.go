package dataflow

import (
	"slices"

	"github.com/millrace/millrace/dataflow/aggregate"
	"github.com/millrace/millrace/dataflow/eventtime"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/join"
	"github.com/millrace/millrace/dataflow/multijoin"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/pattern"
	"github.com/millrace/millrace/dataflow/sorting"
	"github.com/millrace/millrace/dataflow/spill"
	"github.com/millrace/millrace/dataflow/ttl"
	"github.com/millrace/millrace/dataflow/window"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
)

// maxOps bounds the operators of a stage: their state's keys begin with one byte that tells which.
const maxOps = 256

// New compiles a stage. It fails if the plan is invalid or unsupported, or if the state cannot be read.
func New(ops []plan.Op, env operator.Env) (*Fragment, error) {
	if len(ops) == 0 || len(ops) > maxOps {
		return nil, operator.Defect("a stage must have 1 to %d operators, but has %d", maxOps, len(ops))
	}
	f := &Fragment{errs: kernel.NewFaults(env.Mode), ops: make([]operator.Operator, len(ops)), links: make([]operator.Link, len(ops)), clocks: make([]opClock, len(ops))}
	f.entries, f.stopwatch = make([]operator.Port, len(ops)), operator.NewStopwatch(env.Clock, len(ops))
	f.host = kernel.Host{Watch: env.Watch, Meter: env.Meter, PartBytes: env.PartBytes}
	f.errs.SetHost(&f.host)
	if slices.ContainsFunc(ops, func(op plan.Op) bool { return op.Lenient }) {
		f.errs.SetLenient()
	}
	keep := env.State != nil || env.Mode == kernel.Live
	if env.State == nil {
		env.State = &opstate.MemState{}
	}
	for i := range ops {
		if err := checkOp(ops, i); err != nil {
			return nil, err
		}
		f.links[i] = operator.Link{Schema: ops[i].Schema, Need: make([]bool, len(ops[i].Schema))}
	}
	// Before any operator is built: each lays out its buffers by the columns that are read.
	markNeeded(ops, f.links)
	if !keep {
		markCoefficients(ops, f.links)
	}
	for _, i := range env.Suspended {
		f.end(i)
	}
	filling := env.Filling
	f.filters, f.holds = env.Filters, env.Holds
	env.Suspended, env.Filling, env.Filters, env.Holds = nil, nil, nil, nil // they do not apply to nested fragments
	for i := range ops {
		b := operator.Builder{Env: env, Persistent: keep, Faults: f.errs, Op: &ops[i], Index: byte(i), Out: &f.links[i], Phase: &f.current, Filling: filling[i]}
		if err := f.add(&b); err != nil {
			return nil, err
		}
	}
	f.sink = operator.NewSink(&f.links[len(ops)-1], &env, f.errs)
	f.watchMemory(ops, &env)
	f.setClocks(ops)
	for i, op := range f.ops {
		if j, ok := op.(*join.Operator); ok && f.filters == nil { // it would bypass them
			j.Fuse(ops, f.links, i)
		}
	}
	return f, nil
}

// add builds an operator, connects it to its inputs, and registers its deadlines.
func (f *Fragment) add(b *operator.Builder) error {
	for _, in := range b.Op.Inputs {
		b.Inputs = append(b.Inputs, &f.links[in])
		b.In = b.Inputs[0]
	}
	op, err := f.spilling.Wrap(b, newOperator)
	if err != nil {
		return err
	}
	f.ops[b.Index], f.linear = op, append(f.linear, b.Op.Linear())
	if f.ended != nil && f.ended[b.Index] { // it is suspended
		return nil
	}
	for n, in := range b.Op.Inputs {
		var to operator.Port = op
		if m, ok := op.(operator.MultiInput); ok {
			to = m.Port(n)
		}
		if k, ok := op.(operator.Keyed); ok && b.Env.Keys != nil && len(k.KeyColumns(n)) > 0 {
			from := &f.links[in]
			f.gates = append(f.gates, keyGate{op: b.Index, clause: operator.Clause(b.Op.Kind), in: from, reader: len(from.Readers()), cols: k.KeyColumns(n), errs: f.errs})
		}
		f.links[in].ConnectOperator(f.filtered(int(b.Index), n, &f.links[in], to), int(b.Index), f.stopwatch)
	}
	if len(b.Op.Inputs) == 0 {
		f.entries[b.Index] = f.filtered(int(b.Index), 0, b.Out, op)
	}
	if due, ok := op.(operator.WatermarkDriven); ok && b.Op.ByTick {
		f.times = append(f.times, dueByTick{due})
	} else if ok && f.holds != nil {
		f.due = append(f.due, dueLater{due, f.holds[b.Index].Watermark})
	} else if ok {
		f.due = append(f.due, due)
	}
	if t, ok := op.(operator.ClockDriven); ok {
		if !b.Op.Timed() { // later stages wouldn't wait for its rows
			return operator.Defect("operator %d (%s) depends on time, but its kind is not marked as time-dependent", b.Index, b.Op.Kind)
		}
		f.times = append(f.times, t)
	}
	return nil
}

// watchMemory makes the links report to Env.Watch.
func (f *Fragment) watchMemory(ops []plan.Op, env *operator.Env) {
	for i := range ops {
		f.links[i].SetWatch(env.Watch)
		if !ops[i].Gathers() || spill.Spills(f.ops[i]) {
			continue
		}
		clause := ""
		if env.Mode == kernel.AdHoc {
			clause = operator.Clause(ops[i].Kind)
		}
		for _, in := range ops[i].Inputs {
			f.links[in].SetBuffered(clause)
		}
	}
}

// checkOp checks what every operator relies on.
func checkOp(ops []plan.Op, i int) error {
	if !ops[i].HasInputs(len(ops[i].Inputs)) {
		return operator.Defect("operator %d (%s) has %d inputs", i, ops[i].Kind, len(ops[i].Inputs))
	}
	for _, in := range ops[i].Inputs {
		if in < 0 || in >= i {
			return operator.Defect("operator %d (%s) reads operator %d, which does not come before it", i, ops[i].Kind, in)
		}
	}
	return nil
}

// newOperator builds the operator for b.Op.
func newOperator(b *operator.Builder) (operator.Operator, error) {
	switch op := b.Op; {
	case op.HasTTL():
		return ttl.New(b, newOperator)
	case op.Kind == plan.OpRetain && op.Retain != nil:
		return ttl.NewRetain(b)
	case op.Kind == plan.OpWindow && op.Window != nil && op.Window.Final:
		return window.NewFinal(b)
	case op.Kind == plan.OpScan && op.Scan != nil, op.Kind == plan.OpInput && op.Input != nil:
		return newLeaf(b)
	case op.Kind == plan.OpFilter && op.Filter != nil:
		return newFilter(b)
	case op.Kind == plan.OpProject && op.Project != nil:
		return newProject(b)
	case op.Kind == plan.OpTumble && op.Tumble != nil:
		return eventtime.NewTumble(b)
	case op.Kind == plan.OpHop && op.Hop != nil:
		return eventtime.NewHop(b)
	case op.Kind == plan.OpDropLate && op.DropLate != nil:
		return eventtime.NewDropLate(b)
	case op.Kind == plan.OpLate && op.Late != nil:
		return eventtime.NewLate(b)
	case op.Kind == plan.OpExpand && op.Expand != nil:
		return newExpand(b)
	case op.Kind == plan.OpWindow && op.Window != nil:
		return window.New(b)
	case op.Kind == plan.OpSession && op.Session != nil:
		return window.NewSession(b)
	case op.Kind == plan.OpAggregate && op.Aggregate != nil:
		return aggregate.New(b)
	case op.Kind == plan.OpEmitFinal && op.EmitFinal != nil:
		return eventtime.NewEmitFinal(b)
	case op.Kind == plan.OpReached && op.Reached != nil:
		return newReached(b)
	case op.Kind == plan.OpDistinct:
		return aggregate.NewDistinct(b)
	case op.Kind == plan.OpSort && op.Sort != nil:
		return sorting.NewSort(b)
	case op.Kind == plan.OpValues && op.Values != nil:
		return newValues(b)
	case op.Kind == plan.OpSeries && op.Series != nil:
		return newSeries(b)
	case op.Kind == plan.OpUnion:
		return newUnion(b)
	case op.Kind == plan.OpUpsert && op.Upsert != nil:
		return newUpsert(b)
	case op.Kind == plan.OpJoin && op.Join != nil:
		return join.New(b)
	case op.Kind == plan.OpMultiJoin && op.MultiJoin != nil:
		return multijoin.New(b)
	case op.Kind == plan.OpUnnest && op.Unnest != nil:
		return newUnnest(b)
	case op.Kind == plan.OpTemporalJoin && op.TemporalJoin != nil:
		return join.NewTemporal(b)
	case op.Kind == plan.OpAsOfJoin && op.AsOfJoin != nil:
		return join.NewAsOf(b)
	case op.Kind == plan.OpMatch && op.Match != nil:
		return pattern.New(b, newNested)
	case op.Kind == plan.OpTopN && op.TopN != nil:
		return sorting.NewTopN(b)
	case op.Kind == plan.OpSetOp && op.SetOp != nil:
		return newSetOp(b)
	case op.Kind == plan.OpAlert && op.Alert != nil:
		return newAlert(b)
	case op.Kind == plan.OpRecursive && op.Recursive != nil && op.Recursive.Incremental:
		return newFixpoint(b)
	case op.Kind == plan.OpRecursive && op.Recursive != nil:
		return newRecursion(b)
	}
	return nil, fault.New(fault.Unsupported, "dataflow: operator %q is unknown, or its part of the plan is missing", b.Op.Kind)
}

// newNested is a pattern.CompileFunc.
func newNested(ops []plan.Op, env operator.Env) (pattern.Fragment, error) { return New(ops, env) }
