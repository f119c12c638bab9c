package browser

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/record/autoschema"
)

func TestTargets(t *testing.T) {
	t.Parallel()
	s := serve(t)
	b := s.tab(t, browse(t))
	b.open("/targets")
	b.shows("No agent has reported")

	s.exec(t, autoschema.CreateMetrics("staging"), `INSERT INTO staging (time, name, value, labels) VALUES
		(now(), 'millrace_scrape_job_up', 1, '{"__scrape_agent__": "h", "__scrape_pool__": "web"}'),
		(now(), 'millrace_scrape_job_targets', 1, '{"__scrape_agent__": "h", "__scrape_pool__": "web"}'),
		(now() - INTERVAL '10 minutes', 'millrace_scrape_job_up', 1, '{"__scrape_agent__": "stopped", "__scrape_pool__": "db"}'),
		(now(), 'millrace_scrape_target_duration_seconds', 0.25,
			'{"__scrape_agent__": "h", "__scrape_pool__": "web", "__scrape_url__": "http://a/metrics", "__scrape_error__": "<b>refused", "instance": "a"}')`)
	b.open("/targets?stream=staging")
	if got, want := b.texts(".list .mark"), []string{"down", "unknown", "up"}; !slices.Equal(got, want) {
		t.Errorf("the states are %q, want %q", got, want)
	}
	for _, text := range []string{"http://a/metrics", `{instance="a"}`, "<b>refused", "250 ms", "job with 1 target", "the agent stopped has not reported"} {
		b.shows(text)
	}
	b.accessible(axeSource(t))
	b.fitsPhone()
}
