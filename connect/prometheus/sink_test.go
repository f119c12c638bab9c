package prometheus

import (
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/web"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/test/kit/systems"
)

var columns = record.Schema{{Name: "page", Type: record.Text}, {Name: "n", Type: record.BigInt}, {Name: "rate", Type: record.Double}, {Name: "at", Type: record.TimestampTZ}}

func open(t *testing.T, options map[string]string, columns record.Schema, key ...int) (*sink, error) {
	t.Helper()
	c := Connector()
	o, err := connect.ParseOptions(slices.Concat(c.Connection, c.Sink, connect.SinkOptions), options)
	if err != nil {
		t.Fatal(err)
	}
	s, err := c.OpenSink(t.Context(), connect.SinkSpec{ID: "a/1", Name: "hits", Epoch: 1, Options: o, Columns: columns, Key: key, Log: slog.Default()})
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { _ = s.Close() })
	return s.(*sink), nil
}

func row(page string, n int64, at int64) []record.Value {
	return []record.Value{{Type: record.Text, Bytes: []byte(page)}, {Type: record.BigInt, Int: n}, {Type: record.Double, Float: 0.5}, {Type: record.TimestampTZ, Int: at}}
}

func TestLabelsAreSorted(t *testing.T) {
	s, err := open(t, map[string]string{"url": "http://127.0.0.1:1", "value": "n"}, record.Schema{{Name: "Host", Type: record.Text}, columns[1], {Name: "zone", Type: record.Text}}, 0, 2)
	if err != nil {
		t.Fatal(err)
	}
	text := record.Value{Type: record.Text, Bytes: []byte("x")}
	want := appendLabel(appendLabel(appendLabel(nil, "Host", "x"), "__name__", "m"), "zone", "x")
	if got := s.samples.labelsOf("m", []record.Value{text, {}, text}); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOptions(t *testing.T) {
	for _, test := range []struct {
		options map[string]string
		wrong   string   // or else
		metrics []string // with their columns
	}{
		{nil, "", []string{"hits_n 1", "hits_rate 2"}},
		{map[string]string{"value": "n"}, "", []string{"hits 1"}},
		{map[string]string{"value": "n, rate", "metric": "m"}, "", []string{"m_n 1", "m_rate 2"}},
		{map[string]string{"value": "page"}, "page is not a numeric column", nil},
		{map[string]string{"labels": "pag"}, "column pag does not exist", nil},
		{map[string]string{"time": "n"}, "must be a TIMESTAMPTZ", nil},
		{map[string]string{"metric": "a-b"}, `"a-b_n" is not a valid Prometheus metric name`, nil},
	} {
		options := map[string]string{"url": "http://a"}
		for name, value := range test.options {
			options[name] = value
		}
		s, err := open(t, options, columns, 0)
		var wrong *connect.OptionError
		if err != nil || test.wrong != "" {
			if !errors.As(err, &wrong) || test.wrong == "" || !strings.Contains(err.Error(), test.wrong) {
				t.Errorf("%v: %v", test.options, err)
			}
			continue
		}
		var got []string
		for _, m := range s.samples.metrics {
			got = append(got, fmt.Sprint(m.name, " ", m.value))
		}
		if !slices.Equal(got, test.metrics) {
			t.Errorf("%v: %q", test.options, got)
		}
	}
}

func TestSystemServer(t *testing.T) {
	address := systems.Shared(t, "prometheus").Get("PROMETHEUS_URL")
	now := time.Now().UnixMicro()
	metric := fmt.Sprintf("m%d", now)
	s, err := open(t, map[string]string{"url": address, "metric": metric, "value": "n", "labels": "page", "time": "at"}, columns)
	if err == nil {
		err = s.Check(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	o, err := connect.ParseOptions(Connector().Connection, map[string]string{"url": address})
	if err != nil {
		t.Fatal(err)
	}
	api, err := web.New(o)
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	query := func(q string, at int64) string {
		t.Helper()
		out, err := api.Send(t.Context(), "GET", "/api/v1/query?"+url.Values{"query": {q}, "time": {fmt.Sprint(at / 1_000_000)}}.Encode(), nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		return string(out)
	}
	var refused []string
	write := func(s *sink, changes ...connect.Change) {
		t.Helper()
		refused = nil
		if err := s.Write(t.Context(), &connect.Commit{Tick: uint64(now), Changes: func(yield func(*connect.Change, error) bool) {
			for i := range changes {
				changes[i].Number = uint64(i)
				if !yield(&changes[i], nil) {
					return
				}
			}
		}, Refuse: func(c *connect.Change, reason error) error {
			refused = append(refused, fmt.Sprint(c.Row[1].Int, ": ", reason))
			return nil
		}}); err != nil {
			t.Fatal(err)
		}
	}
	const second = 1_000_000
	// They come in no order, and are sorted.
	write(s, connect.Change{Row: row("a", 3, now-3*second)}, connect.Change{Row: row(`"b"`, 7, now-5*second)}, connect.Change{Row: row("a", 1, now-9*second)}, connect.Change{Row: row("a", 2, now-6*second)})
	if got := query(`sum_over_time(`+metric+`{page="a"}[1m])`, now+second); !strings.Contains(got, `"6"`) || refused != nil {
		t.Errorf("%s, refused %q", got, refused)
	}
	// One that is too late is refused alone.
	write(s, connect.Change{Row: row("a", 4, now-20*second)}, connect.Change{Row: row("a", 5, now-second)})
	if got := query(metric+`{page="a"}`, now+second); !strings.Contains(got, `"5"`) || len(refused) != 1 || !strings.HasPrefix(refused[0], "4: ") {
		t.Errorf("%s, refused %q", got, refused)
	}
	// A late row is also refused after a restart. So are a second row for one sample, and a time that would make the server reject everybody's samples.
	s.restarted = true
	write(s, connect.Change{Row: row("a", 6, now-30*second)}, connect.Change{Row: row("c", 7, now)}, connect.Change{Row: row("c", 8, now)}, connect.Change{Row: row("d", 9, now+86400*second)})
	if len(refused) != 3 || !strings.HasPrefix(refused[0], "6: ") || !strings.HasPrefix(refused[1], "8: another row") || !strings.Contains(refused[2], "in the future") {
		t.Errorf("refused %q", refused)
	}
	// A row that goes ends its series.
	keyed, err := open(t, map[string]string{"url": address, "metric": metric + "k", "value": "n"}, columns, 0)
	if err != nil {
		t.Fatal(err)
	}
	write(keyed, connect.Change{Row: row("a", 1, 0), Tick: uint64(now - 9*second)}, connect.Change{Row: row("b", 2, 0), Tick: uint64(now - 9*second)})
	write(keyed, connect.Change{Row: row("a", 0, 0), Tick: uint64(now - 5*second), Delete: true})
	if got := query(metric+"k", now); !strings.Contains(got, `"page":"b"`) || strings.Contains(got, `"page":"a"`) || refused != nil {
		t.Errorf("%s, refused %q", got, refused)
	}
}
