package scrape

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/relabel"
)

// discoverEvery is how often the files of file_sd_configs are checked for changes.
const discoverEvery = time.Second

// targetGroup is an element of static_configs, or of a discovery file.
type targetGroup struct {
	Targets []string          `yaml:"targets" json:"targets"`
	Labels  map[string]string `yaml:"labels" json:"labels"`
}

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

// targetsOf relabels the targets of groups, which are from a file unless that is empty. It returns the valid ones also with an error.
func (j *Job) targetsOf(groups []targetGroup, file string) (targets []target, err error) {
	for _, g := range groups {
		for _, address := range g.Targets {
			b := labels.NewBuilder(labels.FromStrings(
				model.JobLabel, j.Name, model.SchemeLabel, j.Scheme, model.MetricsPathLabel, j.Path,
				model.ScrapeIntervalLabel, j.Interval.String(), model.ScrapeTimeoutLabel, j.Timeout.String(),
			))
			for name, on := range j.byLabel() {
				b.Set(name, strconv.FormatBool(*on))
			}
			for name := range j.Params {
				b.Set(model.ParamLabelPrefix+name, j.Params.Get(name))
			}
			for name, value := range g.Labels {
				b.Set(name, cmp.Or(value, b.Get(name)))
			}
			if !relabel.ProcessBuilder(b.Set(model.AddressLabel, address).Set("__meta_filepath", file), j.Relabel...) {
				continue
			}
			if t, failure := j.targetOf(b); failure != nil {
				err = cmp.Or(err, fmt.Errorf("target %q: %w", address, failure))
			} else {
				targets = append(targets, t)
			}
		}
	}
	return targets, err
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

// discovery follows the targets of one job.
type discovery struct {
	job     *Job
	files   map[string]discoveredFile
	targets map[string]target
}

type discoveredFile struct {
	hash    uint64
	targets []target
}

// refresh returns all targets by their keys, or nil if nothing has changed. A file that has become unreadable keeps its targets: it may be half written.
func (d *discovery) refresh() (targets map[string]target, err error) {
	before, changed := d.files, d.files == nil
	d.files = map[string]discoveredFile{}
	for _, f := range d.job.Files {
		for _, pattern := range f.Patterns {
			paths, _ := filepath.Glob(pattern) // Load has checked the pattern
			for _, path := range paths {
				now, failure := d.read(path, before[path])
				d.files[path], changed, err = now, changed || now.hash != before[path].hash, errors.Join(err, failure)
			}
		}
	}
	if !changed && len(before) == len(d.files) {
		return nil, err
	}
	all, _ := d.job.targetsOf(d.job.Static, "") // Load has checked them
	for _, f := range d.files {
		all = append(all, f.targets...)
	}
	targets = map[string]target{}
	for _, t := range all {
		targets[t.key()] = t
	}
	return targets, err
}

// read reports an error once for each content.
func (d *discovery) read(path string, f discoveredFile) (discoveredFile, error) {
	text, err := os.ReadFile(path)
	hash := xxhash.Sum64(text)
	if hash == f.hash {
		return f, nil
	}
	var groups []targetGroup
	if f.hash = hash; err == nil && strings.EqualFold(filepath.Ext(path), ".json") {
		err = json.Unmarshal(bytes.TrimPrefix(text, []byte("\ufeff")), &groups)
	} else if err == nil {
		err = decodeYAML(text, &groups)
	}
	if err == nil {
		f.targets, err = d.job.targetsOf(groups, path)
	}
	if err != nil {
		return f, fmt.Errorf("%s: %w", path, err)
	}
	return f, nil
}

// Targets returns the number of targets that the job has now.
func (j *Job) Targets() (int, error) {
	targets, err := (&discovery{job: j}).refresh()
	return len(targets), err
}
