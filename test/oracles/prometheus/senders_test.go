package prometheus

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/prompb"

	"github.com/millrace/millrace/test/kit/process"
)

// scrapes returns a line for samples, with a sample every 15 seconds of ten minutes, except at one time.
func scrapes(series string, first, missed int, value func(at int) int) string {
	for at := first; at < 600; at += 15 {
		if at != missed {
			series += fmt.Sprintf(" %d=%d", at, value(at))
		}
	}
	return series
}

func TestRedundantSenders(t *testing.T) {
	t.Parallel()
	a := api(process.Start(t).HTTP)
	for _, ahead := range []int{0, 11, 40, -40, 50_000} {
		for _, phase := range []int{0, 4, 10, 14} {
			series := func(name, replica string) string {
				return fmt.Sprintf(`%s{ahead="%d",phase="%d",__replica__=%q}`, name, ahead, phase, replica)
			}
			grows := func(at int) int { return 1e6 + 10*at }
			resets := func(at int) int { return (1e6 + at - 280) % 1e6 }
			a.write(t, scrapes(series("c_total", "a"), 0, 300, grows), scrapes(series("c_total", "b"), phase, -1, func(at int) int { return grows(at - ahead) }),
				scrapes(series("r_total", "a"), 0, 300, resets), scrapes(series("r_total", "b"), phase, -1, func(at int) int { return resets(at - ahead) }))
		}
	}
	for at := 300; at < 600; at += 7 {
		a.expect(t, at, "abs(rate(c_total[5m]) - 10) > 0.6 or resets(c_total[5m]) > 0 or abs(rate(r_total[5m]) - 1) > 0.15", "")
		a.expect(t, at, "count(abs(count_over_time(c_total[5m]) - 20) <= 1)", "20")
	}
	a.write(t, scrapes(`up{__replica__="a"}`, 0, -1, func(int) int { return 0 }), scrapes(`up{__replica__="b"}`, 10, -1, func(int) int { return 1 }))
	for at := 0; at <= 600; at += 5 {
		a.expect(t, at, "up + max_over_time(up[1m])", "0")
	}
	a.write(t, `gone{__replica__="a"} 0=1 15=1 30=stale`, `gone{__replica__="b"} 0=1 15=1 30=stale`)
	a.expect(t, 30, "gone", "")
}

func TestRedundantSendersChangeTheirInterval(t *testing.T) {
	t.Parallel()
	a := api(process.Start(t).HTTP)
	for _, intervals := range [][2]int{{15, 60}, {60, 15}, {15, 600}} {
		name := fmt.Sprintf("g_%d_%d", intervals[0], intervals[1])
		for _, phase := range []int{0, 1, 5, 9} { // in tenths of an interval
			for replica, offset := range map[string]int{"a": 0, "b": phase} {
				line := fmt.Sprintf(`%s{phase="%d",__replica__=%q}`, name, phase, replica)
				for part, interval := range intervals {
					for at := offset * interval / 10; at < 3600; at += interval {
						line += fmt.Sprintf(" %d=1", 3600*part+at)
					}
				}
				a.write(t, line)
			}
		}
		for part, interval := range intervals {
			a.expect(t, 3600*part+3300, fmt.Sprintf("count(count_over_time(%s[30m]) == %d)", name, 1800/interval), "4")
		}
		a.expect(t, 7200, fmt.Sprintf("count(abs(count_over_time(%s[3h]) - %d) <= 2)", name, 3600/intervals[0]+3600/intervals[1]), "4")
	}
}

