package pattern

import (
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Fragment runs the plan of the aggregates in MEASURES. Its methods are those of dataflow.Fragment.
type Fragment interface {
	Push(op int, in *record.Delta) error
	EndTick(tick ids.Tick, marks operator.Marks) (*record.Delta, error)
	TakeCounts() kernel.Counts
	Release()
}

// CompileFunc compiles a Fragment.
type CompileFunc func([]plan.Op, operator.Env) (Fragment, error)

// matchOutput turns matches into rows. It collects many of them, and computes their aggregates together with the
// regular aggregate operator, so that every aggregate function can be a measure.
type matchOutput struct {
	compile CompileFunc
	plan    *plan.Match
	refs    *matchRefs
	env     operator.Env
	errs    *kernel.Faults
	out     *operator.Link
	rows    *record.Delta // a row for each match; the aggregates are added by flush
	members *record.Delta // the input of plan.Match's Aggregates
	order   []int32
}

// memberColumns is the number of columns of a match's row that follow plan.Match's AggregateColumns.
const memberColumns = 3

func newMatchOutput(b *operator.Builder, compile CompileFunc, refs *matchRefs) (*matchOutput, error) {
	p := b.Op.Match
	o := &matchOutput{compile: compile, plan: p, refs: refs, env: operator.NestedEnv(b.Env, nil), errs: b.Faults, out: b.Out, rows: record.NewDelta(b.Out.Schema, 0)}
	o.env.Watch = nil // its memory is bounded by that of members, and is released with it
	var schema, members record.Schema
	for _, c := range p.Keys {
		schema = append(schema, b.In.Schema[c])
	}
	for _, i := range p.Output {
		schema = append(schema, record.Field{Type: p.Refs[i].Type})
	}
	for _, c := range p.AggregateColumns {
		members = append(members, b.In.Schema[c])
	}
	members = append(members, slices.Repeat(record.Schema{{Type: record.BigInt}}, memberColumns)...)
	o.members = record.NewDelta(members, 0)
	if ops := p.Aggregates; len(ops) > 0 {
		if _, err := o.compile(ops, o.env); err != nil {
			return nil, err
		}
		results := ops[len(ops)-1].Schema
		if !operator.SameTypes(ops[0].Schema, members) || len(results) == 0 || results[0].Type != record.BigInt {
			return nil, operator.Defect("the aggregates of operator %d do not fit its matches", b.Index)
		}
		schema = append(schema, results[1:]...)
	}
	if !operator.SameTypes(schema, b.Out.Schema) {
		return nil, operator.Defect("operator %d (%s) does not have the columns of its matches", b.Index, b.Op.Kind)
	}
	return o, nil
}

// add records the match of an attempt of the current key.
func (o *matchOutput) add(a *matchAttempt) error {
	first, i, err := o.refs.rows.at(a.start)
	if err != nil {
		return err
	}
	if first == nil {
		return errMatchState()
	}
	for k, c := range o.plan.Keys {
		o.rows.Cols[k].AppendFrom(&first.Cols[c], i)
	}
	for k, ref := range o.plan.Output {
		if err := o.refs.append(&o.rows.Cols[len(o.plan.Keys)+k], &o.plan.Refs[ref], a.best, a.end); err != nil {
			return err
		}
	}
	if len(o.plan.Aggregates) > 0 {
		if err := o.addMembers(a); err != nil {
			return err
		}
	}
	if o.rows.N++; o.rows.N < batch.ChunkRows && o.rows.Bytes()+o.members.Bytes() < batch.ChunkBytes {
		return nil
	}
	return o.flush()
}

func (o *matchOutput) addMembers(a *matchAttempt) error {
	columns := o.plan.AggregateColumns
	added := func(variables, position int64) {
		for k, v := range [memberColumns]int64{int64(o.rows.N), variables, position} {
			o.members.Cols[len(columns)+k].AppendInt(v)
		}
		o.members.N++
	}
	if a.best == nil {
		for k := range columns {
			o.members.Cols[k].AppendNull()
		}
		added(0, 0)
	}
	held, size := max(o.members.Bytes(), batch.ChunkBytes), 0
	for run, end := a.best, a.end; run != nil; run, end = run.before, run.from {
		for n := run.from; n < end; n++ {
			rows, i, err := o.refs.rows.at(n)
			if err != nil {
				return err
			}
			for k, c := range columns {
				o.members.Cols[k].AppendFrom(&rows.Cols[c], i)
			}
			added(1<<run.variable, n)
			if size += batch.VarlenBytes(o.members, o.members.N-1, nil); o.members.N%batch.ChunkRows > 0 && size < batch.ChunkBytes {
				continue
			}
			// A single match can exceed the size at which add flushes.
			more := max(o.members.Bytes()-held, 0)
			if err := o.out.Reserve(more); err != nil {
				return err
			}
			held, size = held+more, 0
		}
	}
	return nil
}

// flush emits the matches that were added.
func (o *matchOutput) flush() error {
	if o.rows.N == 0 {
		return nil
	}
	if len(o.plan.Aggregates) > 0 {
		if err := o.aggregate(); err != nil {
			return err
		}
	}
	err := o.out.Emit(o.rows)
	batch.ResetRows(nil, o.rows)
	if o.members.N > 16*batch.ChunkRows {
		o.members = record.NewDelta(o.plan.Aggregates[0].Schema, 0)
	}
	batch.ResetRows(nil, o.members)
	return err
}

func (o *matchOutput) aggregate() error {
	f, err := o.compile(o.plan.Aggregates, o.env)
	if err != nil {
		return err
	}
	if err := f.Push(0, o.members); err != nil {
		return err
	}
	results, err := f.EndTick(1, operator.NoMarks)
	if err != nil {
		return err
	}
	if results.N != o.rows.N {
		return operator.Defect("%d matches have %d rows of aggregates", o.rows.N, results.N)
	}
	o.order = buffer.Resize(o.order, results.N)
	for i, match := range results.Cols[0].Ints[:results.N] {
		o.order[match] = int32(i)
	}
	to := o.rows.Cols[len(o.plan.Keys)+len(o.plan.Output):]
	for k := range to {
		to[k].AppendRows(&results.Cols[1+k], o.order)
	}
	operator.AdoptCounts(o.errs, f.TakeCounts())
	f.Release()
	return nil
}
