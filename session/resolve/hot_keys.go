package resolve

import (
	"cmp"
	"context"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/skew"
	"github.com/millrace/millrace/sql/syntax"
)

// sampleTimeout bounds the time that a statement spends on the samples for one plan.
const sampleTimeout = 2 * time.Second

// SampleReader runs a query outside the session's transaction. See txn.Reader.
type SampleReader interface {
	Sample(ctx context.Context, p *plan.Plan, emit func(*record.Delta) error) error
}

// sampler implements skew.Sampler.
type sampler struct {
	ctx    context.Context
	reader SampleReader
}

func (sampler) Now() int64 { return time.Now().UnixMicro() }

func (s sampler) Run(query *plan.Plan, emit func(*record.Delta) error) error {
	return s.reader.Sample(s.ctx, query, emit)
}

// withCluster calls fn with what the planner needs to find hot keys.
func (nr *Resolver) withCluster(ctx context.Context, width int, fn func(skew.Cluster)) {
	c := nr.catalog.Snapshot()
	if nr.Samples == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()
	fn(skew.Cluster{Partitions: cmp.Or(width, catalog.DefaultWidth(c.State)), Nodes: len(c.State.Members), Sampler: sampler{ctx, nr.Samples}})
}

// SplitHotKeys splits the groupings of a view's new plan in place. It repeats the earlier choices, and makes the others from a sample of the input.
func (nr *Resolver) SplitHotKeys(ctx context.Context, p *plan.Plan, width int, earlier skew.Splits) {
	splits := earlier
	nr.withCluster(ctx, width, func(c skew.Cluster) { splits = skew.Choose(p, earlier, c) })
	splits.Apply(p)
}

// SplitHotKeysFor is SplitHotKeys for a statement. A replacement keeps the choices of the old view.
func (nr *Resolver) SplitHotKeysFor(ctx context.Context, p *plan.Plan, st *syntax.CreateView) {
	c := nr.catalog.Snapshot()
	if old := c.ByName[st.Name]; st.Replace && old != nil && old.Kind == syntax.ObjectView {
		nr.SplitHotKeys(ctx, p, cmp.Or(st.Partitions, c.ViewWidth(old.ID)), skew.SplitsOf(old.Plan))
		return
	}
	nr.SplitHotKeys(ctx, p, st.Partitions, nil)
}

// HotKeyAdvice returns a line for EXPLAIN if a rebuild would split a grouping of a materialized view, and otherwise "".
func (nr *Resolver) HotKeyAdvice(ctx context.Context, view *sql.Object) (advice string) {
	if view.Kind == syntax.ObjectView {
		nr.withCluster(ctx, nr.catalog.Snapshot().ViewWidth(view.ID), func(c skew.Cluster) { advice = skew.Advice(view.Plan, c) })
	}
	return advice
}
