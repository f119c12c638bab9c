// Package scrape scrapes the targets of a Prometheus configuration, with discovery, relabeling, staleness markers and the series up.
//
// It uses Prometheus's parsers, relabeling and HTTP client, but not its packages config and scrape, which link the SDKs of three clouds. It never ignores
// a setting of a job: one that it does not support is an error of that job, and the other jobs run.
package scrape

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/common/config"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/relabel"
	"go.yaml.in/yaml/v3"

	"github.com/millrace/millrace/cmd/agent/discovery"
	"github.com/millrace/millrace/connect"
)

// Config is the part of a prometheus.yml that concerns scraping.
type Config struct {
	Jobs     []*Job
	Failed   []FailedJob
	Warnings []string // about the settings that do not have the effect that they have in Prometheus
}

// FailedJob is a job that cannot run. Its error names the file and the job.
type FailedJob struct {
	Name string
	Err  error
}

// shared has the settings that a job inherits from the section global.
type shared struct {
	histogramSettings `yaml:",inline"`

	Interval        model.Duration `yaml:"scrape_interval"`
	Timeout         model.Duration `yaml:"scrape_timeout"`
	Protocols       []string       `yaml:"scrape_protocols"`
	BodySizeLimit   string         `yaml:"body_size_limit"`
	SampleLimit     uint           `yaml:"sample_limit"`
	TargetLimit     uint           `yaml:"target_limit"`
	LabelLimit      uint           `yaml:"label_limit"`
	LabelNameLimit  uint           `yaml:"label_name_length_limit"`
	LabelValueLimit uint           `yaml:"label_value_length_limit"`
	KeepDropped     uint           `yaml:"keep_dropped_targets"` // it affects only Prometheus's list of targets

	Validation model.ValidationScheme `yaml:"metric_name_validation_scheme"`
	Escaping   string                 `yaml:"metric_name_escaping_scheme"`
}

// histogramSettings are those that the labels of a target can override.
type histogramSettings struct {
	NativeHistograms bool `yaml:"scrape_native_histograms"`
	AlwaysClassic    bool `yaml:"always_scrape_classic_histograms"`
	ConvertClassic   bool `yaml:"convert_classic_histograms_to_nhcb"`
}

func (h *histogramSettings) byLabel() map[string]*bool {
	return map[string]*bool{
		"__scrape_native_histograms__": &h.NativeHistograms, "__always_scrape_classic_histograms__": &h.AlwaysClassic,
		"__convert_classic_histograms_to_nhcb__": &h.ConvertClassic,
	}
}

type global struct {
	shared   `yaml:",inline"`
	External map[string]string `yaml:"external_labels"`
	Other    map[string]any    `yaml:",inline"`
}

// Job is an element of scrape_configs.
type Job struct {
	shared          `yaml:",inline"`
	Name            string     `yaml:"job_name"`
	Scheme          string     `yaml:"scheme"`
	Path            string     `yaml:"metrics_path"`
	Params          url.Values `yaml:"params"`
	HonorLabels     bool       `yaml:"honor_labels"`
	HonorTimestamps bool       `yaml:"honor_timestamps"`
	TrackTimestamps bool       `yaml:"track_timestamps_staleness"`
	Compression     bool       `yaml:"enable_compression"`
	Fallback        string     `yaml:"fallback_scrape_protocol"`

	Static []discovery.Group `yaml:"static_configs"`
	Files  []struct {
		Patterns []string       `yaml:"files"`
		Refresh  model.Duration `yaml:"refresh_interval"` // files are checked more often than any useful value
	} `yaml:"file_sd_configs"`
	DNS        []*discovery.DNS        `yaml:"dns_sd_configs"`
	URLs       []*discovery.HTTP       `yaml:"http_sd_configs"`
	Kubernetes []*discovery.Kubernetes `yaml:"kubernetes_sd_configs"`

	Relabel       []*relabel.Config `yaml:"relabel_configs"`
	MetricRelabel []*relabel.Config `yaml:"metric_relabel_configs"`

	HTTP discovery.HTTPSettings `yaml:",inline"`

	external map[string]string
	maxBody  int64
	client   *http.Client
	targets  atomic.Int64 // how many are being scraped
}

// discoveries returns the kinds of discovery that use the network.
func (j *Job) discoveries() (all []discovery.Config) {
	for _, c := range j.DNS {
		all = append(all, c)
	}
	for _, c := range j.URLs {
		all = append(all, c)
	}
	for _, c := range j.Kubernetes {
		all = append(all, c)
	}
	return all
}

