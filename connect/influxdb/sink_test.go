package influxdb

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/web"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/test/kit/systems"
)

func open(t *testing.T, options map[string]string, columns record.Schema, key ...int) (connect.Sink, error) {
	t.Helper()
	c := Connector()
	o, err := connect.ParseOptions(slices.Concat(c.Connection, c.Sink, connect.SinkOptions), options)
	if err != nil {
		t.Fatal(err)
	}
	return c.OpenSink(t.Context(), connect.SinkSpec{ID: "a/1", Name: "a sink", Epoch: 1, Options: o, Columns: columns, Key: key, Log: slog.Default()})
}

func text(s string) record.Value   { return record.Value{Type: record.Text, Bytes: []byte(s)} }
func integer(n int64) record.Value { return record.Value{Type: record.BigInt, Int: n} }

func TestLines(t *testing.T) {
	columns := record.Schema{{Name: "host, =", Type: record.Text}, {Name: "n", Type: record.BigInt}, {Name: "note", Type: record.Text},
		{Name: "load", Type: record.Double}, {Name: "ok", Type: record.Boolean}, {Name: "at", Type: record.TimestampTZ}, {Name: "price", Type: record.Numeric}}
	row := func(host, note string, load float64) []record.Value {
		return []record.Value{text(host), integer(-7), text(note), {Type: record.Double, Float: load}, {Type: record.Boolean, Int: 1},
			{Type: record.TimestampTZ, Int: 5}, {Type: record.Numeric, Bytes: []byte("1.50")}}
	}
	empty := row("a", "", 0)
	for i := 1; i < len(empty); i++ {
		empty[i] = record.Value{Type: columns[i].Type, Null: true}
	}
	late := row("a", "", 0)
	late[5].Int = record.MaxTimestamp
	for _, test := range []struct {
		options map[string]string
		row     []record.Value
		want    string // empty: it is refused
	}{
		{nil, row(`a, b=c`, "x\n\"y\\", 1.5), `a\ sink,host\,\ \==a\,\ b\=c n=-7i,note="x` + "\n" + `\"y\\",load=1.5,ok=true,at="1970-01-01 00:00:00.000005+00",price=1.5 1700000000000000000` + "\n"},
		{map[string]string{"time": "at", "measurement": "m"}, row("", "", math.NaN()), `m n=-7i,note="",ok=true,price=1.5 5000` + "\n"},
		{map[string]string{"tags": "note,ok", "measurement": "m", "time": "at"}, row("h", "t", math.Inf(1)), `m,note=t,ok=t host\,\ \=="h",n=-7i,price=1.5 5000` + "\n"},
		{nil, row("a\nb", "", 0), ""},
		{nil, row(`a\`, "", 0), ""},
		{map[string]string{"time": "at"}, late, ""},
		{map[string]string{"time": "at"}, empty, ""},
		{nil, empty, ""},
	} {
		options := map[string]string{"url": "http://a", "database": "d"}
		for name, value := range test.options {
			options[name] = value
		}
		s, err := open(t, options, columns, 0)
		if err != nil {
			t.Fatal(err)
		}
		got, err := s.(*sink).lines.append(nil, &connect.Change{Row: test.row, Tick: 1_700_000_000_000_000}, 0)
		finite := !math.IsNaN(test.row[3].Float) && !math.IsInf(test.row[3].Float, 0)
		if string(got) != test.want || (err == nil) != (test.want != "" && finite) {
			t.Errorf("%v: %s%v", test.options, got, err)
		}
	}
}

func TestNames(t *testing.T) {
	for measurement, column := range map[string]string{"#m": "n", "m": "time", "n": "a\nb"} {
		s, err := open(t, map[string]string{"url": "http://127.0.0.1:1", "database": "d", "measurement": measurement}, record.Schema{{Name: column, Type: record.BigInt}})
		if err != nil {
			t.Fatal(err)
		}
		if wrong := new(connect.OptionError); !errors.As(s.Check(t.Context()), &wrong) {
			t.Errorf("the measurement %q with the column %q is accepted", measurement, column)
		}
	}
}

func TestOptions(t *testing.T) {
	columns := record.Schema{{Name: "host", Type: record.Text}, {Name: "n", Type: record.BigInt}}
	for _, test := range []struct{ name, value, option, wrong string }{
		{"tags", "hots", "tags", "column hots does not exist; the columns are host, n"},
		{"tags", "host,n", "tags", "a point needs at least one field"},
		{"time", "n", "time", "is bigint, not a time"},
		{"bucket", "b", "database", "write database = '...' for InfluxDB 1, or bucket"},
		{"measurement", "a\nb", "measurement", "line break"},
	} {
		_, err := open(t, map[string]string{"url": "http://a", "database": "d", test.name: test.value}, columns, 0)
		var wrong *connect.OptionError
		if !errors.As(err, &wrong) || wrong.Option != test.option || !strings.Contains(err.Error(), test.wrong) {
			t.Errorf("%s = %q: %v", test.name, test.value, err)
		}
	}
}

// TestVersion2 sends to a bucket, with its way of logging in, and finds the one line that the server refuses.
func TestVersion2(t *testing.T) {
	var got []string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.URL.String() != "/api/v2/write?bucket=b&org=o&precision=ns" || r.Header.Get("Authorization") != "Token secret" {
			t.Errorf("%s %v", r.URL, r.Header)
		}
		if strings.Contains(string(body), "n=3i") || len(body) == 0 {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		got = append(got, string(body))
		w.WriteHeader(http.StatusNoContent)
	}))
	defer server.Close()
	s, err := open(t, map[string]string{"url": server.URL, "bucket": "b", "org": "o", "token": "secret", "measurement": "m"}, record.Schema{{Name: "n", Type: record.BigInt}})
	if err == nil {
		err = s.Check(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	refused := 0
	err = s.Write(t.Context(), &connect.Commit{Tick: 9, Changes: func(yield func(*connect.Change, error) bool) {
		for n := range int64(5) {
			if !yield(&connect.Change{Row: []record.Value{integer(n)}, Tick: 1, Number: uint64(n)}, nil) {
				return
			}
		}
	}, Refuse: func(c *connect.Change, _ error) error { refused = refused*10 + int(c.Row[0].Int); return nil }})
	if all := strings.Join(got, ""); err != nil || refused != 3 || all != "m n=0i 1000\nm n=1i 1001\nm n=2i 1002\nm n=4i 1004\n" {
		t.Errorf("%v, refused %d, sent %q", err, refused, all)
	}
}

// TestSpread: rows without a key are points of their own, at the same times whenever they are written, in whatever order they come.
func TestSpread(t *testing.T) {
	points := func(options map[string]string, whole bool, ids ...connect.ChangeID) (string, error) {
		var got []string
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			got = append(got, strings.Split(strings.TrimSpace(string(body)), "\n")...)
			w.WriteHeader(http.StatusNoContent)
		}))
		defer server.Close()
		all := map[string]string{"url": server.URL, "database": "d", "measurement": "m"}
		maps.Copy(all, options)
		s, err := open(t, all, record.Schema{{Name: "n", Type: record.BigInt}, {Name: "at", Type: record.TimestampTZ}})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		if notice := s.(connect.Noticer).Notice(); (notice != "") != (options["time"] != "") {
			t.Errorf("%v: notice %q", options, notice)
		}
		err = s.Write(t.Context(), &connect.Commit{Tick: 9, Previous: 1, Whole: whole, Changes: func(yield func(*connect.Change, error) bool) {
			for _, id := range ids {
				row := []record.Value{integer(int64(id.Number)), {Type: record.TimestampTZ, Int: 7}}
				if !yield(&connect.Change{Row: row, Tick: id.Tick, Number: id.Number}, nil) {
					return
				}
			}
		}, Refuse: func(c *connect.Change, _ error) error {
			got = append(got, fmt.Sprint("refused ", c.Number))
			return nil
		}})
		slices.Sort(got)
		return strings.Join(got, "|"), err
	}
	ids := []connect.ChangeID{{Tick: 2, Number: 5}, {Tick: 2, Number: 40}, {Tick: 3, Number: 1}, {Tick: 3, Number: 6}}
	want := `m n=1i,at="1970-01-01 00:00:00.000007+00" 3000|m n=40i,at="1970-01-01 00:00:00.000007+00" 2001|` +
		`m n=5i,at="1970-01-01 00:00:00.000007+00" 2000|m n=6i,at="1970-01-01 00:00:00.000007+00" 3001`
	for range 2 {
		if got, err := points(nil, false, ids...); err != nil || got != want {
			t.Errorf("%v %s\nwant %s", err, got, want)
		}
		ids[0], ids[1], ids[2], ids[3] = ids[1], ids[0], ids[3], ids[2]
	}
	if got, err := points(map[string]string{"time": "at"}, false, ids[:2]...); err != nil || got != "m n=40i 7000|m n=5i 7000|refused 5" {
		t.Errorf("%v %s", err, got)
	}
	if _, err := points(nil, true, ids...); !errors.Is(err, connect.ErrCantReplace) {
		t.Errorf("all rows a second time: %v", err)
	}
}

func TestSystemServer(t *testing.T) {
	address := systems.Shared(t, "influxdb").Get("INFLUXDB_URL")
	columns := record.Schema{{Name: "host", Type: record.Text}, {Name: "n", Type: record.BigInt}}
	options := map[string]string{"url": address, "database": "test", "measurement": "m"}
	s, err := open(t, options, columns, 0)
	if err == nil {
		err = s.Check(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	query := func(q string) string {
		t.Helper()
		out, err := s.(*sink).client.Send(t.Context(), "POST", "/query?"+url.Values{"db": {"test"}, "q": {q}}.Encode(), nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		return string(out)
	}
	defer query("DROP MEASUREMENT m")
	var refused []string
	for range 2 { // a repetition changes nothing
		err = s.Write(t.Context(), &connect.Commit{Tick: 9, Changes: func(yield func(*connect.Change, error) bool) {
			for n := range int64(100) {
				if !yield(&connect.Change{Row: []record.Value{text(fmt.Sprint(`"h, `, n)), integer(n)}, Tick: 1_700_000_000_000_000, Number: uint64(n)}, nil) {
					return
				}
			}
		}, Refuse: func(_ *connect.Change, reason error) error { refused = append(refused, reason.Error()); return nil }})
		if err != nil || refused != nil {
			t.Fatal(err, refused)
		}
	}
	if got := query("SELECT count(n), sum(n) FROM m"); !strings.Contains(got, ",100,4950]") {
		t.Error(got)
	}
	if got := query(`SELECT n FROM m WHERE host = '"h, 42'`); !strings.Contains(got, `"2023-11-14T22:13:20Z",42]`) {
		t.Error(got)
	}
	// A field keeps its type.
	other, err := open(t, options, record.Schema{columns[0], {Name: "n", Type: record.Text}}, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	err = other.Write(t.Context(), &connect.Commit{Tick: 9, Changes: func(yield func(*connect.Change, error) bool) {
		yield(&connect.Change{Row: []record.Value{text("h"), text("x")}, Tick: 1_700_000_000_000_000, Number: 1}, nil)
	}, Refuse: func(_ *connect.Change, reason error) error { refused = append(refused, reason.Error()); return nil }})
	if err != nil || len(refused) != 1 || !strings.Contains(refused[0], "field type conflict") {
		t.Errorf("%v, refused %q", err, refused)
	}
	options["database"] = "none"
	missing, err := open(t, options, columns, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer missing.Close()
	var refusal *web.Refusal
	if err := missing.Check(t.Context()); !errors.As(err, &refusal) || !strings.Contains(err.Error(), "database or bucket does not exist") {
		t.Error(err)
	}
}
