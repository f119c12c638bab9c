package show

import (
	"context"
	"strings"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/rules"
	"github.com/millrace/millrace/session/result"
)

// Rules reports on the groups of Prometheus rules.
type Rules interface {
	Status(ctx context.Context, withInstances bool) ([]rules.GroupStatus, error)
}

var (
	rulesFields = record.Schema{
		result.Text("file"), result.Text("rule_group"), result.Text("name"), result.Text("type"), result.Text("stream"), result.Text("health"),
		{Name: "evaluated_at", Type: record.TimestampTZ}, result.Text("error"), result.Text("expression"),
	}
	metricsFields = record.Schema{result.Text("name"), result.Text("columns")}
)

// showRules lists the rules on the streams that the current role may read.
func (ex *Executor) showRules(ctx context.Context) (*result.Table, error) {
	groups, err := ex.lists.Rules.Status(ctx, false)
	t := result.NewTable(rulesFields...)
	for _, g := range groups {
		if ex.auth.Check(access.Select, access.Object{Class: access.Relation, Name: g.Stream}) != nil {
			continue
		}
		for _, r := range g.Statuses {
			kind, at := "recording", any(nil)
			if r.Alert != "" {
				kind = "alerting"
			}
			if !g.Last.At.IsZero() {
				at = g.Last.At.UnixMicro()
			}
			t.Add(g.File, g.Name, r.Name(), kind, g.Stream, r.Health, at, result.OrNull(r.Error), strings.TrimSpace(r.Expr))
		}
	}
	return t, err
}

// judgeRules marks the alerts whose rules are failing. Their views are healthy, but nothing updates their instances.
func (ex *Executor) judgeRules(ctx context.Context, alerts []*alertStatus) {
	groups, err := ex.lists.Rules.Status(ctx, false)
	failing := map[string]bool{}
	for _, g := range groups {
		for _, r := range g.Statuses {
			if r.Health == rules.HealthFailed {
				failing[rules.AlertName(r.Alert)] = true
			}
		}
	}
	for _, a := range alerts {
		switch {
		case !a.def.Alert.Prometheus || a.state != alertOK:
		case err != nil:
			a.state, a.why = alertStale, "the state of its rule cannot be read"
		case failing[a.def.Name]:
			a.state, a.why = alertFailed, "its rule is failing; SHOW RULES has the error"
		}
	}
}

// showMetrics lists the views of CREATE METRIC that the current role may see.
func (ex *Executor) showMetrics() *result.Table {
	c, t := ex.catalog.Snapshot(), result.NewTable(metricsFields...)
	for _, v := range c.State.PlainViews {
		if v.Metric && ex.auth.Sees(v.Name) {
			t.Add(v.Name, strings.Join(catalogcache.ColumnNames(c.ByName[v.Name].Columns), ", "))
		}
	}
	return t
}
