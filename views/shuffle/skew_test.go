package shuffle

import (
	"fmt"
	"sync"
	"testing"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/ring"
)

// alternatingKeys returns rows in which every second key is "hot".
func alternatingKeys(rows int) *record.Delta {
	keys := record.NewColumn(record.Text, rows)
	for i := range rows {
		key := "hot"
		if i%2 == 1 {
			key = fmt.Sprint("key-", i)
		}
		keys.AppendValue(record.Value{Type: record.Text, Bytes: []byte(key)})
	}
	return &record.Delta{N: rows, Cols: []record.Column{keys}}
}

func TestKeySampler(t *testing.T) {
	const total = 2_000_000
	for _, rows := range []int{6, 100, 10_000} {
		var s KeySampler
		d := alternatingKeys(rows)
		for range total / rows {
			s.sample(d, []int{0}, 8)
		}
		if n := s.samples.Load(); n > total/500 {
			t.Errorf("batches of %d: %d rows were sampled", rows, n)
		}
		top := s.Take().Keys[0]
		if string(top.Text) != "hot" || top.Partition != uint32(ring.Partition([]byte("hot"), 8)) || top.Rows < total*35/100 || top.Rows > total*65/100 {
			t.Errorf("batches of %d: the top key is %v, want half of %d rows", rows, top, total)
		}
		if load := s.Take(); load != nil {
			t.Errorf("a second take returned %v", load)
		}
	}
}

// BenchmarkKeySampler compares the cost of sampling with that of splitting the same rows, at a million rows per second and sampling interval.
func BenchmarkKeySampler(b *testing.B) {
	const rowsPerInterval = 5_000_000
	want := []bool{true, true, true, true, true, true, true, true}
	for _, rows := range []int{16, 4096} {
		d := alternatingKeys(rows)
		run := func(name string, fn func(i int)) {
			b.Run(fmt.Sprintf("%s/rows=%d", name, rows), func(b *testing.B) {
				for i := 0; b.Loop(); i++ {
					fn(i)
				}
				b.ReportMetric(float64(b.Elapsed())/float64(b.N*rows), "ns/row")
			})
		}
		split := NewSplitter(&plan.Exchange{Key: []int{0}}, len(want), &sync.Pool{}, &Pools{}, nil)
		run("split", func(int) {
			for _, p := range split.Split(0, d, want) {
				p.of.done()
			}
		})
		var s KeySampler
		run("sample", func(i int) {
			if s.sample(d, []int{0}, len(want)); i%(rowsPerInterval/rows) == 0 {
				s.Take()
			}
		})
	}
}
