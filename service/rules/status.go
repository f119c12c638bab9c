package rules

import (
	"context"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
)

// The health of a rule, in Prometheus's terms.
const (
	HealthOK      = "ok"
	HealthFailed  = "err"
	HealthUnknown = "unknown" // it has not been evaluated yet
)

// lateAfter is how much longer than three intervals a group may go without an evaluation.
const lateAfter = 30 * time.Second

// GroupStatus is a group with its last evaluation.
type GroupStatus struct {
	*Group
	Last     Evaluation
	Statuses []RuleStatus
}

// RuleStatus is a rule with its last evaluation.
type RuleStatus struct {
	*Rule
	Outcome
	Health    string
	Instances []Instance // the active ones
}

// Status returns all groups of the cluster. It may be slightly out of date, so that it does not wait for a tick.
func (s *Service) Status(ctx context.Context, withInstances bool) ([]GroupStatus, error) {
	groups := s.Groups()
	if len(groups) == 0 {
		return nil, nil
	}
	evaluations, err := load(ctx, s.evaluationTable())
	var instances []Instance
	if err == nil && withInstances {
		instances, err = load(ctx, s.instanceTable())
	}
	if err != nil {
		return nil, err
	}
	last, active := map[string]Evaluation{}, map[[2]string][]Instance{}
	for _, e := range evaluations {
		last[e.Group] = e
	}
	for _, i := range instances {
		if key := [2]string{i.Group, i.Rule}; i.Active() {
			active[key] = append(active[key], i)
		}
	}
	out := make([]GroupStatus, len(groups))
	for n, g := range groups {
		out[n] = GroupStatus{Group: g, Last: last[g.key()]}
		for i := range g.Rules {
			status := out[n].judge(s.Applied.Snapshot(), &g.Rules[i])
			status.Instances = active[[2]string{g.key(), status.id}]
			out[n].Statuses = append(out[n].Statuses, status)
		}
	}
	return out, nil
}

func (g *GroupStatus) judge(c *catalogcache.Snapshot, r *Rule) RuleStatus {
	outcome, evaluated := g.Last.Rules[r.id]
	status := RuleStatus{Rule: r, Outcome: outcome, Health: HealthFailed}
	switch alert := c.ByName[AlertName(r.Alert)]; {
	case c.ByName[g.Stream] == nil:
		status.Error = errNoStream.Error()
	case r.Alert != "" && (alert == nil || !c.Views[ids.StreamID(alert.ID)].GetAlert().GetPrometheus()):
		status.Error = "its alert was dropped, renamed or replaced; load the file again"
	case !g.Last.At.IsZero() && (c.Time().Sub(g.Last.At)-lateAfter)/3 > g.Interval:
		status.Error = "it has not been evaluated since " + g.Last.At.UTC().Format(time.RFC3339)
	case !evaluated:
		status.Health = HealthUnknown
	case outcome.Error == "":
		status.Health = HealthOK
	}
	return status
}
