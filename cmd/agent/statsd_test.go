package agent

import (
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestStatsD: what came in an interval is added up, and gauges are remembered for changes.
func TestStatsD(t *testing.T) {
	out := &output{q: opened(t, t.TempDir()), log: slog.New(slog.DiscardHandler)}
	in := newStatsD(StatsDInput{}, "web1", out)
	now := time.Date(2026, 12, 20, 12, 0, 0, 0, time.UTC)
	common := regexp.MustCompile(`^{("value":\d+),"time":"2026-12-20T12:00:00.000000Z","name":("\w+")(.*),"host":"web1"}$`)
	flushed := func(messages ...string) []string {
		for _, m := range messages {
			in.take(m)
		}
		in.flush(now)
		out.q.mu.Lock()
		err := out.q.flush()
		out.q.mu.Unlock()
		if err != nil {
			t.Fatal(err)
		}
		got := entries(t, out.q)
		for i, r := range got {
			got[i] = common.ReplaceAllString(r, "$2,$1$3")
		}
		slices.Sort(got)
		return got
	}
	check := func(got []string, want ...string) {
		t.Helper()
		if !slices.Equal(got, want) {
			t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}
	check(flushed("hits:1|c\nhits:2|c|@0.5\n", "hits:1|c|#path:/a,b", "hits,b=true,path=/a:1|c", "size:5|g", "size:-2|g", "who:a|s\nwho:b|s\nwho:a|s"),
		`"hits","value":2,"labels":{"path":"/a","b":"true"},"type":"delta"`,
		`"hits","value":5,"type":"delta"`,
		`"size","value":3,"type":"gauge"`,
		`"who","value":2,"type":"gauge"`)
	check(flushed("size:+1|g", "ms:1:2:3:4|ms|@0.1"),
		`"ms","value":3,"labels":{"quantile":"0.5"},"type":"delta summary"`,
		`"ms","value":4,"labels":{"quantile":"0.9"},"type":"delta summary"`,
		`"ms","value":4,"labels":{"quantile":"0.99"},"type":"delta summary"`,
		`"ms","value":4,"labels":{"quantile":"1"},"type":"delta summary"`,
		`"ms_count","value":40,"type":"delta summary"`,
		`"ms_sum","value":100,"type":"delta summary"`,
		`"size","value":4,"type":"gauge"`)
	bad := []string{"x", "x:1", ":1|c", "x:1|q", "x:a|c", "x:NaN|ms", "x:1|c|@0", "x:1|c|@2"}
	check(flushed(append(bad, "_e{1,1}:a|b", "_sc|a|0")...))
	if n := int(out.dropped.Load()); n != len(bad) {
		t.Errorf("%d lines count as dropped, want %d", n, len(bad))
	}
}
