package batch

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/record"
)

// TestCodedKeys compares the slots of columns with codings to those of copies without them, while dictionaries change and the table is reset.
func TestCodedKeys(t *testing.T) {
	used := 0
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		var s record.Schema
		for range 1 + rng.IntN(3) {
			s = append(s, record.Field{Type: []record.Type{record.BigInt, record.Text, record.Numeric}[rng.IntN(3)]})
		}
		coded, plain := NewGroupTable(s, false), NewGroupTable(s, false)
		dictionaries, codings := make([]record.Column, len(s)), make([]record.Coding, len(s))
		d := record.NewDelta(s, 0)
		for range 60 {
			d.N = fewLeast + rng.IntN(1000)
			for c := range s {
				dictionary, coding := &dictionaries[c], &codings[c]
				if dictionary.N == 0 || rng.IntN(6) == 0 {
					*dictionary = record.NewColumn(s[c].Type, 0)
					fillFew(dictionary, rng, 1+rng.IntN(30))
					coding.Version++
				}
				// A column has a coding, or a single value, or neither.
				kind, first := rng.IntN(10), rng.IntN(dictionary.N)
				coding.Codes, coding.Entries = coding.Codes[:0], dictionary.N
				for range d.N {
					code := first
					if kind > 1 {
						code += rng.IntN(dictionary.N - first)
					}
					coding.Codes = append(coding.Codes, int32(code))
				}
				if d.Cols[c].Gather(dictionary, coding.Codes); kind > 2 {
					d.Cols[c].SetCoding(coding)
				}
			}
			want, err := plain.Assign(d.Clone(), AllColumns(len(s)))
			if err != nil {
				t.Fatal(err)
			}
			got, err := coded.Assign(d, AllColumns(len(s)))
			if err != nil || !slices.Equal(got, want) || coded.Len() != plain.Len() {
				t.Fatalf("the slots differ: %v", err)
			}
			if rng.IntN(10) == 0 {
				coded.Reset()
				plain.Reset()
			}
		}
		if plain.coded != nil {
			t.Error("a copy of a column has kept its coding")
		}
		if coded.coded != nil {
			used++
		}
	})
	if used == 0 {
		t.Error("no coding was used")
	}
}
