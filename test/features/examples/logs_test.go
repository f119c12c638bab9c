package examples

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

type request struct {
	client, endpoint string
	status, ms       int
	at               time.Time
}

func parseRequests(r *run) (requests []request) {
	id := regexp.MustCompile(`/\d+`)
	for _, line := range r.records["access_log"] {
		f := strings.Fields(string(line))
		if len(f) != 11 {
			continue
		}
		path, _, _ := strings.Cut(f[6], "?")
		q := request{client: f[0], endpoint: f[5][1:] + " " + id.ReplaceAllString(path, "/:id")}
		var errs [3]error
		q.at, errs[0] = time.Parse("[02/Jan/2006:15:04:05-0700]", f[3]+f[4])
		q.status, errs[1] = strconv.Atoi(f[8])
		q.ms, errs[2] = strconv.Atoi(f[10])
		if errs != [3]error{} {
			r.t.Fatalf("%s: %v", line, errs)
		}
		q.at = q.at.UTC()
		requests = append(requests, q)
	}
	return requests
}

func failed(q request) bool { return q.status >= 500 }

// p95 allows for the sketch's error of 1%, and for either neighbor of the exact rank.
func p95(requests []request) about {
	sorted := slices.SortedFunc(slices.Values(requests), func(a, b request) int { return a.ms - b.ms })
	rank := 0.95 * float64(len(sorted)-1)
	return about{0.989 * float64(sorted[int(rank)].ms), 1.011 * float64(sorted[int(math.Ceil(rank))].ms)}
}

func TestLogs(t *testing.T) {
	t.Parallel()
	const size = 10 * time.Second
	r := start(t, "logs", "1s")
	requests := parseRequests(r)
	windows := groupBy(requests, func(q request) time.Time { return q.at.Truncate(size) })
	var traffic []row
	for window, in := range windows {
		traffic = append(traffic, row{window, len(in), len(filter(in, failed)), p95(in)})
	}
	r.expect(traffic, "SELECT * FROM traffic")
	r.expectAt(func(now time.Time) (timeline []row) {
		for at := now.UTC().Truncate(size); now.Sub(at) < 15*time.Minute; at = at.Add(-size) {
			timeline = append(timeline, row{at, len(windows[at]), len(filter(windows[at], failed))})
		}
		return timeline
	}, "SELECT * FROM timeline")
	r.expectAt(func(now time.Time) (endpoints []row) {
		recent := filter(requests, func(q request) bool { return now.Sub(q.at) < 2*time.Minute })
		for endpoint, in := range groupBy(recent, func(q request) string { return q.endpoint }) {
			endpoints = append(endpoints, row{endpoint, len(in), len(filter(in, failed)), p95(in)})
		}
		return endpoints
	}, "SELECT * FROM endpoints")
	// The history ends with both incidents. An instance stays in its alert after it has resolved.
	r.expect([]row{{"POST /checkout"}}, "SELECT endpoint FROM failing_endpoint")
	r.expect([]row{{"203.0.113.66"}}, "SELECT client FROM password_guessing")
	if plan, _ := r.query("EXPLAIN requests"); strings.Count(fmt.Sprint(plan), "parse_request(") != 1 {
		t.Errorf("the plan does not parse each line once: %v", plan)
	}
	r.expectHealthy()
}

func TestSystemLogsConsumer(t *testing.T) {
	r := startConsumerExample(t, "logs")
	readLine := r.consume()
	var got, want []string
	for _, q := range filter(parseRequests(r.run), failed) {
		_, line, _ := strings.Cut(readLine(), " ")
		got, want = append(got, line), append(want, fmt.Sprintf("%s %s %d ms", q.client, q.endpoint, q.ms))
	}
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		t.Errorf("tail_errors.py printed %q, want %q", got, want)
	}
	for _, status := range []int{200, 500} {
		line := fmt.Sprintf(`192.0.2.1 - - [%s] "GET /orders/7 HTTP/1.1" %d 1 %[2]d`, r.end.Format("02/Jan/2006:15:04:05 -0700"), status)
		r.query("INSERT INTO access_log (value) VALUES (convert_to($1, 'UTF8'))", line)
	}
	if line := readLine(); !strings.HasSuffix(line, " 192.0.2.1 GET /orders/:id 500 ms") {
		t.Errorf("tail_errors.py printed %q for a new error", line)
	}
}
