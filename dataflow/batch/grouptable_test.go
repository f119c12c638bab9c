package batch

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/record"
)

func checkSmall(t *testing.T, table *GroupTable) {
	t.Helper()
	if len(table.entries) > 1<<14 || cap(table.bytes) > buffer.KeptBytes || cap(table.words) > 1<<17 {
		t.Errorf("kept: %d entries, %d bytes, %d words", len(table.entries), cap(table.bytes), cap(table.words))
	}
}

// TestGroupTable compares the hash table with a map, over keys of every type, ticks of all sizes, and NULLs.
func TestGroupTable(t *testing.T) {
	rng := rand.New(rand.NewPCG(8, 8))
	types := []record.Type{record.Boolean, record.BigInt, record.Double, record.Numeric, record.Text, record.Bytea, record.TimestampTZ, record.IntervalT, record.JSONB}
	for round := range 200 {
		var s record.Schema
		for range 1 + rng.IntN(4) {
			s = append(s, record.Field{Type: types[rng.IntN(len(types))]})
		}
		if round%20 == 0 {
			for range 70 {
				s = append(s, record.Field{Type: record.BigInt})
			}
		}
		exact := rng.IntN(2) == 0
		table := NewGroupTable(s, exact)
		var cols []int
		for i := range s {
			cols = append(cols, i)
		}
		for range 3 {
			slots := map[string]int32{}
			for range 1 + rng.IntN(3) {
				d := record.NewDelta(s, 0)
				for range rng.IntN(300) {
					for c, f := range s {
						pool := rowtest.Samples[f.Type]
						d.Cols[c].AppendValue(rowtest.Value(t, f.Type, pool[rng.IntN(len(pool))]))
					}
					d.N++
				}
				got, err := table.Assign(d, cols)
				if err != nil {
					t.Fatal(err)
				}
				for i, slot := range got {
					var key []byte
					for c := range s {
						if exact {
							key = append(append(key, 0), rowtest.ValueText(d.Cols[c].Value(i))...)
						} else {
							key = record.AppendOrdered(key, &d.Cols[c], i)
						}
					}
					if want, ok := slots[string(key)]; !ok {
						slots[string(key)] = slot
					} else if slot != want {
						t.Fatalf("round %d: a key has slots %d and %d", round, slot, want)
					}
				}
			}
			checkKeys(t, table, s, slots, exact)
			table.Reset()
		}
	}
}

func checkKeys(t *testing.T, table *GroupTable, s record.Schema, slots map[string]int32, exact bool) {
	t.Helper()
	out := record.NewDelta(s, 0)
	table.AppendKeys(out.Cols, 0, table.n)
	seen := map[int32]bool{}
	for key, slot := range slots {
		if seen[slot] {
			t.Fatalf("two keys have slot %d", slot)
		}
		seen[slot] = true
		var again []byte
		for c := range s {
			if exact {
				again = append(append(again, 0), rowtest.ValueText(out.Cols[c].Value(int(slot)))...)
			} else {
				again = record.AppendOrdered(again, &out.Cols[c], int(slot))
			}
		}
		if string(again) != key {
			t.Fatalf("slot %d has key %q, not %q", slot, again, key)
		}
	}
}

// A consolidator frees the memory of an unusually large tick.
func TestConsolidatorShrinks(t *testing.T) {
	s := record.Schema{{Type: record.Text}, {Type: record.Double}}
	c := NewConsolidator(s, true)
	tick := func(rows int) {
		for lo := 0; lo < rows; lo += ChunkRows {
			d := record.NewDelta(s, 0)
			for ; d.N < min(ChunkRows, rows-lo); d.N++ {
				d.Cols[0].AppendString(fmt.Sprint("a key of some length ", lo+d.N))
				d.Cols[1].AppendFloat(float64(d.N))
			}
			if err := c.Add(d); err != nil {
				t.Fatal(err)
			}
		}
		if c.Len() != rows {
			t.Fatalf("%d distinct rows, want %d", c.Len(), rows)
		}
		c.Reset()
	}
	tick(300_000)
	for range 60 {
		tick(64)
	}
	checkSmall(t, c.table)
}
