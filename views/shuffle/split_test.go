package shuffle

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/ring"
)

// TestSplitPieces has pieces that share their memory, or use that of earlier ones, hold the rows that those have which are made one by one, until all of them were given back.
func TestSplitPieces(t *testing.T) {
	schema := record.Schema{{Name: "k", Type: record.BigInt}, {Name: "s", Type: record.Text}, {Name: "n", Type: record.BigInt}}
	rng := rand.New(rand.NewPCG(1, 2))
	const partitions = 5
	s := NewSplitter(&plan.Exchange{Key: []int{0}}, partitions, &sync.Pool{}, &Pools{}, nil)
	want := []bool{true, true, false, true, true}
	type held struct {
		part Part
		rows []byte
	}
	var kept []held
	for range 200 {
		d := record.NewDelta(schema, 0)
		weighted, nulls := rng.IntN(2) == 0, rng.IntN(4) == 0
		for i := range 1 + rng.IntN([]int{40, 40, 3 * fewRows}[rng.IntN(3)]) {
			d.Cols[0].AppendInt(int64(rng.IntN(12)))
			if nulls && i%3 == 0 {
				d.Cols[1].AppendNull()
			} else {
				d.Cols[1].AppendBytes([]byte(strings.Repeat("x", rng.IntN(9))))
			}
			d.Cols[2].AppendInt(int64(i))
			if d.N++; weighted {
				d.Weights = append(d.Weights, int64(1-2*(i%2)))
			}
		}
		rows := make([][]int32, partitions)
		for i := range d.N {
			p := ring.Partition(record.AppendPartitionKey(nil, d, []int{0}, i), partitions)
			rows[p] = append(rows[p], int32(i))
		}
		parts := s.Split(0, d, want)
		for _, p := range parts {
			alone := record.MarshalDelta(nil, d.Gathered(rows[p.Target]))
			if got := record.MarshalDelta(nil, p.Rows(&record.Delta{})); !bytes.Equal(got, alone) {
				t.Fatalf("target %d of %d rows gets other rows in a shared piece", p.Target, d.N)
			}
			kept = append(kept, held{p, alone})
			rows[p.Target] = nil
		}
		for p := range rows {
			if want[p] && rows[p] != nil {
				t.Fatalf("target %d gets nothing of %d rows", p, len(rows[p]))
			}
		}
		for len(kept) > 20 {
			i := rng.IntN(len(kept))
			if got := record.MarshalDelta(nil, kept[i].part.Rows(&record.Delta{})); !bytes.Equal(got, kept[i].rows) {
				t.Fatal("rows that weren't given back have changed")
			}
			kept[i].part.Release()
			kept = slices.Delete(kept, i, i+1)
		}
	}
}
