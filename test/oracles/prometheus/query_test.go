package prometheus

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/klauspost/compress/snappy"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/prompb"

	"github.com/millrace/millrace/test/kit/process"
)

func TestSamples(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	a := api(n.HTTP)
	a.expect(t, 0, "up", "")
	a.expectData(t, "[]", "labels")

	a.write(t, `special 0=NaN 1=+Inf 2=-Inf 3=-7 4=1e-300 5=1.8446744073709552e19 6=0.1`, `ends 0=1 15=stale 45=2`, `{"a.b","c d"="é\"\n",e=""} 0=1`)
	a.expect(t, 10, "special[1m]", "special 0=NaN 1=+Inf 2=-Inf 3=-7 4=1e-300 5=18446744073709552000 6=0.1")
	a.expect(t, 14, "ends", "ends 1")
	a.expect(t, 15, "ends", "")
	a.expect(t, 50, "ends[1m]", "ends 0=1 45=2")
	a.expect(t, 0, `{"a.b"}`, `a.b{"c d"="é\"\n"} 1`)

	a.write(t, "late 30=3 45=4")
	a.write(t, "late 15=2 0=1 30=3 45=9")
	a.expect(t, 50, "late[1m]", "late 0=1 15=2 30=3 45=4")

	// The first of two senders misses a minute, and cannot reach the target once.
	a.write(t, `pair{__replica__="a"} 0=0 15=15 90=90 105=105 120=120 135=135`, `pair{__replica__="b"} 4=4 19=19 34=34 49=49 64=64 79=79 94=94 109=stale 124=124`)
	a.expect(t, 140, "pair[5m]", "pair 0=0 15=15 34=34 49=49 64=64 79=79 94=94 105=105 120=120 135=135")
	a.expect(t, 140, "count(pair)", "2", "dedup", "false")
	a.expect(t, 140, `pair{__replica__="b"}`, `pair{__replica__="b"} 124`)

	// Rows from SQL and /ingest are samples too, and dead letters are not.
	n.SQL(`BEGIN; INSERT INTO metrics (time, name, value, labels) SELECT to_timestamp(%d + i), 'late', i, '{}' FROM generate_series(46, 47) i; COMMIT`, epoch)
	_, _, err := a.post("/ingest/metrics", nil, []byte(`{"name":"late","value":48,"time":"2023-11-14T22:14:08Z"}`))
	must(t, err)
	a.expect(t, 50, "late[10s]", "late 45=4 46=46 47=47 48=48")
	check(t, "a sample of the year 2150", fmt.Sprint(a.send("", samples(t, "future 4000000000=1"))), "status 400: sample 1 was rejected...")
	a.expect(t, 4_000_000_000, "future", "")

	a.expectData(t, `["__name__","c d"]`, "labels")
	a.expectData(t, `["a.b","ends"]`, "label/__name__/values", "limit", "2")
	a.expectData(t, `["é\"\n"]`, "label/U__c_20_d/values")
	a.expectData(t, `[{"__name__":"ends"},{"__name__":"late"}]`, "series", "match[]", "late", "match[]", `{__name__=~"ends|late"}`)
	must(t, a.send("", &prompb.WriteRequest{Metadata: []prompb.MetricMetadata{{MetricFamilyName: "late", Type: prompb.MetricMetadata_GAUGE, Help: "It's late."}}}))
	a.expectData(t, `{"late":[{"type":"gauge","help":"It's late.","unit":""}]}`, "metadata")

	n.SQL("CREATE STREAM narrow (time TIMESTAMPTZ, name TEXT, value DOUBLE PRECISION, labels JSONB)")
	for _, stream := range []string{"narrow", "Team-B"} {
		must(t, a.send("stream="+stream, samples(t, `ends{k="v"} 0=7 15=stale`)))
		a.expect(t, 5, "ends", `ends{k="v"} 7`, "stream", stream)
		a.expect(t, 20, "ends", "", "stream", stream)
		a.expect(t, 5, `ends + on () ends{__stream__="`+stream+`"}`, "8")
	}
}

