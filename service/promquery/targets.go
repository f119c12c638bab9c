package promquery

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/millrace/millrace/record/sample"
)

const (
	// reportLifetime is how long the targets and jobs of an agent that has stopped are listed.
	reportLifetime = time.Hour
	// reportDelay is how much later than expected a report may arrive before the previous one is out of date.
	reportDelay = time.Minute
)

// The values of Report.Health.
const (
	HealthUp, HealthDown = "up", "down"
	HealthUnknown        = "unknown" // the next report is overdue
)

// Report is the latest report of an agent about a job or a target.
type Report struct {
	Agent, Pool   string // the agent's host name, and the job_name
	At            time.Time
	Health, Error string
}

// Target is a target that an agent scrapes.
type Target struct {
	Report
	Labels            labels.Labels // with the external ones
	URL               string        // without its parameters
	Interval, Timeout model.Duration
	Seconds           float64 // of the last scrape
}

// Job is a scrape job of an agent. One without a name has an error that concerns no named job, such as that of a failed reload.
type Job struct {
	Report
	Targets, Dropped int
}

// Targets returns the targets of all agents that write to the reader's stream, ordered by job and labels.
func (r *Reader) Targets(ctx context.Context, now time.Time) ([]Target, error) {
	all, err := r.latestReports(ctx, sample.TargetMetric, now)
	var targets []Target
	for _, s := range all {
		interval, _ := model.ParseDuration(s.labels.Get(sample.IntervalLabel)) // without one, the target is overdue sooner
		timeout, _ := model.ParseDuration(s.labels.Get(sample.TimeoutLabel))
		targets = append(targets, Target{
			Report: s.report(now, time.Duration(interval+timeout)), Labels: s.labels.DropReserved(isReportOnly),
			URL: s.labels.Get(sample.URLLabel), Interval: interval, Timeout: timeout, Seconds: s.value,
		})
	}
	slices.SortStableFunc(targets, func(a, b Target) int { return cmp.Or(cmp.Compare(a.Pool, b.Pool), labels.Compare(a.Labels, b.Labels)) })
	return targets, err
}

func isReportOnly(name string) bool {
	return name == model.MetricNameLabel || sample.IsReportLabel(name)
}

// Jobs returns the scrape jobs of all agents that write to the reader's stream, including those that cannot run, ordered by name and agent.
func (r *Reader) Jobs(ctx context.Context, now time.Time) ([]Job, error) {
	all, err := r.latestReports(ctx, sample.JobUpMetric, now)
	counts := map[string]map[string]int{}
	for _, metric := range []string{sample.JobTargetsMetric, sample.JobDroppedMetric} {
		if err != nil {
			return nil, err
		}
		var some []reportSample
		some, err = r.latestReports(ctx, metric, now)
		counts[metric] = map[string]int{}
		for _, s := range some {
			counts[metric][s.subject] = int(s.value)
		}
	}
	var jobs []Job
	for _, s := range all {
		jobs = append(jobs, Job{s.report(now, 0), counts[sample.JobTargetsMetric][s.subject], counts[sample.JobDroppedMetric][s.subject]})
	}
	slices.SortStableFunc(jobs, func(a, b Job) int { return cmp.Or(cmp.Compare(a.Pool, b.Pool), cmp.Compare(a.Agent, b.Agent)) })
	return jobs, err
}

// reportSample is the last sample of a series with which an agent reports.
type reportSample struct {
	point
	labels  labels.Labels
	subject string // identifies the job or the target, whatever its state is
}

// report interprets a sample whose successor is expected after some time.
func (s reportSample) report(now time.Time, expected time.Duration) Report {
	r := Report{s.labels.Get(sample.AgentLabel), s.labels.Get(sample.PoolLabel), time.UnixMilli(s.time).UTC(), HealthUp, s.labels.Get(sample.ErrorLabel)}
	if now.Sub(r.At)-reportDelay > expected {
		r.Health, r.Error = HealthUnknown, "the agent "+r.Agent+" has not reported since "+r.At.Format(time.RFC3339)
	} else if r.Error != "" {
		r.Health = HealthDown
	}
	return r
}

// latestReports returns the last sample for each subject that has not ended. A subject has a series for each of its errors, and after a crash of
// the agent an earlier one may lack its staleness marker.
func (r *Reader) latestReports(ctx context.Context, metric string, now time.Time) ([]reportSample, error) {
	// The range has no end, because the agent's clock may be ahead. The matcher of a replica label keeps redundant agents apart.
	q := querier{r, now.Add(-reportLifetime).UnixMilli(), sample.MaxTime / 1000}
	set := q.Select(ctx, true, nil, labels.MustNewMatcher(labels.MatchEqual, model.MetricNameLabel, metric), labels.MustNewMatcher(labels.MatchRegexp, replicaLabels[0], ".*"))
	latest, it := map[string]reportSample{}, &iterator{}
	for set.Next() {
		series := set.At()
		if series.Iterator(it); it.err != nil {
			return nil, it.err
		} else if len(it.points) == 0 {
			continue
		}
		subject := labels.NewBuilder(series.Labels()).Del(model.MetricNameLabel, sample.ErrorLabel, sample.IntervalLabel, sample.TimeoutLabel).Labels()
		s := reportSample{it.points[len(it.points)-1], series.Labels(), subject.String()}
		if old, known := latest[s.subject]; !known || s.time > old.time || s.time == old.time && old.stale() {
			latest[s.subject] = s
		}
		if err := r.Reserve(seriesBytes + 2*len(s.subject)); err != nil {
			return nil, err
		}
	}
	var all []reportSample
	for _, subject := range slices.Sorted(maps.Keys(latest)) {
		if s := latest[subject]; !s.stale() {
			all = append(all, s)
		}
	}
	return all, set.Err()
}
