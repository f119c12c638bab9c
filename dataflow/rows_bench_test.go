package dataflow_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// writeOnly is a State that forgets: what it costs to make entries shows best without what it costs to keep them.
type writeOnly struct{ last []byte }

func (*writeOnly) Get([]byte) ([]byte, bool, error) { return nil, false, nil }
func (s *writeOnly) Set(_, value []byte) error      { s.last = append(s.last[:0], value...); return nil }
func (*writeOnly) Append([]byte, []byte) error      { return nil }
func (*writeOnly) Delete([]byte) error              { return nil }
func (*writeOnly) Scan([]byte, []byte, func(key, value []byte) (bool, error)) error {
	return nil
}

// BenchmarkStoredRows is operators that store rows with some texts as they are, of which half have a few keys.
func BenchmarkStoredRows(b *testing.B) {
	s := record.Schema{{Name: "k", Type: record.BigInt}, {Name: "person", Type: record.BigInt}, {Name: "price", Type: record.BigInt},
		{Name: "channel", Type: record.Text}, {Name: "url", Type: record.Text}, {Name: "at", Type: record.TimestampTZ}, {Name: "extra", Type: record.Text}}
	joined := append(append(record.Schema{}, s...), s...)
	join := plan.Op{Kind: plan.OpJoin, Inputs: []int{0, 1}, Schema: joined,
		Join: &plan.Join{Kind: plan.JoinInner, LeftKeys: []int{0}, RightKeys: []int{0}, LeftAppendOnly: true, RightAppendOnly: true}}
	top := &plan.TopN{Func: plan.RankRowNumber, Keys: []int{0}, Order: []plan.SortKey{{Col: 2, Desc: true}}, Limit: 10, AppendOnly: true}
	for _, c := range []struct {
		name string
		ops  []plan.Op
	}{
		{"join", []plan.Op{flowtest.ScanOp(s), flowtest.ScanOp(s), join}},
		{"top10", []plan.Op{flowtest.ScanOp(s), flowtest.TopNOp(0, s, top)}},
	} {
		for _, rows := range []int{4_000, 64_000} {
			rng := rand.New(rand.NewPCG(1, 2))
			d := record.NewDelta(s, rows)
			for i := range rows {
				k := rng.IntN(rows / 8)
				if i%2 == 0 {
					k = i / 1000
				}
				d.Cols[0].AppendInt(int64(k))
				d.Cols[1].AppendInt(rng.Int64N(1000))
				d.Cols[2].AppendInt(rng.Int64N(1_000_000))
				d.Cols[3].AppendString("channel-" + fmt.Sprint(rng.IntN(10000)))
				d.Cols[4].AppendString("https://www.example.com/" + strings.Repeat("x", 20+rng.IntN(30)))
				d.Cols[5].AppendInt(1_700_000_000_000_000 + int64(i)*1000)
				d.Cols[6].AppendString(strings.Repeat("y", 50+rng.IntN(60)))
			}
			d.N = rows
			b.Run(fmt.Sprintf("%s/rows=%d", c.name, rows), func(b *testing.B) {
				f := flowtest.New(b, c.ops, operator.Env{State: &writeOnly{}, AppendOnly: true})
				cpu, n := flowtest.CPUSeconds(), 0
				for tick := ids.Tick(1); b.Loop(); tick++ {
					flowtest.Push(b, f, 0, d)
					flowtest.EndTick(b, f, tick, operator.NoWatermark)
					n += rows
				}
				b.ReportMetric((flowtest.CPUSeconds()-cpu)/float64(n)*1e9, "cpu-ns/row")
			})
		}
	}
}
