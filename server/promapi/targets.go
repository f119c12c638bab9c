package promapi

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/millrace/millrace/service/promquery"
)

// listTargets lists what the agents report. The members jobs and agent are additions to Prometheus's format.
func (s *Server) listTargets(ctx context.Context, r *request) error {
	now, state, pool := s.Now(), cmp.Or(strings.ToLower(r.Form.Get("state")), "any"), r.Form.Get("scrapePool")
	if state != "any" && state != "active" && state != "dropped" {
		return badParameter("state", "use active, dropped or any")
	}
	var targets []promquery.Target
	jobs, err := r.reader.Jobs(ctx, now)
	if err == nil && state != "dropped" {
		targets, err = r.reader.Targets(ctx, now)
	}
	if err != nil {
		return err
	}
	if pool != "" {
		targets = slices.DeleteFunc(targets, func(t promquery.Target) bool { return t.Pool != pool })
		jobs = slices.DeleteFunc(jobs, func(j promquery.Job) bool { return j.Pool != pool })
	}
	dropped := map[string]int{}
	for _, j := range jobs {
		if j.Pool != "" { // agents that share a job usually discover the same targets
			dropped[j.Pool] = max(dropped[j.Pool], j.Dropped)
		}
	}
	out := r.out
	out.begin()
	out.text(`{"activeTargets":`)
	list(out, targets, func(t promquery.Target) {
		out.value(object{
			"agent": t.Agent, "scrapePool": t.Pool, "labels": t.Labels, "discoveredLabels": object{}, "scrapeUrl": t.URL, "globalUrl": t.URL,
			"health": t.Health, "lastError": t.Error, "lastScrape": t.At, "lastScrapeDuration": t.Seconds, "scrapeInterval": t.Interval, "scrapeTimeout": t.Timeout,
		})
	})
	out.text(`,"droppedTargets":[],"droppedTargetCounts":`)
	out.value(dropped)
	out.text(`,"jobs":`)
	list(out, jobs, func(j promquery.Job) {
		out.value(object{
			"agent": j.Agent, "scrapePool": j.Pool, "health": j.Health, "lastError": j.Error, "lastReport": j.At, "targets": j.Targets, "droppedTargets": j.Dropped,
		})
	})
	out.text("}")
	return out.end()
}
