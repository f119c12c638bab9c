package core

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestImpossibleTime has a gateway whose clock says 2038 among others whose clocks are right. Their records count in all that goes by event time, and
// its records are dead letters.
func TestImpossibleTime(t *testing.T) {
	t.Parallel()
	s := serve(t, "solo", "--partitions", "2")
	at := s.GRPC
	sql(t, at, `
		CREATE STREAM meters (gw TEXT, ts TIMESTAMPTZ, kwh BIGINT, WATERMARK FOR ts AS ts - INTERVAL '5 seconds') WITH (key = 'gw');
		CREATE STREAM alarms (gw TEXT, ts TIMESTAMPTZ, WATERMARK FOR ts AS ts - INTERVAL '5 seconds') WITH (key = 'gw');
		CREATE STREAM anywhen (gw TEXT, ts TIMESTAMPTZ, kwh BIGINT, WATERMARK FOR ts AS ts - INTERVAL '5 seconds') WITH (key = 'gw', max_ahead = 'none');
		CREATE STREAM live (gw TEXT, ts TIMESTAMPTZ, WATERMARK FOR ts AS ts - INTERVAL '5 seconds') WITH (key = 'gw');
		CREATE MATERIALIZED VIEW minutes AS SELECT window_end, count(*) AS n FROM TUMBLE(live, ts, INTERVAL '1 minute') GROUP BY window_end;
		CREATE MATERIALIZED VIEW tumbled AS SELECT window_end, sum(kwh) AS n FROM TUMBLE(meters, ts, INTERVAL '1 minute') GROUP BY window_end;
		CREATE MATERIALIZED VIEW hopped AS SELECT window_end, sum(kwh) AS n FROM HOP(meters, ts, INTERVAL '1 minute', INTERVAL '2 minutes') GROUP BY window_end;
		CREATE MATERIALIZED VIEW sessions AS SELECT gw, window_end, sum(kwh) AS n FROM SESSION(meters, ts, INTERVAL '1 minute') GROUP BY gw, window_end;
		CREATE MATERIALIZED VIEW final WITH (emit = 'final') AS SELECT window_end, sum(kwh) AS n FROM TUMBLE(meters, ts, INTERVAL '1 minute') GROUP BY window_end;
		CREATE MATERIALIZED VIEW hours AS SELECT window_end, sum(n) AS n FROM TUMBLE((SELECT window_end AS e, n FROM tumbled), e, INTERVAL '1 hour') GROUP BY window_end;
		CREATE MATERIALIZED VIEW joined AS SELECT m.gw, m.kwh FROM meters m JOIN alarms a ON m.gw = a.gw AND m.ts BETWEEN a.ts AND a.ts + INTERVAL '1 minute';
		CREATE MATERIALIZED VIEW unbounded AS SELECT window_end, sum(kwh) AS n FROM TUMBLE(anywhen, ts, INTERVAL '1 minute') GROUP BY window_end`)

	start := time.Now().UTC().Truncate(time.Hour).Add(-2 * time.Hour)
	line := func(gw string, ts string) string { return fmt.Sprintf("{\"gw\":%q,\"ts\":%q,\"kwh\":1}\n", gw, ts) }
	var good strings.Builder
	for minute := range 10 {
		for _, gw := range []string{"g1", "g2", "g3", "g4"} {
			good.WriteString(line(gw, start.Add(time.Duration(minute)*time.Minute).Format(time.RFC3339)))
		}
	}
	var bad strings.Builder // of each partition
	for _, gw := range []string{"g1", "g2", "g3", "g4"} {
		bad.WriteString(line(gw, "2038-01-19T03:14:07Z"))
	}
	for _, stream := range []string{"alarms", "meters", "anywhen"} {
		sendText(t, at, stream, line("g1", start.Format(time.RFC3339)))
		if r := sendText(t, at, stream, bad.String()); stream == "meters" && (r.code != 1 || !strings.Contains(r.err, "max_ahead")) {
			t.Errorf("send doesn't tell of impossible times: exit %d, %q", r.code, r.err)
		}
		sendText(t, at, stream, good.String())
	}
	// A clock that is two hours ahead, as local times that are taken for UTC are, counts, and makes nobody else late.
	for _, ahead := range []time.Duration{0, 2 * time.Hour, 0, 5 * time.Minute, 0} {
		sendText(t, at, "live", line("g1", time.Now().UTC().Add(ahead).Format(time.RFC3339Nano)))
	}

	for query, want := range map[string]any{
		"SELECT sum(n) AS n FROM tumbled":                     41,
		"SELECT sum(n) AS n FROM minutes":                     5,
		"SELECT sum(n) AS n FROM hopped":                      82,
		"SELECT sum(n) AS n FROM sessions":                    41,
		"SELECT sum(n) AS n FROM hours":                       41,
		"SELECT sum(n) AS n FROM final":                       33, // the watermark is 5 seconds behind the last minute
		"SELECT count(*) AS n FROM joined":                    80,
		"SELECT count(*) AS n FROM meters":                    41,
		"SELECT count(*) AS n FROM meters WHERE ts > now()":   0,
		"SELECT count(*) AS n FROM dead_letters('meters')":    4,
		"SELECT count(*) AS n FROM late_records('tumbled')":   0,
		"SELECT count(*) AS n FROM anywhen WHERE ts > now()":  4,
		"SELECT sum(n) AS n FROM unbounded WHERE n < 1000":    5, // the first one, and those of 2038
		"SELECT count(*) AS n FROM late_records('unbounded')": 40,
		"SELECT count(*) AS n FROM dead_letters('anywhen')":   0,
	} {
		eventually(t, func() string {
			if got := one(t, at, query)["n"]; fmt.Sprint(got) != fmt.Sprint(want) {
				return fmt.Sprintf("%s: %v, not %v", query, got, want)
			}
			return ""
		})
	}
	for _, r := range reads(t, at, "meters", "--dead") {
		if !strings.Contains(r.Error, "the event time 2038-01-19 03:14:07+00 is ") || !strings.Contains(r.Error, "max_ahead") {
			t.Errorf("dead letter: %s", r.Error)
		}
	}
	if r := cli(t, nil, "sql", "--addr", at, "-c", "INSERT INTO meters VALUES ('g1', '2038-01-19', 1)"); r.code == 0 || !strings.Contains(r.err, "max_ahead") {
		t.Errorf("INSERT: %+v", r)
	}

	// A stream that has had no bound gets one: what comes from then on is judged by it, and a view that is made anew isn't held up by what came before.
	sql(t, at, `ALTER STREAM anywhen SET (max_ahead = '1 hour'); CREATE OR REPLACE MATERIALIZED VIEW unbounded AS SELECT window_end, sum(kwh) AS n
		FROM TUMBLE(anywhen, ts, INTERVAL '1 minute') GROUP BY window_end`)
	sendText(t, at, "anywhen", bad.String())
	eventually(t, func() string {
		got := one(t, at, "SELECT sum(n) AS n, (SELECT count(*) FROM dead_letters('anywhen')) AS dead FROM unbounded")
		if fmt.Sprintf("%v %v", got["n"], got["dead"]) != "45 4" { // but for the late ones at the start of each partition
			return fmt.Sprintf("after ALTER: %v, not 45 and 4", got)
		}
		return ""
	})
}

// TestDeadCounts has the number of dead letters kept through a restart.
func TestDeadCounts(t *testing.T) {
	t.Parallel()
	s := serve(t, "solo", "--partitions", "1")
	sql(t, s.GRPC, "CREATE STREAM n (a BIGINT)")
	lines := func(value string, n int) string { return strings.Repeat("{\"a\":"+value+"}\n", n) }
	sendText(t, s.GRPC, "n", lines("1", 10)+lines(`"x"`, 3)+lines("2", 10))
	check := func(dead, records int) {
		t.Helper()
		if got := one(t, s.GRPC, "SHOW STREAMS"); fmt.Sprintf("%v %v", got["dead"], got["records"]) != fmt.Sprintf("%d %d", dead, records) {
			t.Errorf("%v; %d dead letters of %d records", got, dead, records)
		}
		if got := s.Metric("millrace_stream_dead_records"); got != float64(dead) {
			t.Errorf("the metric says %v dead letters, not %d", got, dead)
		}
	}
	check(3, 23)
	s.StopCleanly()
	s.Restart()
	check(3, 23)
	sendText(t, s.GRPC, "n", lines(`"x"`, 2))
	check(5, 25)
	s.Kill()
	s.Restart()
	check(5, 25)
}
