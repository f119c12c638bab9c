package scrape

import (
	"cmp"
	"maps"
	"regexp"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"golang.org/x/time/rate"

	"github.com/millrace/millrace/record/sample"
)

const (
	// maxErrorBytes bounds the text of an error in a label.
	maxErrorBytes = 1 << 10
	// Each text of an error is another series. After errorBurst changes, the text therefore changes only once in errorEvery.
	errorBurst, errorEvery = 10, 5 * time.Minute
	// reportEvery is how often the state of the jobs is reported while it does not change.
	reportEvery = 15 * time.Second
	// reporterKey is the key of the scraper that holds the series about the jobs. That of a target has a space.
	reporterKey = "jobs"
)

// localAddress matches the part of a network error that differs for each connection.
var localAddress = regexp.MustCompile(`\S+:\d+->`)

// errorLabel converts the successive errors of a target or a job to values of a label.
type errorLabel struct {
	text    string
	changes *rate.Limiter
}

// of returns "" only for nil.
func (l *errorLabel) of(err error) string {
	if err == nil {
		return ""
	}
	if l.changes == nil {
		l.changes = rate.NewLimiter(rate.Every(errorEvery), errorBurst)
	}
	text := err.Error()
	text = localAddress.ReplaceAllString(strings.ToValidUTF8(text[:min(len(text), maxErrorBytes)], "\ufffd"), "")
	if text = cmp.Or(text, "unknown error"); text != l.text && l.changes.Allow() {
		l.text = text
	}
	return l.text
}

// reportTarget adds the sample from which the cluster lists the target.
func (r *result) reportTarget(seconds float64, err error) {
	address, _, _ := strings.Cut(r.url, "?")
	r.builder.Reset(r.labels)
	r.builder.Set(model.MetricNameLabel, sample.TargetMetric).Set(sample.AgentLabel, r.agent).Set(sample.PoolLabel, r.job.Name).
		Set(sample.URLLabel, address).Set(sample.ErrorLabel, r.lastError.of(err)).
		Set(sample.IntervalLabel, model.Duration(r.interval).String()).Set(sample.TimeoutLabel, model.Duration(r.timeout).String())
	r.store(sample.Key{}, nil, seconds, nil)
}

// jobState is what the agent reports about a job.
type jobState struct {
	targets, dropped int
	err              string
}

// reporter writes the series about the jobs. It is a scraper without a target, so that its series end as those of a target do.
type reporter struct {
	*scraper
	invalid    map[string]error // by job name; the empty name stands for the file, and for jobs without a name
	errors     map[string]*errorLabel
	reported   map[string]jobState
	reportedAt time.Time
}

// states returns the state of each reported job, including those that do not run.
func (o *reporter) states(jobs []*follower) map[string]jobState {
	states, previous := map[string]jobState{}, o.errors
	o.errors = map[string]*errorLabel{}
	add := func(name string, targets, dropped int, err error) {
		o.errors[name] = cmp.Or(previous[name], &errorLabel{})
		states[name] = jobState{targets, dropped, o.errors[name].of(cmp.Or(o.invalid[name], err))}
	}
	for name := range o.invalid {
		add(name, 0, 0, nil)
	}
	for _, d := range jobs {
		if o.reports || o.invalid[d.job.Name] != nil {
			add(d.job.Name, len(d.targets), d.dropped, d.failure())
		}
	}
	return states
}

// report emits the series if they have changed or are due.
func (o *reporter) report(jobs []*follower) {
	states, now := o.states(jobs), time.Now()
	if maps.Equal(states, o.reported) && now.Sub(o.reportedAt) < reportEvery {
		return
	}
	r := o.newResult(now.UnixMilli())
	for name, s := range states {
		add := func(metric, err string, v int) {
			r.builder.Reset(labels.FromStrings(model.MetricNameLabel, metric, sample.AgentLabel, o.agent, sample.PoolLabel, name, sample.ErrorLabel, err))
			r.store(sample.Key{}, nil, float64(v), nil)
		}
		if s.err == "" {
			add(sample.JobUpMetric, "", 1)
		} else {
			add(sample.JobUpMetric, s.err, 0)
		}
		add(sample.JobTargetsMetric, "", s.targets)
		add(sample.JobDroppedMetric, "", s.dropped)
	}
	o.finish(r)
	o.reported, o.reportedAt = states, now
}
