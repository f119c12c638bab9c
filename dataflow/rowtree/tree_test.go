package rowtree

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/record"
)

// rowCounts is the smallest valid Summarizer.
type rowCounts struct{}

func (rowCounts) SummarizeLeaf(t *Tree, rows []byte) ([]byte, error) {
	var n int64
	for len(rows) > 0 {
		e, rest, err := t.ReadRow(rows)
		if err != nil {
			return nil, err
		}
		n, rows = n+Copies(e.Weight), rest
	}
	return binary.AppendUvarint(nil, uint64(n)), nil
}

func (rowCounts) SummarizeChildren(children []Child) ([]byte, error) {
	var sum uint64
	for i := range children {
		n, _ := binary.Uvarint(children[i].Summary())
		sum += n
	}
	return binary.AppendUvarint(nil, sum), nil
}

// A tree that is reopened after each batch of changes has the rows of a sorted slice, and leaves no nodes behind when it is emptied.
func TestTreeMatchesModel(t *testing.T) {
	const values = 256
	schema, cols := record.Schema{{Type: record.BigInt}}, []int{0}
	all := record.NewDelta(schema, values)
	for ; all.N < values; all.N++ {
		all.Cols[0].AppendInt(int64(all.N))
	}
	change := func(v int, weight int64) *Change {
		return &Change{Bytes: record.AppendRow([]byte{byte(v)}, all, cols, v), OrderEnd: 1, Weight: weight}
	}
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		state := &opstate.MemState{}
		tree := New(state, 1)
		tree.SetNodeBytes(50 + rng.IntN(300))
		tree.SetSummarizer(rowCounts{})
		var weights [values]int64
		for left := 5; left >= 0; left-- {
			var changes []Change
			var want []int64
			for v, old := range weights {
				if left == 0 {
					weights[v] = 0
				} else if rng.IntN(3) == 0 {
					weights[v] = rng.Int64N(4) - 1
				}
				if weights[v] != old {
					changes = append(changes, *change(v, weights[v]-old))
				}
				for range weights[v] {
					want = append(want, int64(v))
				}
			}
			must(tree.Open(nil))
			must(tree.Apply(changes))
			must(tree.Open(nil))

			var scanned []int64
			cursor := tree.Cursor()
			must(cursor.Above(Key{}, func(e Entry) (bool, error) {
				for range e.Weight {
					scanned = append(scanned, int64(e.Order[0]))
				}
				return true, nil
			}))
			indexed := record.NewDelta(schema, 0)
			for i := range want {
				must(tree.Nth(int64(i), indexed, cols))
			}
			if !slices.Equal(scanned, want) || !slices.Equal(indexed.Cols[0].Ints, want) {
				t.Fatalf("Above returns %v and Nth %v, want %v", scanned, indexed.Cols[0].Ints, want)
			}
			for _, v := range rng.Perm(values)[:20] {
				e, err := cursor.Floor(change(v, 0).Key())
				must(err)
				n, _ := slices.BinarySearch(want, int64(v+1))
				if (e.Weight > 0) != (n > 0) || n > 0 && int64(e.Order[0]) != want[n-1] {
					t.Fatalf("the floor of %d in %v is %v", v, want, e)
				}
			}
		}
		if !tree.Empty() || state.Len() > 0 {
			t.Fatalf("%d nodes remain without rows", state.Len())
		}
	})
}
