package skew

import (
	"fmt"
	"maps"

	"github.com/millrace/millrace/plan"
)

// hotShare is the part of the sampled rows that must bring a new value to one key. Repeated values are combined before the exchange, so they
// cost that key's partition little. Below this share, the extra stage costs more than it evens out.
const hotShare = 0.5

// Cluster describes where a view would run.
type Cluster struct {
	Partitions int // of the view
	Nodes      int
	Sampler    Sampler
}

// Choose returns the splits for a view's plan, which has none yet. The earlier choices take precedence.
func Choose(p *plan.Plan, earlier Splits, c Cluster) Splits {
	splits := Splits{}
	for _, g := range c.candidates(p) {
		keys := len(g.op.Aggregate.Keys)
		if _, decided := earlier[keys]; decided || splits[keys] > 0 {
			continue
		}
		if share, known := g.hottestShare(c.Sampler); share >= hotShare || !known && c.Nodes > 1 && g.hasOneKey() {
			splits[keys] = Buckets
		}
	}
	maps.Copy(splits, earlier)
	return splits
}

// Advice returns a line for EXPLAIN if a sample shows that a rebuild would split a grouping of a stored plan, and otherwise "".
func Advice(p *plan.Plan, c Cluster) string {
	for _, g := range c.candidates(p) {
		if share, _ := g.hottestShare(c.Sampler); share >= hotShare {
			return fmt.Sprintf("advice: about %.0f%% of the sampled input rows bring a new DISTINCT value to one key, whose values are all in one partition; "+
				"ALTER MATERIALIZED VIEW ... REBUILD splits them over all partitions, and computes the view from the input that is retained", 100*share)
		}
	}
	return ""
}

// candidates returns the groupings that a new view may split. A retention also expires groups while an idle partition holds back the watermark,
// which it cannot do for the values in another stage.
func (c Cluster) candidates(p *plan.Plan) []grouping {
	if c.Partitions < 2 || p.Retention > 0 {
		return nil
	}
	return groupingsOf(p)
}

// hasOneKey reports whether all current rows go to one group, whatever the input is.
func (g grouping) hasOneKey() bool {
	a := g.op.Aggregate
	return len(a.Keys) == 0 || len(a.Keys) == 1 && a.Expire != nil
}