// Prometheus 2 keeps the target's spelling of a bound. Prometheus 3 and the agent, which may replace it, do not.
func TestSpellingsOfBounds(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	a := api(n.HTTP)
	a.write(t, `h_bucket{le="1"} 0=1 10=2`, `h_bucket{le="1.0"} 20=3 30=4`, `h_bucket{le="1.0E7"} 0=5 10=6`, `h_bucket{le="1e+07"} 20=7 30=8`,
		`s{quantile="0"} 0=1`, `s{quantile="0.0"} 20=2`, `old_bucket{le="5"} 0=1`)
	expectImport(t, importCommand(t, n, a, t.TempDir(), "--stream", "copy"), "imported 11 samples")
	for _, stream := range []string{"metrics", "copy"} {
		for query, want := range map[string]string{
			`h_bucket{le="1"}[1m]`:        `h_bucket{le="1.0"} 0=1 10=2 20=3 30=4`,
			`h_bucket{le!="1"}[1m]`:       `h_bucket{le="1e+07"} 0=5 10=6 20=7 30=8`,
			`h_bucket{le=~"1.0|2"}[1m]`:   `h_bucket{le="1.0"} 0=1 10=2 20=3 30=4`,
			`h_bucket{le!~"10000000|2"}`:  `h_bucket{le="1.0"} 4`,
			`sum(h_bucket)`:               "12",
			`sum(s)`:                      "2",
			`old_bucket`:                  `old_bucket{le="5"} 1`,
			`count(h_bucket{le=~"1.*"})`:  "2",
			`count(h_bucket{le="other"})`: "",
		} {
			a.expect(t, 30, query, want, "stream", stream)
		}
	}
}

func (a api) otlp(t *testing.T, metrics string) {
	t.Helper()
	status, text, err := a.post("/v1/metrics", http.Header{"Content-Type": {"application/json"}}, []byte(`{"resourceMetrics":[{"scopeMetrics":[{"metrics":[`+metrics+`]}]}]}`))
	check(t, string(text), fmt.Sprint(status, err), "200 <nil>")
}

func (a api) expectBody(t *testing.T, path, want string) {
	t.Helper()
	if _, text, err := a.post(path, nil, nil); !strings.Contains(string(text), want) {
		t.Errorf("%s: %.300s, %v", path, text, err)
	}
}

// dataPoints returns OTLP points with the same members, at some nanoseconds after the epoch.
func dataPoints(members string, nanos ...int) string {
	var points []string
	for _, n := range nanos {
		points = append(points, fmt.Sprintf(`{"timeUnixNano":"%d",%s}`, epoch*1e9+n, members))
	}
	return `"dataPoints":[` + strings.Join(points, ",") + "]"
}

func TestSamplesOfOneMillisecond(t *testing.T) {
	t.Parallel()
	a := api(process.Start(t).HTTP)
	for range 2 { // as after a retry
		a.otlp(t, `{"name":"hits","sum":{"aggregationTemporality":1,`+dataPoints(`"asInt":"1"`, 0, 0, 1, 1000, 2000)+`}},
		{"name":"size","histogram":{"aggregationTemporality":1,`+dataPoints(`"count":"2"`, 0, 0, 1000)+`}},
		{"name":"wait","exponentialHistogram":{"aggregationTemporality":1,`+dataPoints(`"count":"2","positive":{"bucketCounts":["2"]}`, 0, 0, 1000)+`}}`)
		a.expect(t, 1, "sum_over_time(hits[5m])", "5")
		a.expect(t, 1, "sum_over_time(size_count[5m])", "6")
		a.expect(t, 1, "histogram_count(sum_over_time(wait[5m]))", "6")
	}
	a.expectBody(t, fmt.Sprint("/api/v1/query?query=sum_over_time(hits[5m])&time=", epoch+1), "count once, as a retry")
	a.write(t, "twice 0=1 0=2")
	a.expectBody(t, fmt.Sprint("/api/v1/query?query=twice&time=", epoch), "only the first counts")
}

