package eventtime_test

import (
	"math"
	"slices"
	"testing"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// TestEmitFinalReleasesManyRows checks windows with more rows than are handled at once.
func TestEmitFinalReleasesManyRows(t *testing.T) {
	s := record.Schema{{Name: "window_end", Type: record.TimestampTZ}, {Name: "v", Type: record.BigInt}}
	ops := []plan.Op{flowtest.ScanOp(s), {Kind: plan.OpEmitFinal, Inputs: []int{0}, Schema: s, EmitFinal: &plan.EmitFinal{}}}
	state := &opstate.MemState{}
	f := flowtest.New(t, ops, operator.Env{State: state})
	d := record.NewDelta(s, 0)
	for i := range int64(3*batch.ChunkRows + 5) {
		d.Cols[0].AppendInt(1000 * (1 + i%3))
		d.Cols[1].AppendInt(i)
		d.N++
	}
	flowtest.Push(t, f, 0, d)
	if out := flowtest.EndTick(t, f, 1, 999); out.N != 0 {
		t.Fatalf("%d rows before their time", out.N)
	}
	if at, ok := f.NextDue(); !ok || at != 1000 {
		t.Fatalf("due at %d, %v", at, ok)
	}
	sum := rowtest.ZSet{}
	out := flowtest.EndTick(t, f, 2, 2500)
	sum.Add(t, out)
	if !slices.IsSorted(out.Cols[0].Ints) || len(sum) != 2*batch.ChunkRows+4 {
		t.Fatalf("%d rows of two windows", len(sum))
	}
	sum.Add(t, flowtest.EndTick(t, f, 3, math.MaxInt64))
	if len(sum) != d.N || state.Len() != 1 {
		t.Fatalf("%d rows of %d, %d entries left", len(sum), d.N, state.Len())
	}
	if _, ok := f.NextDue(); ok {
		t.Fatal("something is due still")
	}
}
