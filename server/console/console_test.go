package console

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/leaks"
	"github.com/millrace/millrace/service/health"
)

func TestMain(m *testing.M) { leaks.Main(m) }

// TestSizes holds what a browser has to fetch small: pages come at once over a bad line, and the script stays one that a person reads.
func TestSizes(t *testing.T) {
	for name, most := range map[string]int{"console.js": 20 << 10, "console.css": 20 << 10, "uplot.js": 52 << 10, "uplot.css": 2 << 10, "theme.js": 1 << 10, "codemirror.js": 450 << 10} {
		text, err := embedded.ReadFile("static/" + name)
		if err != nil {
			t.Fatal(err)
		}
		if len(text) > most {
			t.Errorf("%s has %d bytes, the limit is %d", name, len(text), most)
		}
	}
}

// TestPagesLoadNothingElse looks for addresses of other hosts in what pages are made of.
func TestPagesLoadNothingElse(t *testing.T) {
	files, err := embedded.ReadDir("templates")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		text, err := embedded.ReadFile("templates/" + f.Name())
		if err != nil {
			t.Fatal(err)
		}
		for _, part := range []string{`src="http`, `href="http`, "<style", "style=", "onclick", "template.HTML"} {
			if strings.Contains(string(text), part) {
				t.Errorf("%s has %s", f.Name(), part)
			}
		}
	}
}

func TestKnownHosts(t *testing.T) {
	s := &Server{guard: &guard{machine: "box", hosts: []string{"console.example"}}}
	for host, want := range map[string]bool{
		"127.0.0.1:7080": true, "10.1.2.3": true, "[::1]:7080": true, "[fe80::1]": true, "localhost": true, "LOCALHOST:7080": true, "localhost.:7080": true,
		"box:7080": true, "Box": true, "console.example:7080": true, "console.example.": true,
		"evil.example:7080": false, "localhost.evil.example": false, "127.0.0.1.evil.example": false, "": false, "box.evil.example": false,
	} {
		if got := s.KnownHost(host); got != want {
			t.Errorf("%q: %v", host, got)
		}
	}
}

// TestTurns checks that a browser's tabs share its few connections: none is left without one for good.
func TestTurns(t *testing.T) {
	var s streams
	over := func(t *turn) bool {
		select {
		case <-t.over:
			return true
		default:
			return false
		}
	}
	var tabs []*turn
	for range browserStreams {
		tab, _ := s.enter("a", false)
		tabs = append(tabs, tab)
	}
	fifth, _ := s.enter("a", false)
	if !over(tabs[0]) || over(tabs[1]) || over(fifth) {
		t.Error("a new tab doesn't get the place of the oldest")
	}
	s.leave(tabs[0])
	if back, _ := s.enter("a", true); !over(back) {
		t.Error("a tab that comes back takes another's place")
	} else {
		s.leave(back)
	}
	if other, _ := s.enter("b", true); over(other) {
		t.Error("browsers take each other's places")
	} else {
		s.leave(other)
	}
	s.leave(tabs[1])
	if back, _ := s.enter("a", true); over(back) {
		t.Error("a tab that comes back doesn't get a free place")
	}
	for i := s.count; i < maxStreams; i++ {
		if _, ok := s.enter(fmt.Sprint("c", i), false); !ok {
			t.Fatalf("stream %d of %d is refused", i, maxStreams)
		}
	}
	if _, ok := s.enter("d", false); ok {
		t.Error("there is no bound")
	}
}

// TestTotal adds up nodes that take their samples at different moments, and a little late.
func TestTotal(t *testing.T) {
	a, b := Series{Node: "a", Name: "records"}, Series{Node: "b", Name: "records"}
	for i := range int64(20) {
		a.At, a.Values = append(a.At, 1_000_000_000+i*5004), append(a.Values, 100)
		if i < 10 {
			b.At, b.Values = append(b.At, 1_000_002_400+i*5003), append(b.Values, 20)
		}
	}
	all := []Series{a, b}
	times := timesOf(all)
	line := total(all, times, func(x *Series) bool { return x.Name == "records" }, sum)
	for i, at := range times {
		want := 120.0
		if at*1000 < b.At[0] || at*1000 >= b.At[9]+sampleReach.Milliseconds() {
			want = 100
		}
		if line[i] == nil || *line[i] != want {
			t.Errorf("at %d: %v, not %v", at, line[i], want)
		}
	}
	if none := total(all, times, func(x *Series) bool { return x.Name == "lag" }, largest); none[0] != nil {
		t.Error("a figure that nobody has isn't missing")
	}
}

