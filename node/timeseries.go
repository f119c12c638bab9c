package node

import (
	"github.com/millrace/millrace/cluster/timeseries"
	"github.com/millrace/millrace/server/promapi"
	"github.com/millrace/millrace/service/monitor"
	"github.com/millrace/millrace/service/promquery"
	"github.com/millrace/millrace/service/rules"
)

// composeTimeSeries creates the components for PromQL and its rules.
func (n *Node) composeTimeSeries() {
	n.series = timeseries.New(timeseries.Deps{
		Self: n.id, Applied: &n.applied, Scope: n.scope, Logs: n.host, Peers: n.peers, Queries: n.queries, Chores: &n.chores, Log: n.log, Valid: n.valid.Add,
		MemoryBytes: n.budget.Series, ColumnFile: n.columnFileLimits(), MaxStaleness: n.cfg.MaxStaleness, Timeout: n.cfg.StatementTimeout,
	})
	n.promQL = &promquery.Service{Applied: &n.applied, Series: n.series, Memory: n.queries, Log: n.log.With("part", "promql")}
	n.rules = rules.New(rules.Deps{Self: n.id, Applied: &n.applied, Scope: n.scope, Startup: n.views, SQL: n.sessions, Log: n.log.With("part", "rules")})
	n.loops = append(n.loops, n.series.Run, n.rules.Run)
	n.metrics.Add(func(s *monitor.Scrape) {
		s.Put("memory_used_bytes", float64(n.series.Memory()), "series")
		s.Put("series_read_bytes_total", float64(n.series.BytesRead()))
	})
}

func (n *Node) newPrometheusAPI() *promapi.Server {
	return &promapi.Server{
		Sessions: n.sessions, Auth: n.gate, Scope: n.scope, Rules: n.rules, Now: n.now, Metadata: &promquery.Metadata{Applied: &n.applied, SQL: n.sessions},
	}
}
