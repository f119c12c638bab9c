package store

import (
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage"
)

// TestPlacedRows: the deltas of rows that only come are the same whether their blocks are in memory, lie in the store or are stored, also after rows were given up that weren't stored.
func TestPlacedRows(t *testing.T) {
	schema := record.Schema{{Name: "n", Type: record.BigInt}, {Name: "text", Type: record.Text}}
	for seed := range uint64(4) {
		rng := rand.New(rand.NewPCG(seed, 1))
		state := memStore(t)
		open := func() *Partition {
			p := New(Options{
				Store: state, Partition: 1, Last: true, Codec: &Codec{layout: appended, schema: schema, all: []int{0, 1}},
				Prefix: func(space byte) []byte { return storage.StateKey(1, 1, space, nil) },
			})
			p.SetLimit(1 << 20)
			return p
		}
		p := open()
		ends, saved := map[ids.Tick]int64{}, &internalv1.TargetProgress{} // the number of the first row behind a tick
		tick, next, placed := ids.Tick(0), int64(0), false
		check := func() {
			t.Helper()
			after := ids.Tick(rng.IntN(int(tick) + 1))
			got, all, err := p.Between(after, tick, 1<<30)
			if err != nil || !all || len(got) != int(tick-after) {
				t.Fatalf("seed %d: %d deltas in (%d, %d], %v, %v", seed, len(got), after, tick, all, err)
			}
			for _, td := range got {
				d, err := td.Decoded(schema)
				if err != nil || int64(d.N) != ends[td.Tick]-ends[td.Tick-1] {
					t.Fatalf("seed %d, tick %d: %v, %v", seed, td.Tick, d, err)
				}
				for i := range d.N {
					if n := ends[td.Tick-1] + int64(i); d.Cols[0].Ints[i] != n || string(d.Cols[1].At(i)) != text(n) {
						t.Fatalf("seed %d, tick %d: row %d is %d, %q", seed, td.Tick, i, d.Cols[0].Ints[i], d.Cols[1].At(i))
					}
				}
			}
		}
		for range 40 {
			d := record.NewDelta(schema, 0)
			d.N = 1 + rng.IntN([]int{10, 3000, 20000}[rng.IntN(3)])
			for i := range d.N {
				d.Cols[0].AppendInt(next + int64(i))
				d.Cols[1].AppendBytes([]byte(text(next + int64(i))))
			}
			tick, next = tick+1, next+int64(d.N)
			ends[tick] = next
			if err := p.Apply(tick, d, p.Keeps(d) || rng.IntN(4) == 0); err != nil {
				t.Fatal(err)
			}
			placed = placed || p.PlacedBytes() > 0
			check()
			switch rng.IntN(6) {
			case 0, 1:
				b := state.NewBatchOf(p.BatchBytes(0))
				p.Write(b)
				p.Trim(b, tick, 1000, 1<<30, 0)
				p.Describe(saved)
				saved.Done = uint64(tick)
				if err := state.Commit(b, false); err != nil {
					t.Fatal(err)
				}
				b.Close()
				p.Written(false)
				check()
			case 2:
				p.Discard()
				p = open()
				if _, err := p.Restore(saved, 0); err != nil {
					t.Fatal(err)
				}
				tick, next = ids.Tick(saved.Done), ends[ids.Tick(saved.Done)]
				check()
			}
		}
		if p.GiveUp(); !placed || p.PlacedBytes() != 0 {
			t.Errorf("seed %d: no block has been placed, or %d bytes still are", seed, p.PlacedBytes())
		}
	}
}

// text is that of row n: some are there often.
func text(n int64) string {
	return string([]byte("the text of a row that is long enough")[n%7 : 20+n%17])
}