const (
	defaultTimeout = model.Duration(10 * time.Second)
	// defaultMaxBody bounds a response unless the job has a body_size_limit.
	defaultMaxBody = 256 << 20
)

// mediaTypes has the value in an Accept header for each protocol.
var mediaTypes = map[string]string{
	"PrometheusProto":      "application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=delimited",
	"OpenMetricsText1.0.0": "application/openmetrics-text;version=1.0.0",
	"OpenMetricsText0.0.1": "application/openmetrics-text;version=0.0.1",
	"PrometheusText1.0.0":  "text/plain;version=1.0.0",
	"PrometheusText0.0.4":  "text/plain;version=0.0.4",
}

// document is a configuration file. Its jobs are decoded once their defaults are known.
type document struct {
	Global   global         `yaml:"global"`
	Jobs     []undecoded    `yaml:"scrape_configs"`
	Includes []string       `yaml:"scrape_config_files"`
	Other    map[string]any `yaml:",inline"`
}

// undecoded decodes a value later. Unlike a yaml.Node, it still refuses unknown keys.
type undecoded func(any) error

func (u *undecoded) UnmarshalYAML(decode func(any) error) error {
	*u = decode
	return nil
}

func readYAML(path string, into any) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if err := decodeYAML(text, into); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

func decodeYAML(text []byte, into any) error {
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	decoder.KnownFields(true)
	if err := decoder.Decode(into); err != nil && !errors.Is(err, io.EOF) {
		return explainYAML(err)
	}
	return nil
}

var unknownKey = regexp.MustCompile(`(line \d+): field (\S+) not found in type`)

// explainYAML names the first unknown key without the Go type that lacks it.
func explainYAML(err error) error {
	switch m := unknownKey.FindStringSubmatch(err.Error()); {
	case m == nil:
		return err
	case strings.HasSuffix(m[2], "_sd_configs"):
		return fmt.Errorf("%s: %s is not supported; use http_sd_configs or file_sd_configs, or run Prometheus in agent mode with remote_write", m[1], m[2])
	default:
		return fmt.Errorf("%s: the key %s is unknown or not supported", m[1], m[2])
	}
}

// Load reads and validates a configuration file. It fails if a file is invalid outside its jobs, or if no job can run.
func Load(path string) (*Config, error) {
	var doc document
	if err := readYAML(path, &doc); err != nil {
		return nil, err
	}
	for key := range doc.Global.Other {
		if !slices.Contains([]string{"evaluation_interval", "rule_query_offset", "query_log_file"}, key) {
			return nil, fmt.Errorf("%s: the key %s of the section global is unknown or not supported", path, key)
		}
	}
	for name, value := range doc.Global.External {
		doc.Global.External[name] = os.Expand(value, func(variable string) string {
			return cmp.Or(map[string]string{"$": "$"}[variable], os.Getenv(variable))
		})
	}
	c := &Config{Warnings: doc.warnings()}
	c.addJobs(path, doc.Jobs, &doc.Global)
	var err error
	for _, pattern := range doc.Includes {
		paths, patternErr := filepath.Glob(config.JoinDir(filepath.Dir(path), pattern))
		for err = cmp.Or(err, patternErr); len(paths) > 0 && err == nil; paths = paths[1:] {
			var included document
			if err = readYAML(paths[0], &included); err == nil {
				c.addJobs(paths[0], included.Jobs, &doc.Global)
			}
		}
	}
	if err == nil && len(c.Jobs) == 0 {
		for _, failed := range c.Failed {
			err = errors.Join(err, failed.Err)
		}
		err = cmp.Or(err, fmt.Errorf("%s has no scrape_configs", path))
	}
	return c, err
}

