package scrape

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/relabel"
)

// target is an endpoint after relabeling.
type target struct {
	url               string
	labels            labels.Labels
	interval, timeout time.Duration
	socket            string // the path of a Unix socket, which replaces the address
	histograms        histogramSettings
}

// key is equal for targets that are scraped alike.
func (t target) key() string { return fmt.Sprint(t.schedule(), t.socket, t.histograms) }

// schedule determines when a target is scraped within its interval.
func (t target) schedule() string { return fmt.Sprint(t.url, t.labels, t.interval, t.timeout) }

// relabeled is the result of relabeling discovered targets.
type relabeled struct {
	targets []target
	dropped int
	err     error // about the first invalid target
}

func (j *Job) targetsOf(discovered []labels.Labels) (r relabeled) {
	defaults := labels.NewBuilder(labels.FromStrings(
		model.JobLabel, j.Name, model.SchemeLabel, j.Scheme, model.MetricsPathLabel, j.Path,
		model.ScrapeIntervalLabel, j.Interval.String(), model.ScrapeTimeoutLabel, j.Timeout.String(),
	))
	for name, on := range j.byLabel() {
		defaults.Set(name, strconv.FormatBool(*on))
	}
	for name := range j.Params {
		defaults.Set(model.ParamLabelPrefix+name, j.Params.Get(name))
	}
	base := defaults.Labels()
	for _, own := range discovered {
		b := labels.NewBuilder(own)
		base.Range(func(l labels.Label) { b.Set(l.Name, cmp.Or(own.Get(l.Name), l.Value)) })
		if !relabel.ProcessBuilder(b, j.Relabel...) {
			r.dropped++
			continue
		}
		if t, failure := j.targetOf(b); failure != nil {
			r.err = cmp.Or(r.err, fmt.Errorf("target %q: %w", own.Get(model.AddressLabel), failure))
		} else {
			r.targets = append(r.targets, t)
		}
	}
	return r
}

// targetOf makes a target of its labels after relabeling.
func (j *Job) targetOf(b *labels.Builder) (target, error) {
	interval, intervalErr := model.ParseDuration(b.Get(model.ScrapeIntervalLabel))
	timeout, timeoutErr := model.ParseDuration(b.Get(model.ScrapeTimeoutLabel))
	u := url.URL{Scheme: b.Get(model.SchemeLabel), Host: b.Get(model.AddressLabel), Path: b.Get(model.MetricsPathLabel)}
	socket, histograms := b.Get("__unix_socket__"), j.histogramSettings
	if socket != "" {
		u.Host = cmp.Or(u.Host, "localhost")
	}
	for name, on := range histograms.byLabel() {
		var err error
		if *on, err = strconv.ParseBool(cmp.Or(b.Get(name), strconv.FormatBool(*on))); err != nil {
			return target{}, fmt.Errorf("its label %s must be true or false", name)
		}
	}
	switch {
	case intervalErr != nil || timeoutErr != nil || timeout <= 0 || timeout > interval:
		return target{}, errors.New("its interval and its timeout must be positive durations, and the timeout must not be longer")
	case u.Host == "" || strings.Contains(u.Host, "/"):
		return target{}, errors.New("its address must be HOST:PORT; the keys scheme and metrics_path have the rest of a URL")
	}
	params := url.Values{}
	maps.Copy(params, j.Params)
	b.Set(model.InstanceLabel, cmp.Or(b.Get(model.InstanceLabel), u.Host))
	b.Range(func(l labels.Label) {
		if name, ok := strings.CutPrefix(l.Name, model.ParamLabelPrefix); ok {
			params[name] = append([]string{l.Value}, params[name][min(1, len(params[name])):]...)
		}
		if strings.HasPrefix(l.Name, model.ReservedLabelPrefix) {
			b.Del(l.Name)
		}
	})
	u.RawQuery = params.Encode()
	return target{u.String(), b.Labels(), time.Duration(interval), time.Duration(timeout), socket, histograms}, nil
}
