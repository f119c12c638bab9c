package rules

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/tsdb/chunkenc"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/service/promquery"
)

// The series of a sender that is cut off stop without staleness markers, and so do those of many senders that have exited. A rule cannot wait for
// them, because it cannot distinguish the two. An instance that resolves meanwhile says so instead.

const (
	// noDataAnnotation names a series that may have resolved an instance merely by stopping.
	noDataAnnotation = "millrace_no_data"
	// lookback is how long an instant selector returns the last sample of a series.
	lookback = 5 * time.Minute
	// maxStopped bounds the stopped series that are compared with the instances.
	maxStopped = 1000
)

// noteStoppedSeries annotates the instances that this evaluation has resolved, if a series that matches them has stopped.
func (e *evaluator) noteStoppedSeries(ctx context.Context, r *Rule, instances []Instance) error {
	var resolved []*Instance
	since := e.at
	for n := range instances {
		if i := &instances[n]; i.State == plan.AlertResolved && i.Resolved.Equal(e.at) {
			if resolved = append(resolved, i); i.Absent.Before(since) {
				since = i.Absent
			}
		}
	}
	if resolved == nil {
		return nil
	}
	expr, err := promquery.Parser().ParseExpr(r.Expr)
	if err != nil {
		return err
	}
	held, now := since.Add(-e.group.Interval-e.group.Offset), e.at.Add(-e.group.Offset)
	from, _ := promql.FindMinMaxTime(&parser.EvalStmt{Expr: expr, Start: held, End: held, LookbackDelta: lookback})
	stopped := 0
	return e.eachSeries(ctx, expr, time.UnixMilli(from).Add(-recentPeriod), e.at, func(series labels.Labels, samples chunkenc.Iterator) {
		last, lags := lagOf(samples, from, now.Add(-sendDelay).UnixMilli())
		if !lags || last >= now.Add(-sendDelay).UnixMilli() || stopped == maxStopped {
			return
		}
		stopped++
		for _, i := range resolved {
			if i.Annotations[noDataAnnotation] == "" && r.mayDerive(i, series) {
				text := fmt.Sprintf("%.1000s has had no sample since %s; its sender may be cut off, and the condition may still hold",
					series, time.UnixMilli(last).UTC().Format(time.RFC3339))
				annotations := map[string]string{noDataAnnotation: storable(text)}
				maps.Copy(annotations, i.Annotations)
				i.Annotations = annotations
			}
		}
	})
}

// mayDerive reports whether an instance can result from a series, because they differ in no label that the rule passes on.
func (r *Rule) mayDerive(i *Instance, series labels.Labels) bool {
	for name, value := range i.Labels {
		if _, set := r.Labels[name]; !set && series.Has(name) && series.Get(name) != value {
			return false
		}
	}
	return true
}
