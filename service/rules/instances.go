package rules

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/template"

	"github.com/millrace/millrace/plan"
)

const (
	// resolvedFor is how long a resolved instance is kept, so that receivers get its labels and its end.
	resolvedFor = 15 * time.Minute
	// maxInstances bounds the active instances of a rule.
	maxInstances = 10_000
	// maxTemplateBytes bounds an expanded label or annotation.
	maxTemplateBytes = 4 << 10
)

// Instance is a row of internaltable.RuleAlerts.
type Instance struct {
	Group       string            `json:"rule_group"`
	ID          string            `json:"instance"`
	Rule        string            `json:"rule"`
	Alert       string            `json:"alert"`
	Labels      map[string]string `json:"labels"`
	Annotations map[string]string `json:"annotations"`
	Value       string            `json:"value"`
	State       string            `json:"state"`
	Since       time.Time         `json:"since"`
	Fired       time.Time         `json:"fired_at,omitzero"`
	Absent      time.Time         `json:"absent_at,omitzero"` // since when it fires only because of keep_firing_for
	Resolved    time.Time         `json:"resolved_at,omitzero"`
	Deleted     bool              `json:"_deleted,omitzero"`
}

// Active reports whether the instance is pending or firing.
func (i *Instance) Active() bool { return i.State != plan.AlertResolved && !i.Deleted }

// templateVariables are the variables that Prometheus documents for the templates of alerts.
const templateVariables = "{{$value := .Value}}{{$labels := .Labels}}{{$externalURL := .ExternalURL}}{{$externalLabels := .ExternalLabels}}"

// instancesOf returns a pending instance for each sample of the rule's result, by ID.
func (r *Rule) instancesOf(ctx context.Context, result promql.Vector, at time.Time, external map[string]string, query template.QueryFunc) (map[string]Instance, error) {
	if len(result) > maxInstances {
		return nil, fmt.Errorf("the result has %d series, but an alert can have at most %d; aggregate them", len(result), maxInstances)
	}
	found := map[string]Instance{}
	for _, s := range result {
		data := template.AlertTemplateData(s.Metric.Map(), external, "", s)
		expand := func(text string) string {
			var err error
			if strings.Contains(text, "{{") {
				text, err = template.NewTemplateExpander(ctx, templateVariables+text, r.Alert, data, model.Time(at.UnixMilli()), query, &url.URL{}, nil).Expand()
			}
			if err != nil { // the alert must fire nevertheless
				text = fmt.Sprintf("<error expanding template: %v>", err)
			}
			if len(text) > maxTemplateBytes {
				text = text[:maxTemplateBytes-len("…")] + "…"
			}
			return storable(text)
		}
		i := Instance{
			Rule: r.id, Alert: AlertName(r.Alert), Labels: map[string]string{}, Annotations: map[string]string{},
			Value: strconv.FormatFloat(s.F, 'e', -1, 64), State: plan.AlertPending, Since: at,
		}
		s.Metric.Range(func(l labels.Label) { i.Labels[storable(l.Name)] = storable(l.Value) })
		for name, text := range r.Labels {
			i.Labels[storable(name)] = expand(text)
		}
		for name, text := range r.Annotations {
			i.Annotations[storable(name)] = expand(text)
		}
		i.Labels[model.AlertNameLabel] = storable(r.Alert)
		maps.DeleteFunc(i.Labels, func(name, value string) bool { return name == model.MetricNameLabel || value == "" })
		if i.ID = r.id + "/" + digest(labels.FromMap(i.Labels).String()); found[i.ID].ID != "" {
			return nil, fmt.Errorf("several series of the result become the alert %s", labels.FromMap(i.Labels))
		}
		found[i.ID] = i
	}
	return found, ctx.Err()
}

// storable replaces what TEXT cannot contain.
func storable(text string) string {
	return strings.ReplaceAll(strings.ToValidUTF8(text, "\ufffd"), "\x00", "\ufffd")
}

// advance returns the instances after an evaluation that has found some. It returns those that are to be removed as Deleted.
func (r *Rule) advance(before []Instance, found map[string]Instance, at time.Time) (after []Instance) {
	for _, old := range before {
		now, present := found[old.ID]
		if !present {
			after = append(after, r.absent(old, at))
		} else if old.Active() {
			now.State, now.Since, now.Fired = old.State, old.Since, old.Fired
			found[old.ID] = now
		}
	}
	for _, id := range slices.Sorted(maps.Keys(found)) {
		i := found[id]
		if i.State == plan.AlertPending && at.Sub(i.Since) >= time.Duration(r.For) {
			i.State, i.Fired = plan.AlertFiring, at
		}
		after = append(after, i)
	}
	return after
}

// absent returns the next state of an instance that is not in the result.
func (r *Rule) absent(i Instance, at time.Time) Instance {
	if i.State != plan.AlertFiring {
		i.Deleted = i.State == plan.AlertPending || at.Sub(i.Resolved) >= resolvedFor
		return i
	}
	if i.Absent.IsZero() {
		i.Absent = at
	}
	if at.Sub(i.Absent) >= time.Duration(r.KeepFiringFor) {
		i.State, i.Resolved = plan.AlertResolved, at
	}
	return i
}

// alertSeries returns the samples of ALERTS and ALERTS_FOR_STATE.
func alertSeries(instances []Instance) (out promql.Vector) {
	for _, i := range instances {
		if b := labels.NewBuilder(labels.FromMap(i.Labels)); i.Active() {
			out = append(out, promql.Sample{Metric: b.Set(model.MetricNameLabel, "ALERTS_FOR_STATE").Labels(), F: float64(i.Since.Unix())})
			out = append(out, promql.Sample{Metric: b.Set(model.MetricNameLabel, "ALERTS").Set("alertstate", i.State).Labels(), F: 1})
		}
	}
	return out
}
