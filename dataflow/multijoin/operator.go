package multijoin

import (
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Operator applies the changes of a tick one input after another. It joins those of each input with the stored rows of all others, of which some
// have their changes already. The results add up to the change of the whole join.
type Operator struct {
	plan   *plan.MultiJoin
	out    *operator.Link
	inputs []*input
	paths  [][]step // by input: how its changes reach all others
	frames []frame  // by input: the buffers of a step that leads to it
	rows   *record.Delta

	keys  [][]int            // by input, if all have the same key
	usage *operator.KeyUsage // nil without keys
	inKey bool               // a step has begun to measure it
}

// New builds the operator for a plan.MultiJoin.
func New(b *operator.Builder) (*Operator, error) {
	if err := check(b); err != nil {
		return nil, err
	}
	j := &Operator{plan: b.Op.MultiJoin, out: b.Out, rows: record.NewDelta(b.Out.Schema, 0)}
	for i, link := range b.Inputs {
		j.inputs, j.frames = append(j.inputs, newInput(b, i)), append(j.frames, newFrame(link.Schema, len(b.Inputs)))
	}
	if layout, ok := Layout(j.plan); ok {
		j.keys, j.usage = layout.Keys, b.Env.Keys
	}
	for i := range j.inputs {
		j.paths = append(j.paths, j.appendPath(nil, i, -1))
	}
	return j, nil
}

func check(b *operator.Builder) error {
	p, all := b.Op.MultiJoin, slices.Clone(b.Inputs[0].Schema)
	if len(p.Edges) != len(b.Inputs)-1 {
		return operator.Defect("operator %d has %d inputs and %d join conditions", b.Index, len(b.Inputs), len(p.Edges))
	}
	for i, e := range p.Edges {
		if e.Parent < 0 || e.Parent > i || len(e.Keys) == 0 || len(e.Keys) != len(e.ParentKeys) || p.IsOuter(e.Parent) && !e.Outer {
			return operator.Defect("operator %d has an invalid join condition for input %d", b.Index, i+1)
		}
		parent, child := *b, *b
		parent.In, child.In = b.Inputs[e.Parent], b.Inputs[i+1]
		for k, c := range e.ParentKeys {
			if err := parent.CheckColumn(c, record.Unknown); err != nil {
				return err
			}
			if err := child.CheckColumn(e.Keys[k], parent.In.Schema[c].Type); err != nil {
				return err
			}
		}
		all = append(all, child.In.Schema...)
	}
	joined := *b
	joined.In = &operator.Link{Schema: all}
	return joined.CheckSchema(0)
}

// Port implements operator.MultiInput.
func (j *Operator) Port(i int) operator.Port { return operator.PortFunc(j.inputs[i].pending.Add) }

// KeyColumns implements operator.Keyed. A join on several keys has none that could be set aside.
func (j *Operator) KeyColumns(input int) []int {
	if j.keys == nil {
		return nil
	}
	return j.keys[input]
}

// Push implements operator.Port.
func (j *Operator) Push(*record.Delta) error {
	return operator.Defect("a multi-way join received rows without an input number")
}

// EndTick implements operator.Operator.
func (j *Operator) EndTick(ids.Tick, operator.Marks) error {
	// The root comes last, so that its new rows meet the new rows of the others at once.
	for i, in := range slices.Backward(j.inputs) {
		if in.pending.Len() == 0 {
			continue
		}
		if err := j.apply(i, in.takeChanges()); err != nil {
			return err
		}
	}
	for i, in := range j.inputs {
		in.endTick()
		j.frames[i].trim()
	}
	batch.ResetRows(nil, j.rows)
	return nil
}

// apply stores the changes of an input, and emits their effect. An outer input behaves as if each key without rows had one row of NULLs.
func (j *Operator) apply(input int, changes *record.Delta) error {
	var emptied []int32
	var weights []int64
	err := j.inputs[input].store(changes, func(row int32, weight int64) {
		if j.plan.IsOuter(input) {
			emptied, weights = append(emptied, row), append(weights, weight)
		}
	})
	if err != nil {
		return err
	}
	all := make([]int32, changes.N)
	for i := range all {
		all[i] = int32(i)
	}
	if err := j.start(input, selection{changes, all}, selection{changes, all}, changes.Weights); err != nil || len(emptied) == 0 {
		return err
	}
	nulls := record.NewDelta(j.inputs[input].schema, 1)
	appendNulls(nulls)
	return j.start(input, selection{nulls, make([]int32, len(emptied))}, selection{changes, emptied}, weights)
}

// start joins rows of an input with all others. The first step takes its key from keys.
func (j *Operator) start(input int, rows, keys selection, weights []int64) (err error) {
	t := tuples{inputs: make([]selection, len(j.inputs))}
	for lo := 0; lo < len(weights) && err == nil; lo += batch.ChunkRows {
		hi := min(lo+batch.ChunkRows, len(weights))
		t.inputs[input], t.weights = selection{rows.of, rows.rows[lo:hi]}, weights[lo:hi]
		err = j.extend(&t, selection{keys.of, keys.rows[lo:hi]}, j.paths[input])
	}
	return err
}

// emit passes on the complete tuples from lo up to hi.
func (j *Operator) emit(t *tuples, lo, hi int) error {
	size := 0
	for _, s := range t.inputs {
		for c := range s.of.Cols {
			if col := &s.of.Cols[c]; col.Type.Varlen() {
				size += col.BytesOf(s.rows[lo:hi])
			}
		}
	}
	if middle := (lo + hi) / 2; size > batch.ChunkBytes && middle > lo {
		if err := j.emit(t, lo, middle); err != nil {
			return err
		}
		return j.emit(t, middle, hi)
	}
	column := 0
	for _, s := range t.inputs {
		for c := range s.of.Cols {
			if j.out.Need[column] {
				j.rows.Cols[column].Gather(&s.of.Cols[c], s.rows[lo:hi])
			}
			column++
		}
	}
	j.rows.N, j.rows.Weights = hi-lo, append(j.rows.Weights[:0], t.weights[lo:hi]...)
	return j.out.Emit(j.rows)
}
