package browser

import "testing"

func TestPromQL(t *testing.T) {
	s := serve(t)
	s.exec(t, `CREATE RULES hosts AS 'groups: [{name: g, interval: 1s, rules: [{alert: HighLoad, expr: load > 100, annotations: {summary: "{{ $labels.k }} is busy"}}]}]'`,
		`INSERT INTO metrics (time, name, labels, value) SELECT now() - n * INTERVAL '1 minute', 'load', jsonb_build_object('k', k), v + n
		 FROM generate_series(1, 30) n, (VALUES ('calm', 1), ('<img src=x>', 100)) hosts (k, v)`,
		"CREATE DASHBOARD hosts (PANEL load AS PROMQL 'load')")
	b := s.tab(t, browse(t))
	b.open("/dashboards/hosts")
	b.await(inPanel("load", ".legend") + `?.textContent.includes('load{k="<img src=x>"}')`)

	b.click(`.heading [data-link="panel"]`)
	b.submitDashboardForm("panel", map[string]string{"q": "sum(load", "title": "Total", "type": "number"})
	b.shows("unclosed left parenthesis")
	b.expected("400")
	b.submitDashboardForm("panel", map[string]string{"q": "sum(load)"})
	b.await(inPanel("total", "strong") + `?.textContent == "103"`)

	b.open("/alerts")
	b.shows("HighLoad")
	b.shows(`<img src=x> is busy {k="<img src=x>"}`)
}
