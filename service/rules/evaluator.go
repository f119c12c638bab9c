package rules

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/util/annotations"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record/sample"
	"github.com/millrace/millrace/service/promquery"
)

// outageTolerance is the longest time without evaluations across which a pending instance keeps its timer, unless the interval is longer.
const outageTolerance = time.Hour

var errNoStream = errors.New("its stream was dropped or renamed")

// evaluator evaluates one group. It is used by one goroutine.
type evaluator struct {
	*Service
	group *Group
	at    time.Time // of the current or last evaluation
	// written has the series that each rule wrote last, which get staleness markers when they disappear.
	written  map[string][]labels.Labels
	outcomes map[string]Outcome  // of the last evaluation
	backlogs map[string]*backlog // of the rules that wait for senders
	warnedAt time.Time           // the last evaluation whose warnings were logged
	missed   int64               // the evaluations that were skipped since missedAt
	missedAt time.Time           // when skipped evaluations were last logged
	// incomplete is set if the current rule has read a view that has set keys aside. The rule reports it, but continues for the other keys.
	incomplete error
	lacksKeys  string // the warning of such a view; incomplete has other causes too
}

// evaluate evaluates all rules at a time. The error of a rule is stored, and leaves its instances as they are.
func (e *evaluator) evaluate(ctx context.Context, at time.Time) error {
	began := time.Now()
	before, err := e.instances(ctx)
	if err != nil {
		return err
	}
	previous := e.at
	e.at = at
	if missed := at.Sub(previous)/e.group.Interval - 1; missed > 0 && !previous.IsZero() {
		e.logMissed(previous, int64(missed))
	}
	done := Evaluation{Group: e.group.key(), At: at, Rules: map[string]Outcome{}}
	for i := range e.group.Rules {
		r := &e.group.Rules[i]
		done.Rules[r.id] = e.evaluateRule(ctx, r, before[r.id], previous)
	}
	e.outcomes = done.Rules
	maps.DeleteFunc(e.backlogs, func(id string, _ *backlog) bool { return done.Rules[id].Paused.IsZero() })
	if err := cmp.Or(ctx.Err(), e.endOthers(ctx, before, done.Rules)); err != nil {
		return err
	}
	done.Seconds = time.Since(began).Seconds()
	return e.evaluationTable().Put(ctx, done)
}

// evaluateRule evaluates a rule, unless it waits for senders. previous is the time of the group's last evaluation on any node, or zero.
func (e *evaluator) evaluateRule(ctx context.Context, r *Rule, before []Instance, previous time.Time) (outcome Outcome) {
	start, last := time.Now(), e.outcomes[r.id]
	ran := cmp.Or(last.Paused, previous)
	late := e.at.Sub(ran) - e.group.Interval
	if !ran.IsZero() && (!last.Paused.IsZero() || late >= minPause) && e.awaitsSenders(ctx, r, ran) {
		last.Paused = ran
		return last
	}
	for i := range before {
		if before[i].State == plan.AlertPending && !ran.IsZero() && late > outageTolerance {
			before[i].Since = e.at
		}
	}
	var err error
	if e.incomplete, e.lacksKeys = nil, ""; r.Alert != "" {
		err = e.alert(ctx, r, before)
	} else {
		err = e.record(ctx, r, ran)
	}
	if kind := fault.KindOf(err); kind == fault.Unavailable || kind == fault.NotPrimary || kind == fault.Stale { // senders cannot deliver either
		outcome.Paused = ran
	}
	err = cmp.Or(err, e.incomplete)
	if outcome.Seconds = time.Since(start).Seconds(); err != nil {
		outcome.Error = storable(fmt.Sprintf("%.1000s", err))
	}
	return outcome
}

// instances returns the stored instances by their rules.
func (e *evaluator) instances(ctx context.Context) (map[string][]Instance, error) {
	rows, err := load(ctx, e.instanceTable().Current(), inGroup(e.group.key()))
	byRule := map[string][]Instance{}
	for _, i := range rows {
		byRule[i.Rule] = append(byRule[i.Rule], i)
	}
	return byRule, err
}

// endOthers resolves the instances, and ends the series, of rules that a reload has removed.
func (e *evaluator) endOthers(ctx context.Context, instances map[string][]Instance, present map[string]Outcome) (err error) {
	for _, id := range slices.Sorted(maps.Keys(instances)) {
		if _, ok := present[id]; !ok {
			err = cmp.Or(err, e.instanceTable().Put(ctx, new(Rule).advance(instances[id], nil, e.at)...))
		}
	}
	for _, id := range slices.Sorted(maps.Keys(e.written)) {
		if _, ok := present[id]; !ok {
			if ended, failure := e.withoutContinued(ctx, e.written[id]); failure == nil {
				e.written[id] = ended
				_ = e.write(ctx, id, nil) // without markers, the series end after the lookback period
			}
			delete(e.written, id)
		}
	}
	return err
}

// query implements template.QueryFunc.
func (e *evaluator) query(ctx context.Context, text string, at time.Time) (vector promql.Vector, err error) {
	err = e.PromQL.OwnPromQL(ctx, e.group.Stream, func(ctx context.Context, r *promquery.Reader) error {
		r.Present = at
		result, err := r.Evaluate(ctx, promquery.Query{Text: text, End: at})
		if err == nil && e.Applied.Snapshot().ByName[e.group.Stream] == nil { // the empty result would resolve every instance
			err = errNoStream
		}
		if e.incomplete, e.lacksKeys = cmp.Or(e.incomplete, r.Incomplete), cmp.Or(e.lacksKeys, r.LacksKeys); err == nil {
			e.logWarnings(text, result.Warnings)
			vector, err = promquery.AsVector(result.Value)
		}
		for i, s := range vector {
			if s.H != nil { // the engine reuses its memory
				vector[i].H = s.H.Copy()
			}
		}
		return err
	})
	return vector, err
}

