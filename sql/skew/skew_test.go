package skew_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/explain"
	"github.com/millrace/millrace/sql/skew"
	"github.com/millrace/millrace/sql/sqltest"
	"github.com/millrace/millrace/sql/syntax"
)

func planOf(t *testing.T, view string) *plan.Plan {
	t.Helper()
	c := sqltest.Catalog{}
	c.Create(t, `CREATE STREAM clicks (page BIGINT, visitor BIGINT, ms BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 minute');
		CREATE TABLE visits (id BIGINT PRIMARY KEY, page BIGINT, visitor TEXT, ms BIGINT)`)
	p, _, err := compile.PlanView(sqltest.Parse[*syntax.CreateView](t, "CREATE MATERIALIZED VIEW v "+view), c)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// TestPlans splits all that can be split in the views of testdata. go test ./sql/skew -rewrite records the plans.
func TestPlans(t *testing.T) {
	datadriven.RunTest(t, "testdata/plans.txt", func(t *testing.T, d *datadriven.TestData) string {
		p, splits := planOf(t, d.Input), skew.Splits{0: skew.Buckets, 1: skew.Buckets, 2: skew.Buckets}
		stages := len(p.Stages)
		if splits.Apply(p); len(p.Stages) == stages {
			return "not split\n"
		}
		for _, s := range p.Stages {
			if _, err := dataflow.New(s.Ops, operator.Env{Mode: dataflow.Live}); err != nil {
				t.Fatal(err)
			}
		}
		again := planOf(t, d.Input)
		if skew.SplitsOf(p).Apply(again); len(again.Stages) != len(p.Stages) {
			t.Errorf("a replacement has %d stages instead of %d", len(again.Stages), len(p.Stages))
		}
		return strings.Join(explain.Plan(p), "\n") + "\n"
	})
}

// input implements skew.Sampler for queries over the columns page and visitor.
type input struct {
	rows int
	row  func(i int64) (page, visitor int64)
	err  error
}

func (input) Now() int64 { return 1 << 40 }

func (in input) Run(query *plan.Plan, emit func(*record.Delta) error) error {
	d := record.NewDelta(query.Output, in.rows)
	for ; d.N < in.rows; d.N++ {
		page, visitor := in.row(int64(d.N))
		for c, f := range query.Output {
			d.Cols[c].AppendInt(map[string]int64{"page": page, "visitor": visitor}[f.Name])
		}
	}
	return errors.Join(emit(d), in.err)
}

func TestChoice(t *testing.T) {
	const keyed, keyless = "AS SELECT page, count(DISTINCT visitor) FROM clicks GROUP BY page", "AS SELECT count(DISTINCT visitor) FROM clicks"
	hot := input{rows: 20_000, row: func(i int64) (int64, int64) { return i * (i % 10 / 9), i }}
	even := input{rows: 20_000, row: func(i int64) (int64, int64) { return i % 5, i }}
	repeated := input{rows: 20_000, row: func(i int64) (int64, int64) { return 0, i % 500 }}
	for name, c := range map[string]struct {
		view           string
		cluster        skew.Cluster
		earlier        skew.Splits
		split, advised bool
	}{
		"hot key":                 {keyed, skew.Cluster{Partitions: 4, Nodes: 1, Sampler: hot}, nil, true, true},
		"even keys":               {keyed, skew.Cluster{Partitions: 4, Nodes: 3, Sampler: even}, nil, false, false},
		"few values":              {keyless, skew.Cluster{Partitions: 4, Nodes: 3, Sampler: repeated}, nil, false, false},
		"few rows":                {keyed, skew.Cluster{Partitions: 4, Nodes: 3, Sampler: input{rows: 100, row: hot.row}}, nil, false, false},
		"unreadable input":        {keyed, skew.Cluster{Partitions: 4, Nodes: 3, Sampler: input{err: errors.New("timeout")}}, nil, false, false},
		"one partition":           {keyed, skew.Cluster{Partitions: 1, Nodes: 3, Sampler: hot}, nil, false, false},
		"empty, no key":           {keyless, skew.Cluster{Partitions: 4, Nodes: 3, Sampler: input{}}, nil, true, false},
		"empty, no key, one node": {keyless, skew.Cluster{Partitions: 4, Nodes: 1, Sampler: input{}}, nil, false, false},
		"replaces an unsplit one": {keyed, skew.Cluster{Partitions: 4, Nodes: 3, Sampler: hot}, skew.SplitsOf(planOf(t, keyed)), false, true},
		"replaces a split one":    {keyed, skew.Cluster{Partitions: 4, Nodes: 3, Sampler: even}, skew.Splits{1: 64}, true, false},
	} {
		p := planOf(t, c.view)
		advice, stages := skew.Advice(p, c.cluster), len(p.Stages)
		skew.Choose(p, c.earlier, c.cluster).Apply(p)
		if split := len(p.Stages) > stages; split != c.split || (advice != "") != c.advised {
			t.Errorf("%s: split is %v, and the advice is %q", name, split, advice)
		}
	}
}