func TestNativeHistogramBesideItsClassicSeries(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	a, req := api(n.HTTP), samples(t, "wait 30=stale", "wait_count 0=99")
	for i := range int64(2) {
		h := &histogram.Histogram{Count: uint64(4 + 4*i), Sum: 10, PositiveSpans: []histogram.Span{{Offset: 1, Length: 2}}, PositiveBuckets: []int64{2 + 2*i, 0}}
		req.Timeseries[0].Histograms = append(req.Timeseries[0].Histograms, prompb.FromIntHistogram((epoch+15*i)*1000, h))
	}
	must(t, a.send("", req))
	a.expect(t, 15, "histogram_quantile(0.5, rate(wait[1m]))", "2")
	a.expect(t, 15, `{__name__=~"wait_.+"}`, "wait_count 99")
	a.expect(t, 30, "wait", "")
	a.expectData(t, `{"resultType":"vector","result":[{"metric":{"__name__":"wait"},"histogram":[1700000000.500,{"count":"4","sum":"10","buckets":[[0,"1","2","2"],[0,"2","4","2"]]}]}]}`,
		"query", "query", "wait", "time", "1700000000.5")
	awaitRows(t, n, "SELECT labels->>'le', max(value) FROM metrics WHERE name = 'wait_bucket' GROUP BY 1 ORDER BY 2, 1", "2|4; +Inf|8; 4|8")

	// An ordinary stream would show only the classic series.
	for _, action := range []string{
		"DROP COLUMN unit", "RENAME COLUMN host TO machine", "DROP COLUMN type CASCADE", "ADD COLUMN a INT, DROP COLUMN resource",
	} {
		if _, err := n.Try("ALTER STREAM metrics " + action); process.SQLState(err) != "55000" {
			t.Errorf("%s: %v", action, err)
		}
	}
	n.SQL("ALTER STREAM metrics ADD COLUMN a INT; ALTER STREAM metrics ALTER COLUMN a TYPE BIGINT; ALTER STREAM metrics RENAME COLUMN a TO b; ALTER STREAM metrics DROP COLUMN b")
	a.expect(t, 15, "histogram_quantile(0.5, rate(wait[1m]))", "2")
}

func TestErrorsAndLimits(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--memory", "256MiB")
	a := api(n.HTTP)
	newFleet(5000).load(t, 0, 4, a)
	growing := "vector(1)"
	for range 12 {
		growing = `label_replace(` + growing + `, "a", "x` + strings.Repeat("$1", 10) + `", "a", "(.*)")`
	}
	for query, want := range map[string]string{
		"sum(":                                 `400 bad_data: invalid parameter "query": 1:5: parse error...`,
		strings.Repeat("(", 100_000):           `400 bad_data: invalid parameter "query": the query has more than 1000 operators...`,
		strings.Repeat(" ", 300_000):           `400 bad_data: invalid parameter "query": the query has 300000 bytes...`,
		`{job=~".+"} + on (job) {job=~".+"}`:   "422 execution: found duplicate series...",
		`{job=~".+"}[1m:10ms]`:                 "422 execution: query processing would load too many samples...",
		"count_over_time(vector(1)[100y:1ms])": "422 execution: the statement needs more than...",
		growing:                                "422 execution: the statement needs more than...",
		`up{__stream__="none"}`:                `422 execution: unknown stream "none"...`,
	} {
		a.expect(t, 60, query, want)
	}
	a.expect(t, 60, `count({job=~".+"})`, "503 timeout...", "timeout", "0.000001")
	a.expect(t, 60, `count({job=~".+"})`, "5000")
	a.expectData(t, `400 bad_data: invalid parameter "time"...`, "query", "query", "1", "time", "noon")
	a.expectData(t, `400 bad_data: invalid parameter "step"...`, "query_range", "query", "1", "start", "0", "end", "1", "step", "0.0001")
	a.expectData(t, "400 bad_data: exceeded maximum resolution...", "query_range", "query", "1", "start", "-1e30", "end", "1e30", "step", "1")
	a.expectData(t, "400 bad_data: no match[]...", "series")
	process.Eventually(t, func() error { return matches("memory", fmt.Sprint(a.gauge(t, "millrace_query_held_bytes")), "0") })
}

