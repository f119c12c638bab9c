package dataflow_test

import (
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// TestUpsertLoad applies ticks of several chunks that mostly insert rows, and compares the sum of the output with a map.
func TestUpsertLoad(t *testing.T) {
	schema := record.Schema{{Name: "id", Type: record.BigInt}, {Name: "v", Type: record.BigInt}}
	ops := plan.TableRows(1, "t", schema, []int{0}).Stages[1].Ops
	f, err := dataflow.New(ops, operator.Env{Mode: dataflow.Live, State: &opstate.MemState{}})
	if err != nil {
		t.Fatal(err)
	}
	const null = -1
	rng, want, got := rand.New(rand.NewPCG(1, 1)), map[int64]int64{}, map[int64]int64{}
	next, emitted := int64(0), uint64(0)
	for tick := range ids.Tick(12) {
		in := record.NewDelta(ops[0].Schema, 0)
		for range 1 + rng.IntN(3*batch.ChunkRows) {
			next++
			id, v, deleted := next, rng.Int64N(5)+null, false
			if rng.IntN(2*batch.ChunkRows) < int(tick) {
				id, deleted = next-rng.Int64N(min(next, 1<<rng.IntN(16))), rng.IntN(2) == 0
			}
			in.Cols[0].AppendInt(id)
			in.Cols[1].AppendValue(record.Value{Type: record.BigInt, Int: v, Null: v == null})
			in.Cols[2].AppendBool(deleted)
			in.Cols[3].AppendInt(next)
			in.N++
			if want[id] = v; deleted {
				delete(want, id)
			}
		}
		if err := f.Push(0, in); err != nil {
			t.Fatal(err)
		}
		out, err := f.EndTick(tick+1, operator.NoMarks)
		if err != nil {
			t.Fatal(err)
		}
		for i := range out.N {
			id, v := out.Cols[0].Ints[i], out.Cols[1].Ints[i]
			if out.Cols[1].Null(i) {
				v = null
			}
			old, had := got[id]
			if had != (out.Weight(i) < 0) || had && old != v {
				t.Fatalf("tick %d: row (%d, %d) has weight %d after (%d, %v)", tick, id, v, out.Weight(i), old, had)
			}
			if got[id] = v; had {
				delete(got, id)
			}
		}
		if emitted += uint64(out.N); !maps.Equal(got, want) || f.OpRows(nil)[1] != emitted {
			t.Fatalf("tick %d: %d rows, want %d or others; counted %v of %d", tick, len(got), len(want), f.OpRows(nil), emitted)
		}
	}
}
