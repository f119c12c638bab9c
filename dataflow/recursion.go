package dataflow

import (
	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// recursion is WITH RECURSIVE in an ad-hoc query: see plan.Recursive. Nothing is kept from one tick to the next.
type recursion struct {
	op     *plan.Recursive
	env    operator.Env
	inputs []*batch.Buffer
	out    *operator.Link
	// once says that one fragment does all rounds: what a row gives depends on no other row of the rounds, so that it can keep the other inputs.
	once bool
	frag *Fragment
	seen *Fragment // passes on the rows that haven't come yet; nil: all do
	tick ids.Tick  // of the fragments
}

func newRecursion(b *operator.Builder) (operator.Operator, error) {
	if b.Persistent {
		return nil, operator.Defect("operator %d is recursive in a view", b.Index)
	}
	r := &recursion{op: b.Op.Recursive, env: operator.NestedEnv(b.Env, nil), out: b.Out, once: apart(b.Op.Recursive.Ops)}
	for _, in := range b.Inputs {
		need := make([]bool, len(in.Schema))
		buffer.Fill(need, true)
		r.inputs = append(r.inputs, batch.NewBuffer(b.Env.Room, in.Schema, need))
	}
	last := r.op.Ops[len(r.op.Ops)-1].Schema
	if !operator.SameTypes(b.Inputs[0].Schema, b.Out.Schema) || !operator.SameTypes(last, b.Out.Schema) {
		return nil, operator.Defect("operator %d is recursive, but the columns of its queries do not match its own", b.Index)
	}
	if !r.op.All {
		ops := []plan.Op{{Kind: plan.OpInput, Schema: last, Input: &plan.Input{}}, {Kind: plan.OpDistinct, Schema: last, Inputs: []int{0}}}
		env := r.env
		env.State = &opstate.MemState{}
		var err error
		if r.seen, err = New(ops, env); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// apart tells whether the rows of the round before meet no others of the rounds.
func apart(ops []plan.Op) bool {
	of := make([]bool, len(ops)) // the operator's rows come of a round's
	for i := range ops {
		op := &ops[i]
		if op.Kind == plan.OpRecursive { // which keeps no input
			return false
		}
		if op.Kind == plan.OpInput {
			of[i] = op.Input != nil && op.Input.Stage == 0
			continue
		}
		for _, in := range op.Inputs {
			of[i] = of[i] || of[in]
		}
		if !of[i] || op.Linear() || op.Kind == plan.OpUnion {
			continue
		}
		if op.Kind != plan.OpJoin || of[op.Inputs[0]] && of[op.Inputs[1]] || of[op.Inputs[1]] && op.Join.Kind != plan.JoinInner || op.Join.Kind == plan.JoinRight || op.Join.Kind == plan.JoinFull {
			return false
		}
	}
	return true
}

func (r *recursion) Port(i int) operator.Port { return r.inputs[i] }

func (r *recursion) Push(*record.Delta) error {
	return operator.Defect("a recursive operator must not have ports")
}

func (r *recursion) EndTick(ids.Tick, operator.Marks) error {
	rows, err := r.unseen(&r.inputs[0].Rows)
	for round := 0; err == nil && rows != nil && rows.N > 0; round++ {
		if round == plan.MaxRounds {
			return fault.SQL(fault.Exhausted, "54000", "WITH RECURSIVE did not finish after %d iterations; add a termination condition", round)
		}
		if err = r.emit(rows); err != nil {
			return err
		}
		if err = r.out.Reserve(0); err != nil { // the statement's time may be over
			return err
		}
		if rows, err = r.next(rows); err == nil {
			rows, err = r.unseen(rows)
		}
	}
	return err
}

func (r *recursion) emit(rows *record.Delta) error {
	var part record.Delta
	for lo := 0; lo < rows.N; lo += batch.ChunkRows {
		part.Slice(rows, lo, min(lo+batch.ChunkRows, rows.N))
		if err := r.out.Emit(&part); err != nil {
			return err
		}
	}
	return nil
}

// unseen leaves out the rows that have come before.
func (r *recursion) unseen(rows *record.Delta) (*record.Delta, error) {
	if r.seen == nil || rows == nil || rows.N == 0 {
		return rows, nil
	}
	if err := r.seen.Push(0, rows); err != nil {
		return nil, err
	}
	r.tick++
	if _, err := r.seen.EndTick(r.tick, operator.NoMarks); err != nil {
		return nil, err
	}
	return r.seen.Detach(), nil
}

// next runs a round over the rows of the one before.
func (r *recursion) next(rows *record.Delta) (*record.Delta, error) {
	// Where rows of a round are looked at together (aggregates, top-N), nothing of the round before may be left: a new fragment, to which all inputs come again.
	fresh := r.frag == nil || !r.once
	if fresh {
		env := r.env
		if r.once {
			env.State = &opstate.MemState{}
		}
		var err error
		if r.frag, err = New(r.op.Ops, env); err != nil {
			return nil, err
		}
	}
	for i := range r.op.Ops {
		in := r.op.Ops[i].Input
		switch {
		case in == nil || in.Stage > 0 && !fresh:
			continue
		case in.Stage >= len(r.inputs):
			return nil, operator.Defect("a recursive iteration reads input %d of %d", in.Stage, len(r.inputs))
		}
		from := rows
		if in.Stage > 0 {
			from = &r.inputs[in.Stage].Rows
		}
		if err := r.frag.Push(i, from); err != nil {
			return nil, err
		}
	}
	r.tick++
	if _, err := r.frag.EndTick(r.tick, operator.NoMarks); err != nil {
		return nil, err
	}
	return r.frag.Detach(), nil
}