func TestPoliciesKeepResults(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	all, req := api(n.HTTP), samples(t, `h{team="a"} 45=stale`, `h{team="b"} 45=stale`, `h{team="partly"} 45=stale`, `h_count{team="a"} 0=4 15=8`,
		`h_bucket{team="a",le="10"} 0=4 15=8`, `h_bucket{team="a",le="+Inf"} 0=4 15=8`, `odd{team="a"} 0=NaN 1=-0 2=+Inf`, `some{team="c"} 0=1 1=666`)
	for i := range int64(6) {
		h := &histogram.Histogram{Count: uint64(4 + 4*i), Sum: 99, PositiveSpans: []histogram.Span{{Offset: 1, Length: 2}}, PositiveBuckets: []int64{2 + 2*i, 0}}
		req.Timeseries[i/2].Histograms = append(req.Timeseries[i/2].Histograms, prompb.FromIntHistogram((epoch+15*(i%2))*1000, h))
	}
	must(t, all.send("", req))
	all.otlp(t, `{"name":"jobs.open","unit":"1","sum":{"aggregationTemporality":2,`+dataPoints(`"asInt":"7"`, 0)+`}}`)
	awaitRows(t, n, "SELECT value FROM metrics WHERE name = 'jobs.open'", "7")
	want := map[string]string{}
	for _, query := range []string{`histogram_quantile(0.9, rate(h{team="a"}[5m]))`, `histogram_quantile(0.9, rate(h_bucket[5m]))`, `{team="a"}[5m]`, "jobs_open"} {
		want[query] = all.query(query, "time", fmt.Sprint(epoch+20))
	}
	n.SQL(`ALTER STREAM metrics ENABLE ROW LEVEL SECURITY; GRANT SELECT ON metrics TO PUBLIC;
		CREATE POLICY own ON metrics USING ((labels->>'team' = 'b' OR labels->>'team' = 'partly' AND name = 'h_sum' OR value = 666) IS NOT TRUE);
		CREATE ROLE a LOGIN PASSWORD 'secret'`)
	a := api("a:secret@" + n.HTTP)
	for query, result := range want {
		a.expect(t, 20, query, result)
	}
	a.expect(t, 20, "histogram_sum(h) or jobs_open or some", `jobs_open 7; some{team="c"} 1; {team="a"} 99`)
	a.expect(t, 45, "h", "")
	a.expectData(t, `["a","c"]`, "label/team/values", "end", fmt.Sprint(epoch+20))
}

func TestFastClockDoesNotSeal(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1")
	a, pace := api(n.HTTP), time.NewTicker(time.Second) // the sealer looks once a second
	defer pace.Stop()
	for range 6 {
		now := (<-pace.C).Unix() - epoch
		lines := []string{fmt.Sprintf("fast %d=1", now+900)}
		for i := range 1200 {
			lines = append(lines, fmt.Sprintf(`c{i="%d"} %d=1`, i, now))
		}
		a.write(t, lines...)
	}
	a.await(t, "sum(count_over_time(c[5m]) > bool 1)", "1200")
	check(t, "bytes read from files", fmt.Sprint(a.gauge(t, "millrace_series_read_bytes_total")), "0")
}

func TestListsAndOtherRoutes(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--query-memory", "8MiB")
	a := api(n.HTTP)
	var lines []string
	for i := range 20_000 {
		lines = append(lines, fmt.Sprintf(`m{i="%d"} 0=1`, 20_000-i))
	}
	a.write(t, lines...)
	a.expectData(t, "422 execution...", "series", "match[]", "m")
	a.expectData(t, `[{"__name__":"m","i":"1"},{"__name__":"m","i":"10"}]`, "series", "match[]", "m", "limit", "2")
	a.expectData(t, `["1","10"]`, "label/i/values", "limit", "2")
	a.expectBody(t, "/api/v1/series?match[]=m&limit=10", "truncated")

	n.SQL("CREATE TABLE runs AS SELECT 'a' AS job, 0 AS total; CREATE METRIC share AS SELECT job, 1 / total AS value FROM runs")
	for path, want := range map[string]string{
		"/api/v1/label/job/values": `metric \"share\": division by zero`, "/-/healthy": "ok\n", "/-/ready": "ok\n", "/federate": "not_found", "/api/v1/status/tsdb": "not_found",
	} {
		a.expectBody(t, path, want)
	}
	status, _, err := a.post("/api/v1/write", http.Header{"Content-Encoding": {"zstd"}}, []byte("\x28\xb5\x2f\xfd"))
	check(t, "zstd", fmt.Sprint(status, err), "415 <nil>")
	for site, want := range map[string]string{"same-origin": "200 OK", "cross-site": "421..."} {
		req, err := http.NewRequest(http.MethodGet, "http://"+n.HTTP+"/api/v1/labels", nil)
		must(t, err)
		req.Host, req.Header["Sec-Fetch-Site"] = "db.prod.svc:7080", []string{site}
		resp, err := http.DefaultClient.Do(req)
		must(t, err)
		resp.Body.Close()
		check(t, site, resp.Status, want)
	}
}
