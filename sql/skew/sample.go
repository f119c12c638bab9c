package skew

import (
	"errors"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

const (
	// A sample ends after sampleRows rows, and is not used if it has fewer than minSampleRows.
	sampleRows, minSampleRows = 10_000, 2_000
)

// recentSpans are the ages of the records that are sampled from a stream, until there are enough. A scan returns the oldest records first, and a
// key may have become hot since. 0 stands for all records.
var recentSpans = []time.Duration{5 * time.Second, 5 * time.Minute, 0}

// Sampler runs ad hoc queries. It should give up after a short time.
type Sampler interface {
	// Now returns about the current tick.
	Now() int64
	// Run passes the rows of a query to emit, until that returns an error.
	Run(query *plan.Plan, emit func(*record.Delta) error) error
}

var errEnough = errors.New("the sample is complete")

// hottestShare returns the highest number of distinct values that one key has in a sample, divided by its rows. known is false if the input is too
// small, or is not computed from single rows of a stream, table or view.
func (g grouping) hottestShare(s Sampler) (share float64, known bool) {
	partial, below := g.partial()
	scan := below[0].Scan
	for i := 1; i < len(below) && scan != nil; i++ {
		if !below[i].Linear() || !slices.Equal(below[i].Inputs, []int{i - 1}) {
			scan = nil
		}
	}
	if scan == nil {
		return 0, false
	}
	spans := recentSpans
	if scan.Kind != plan.ScanStream {
		spans = []time.Duration{0}
	}
	for _, span := range spans {
		since := int64(0)
		if span > 0 {
			since = s.Now() - span.Microseconds()
		}
		c := counter{grouping: &partial, expire: g.op.Aggregate.Expire, seen: map[sampledValue]bool{}, values: map[sampledSet]int{}}
		// The view's rows do not depend on the sample, so an input that cannot be read now must not fail the statement.
		err := s.Run(sampleQuery(below, since), c.add)
		if c.rows >= minSampleRows {
			return float64(c.most) / float64(c.rows), true
		}
		if err != nil {
			break
		}
	}
	return 0, false
}

// sampleQuery returns an ad hoc query for the output of a scan and its linear operators. Unless since is 0, it reads only the records after that tick.
func sampleQuery(ops []plan.Op, since int64) *plan.Plan {
	scan, read := *ops[0].Scan, record.Schema{}
	restored := plan.Op{Kind: plan.OpProject, Schema: ops[0].Schema, Project: &plan.Project{}}
	scan.Columns = []string{}
	for i, name := range ops[0].Scan.Columns {
		f := ops[0].Schema[i]
		e := plan.Expr{Kind: plan.ExprConst, Type: f.Type, Const: &record.Value{Type: f.Type, Null: true}}
		if name != plan.ColWatermark { // which only a scan of all earlier records could compute
			e, scan.Columns, read = column(len(read), f.Type), append(scan.Columns, name), append(read, f)
		}
		restored.Project.Exprs = append(restored.Project.Exprs, e)
	}
	if since > 0 && !slices.Contains(scan.Columns, plan.ColTick) {
		scan.Columns, read = append(scan.Columns, plan.ColTick), append(read, record.Field{Name: plan.ColTick, Type: record.BigInt})
	}
	query := []plan.Op{{Kind: plan.OpScan, Schema: read, Scan: &scan}}
	if since > 0 {
		query = append(query, plan.Op{Kind: plan.OpFilter, Schema: read, Filter: &plan.Filter{Pred: plan.Expr{
			Kind: plan.ExprCall, Func: "gt", Type: record.Boolean, Args: []plan.Expr{
				column(slices.Index(scan.Columns, plan.ColTick), record.BigInt),
				{Kind: plan.ExprConst, Type: record.BigInt, Const: &record.Value{Type: record.BigInt, Int: since}},
			},
		}}})
	}
	query = append(append(query, restored), ops[1:]...)
	for i := 1; i < len(query); i++ {
		query[i].Inputs = []int{i - 1}
	}
	out := query[len(query)-1].Schema
	return &plan.Plan{Version: plan.AdHocVersion, Output: out, Stages: []plan.Stage{
		{Ops: query, Exchange: &plan.Exchange{Key: []int{}, Gather: true}},
		{Ops: []plan.Op{{Kind: plan.OpInput, Input: &plan.Input{}, Schema: out}}},
	}}
}

// sampledSet identifies the values of one aggregate for one key, and sampledValue one of them.
type (
	sampledSet struct {
		key       uint64
		aggregate int
	}
	sampledValue struct {
		sampledSet
		value uint64
	}
)

// counter counts the distinct values of each key among the input rows of a partial phase. A window is no part of the key, because all current rows
// are in the same one.
type counter struct {
	grouping   *plan.Aggregate
	expire     *plan.Expire
	rows, most int
	seen       map[sampledValue]bool
	values     map[sampledSet]int
	encoded    []byte
}

func (c *counter) add(d *record.Delta) error {
	keys := slices.Clone(c.grouping.Keys)
	if c.expire != nil {
		keys = slices.Delete(keys, c.expire.Col, c.expire.Col+1)
	}
	for row := range d.N {
		if c.rows == sampleRows {
			return errEnough
		}
		c.rows++
		key := c.hash(d, row, keys)
		for i, a := range c.grouping.Aggs {
			if !a.CanSplit() || d.Cols[a.Arg].Null(row) || a.Filter > 0 && (d.Cols[a.Filter-1].Null(row) || !d.Cols[a.Filter-1].Bools[row]) {
				continue
			}
			if v := (sampledValue{sampledSet{key, i}, c.hash(d, row, append([]int{a.Arg}, a.More...))}); !c.seen[v] {
				c.seen[v] = true
				c.values[v.sampledSet]++
				c.most = max(c.most, c.values[v.sampledSet])
			}
		}
	}
	return nil
}

func (c *counter) hash(d *record.Delta, row int, columns []int) uint64 {
	c.encoded = c.encoded[:0]
	for _, col := range columns {
		c.encoded = record.AppendOrdered(c.encoded, &d.Cols[col], row)
	}
	return xxhash.Sum64(c.encoded)
}