func TestMetricsAndRows(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	a := api(n.HTTP)
	a.write(t, `load{shop="a"} 0=2 60=4`, `load{shop="b"} 0=NaN`)
	n.SQL(`CREATE TABLE orders (id BIGINT PRIMARY KEY, at TIMESTAMPTZ, shop TEXT, amount NUMERIC);
		INSERT INTO orders VALUES (1, to_timestamp(%d), 'a', 1.5), (2, to_timestamp(%[1]d), 'a', 2.5), (3, to_timestamp(%[1]d + 60), NULL, 7)`, epoch)
	n.SQL(`CREATE METRIC revenue AS SELECT at AS time, shop, sum(amount) AS value FROM orders GROUP BY 1, 2;
		CREATE METRIC "shop:orders" AS SELECT count(*) AS value FROM orders;
		CREATE METRIC amounts AS SELECT at AS time, amount AS value FROM orders`)
	a.expect(t, 60, "revenue[5m]", `revenue 60=7; revenue{shop="a"} 0=4`)
	a.expect(t, 0, `revenue{shop="a"} / load`, `{shop="a"} 2`)
	a.expect(t, 0, `{shop="a"}`, `load{shop="a"} 2; revenue{shop="a"} 4`)
	a.expect(t, 0, "amounts", `422 execution: metric "amounts" has several rows for one millisecond...`)
	a.expect(t, 0, "shop:orders", "")
	a.await(t, "shop:orders", "shop:orders 3")
	n.SQL("ALTER TABLE orders RENAME TO sales; ALTER VIEW revenue RENAME TO income; DROP METRIC amounts")
	a.expectData(t, `["income","load","shop:orders"]`, "label/__name__/values")

	at := fmt.Sprintf("to_timestamp(%d)", epoch)
	for _, c := range [][2]string{
		{"SHOW METRICS", "income|time, shop, value; shop:orders|value"},
		{"SHOW CREATE METRIC income", "income|CREATE METRIC income AS SELECT at AS time, shop, sum(amount) AS value FROM sales..."},
		{"SELECT * FROM promql('load', " + at + ") ORDER BY series", `2023-11-14 22:13:20+00|load|{"shop": "a"}|2|load{shop="a"}; 2023-11-14 22:13:20+00|load|{"shop": "b"}|NaN|load{shop="b"}`},
		{"SELECT value FROM promql('sum(income)', " + at + ", " + at + " + '1 min', '30 s') ORDER BY time", "4; 4; 11"},
		{"SELECT id, p.value FROM sales JOIN promql('load', " + at + ") p ON labels->>'shop' = shop ORDER BY id", "1|2; 2|2"},
		{"SELECT id, p.value FROM sales LEFT JOIN promql('load', " + at + ") p ON labels->>'shop' = shop WHERE id <> 2 AND p.value IS NOT NULL", "1|2"},
		{"SELECT id, value FROM sales, promql('max(load)', at) ORDER BY id", "1|2; 2|2; 3|4"},
		{"SELECT value, name IS NULL FROM promql('1 + 1')", "2|t"},
		{"CREATE TABLE copied AS SELECT value FROM promql('shop:orders'); TABLE copied", "3"},
		{"SELECT * FROM promql('sum(')", "ERROR: 1:5: parse error..."},
		{"CREATE MATERIALIZED VIEW v AS SELECT value FROM sales, promql('load')", "ERROR: promql() in a materialized view is not supported..."},
		{"CREATE METRIC m AS SELECT id FROM sales", `ERROR: metric "m" needs a column "value"...`},
		{"CREATE METRIC m AS SELECT at, id AS value FROM sales", `ERROR: metric "m" has no column "time", but "at" is a time...`},
		{"CREATE METRIC m AS SELECT value FROM promql('m')", "ERROR: a metric cannot use promql()..."},
		{`CREATE DASHBOARD d (PANEL p AS PROMQL 'load{shop=''a''}'); SHOW CREATE DASHBOARD d`, "d|CREATE DASHBOARD d (\n  PANEL p AS (\n    SELECT time, series, value FROM pg_catalog.promql('load{shop=''a''}', $1, $2)..."},
		{"CREATE VIEW two AS SELECT value FROM promql('2'); CREATE FUNCTION promql(q TEXT) RETURNS TABLE (n INT) LANGUAGE sql AS 'SELECT length(q)'", ""},
		{"CREATE VIEW three AS SELECT n FROM promql('abc'); SELECT * FROM two, three, promql('four') a, public.promql('') b", "2|3|4|0"},
		{"SELECT value FROM pg_catalog.promql('5')", "5"},
	} {
		check(t, c[0], rows(n.URL(), c[0]), c[1])
	}
}

