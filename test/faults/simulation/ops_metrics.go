package simulation

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/klauspost/compress/snappy"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
)

// metricOperations send samples by remote write, and load rules over them. In the n-th scrape, series s has the value n × s.
var metricOperations = []operation{
	{name: "scrape", weight: 4, run: scrapeTargets, draw: func(g *generator) string { return fmt.Sprintf("times=%d", 1+g.IntN(12)) }},
	{name: "rules", weight: 2, run: changeRules, draw: func(g *generator) string { return "how=" + oneOf(g, "load", "load", "drop") }},
}

// metricsModel is the part of the model for the stream metrics.
type metricsModel struct {
	scrapes int    // one second apart, from 1970 on
	pending string // since when the alert of the rules is pending; empty without rules
}

const scrapedSeries = 24

// scrapeTargets repeats each request until it succeeds, as Prometheus does. A fault can therefore store samples twice.
func scrapeTargets(w *world, s Step) {
	sender := w.httpClient()
	finish, attempts := w.disturb(nil), 0
	for range s.number("times") {
		w.metrics.scrapes++
		body, err := scrapeRequest(w.metrics.scrapes).Marshal()
		w.must(err)
		w.eventually("remote write", func() string {
			nodes := w.addresses(httpPort)
			attempts++
			resp, err := sender.Post("http://"+nodes[attempts%len(nodes)]+"/api/v1/write", "application/x-protobuf", bytes.NewReader(snappy.Encode(nil, body)))
			if err != nil {
				return err.Error()
			}
			defer resp.Body.Close()
			text, _ := io.ReadAll(resp.Body)
			if resp.StatusCode/100 == 4 { // a sender would drop the samples
				w.fail("remote write", "%s: %s", resp.Status, text)
			}
			return strings.TrimPrefix(resp.Status, "204 No Content") + string(text)
		})
	}
	if finish(); attempts > s.number("times") {
		w.settle()
	}
	time.Sleep(clockError) // the reply has no tick, and the leader's clock may be ahead
	w.catchUp()
	w.checkMetrics()
}

func scrapeRequest(n int) *prompb.WriteRequest {
	req := &prompb.WriteRequest{}
	for s := range scrapedSeries {
		req.Timeseries = append(req.Timeseries, prompb.TimeSeries{
			Labels:  prompb.FromLabels(labels.FromStrings("__name__", "x", "instance", strconv.Itoa(s/8), "s", strconv.Itoa(s)), nil),
			Samples: []prompb.Sample{{Timestamp: int64(n) * 1000, Value: float64(n * s)}},
		})
	}
	return req
}

func changeRules(w *world, s Step) {
	if s.Args["how"] == "drop" {
		w.do("DROP RULES IF EXISTS sim")
		w.eventually("rules", func() string { return w.pendingSince(w.metrics.pending != "") })
		w.metrics.pending = ""
		return
	}
	w.do("CREATE OR REPLACE RULES sim WITH (stream = 'rule_results', notify = '') AS " +
		"'groups: [{name: g, interval: 20s, rules: [{record: one, expr: 1}, {alert: always_on, expr: vector(1), for: 1y}]}]'")
	w.eventually("rules", func() string {
		if w.metrics.pending = cmp.Or(w.metrics.pending, w.pendingSince(true)); w.metrics.pending == "" {
			return "the alert is not pending"
		}
		return ""
	})
}

// pendingSince returns "" if there is no instance, or unless rules have been loaded.
func (w *world) pendingSince(loaded bool) string {
	if !loaded {
		return ""
	}
	return strings.Join(w.query("SELECT since FROM _rule_alerts").column("since"), ", ")
}

// checkMetrics checks that PromQL has each sample once, that SQL has the same ones, and that the timer of the alert has not been reset.
func (w *world) checkMetrics() {
	if since := w.pendingSince(w.metrics.pending != ""); since != w.metrics.pending {
		w.fail("rules", "the alert is pending since %q instead of %q", since, w.metrics.pending)
	}
	if w.metrics.scrapes == 0 {
		return
	}
	var want []row
	for n := range int64(w.metrics.scrapes) {
		for s := range int64(scrapedSeries) {
			want = append(want, row{n + 1, s, (n + 1) * s})
		}
	}
	const columns = "extract(epoch FROM time)::bigint AS id, labels->>'s' AS k, value::bigint AS v FROM "
	for _, sql := range []string{"SELECT " + columns + "promql('x[1d]', '1970-01-02 00:00Z')", "SELECT DISTINCT " + columns + "metrics"} {
		if text := compare(w.query(sql).rows(), want, want); text != "" {
			w.fail("metrics", "%s: %s", sql, text)
		}
	}
}
