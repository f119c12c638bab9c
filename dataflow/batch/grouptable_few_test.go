package batch

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/record"
)

// TestFewKeys compares the slots of a table that numbers keys first, where they are few, with those of one that looks for each row.
func TestFewKeys(t *testing.T) {
	was := map[bool]int{}
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		types := []record.Type{record.BigInt, record.TimestampTZ, record.Text, record.Numeric}
		var s record.Schema
		var cols []int
		for i := range 1 + rng.IntN(4) {
			s, cols = append(s, record.Field{Type: types[rng.IntN(len(types))]}), append(cols, i)
		}
		numbered, plain := NewGroupTable(s, false), NewGroupTable(s, false)
		for range 20 {
			d := record.NewDelta(s, 0)
			d.N = fewLeast + rng.IntN(1000)
			for c := range s {
				fillFew(&d.Cols[c], rng, d.N)
			}
			plain.rest = 1
			want, err := plain.Assign(d, cols)
			if err != nil {
				t.Fatal(err)
			}
			numbered.rest = 0 // after a call with many keys it would look for each row for a while
			got, err := numbered.Assign(d, cols)
			if err != nil {
				t.Fatal(err)
			}
			if !slices.Equal(got, want) {
				t.Fatalf("%d rows of %v have slots\n%v, not\n%v", d.N, s, got, want)
			}
			was[numbered.rest == 0]++
			numbered.Release()
			if rng.IntN(4) == 0 {
				numbered.Reset()
				plain.Reset()
			}
		}
	})
	if was[true] < 10 || was[false] < 10 {
		t.Errorf("keys were few and not few: %v", was)
	}
}

// fillFew appends n values, of which few are different; they come in runs, or mixed.
func fillFew(c *record.Column, rng *rand.Rand, n int) {
	distinct, run, nulls := 1+rng.IntN(1+rng.IntN(60)), 1+rng.IntN(1+rng.IntN(n)), rng.IntN(3) == 0
	v := 0
	for i := range n {
		if i%run == 0 {
			v = rng.IntN(distinct)
		}
		switch {
		case nulls && v == 1:
			c.AppendNull()
		case c.Type == record.Numeric:
			c.AppendString([]string{"1", "1.0", "1.00", "2", "20", "-3.5"}[v%6])
		case c.Type == record.Text:
			c.AppendString(strings.Repeat("ab", v/2)[:v/2*2-v%2*min(1, v/2)])
		default:
			c.AppendInt(int64(v) << (v % 3 * 20))
		}
	}
}