func TestPrivileges(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	api(n.HTTP).write(t, `secret{k="v"} 0=1`)
	n.SQL("CREATE STREAM staging (time TIMESTAMPTZ, name TEXT, value DOUBLE PRECISION)")
	n.SQL(`CREATE METRIC answer AS SELECT to_timestamp(%d) AS time, 'v' AS k, 42 AS value`, epoch)
	n.SQL(`CREATE RULES r AS 'groups: [{name: g, rules: [{record: one, expr: 1}]}]'`)
	n.SQL("CREATE ROLE admin SUPERUSER LOGIN PASSWORD 'a-long-password'")
	as := func(role, sql string) string {
		return rows("postgres://"+role+":a-long-password@"+n.PG+"/millrace", sql)
	}
	check(t, "setup", as("admin", "CREATE ROLE eve LOGIN PASSWORD 'a-long-password'; GRANT CREATE ON SCHEMA public TO eve"), "")
	eve := api("eve:a-long-password@" + n.HTTP)
	api(n.HTTP).expect(t, 0, "secret", "401 unauthorized...")
	for _, path := range []string{"query", "query_range", "series", "labels", "label/k/values", "metadata", "rules", "alerts"} {
		eve.expectData(t, "403 forbidden: permission denied...", path, "query", "secret", "match[]", "secret", "start", "0", "end", "1", "step", "1")
	}
	read, _ := (&prompb.ReadRequest{Queries: []*prompb.Query{{EndTimestampMs: math.MaxInt64}}}).Marshal()
	status, _, err := eve.post("/api/v1/read", remoteHeader, snappy.Encode(nil, read))
	check(t, "remote read", fmt.Sprint(status, err), "403 <nil>")
	for _, sql := range []string{"SELECT * FROM promql('secret')", "CREATE METRIC up AS SELECT 1 AS value", "CREATE RULES x AS ''", "DROP RULES r", "TABLE _rule_alerts"} {
		check(t, sql, as("eve", sql), "ERROR: permission denied...")
	}
	check(t, "SHOW RULES", as("eve", "SHOW RULES"), "")

	check(t, "grant", as("admin", "GRANT SELECT ON answer TO eve"), "")
	eve.expect(t, 0, "answer", `answer{k="v"} 42`)
	eve.expect(t, 0, `{k="v"}`, "403 forbidden...")
	eve.expectData(t, `["answer"]`, "label/__name__/values")

	check(t, "grant", as("admin", "REVOKE SELECT ON answer FROM eve; GRANT SELECT ON metrics TO eve"), "")
	eve.expect(t, 0, "answer", "403 forbidden...")
	eve.expect(t, 0, `{k="v"}`, `secret{k="v"} 1`)
	eve.expect(t, 0, "secret"+strings.Repeat(" ", 4096), `secret{k="v"} 1`) // is sent as a form
	eve.expect(t, 0, `{__stream__="staging"}`, "403 forbidden...")
}

// The comparison with Prometheus covers streamed chunks.
func TestRowSecurity(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	api(n.HTTP).write(t, `up{team="a"} 0=1`, `up{team="b"} 0=2`)
	awaitRows(t, n, "SELECT count(*) FROM metrics", "2")
	n.SQL(`ALTER STREAM metrics ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON metrics USING (labels->>'team' = current_user);
		GRANT SELECT ON metrics TO PUBLIC; CREATE ROLE a LOGIN PASSWORD 'secret'`)
	a := api("a:secret@" + n.HTTP)
	a.expect(t, 0, "up", `up{team="a"} 1`)
	a.expectData(t, `["a"]`, "label/team/values")
}

func TestRemoteReadOfSamples(t *testing.T) {
	t.Parallel()
	a := api(process.Start(t).HTTP)
	a.write(t, `m{k="b"} 0=1 10=2 20=3 30=4`, `m{k="a"} 15=5`, `m{k="late"} 30=6`, `other 15=7`)
	read, _ := (&prompb.ReadRequest{Queries: []*prompb.Query{{
		StartTimestampMs: (epoch + 10) * 1000, EndTimestampMs: (epoch + 20) * 1000, Matchers: []*prompb.LabelMatcher{{Name: "__name__", Value: "m"}},
	}}}).Marshal()
	_, body, err := a.post("/api/v1/read", remoteHeader, snappy.Encode(nil, read))
	must(t, err)
	body, err = snappy.Decode(nil, body)
	must(t, err)
	var got prompb.ReadResponse
	must(t, got.Unmarshal(body))
	want := samples(t, `m{k="a"} 15=5`, `m{k="b"} 10=2 20=3`).Timeseries
	check(t, "series", fmt.Sprint(got.Results[0].Timeseries), fmt.Sprint([]*prompb.TimeSeries{&want[0], &want[1]}))
}
