package rules

import (
	"cmp"
	"context"
	"slices"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
)

// withoutContinued returns those series of a removed rule that no present rule yields. A rule may have moved to another group or file, and a staleness
// marker would hide its series until its next evaluation.
func (e *evaluator) withoutContinued(ctx context.Context, series []labels.Labels) (_ []labels.Labels, err error) {
	if len(series) == 0 {
		return nil, nil
	}
	continued := map[uint64]bool{}
	for _, g := range e.Groups() {
		for i := 0; i < len(g.Rules) && g.Stream == e.group.Stream; i++ {
			other := &evaluator{Service: e.Service, group: g, at: e.at}
			samples, failure := other.namesakes(ctx, &g.Rules[i], series[0])
			for _, s := range samples {
				continued[s.Metric.Hash()] = true
			}
			err = cmp.Or(err, failure)
		}
	}
	return slices.DeleteFunc(series, func(l labels.Labels) bool { return continued[l.Hash()] }), err
}

// namesakes returns the current samples of a rule, if it has the name of the rule that has written a series.
func (e *evaluator) namesakes(ctx context.Context, r *Rule, series labels.Labels) (promql.Vector, error) {
	if r.Record == series.Get(model.MetricNameLabel) {
		return e.recorded(ctx, r, e.at)
	}
	if r.Alert == "" || r.Alert != series.Get(model.AlertNameLabel) {
		return nil, nil
	}
	instances, err := load(ctx, e.instanceTable().Current(), inGroup(e.group.key()))
	return alertSeries(instances), err
}
