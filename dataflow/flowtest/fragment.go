package flowtest

import (
	"testing"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// room is shared by all fragments of the tests: what one has freed another one overwrites.
var room = buffer.NewPool(1, 1<<20)

// New compiles a stage with a shared memory pool, or fails the test.
func New(t testing.TB, ops []plan.Op, env operator.Env) *dataflow.Fragment {
	t.Helper()
	env.Room = room
	f, err := dataflow.New(ops, env)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// Push pushes rows to a leaf, or fails the test.
func Push(t testing.TB, f *dataflow.Fragment, op int, d *record.Delta) {
	t.Helper()
	if err := f.Push(op, d); err != nil {
		t.Fatal(err)
	}
}

// EndTick ends a tick with the same watermark and horizon, or fails the test.
func EndTick(t testing.TB, f *dataflow.Fragment, tick ids.Tick, watermark int64) *record.Delta {
	t.Helper()
	d, err := f.EndTick(tick, operator.Marks{Watermark: watermark, Horizon: watermark})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// NoWatermark is the watermark function of Drive for a stage without event time.
func NoWatermark(int) int64 { return operator.NoWatermark }
