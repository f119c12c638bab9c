package dataflow

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/record"
)

// CanSetAside reports whether SetAside accepts the keys of an operator.
func (f *Fragment) CanSetAside(op byte) bool { return f.keyedInputs(op) != nil }

// keyedInputs returns the gates of an operator's inputs, which are not connected before the first key is set aside.
func (f *Fragment) keyedInputs(op byte) (out []*keyGate) {
	for i := range f.gates {
		if f.gates[i].op == op {
			out = append(out, &f.gates[i])
		}
	}
	return out
}

// SetAside discards the rows with a key from now on, before they reach their operator, and counts them as errors. The operator's input must be
// append-only. SetAside must be called between ticks, and has no effect if it is repeated.
func (f *Fragment) SetAside(key operator.Key) {
	for _, g := range f.keyedInputs(key.Operator) {
		if g.hashes == nil {
			g.to = g.in.Intercept(g.reader, g)
		}
		if !slices.Contains(g.hashes, key.Hash) {
			g.hashes = append(g.hashes, key.Hash)
		}
	}
}

// keyGate is a port that removes the rows of some keys from one input of an operator.
type keyGate struct {
	op     byte
	clause string
	in     *operator.Link
	reader int // the operator's position among the readers of in
	cols   []int
	errs   *kernel.Faults

	to      operator.Port
	hashes  []uint64
	encoded []byte
	rows    []int32
	kept    record.Delta
}

func (g *keyGate) Push(in *record.Delta) error {
	g.rows = g.rows[:0]
	last := -1
	for i := range in.N {
		g.encoded = g.encoded[:0]
		for _, c := range g.cols {
			g.encoded = record.AppendOrdered(g.encoded, &in.Cols[c], i)
		}
		if slices.Contains(g.hashes, operator.HashKey(g.encoded)) {
			last = i
		} else {
			g.rows = append(g.rows, int32(i))
		}
	}
	if last < 0 {
		return g.to.Push(in)
	}
	g.errs.LeaveOut(fmt.Errorf("%s has set the key (%s) aside, because it needed too much memory", g.clause, operator.KeyText(in, g.cols, last)), int64(in.N-len(g.rows)))
	if len(g.rows) == 0 {
		return nil
	}
	g.kept.Gather(in, g.rows, g.in.Need)
	err := g.to.Push(&g.kept)
	for c := range g.kept.Cols {
		g.kept.Cols[c].Trim()
	}
	return err
}
