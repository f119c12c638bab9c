package monitor

import (
	"maps"
	"runtime"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/lifetime"
	"github.com/millrace/millrace/internal/monitoring"
	"github.com/millrace/millrace/internal/version"
)

// collector reports the metrics that are read from their components at each scrape.
type collector struct {
	scope   *lifetime.Scope
	descs   map[string]*prometheus.Desc
	reports []func(*Scrape)
}

func newCollector(scope *lifetime.Scope) *collector {
	c := &collector{scope: scope, descs: map[string]*prometheus.Desc{}, reports: []func(*Scrape){reportBuild}}
	for _, d := range monitoring.Metrics {
		if d.Kind != monitoring.Histogram && d.Name != notificationsMetric {
			c.descs[d.Name] = prometheus.NewDesc(monitoring.Prefix+d.Name, d.Help, d.Labels, nil)
		}
	}
	return c
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(ch chan<- *prometheus.Desc) {
	for _, name := range slices.Sorted(maps.Keys(c.descs)) {
		ch <- c.descs[name]
	}
}

// Collect implements prometheus.Collector. If one component's report panics, the metrics of the others are still reported.
func (c *collector) Collect(ch chan<- prometheus.Metric) {
	s := &Scrape{descs: c.descs, ch: ch}
	for _, report := range c.reports {
		_ = c.scope.Guarded(func() error { report(s); return nil })() // Guarded logs the panic
	}
}

// Scrape receives the metrics of one request from Prometheus.
type Scrape struct {
	descs   map[string]*prometheus.Desc
	ch      chan<- prometheus.Metric
	catalog *catalogcache.Snapshot // set for the reports that need one
	totals  totals
}

// Put reports the value of a gauge or counter. name must be listed in monitoring.Metrics.
func (s *Scrape) Put(name string, v float64, labels ...string) {
	kind := prometheus.GaugeValue
	if monitoring.Find(name).Kind == monitoring.Counter {
		kind = prometheus.CounterValue
	}
	s.ch <- prometheus.MustNewConstMetric(s.descs[name], kind, v, labels...)
}

func reportBuild(s *Scrape) { s.Put("build_info", 1, version.Number, runtime.Version()) }