func (doc *document) warnings() (out []string) {
	warn := func(format string, args ...any) { out = append(out, fmt.Sprintf(format, args...)) }
	if len(doc.Other) > 0 {
		warn("the agent only scrapes, and ignores the sections %s; load rules with millrace rules load", strings.Join(slices.Sorted(maps.Keys(doc.Other)), ", "))
	}
	for _, key := range slices.Sorted(maps.Keys(doc.Global.Other)) {
		switch value := doc.Global.Other[key]; key {
		case "evaluation_interval":
			warn("the agent ignores evaluation_interval; for rules and subqueries to use it, start every node with --evaluation-interval %v", value)
		case "rule_query_offset":
			warn("the agent ignores rule_query_offset; set query_offset: %v in each group of rules", value)
		default:
			warn("the agent ignores %s", key)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(doc.Global.External)) {
		if name != "__replica__" && name != "prometheus_replica" { // queries do not see these
			warn("external_labels: unlike Prometheus, the agent stores %s in every series, so a rule that matches series with aggregates may find nothing; "+
				"to add it only to alerts, remove it here and start every node with --external-label %[1]s=%s", name, doc.Global.External[name])
		}
	}
	return out
}

func (c *Config) addJobs(path string, jobs []undecoded, g *global) {
	for _, decode := range jobs {
		if decode == nil {
			c.Failed = append(c.Failed, FailedJob{Err: fmt.Errorf("%s: scrape_configs has an empty element", path)})
			continue
		}
		j, err := decodeJob(decode, g)
		if err == nil && (j.Name == "" || slices.ContainsFunc(c.Jobs, func(other *Job) bool { return other.Name == j.Name })) {
			err = errors.New("each job needs a job_name of its own")
		}
		if err == nil {
			err = cmp.Or(j.validate(), j.resolveFiles(filepath.Dir(path)))
		}
		if err != nil {
			c.Failed = append(c.Failed, FailedJob{j.Name, fmt.Errorf("%s: job %q: %w", path, j.Name, explainYAML(err))})
		} else {
			c.Jobs = append(c.Jobs, j)
		}
	}
}

// decodeJob returns a job with its name also after an error.
func decodeJob(decode undecoded, g *global) (*Job, error) {
	var named struct {
		Name  string               `yaml:"job_name"`
		Other map[string]yaml.Node `yaml:",inline"`
	}
	_ = decode(&named) // the next call reports any error, but may stop before the name
	j := &Job{
		shared: g.shared, Name: named.Name, Scheme: "http", Path: "/metrics", HonorTimestamps: true, Compression: true, Fallback: "PrometheusText0.0.4",
		HTTP: discovery.HTTPSettings(config.DefaultHTTPClientConfig), external: g.External,
	}
	j.Timeout = 0
	err := decode(j)
	j.Interval = cmp.Or(j.Interval, model.Duration(time.Minute))
	j.Timeout = cmp.Or(j.Timeout, min(cmp.Or(g.Timeout, defaultTimeout), j.Interval))
	return j, err
}

// validate also fills in the defaults that depend on other settings.
func (j *Job) validate() (err error) {
	if j.Timeout > j.Interval {
		return errors.New("scrape_timeout is longer than scrape_interval")
	}
	for _, p := range slices.Concat(j.Protocols, []string{j.Fallback}) {
		if mediaTypes[p] == "" {
			return fmt.Errorf("unknown scrape protocol %q; use one of %s", p, strings.Join(slices.Sorted(maps.Keys(mediaTypes)), ", "))
		}
	}
	if j.Validation = cmp.Or(j.Validation, model.UTF8Validation); j.Validation == model.UTF8Validation {
		j.Escaping = cmp.Or(j.Escaping, model.AllowUTF8)
	}
	for _, r := range slices.Concat(j.Relabel, j.MetricRelabel) {
		if r == nil {
			return errors.New("a list of relabeling rules has an empty element")
		}
		if err := r.Validate(j.Validation); err != nil {
			return err
		}
	}
	if j.BodySizeLimit != "" && j.BodySizeLimit != "0" { // Prometheus's units are powers of two
		j.maxBody, err = connect.ParseSize(strings.NewReplacer("KB", "KiB", "MB", "MiB", "GB", "GiB").Replace(j.BodySizeLimit))
	}
	j.maxBody = cmp.Or(j.maxBody, defaultMaxBody)
	return cmp.Or(err, j.targetsOf(j.static()).err)
}

// resolveFiles makes paths relative to the configuration's directory, and the client, which reads its certificates.
func (j *Job) resolveFiles(dir string) (err error) {
	for _, f := range j.Files {
		for i, pattern := range f.Patterns {
			if _, err := filepath.Match(pattern, ""); err != nil {
				return fmt.Errorf("%s: %w", pattern, err)
			}
			f.Patterns[i] = config.JoinDir(dir, pattern)
		}
	}
	for _, c := range j.discoveries() {
		err = cmp.Or(err, c.Validate(dir))
	}
	if err := cmp.Or(err, j.HTTP.Validate(dir)); err != nil {
		return err
	}
	j.client, err = config.NewClientFromConfig(config.HTTPClientConfig(j.HTTP), j.Name)
	return err
}
