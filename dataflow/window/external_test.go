package window_test

import (
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/plan"
)

// TestExternalWindow compares partitions on disk with those in memory, which TestWindow compares with the model. A block has one row or a few.
func TestExternalWindow(t *testing.T) {
	runs, compared := 0, 0
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		w := flowtest.NewHistory(t, rng, false)
		p := randomWindow(w)
		for i := range p.Funcs {
			f := &p.Funcs[i]
			f.IgnoreNulls = len(f.Args) > 0 && rng.IntN(2) == 0
			if len(f.Const) > 0 && rng.IntN(3) == 0 {
				f.Const, f.Number = nil, flowtest.ColInt+1
			}
			f.Frame.Start.Offset *= 1 + 9*rng.Int64N(2)
			f.Frame.End.Offset *= 1 + 9*rng.Int64N(2)
		}
		rows := make([]rowtest.Row, 60+rng.IntN(60))
		for i := range rows {
			rows[i] = rowtest.Row{Values: w.RandomValues(), Weight: 1 + rng.Int64N(5)/4*rng.Int64N(6)}
			rows[i].Values[flowtest.ColInt].Int = 1 + rng.Int64N(30)
		}
		run := func(env operator.Env) (string, error) {
			env.Mode = dataflow.AdHoc
			f := flowtest.New(t, []plan.Op{flowtest.ScanOp(w.Schema), windowOp(w, p)}, env)
			if err := f.Push(0, rowtest.Delta(w.Schema, rows)); err != nil {
				return "", err
			}
			d, err := f.EndTick(1, operator.NoMarks)
			result := rowtest.ZSet{}
			for i := 0; err == nil && i < d.N; i++ {
				result.Put(rowtest.RowText(d, i), d.Weight(i))
			}
			return result.String(), err
		}
		disk := &flowtest.Spill{}
		want, wantErr := run(operator.Env{})
		got, err := run(operator.Env{Spill: disk, SpillAfter: 1024 << rng.IntN(5)})
		if got != want || (err == nil) != (wantErr == nil) {
			t.Fatalf("%+v returns %v\n%s\nbut in memory %v\n%s", p, err, got, wantErr, want)
		}
		if runs++; err == nil && disk.Made > 0 {
			compared++
		}
	})
	if rowtest.AllSeeds() && compared < runs/2 {
		t.Errorf("only %d of %d queries spilled and succeeded", compared, runs)
	}
}