// warningPause is the least time between two evaluations of a group whose warnings are logged.
const warningPause = 10 * time.Minute

// logWarnings reports the warnings of a query, for example about samples that do not count. They are not errors, because the rule has a result.
func (e *evaluator) logWarnings(query string, all annotations.Annotations) {
	if len(all) == 0 || e.at.Sub(e.warnedAt) < warningPause && !e.at.Equal(e.warnedAt) {
		return
	}
	if warnings, _ := all.AsStrings("", 3, 1); len(warnings) > 0 {
		e.warnedAt = e.at
		e.Log.Warn("the query of a rule has warnings", "group", e.group.key(), "query", query, "warnings", warnings)
	}
}

// logMissed reports evaluations that an outage or a slow group has skipped.
func (e *evaluator) logMissed(previous time.Time, count int64) {
	if e.missed += count; e.at.Sub(e.missedAt) >= warningPause {
		e.Log.Warn("a group of rules has missed evaluations, so its recorded series have gaps", "group", e.group.key(), "missed", e.missed, "from", previous, "until", e.at)
		e.missed, e.missedAt = 0, e.at
	}
}

// result evaluates a rule's expression.
func (e *evaluator) result(ctx context.Context, r *Rule, at time.Time) (promql.Vector, error) {
	result, err := e.query(ctx, r.Expr, at.Add(-e.group.Offset))
	if limit := e.group.Limit; err == nil && limit > 0 && len(result) > limit {
		return nil, fmt.Errorf("exceeded limit of %d with %d series", limit, len(result))
	}
	return result, err
}

func (e *evaluator) alert(ctx context.Context, r *Rule, before []Instance) error {
	result, err := e.result(ctx, r, e.at)
	if err != nil {
		return err
	}
	found, err := r.instancesOf(ctx, result, e.at, e.ExternalLabels, e.query)
	if err == nil && e.lacksKeys != "" {
		err = r.markIncomplete(found, before, e.lacksKeys, e.at)
	}
	if err != nil {
		return err
	}
	after := r.advance(before, found, e.at)
	after = slices.DeleteFunc(after, func(i Instance) bool { return !i.Active() && !i.Deleted && !i.Resolved.Equal(e.at) }) // unchanged
	for i := range after {
		after[i].Group = e.group.key()
	}
	unchecked := e.noteStoppedSeries(ctx, r, after) // its failure must not keep the instances from resolving
	if err := e.instanceTable().Put(ctx, after...); err != nil {
		return err
	}
	if _, known := e.written[r.id]; !known {
		e.written[r.id] = labelsOf(alertSeries(before))
	}
	return cmp.Or(e.write(ctx, r.id, alertSeries(after)), unchecked)
}

// record evaluates a recording rule. previous is the time of its last evaluation on any node, or zero.
func (e *evaluator) record(ctx context.Context, r *Rule, previous time.Time) error {
	if _, known := e.written[r.id]; !known && !previous.IsZero() { // the series that another node has written
		earlier, _ := e.recorded(ctx, r, previous) // if the rule failed then, it wrote none
		e.written[r.id] = labelsOf(earlier)
	}
	result, err := e.recorded(ctx, r, e.at)
	if err != nil {
		return err
	}
	return e.write(ctx, r.id, result)
}

// recorded returns the samples that a recording rule yields at a time.
func (e *evaluator) recorded(ctx context.Context, r *Rule, at time.Time) (promql.Vector, error) {
	result, err := e.result(ctx, r, at)
	for i, s := range result {
		b := labels.NewBuilder(s.Metric).Set(model.MetricNameLabel, r.Record)
		for name, value := range r.Labels {
			b.Set(name, value)
		}
		result[i].Metric = b.Labels()
	}
	if result.ContainsSameLabelset() {
		return nil, errors.New("several series of the result have the same labels once the rule's name and labels are applied")
	}
	return result, err
}

func labelsOf(samples promql.Vector) (out []labels.Labels) {
	for _, s := range samples {
		out = append(out, s.Metric)
	}
	return out
}

// write appends the samples of a rule, and staleness markers for the series that it no longer has.
func (e *evaluator) write(ctx context.Context, rule string, samples promql.Vector) (err error) {
	var batch sample.Batch
	millis, present := e.at.Add(-e.group.Offset).UnixMilli(), map[uint64]bool{}
	for _, s := range samples {
		present[s.Metric.Hash()] = true
		err = cmp.Or(err, batch.AddSeries(sample.Key{}, s.Metric, millis, s.F, s.H))
	}
	for _, series := range e.written[rule] {
		if !present[series.Hash()] {
			err = cmp.Or(err, batch.AddSeries(sample.Key{}, series, millis, sample.Stale(), nil))
		}
	}
	if err == nil && batch.Len() > 0 {
		err = e.PromQL.OwnSamples(ctx, e.group.Stream, &batch)
	}
	if err == nil {
		e.written[rule] = labelsOf(samples)
	}
	return err
}