// TestMetricHistory merges the samples of repeated requests to the nodes.
func TestMetricHistory(t *testing.T) {
	now := time.Now()
	samples := func(node string, from, to int) Series {
		s := Series{Node: node, Name: "records"}
		for i := from; i < to; i++ {
			s.At, s.Values = append(s.At, now.Add(time.Duration(i)*sampleStep).UnixMilli()), append(s.Values, float64(i))
		}
		return s
	}
	p := metricHistory{at: now}
	old := now.Add(-time.Hour).UnixMilli()
	p.merge([]Series{samples("a", -900, -5), samples("b", -3, 0)}, old)
	if n := len(p.series[0].At); n < 710 || n > 716 {
		t.Errorf("%d samples of the last hour", n)
	}
	if got, want := p.since(now), now.Add(-6*sampleStep); got.Sub(want).Abs() > time.Second {
		t.Errorf("asks for what came since %v, not %v", got, want)
	}
	if got, want := p.since(now.Add(20*time.Minute)), now.Add(-6*sampleStep); got.Sub(want).Abs() > time.Second {
		t.Errorf("after a time without a look it asks for what came since %v, not %v", got, want)
	}
	p.merge([]Series{samples("a", -8, 0), samples("b", -3, 1)}, old) // what was there comes again
	for _, s := range p.series {
		for i := 1; i < len(s.At); i++ {
			if s.Values[i] != s.Values[i-1]+1 {
				t.Fatalf("node %s: %v after %v", s.Node, s.Values[i], s.Values[i-1])
			}
		}
	}
	p.merge(nil, now.Add(time.Hour).UnixMilli())
	if len(p.series) != 0 {
		t.Error("what is old stays")
	}
}

func TestTailed(t *testing.T) {
	tail := tailed{}
	at := time.Now()
	for i := range 12 {
		next := &Tailed{At: at.Add(time.Duration(i) * 250 * time.Millisecond), Came: 10_000, Looked: 100}
		for j := range newRows {
			next.Rows = append(next.Rows, Row{Offset: uint64(i*newRows + j)})
		}
		tail.add(next)
	}
	if first := (&tailed{looks: tail.looks[:1]}); !first.First() || tail.First() {
		t.Error("a rate is known from one look, or not from many")
	}
	if tail.Rate != 40_000 || tail.Shown != 4*newRows || len(tail.Rows) != tailRows || tail.Rows[0].Offset != 12*newRows-1 {
		t.Errorf("%v of %v/s, %d rows from %d on", tail.Shown, tail.Rate, len(tail.Rows), tail.Rows[0].Offset)
	}
	if tail.Where = "x"; !tail.Partly() {
		t.Error("a filter that looks at a part of the records doesn't say so")
	}
}

// TestThings: what is worst comes first, whether the cluster or an alert tells of it.
func TestThings(t *testing.T) {
	var got []string
	for _, x := range thingsOf([]health.Problem{{Name: "node", Severity: "critical"}, {Name: "quiet", Severity: "warning"}},
		[]alertLine{{Name: "odd", Severity: "page me"}, {Name: "dear", Severity: "critical"}, {Name: "slow", Severity: "warning"}}) {
		if x.Problem != nil {
			got = append(got, x.Problem.Name)
		} else {
			got = append(got, x.Alert.Name)
		}
	}
	if want := "node dear quiet slow odd"; strings.Join(got, " ") != want {
		t.Errorf("%s, not %s", got, want)
	}
}

func TestCells(t *testing.T) {
	long := strings.Repeat("ü", cellBytes) // of two bytes, so that the cut falls among them
	if c := TextCell("x" + long); len(c.Text) != cellBytes-1 || c.Cut != len(long)+1-len(c.Text) || !strings.HasSuffix(c.Text, "ü") {
		t.Errorf("%d bytes, %d cut", len(c.Text), c.Cut)
	}
	for v, want := range map[float64]string{0: "0", 0.5: "0.50", 12.34: "12.3", 41_200.4: "41,200", 0.001: "< 0.01", 1234567: "1,234,567"} {
		if got := amount(v); got != want {
			t.Errorf("%v: %s, not %s", v, got, want)
		}
	}
}
