package node

import (
	"strings"
	"time"

	"github.com/millrace/millrace/cluster/timeseries"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/server/promapi"
	"github.com/millrace/millrace/service/monitor"
	"github.com/millrace/millrace/service/promquery"
	"github.com/millrace/millrace/service/rules"
)

// composeTimeSeries creates the components for PromQL and its rules.
func (n *Node) composeTimeSeries() {
	n.series = timeseries.New(timeseries.Deps{
		Self: n.id, Applied: &n.applied, Scope: n.scope, Logs: n.host, Peers: n.peers, Queries: n.queries, Log: n.log, Valid: n.valid.Add, Built: n.sealer.Built,
		MemoryBytes: n.budget.Series, ColumnFile: n.columnFileLimits(), MaxStaleness: n.cfg.MaxStaleness, Timeout: n.cfg.StatementTimeout,
	})
	n.promQL = &promquery.Service{Applied: &n.applied, Series: n.series, Memory: n.queries, Log: n.log.With("part", "promql"), Step: n.cfg.EvaluationInterval}
	n.rules = rules.New(rules.Deps{
		Self: n.id, Applied: &n.applied, Scope: n.scope, Startup: n.views, Tables: &n.tables, PromQL: n.sessions, Log: n.log.With("part", "rules"),
		Interval: n.cfg.EvaluationInterval, ExternalLabels: n.cfg.externalLabels(),
	})
	n.loops = append(n.loops, n.rules.Run)
	n.metrics.Add(func(s *monitor.Scrape) {
		s.Put("series_read_bytes_total", float64(n.series.BytesRead()))
	})
}

func (n *Node) newPrometheusAPI() *promapi.Server {
	return &promapi.Server{
		Sessions: n.sessions, Auth: n.gate, Scope: n.scope, Rules: n.rules, Now: n.now, Metadata: &promquery.Metadata{Applied: &n.applied, Tables: &n.tables},
	}
}

// validateRules checks the settings that stand for the section global of a prometheus.yml.
func (c *Config) validateRules() error {
	if c.EvaluationInterval != 0 && c.EvaluationInterval < time.Second {
		return fault.New(fault.Invalid, "--evaluation-interval must be at least 1s")
	}
	for _, label := range c.ExternalLabels {
		if name, value, _ := strings.Cut(label, "="); name == "" || value == "" {
			return fault.New(fault.Invalid, "--external-label %q must have the form NAME=VALUE", label)
		}
	}
	return nil
}

func (c *Config) externalLabels() map[string]string {
	labels := map[string]string{}
	for _, label := range c.ExternalLabels {
		name, value, _ := strings.Cut(label, "=")
		labels[name] = value
	}
	return labels
}
