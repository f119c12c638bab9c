package promapi

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/service/promquery"
	"github.com/millrace/millrace/service/rules"
)

type object = map[string]any

// groups returns the groups of rules on the request's stream. Their results are series of that stream, so reading it is the privilege to see them.
func (s *Server) groups(ctx context.Context, r *request) ([]rules.GroupStatus, error) {
	stream, err := r.reader.Stream(ctx, "")
	if stream == nil {
		return nil, err
	}
	all, err := s.Rules.Status(ctx, true)
	return slices.DeleteFunc(all, func(g rules.GroupStatus) bool { return g.Stream != stream.Name }), err
}

func (s *Server) listAlerts(ctx context.Context, r *request) error {
	groups, err := s.groups(ctx, r)
	if err != nil {
		return err
	}
	alerts := []object{}
	for _, g := range groups {
		for _, rule := range g.Statuses {
			alerts = append(alerts, alertsOf(rule)...)
		}
	}
	return r.out.succeed(object{"alerts": alerts})
}

func alertsOf(rule rules.RuleStatus) []object {
	alerts := []object{}
	for _, i := range rule.Instances {
		alert := object{"labels": i.Labels, "annotations": i.Annotations, "state": i.State, "activeAt": i.Since.UTC(), "value": i.Value}
		if !i.Absent.IsZero() {
			alert["keepFiringSince"] = i.Absent.UTC()
		}
		alerts = append(alerts, alert)
	}
	return alerts
}

func (s *Server) listRules(ctx context.Context, r *request) error {
	kind := strings.ToLower(r.Form.Get("type"))
	if kind != "" && kind != "alert" && kind != "record" {
		return badParameter("type", "use alert or record")
	}
	selectors, selectorErr := r.selectors()
	groups, err := s.groups(ctx, r)
	if err := cmp.Or(selectorErr, err); err != nil {
		return err
	}
	wanted := func(parameter, name string) bool {
		return !r.Form.Has(parameter) || slices.Contains(r.Form[parameter], name)
	}
	listed := []object{}
	for _, g := range groups {
		var shown []object
		for _, rule := range g.Statuses {
			if (kind == "" || (kind == "alert") == (rule.Alert != "")) && wanted("rule_name[]", rule.Name()) && matchesAny(selectors, rule.Labels) {
				shown = append(shown, describeRule(rule, g.Last.At, r.Form.Get("exclude_alerts") != "true"))
			}
		}
		if len(shown) > 0 && wanted("file[]", g.File) && wanted("rule_group[]", g.Name) {
			listed = append(listed, object{
				"name": g.Name, "file": g.File, "rules": shown, "interval": g.Interval.Seconds(), "limit": g.Limit,
				"evaluationTime": g.Last.Seconds, "lastEvaluation": g.Last.At.UTC(),
			})
		}
	}
	return r.out.succeed(object{"groups": listed})
}

func matchesAny(selectors [][]*labels.Matcher, of map[string]string) bool {
	return len(selectors) == 0 || slices.ContainsFunc(selectors, func(s []*labels.Matcher) bool { return labels.Selector(s).Matches(labels.FromMap(of)) })
}

func describeRule(rule rules.RuleStatus, evaluated time.Time, withAlerts bool) object {
	out := object{
		"type": "recording", "name": rule.Name(), "query": rule.Expr, "labels": rule.Labels,
		"health": rule.Health, "evaluationTime": rule.Seconds, "lastEvaluation": evaluated.UTC(),
	}
	if expr, err := promquery.Parser().ParseExpr(rule.Expr); err == nil {
		out["query"] = expr.String()
	}
	if rule.Error != "" {
		out["lastError"] = rule.Error
	}
	if rule.Alert == "" {
		return out
	}
	state := "inactive"
	for _, i := range rule.Instances {
		if state != plan.AlertFiring {
			state = i.State
		}
	}
	if !withAlerts {
		rule.Instances = nil
	}
	maps.Copy(out, object{
		"type": "alerting", "state": state, "annotations": labels.FromMap(rule.Annotations), "alerts": alertsOf(rule),
		"duration": time.Duration(rule.For).Seconds(), "keepFiringFor": time.Duration(rule.KeepFiringFor).Seconds(),
	})
	return out
}
