package elasticsearch

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/web"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/test/kit/sinkcheck"
	"github.com/millrace/millrace/test/kit/systems"
)

// server returns the address of the shared server, a name for an index, and a client.
func server(t *testing.T) (url, index string, client *web.Client) {
	t.Helper()
	systems.RequireAll(t)
	url = systems.Shared(t, "opensearch").Get("OPENSEARCH_URL")
	o, err := connect.ParseOptions(Connector().Connection, map[string]string{"url": url})
	if err != nil {
		t.Fatal(err)
	}
	if client, err = newClient(o); err != nil {
		t.Fatal(err)
	}
	index = fmt.Sprintf("t%d", time.Now().UnixNano())
	t.Cleanup(func() { ask(t, client, "DELETE", "/"+index, "") })
	return url, index, client
}

func ask(t *testing.T, client *web.Client, method, path, body string) string {
	t.Helper()
	out, err := client.Send(context.Background(), method, path, http.Header{"Content-Type": {"application/json"}}, []byte(body))
	if err != nil {
		t.Fatalf("%s %s: %v", method, path, err)
	}
	return string(out)
}

func TestSystemSink(t *testing.T) {
	url, index, client := server(t)
	sinkcheck.Run(t, sinkcheck.Target{
		Connector: Connector(), Options: map[string]string{"url": url, "index": index}, Rule: sinkcheck.Repeatable,
		Rows: func(context.Context) ([]sinkcheck.Row, error) {
			ask(t, client, "POST", "/"+index+"/_refresh", "")
			var found struct {
				Hits struct {
					Hits []struct {
						Source sinkcheck.Row `json:"_source"`
					}
				}
			}
			if err := json.Unmarshal([]byte(ask(t, client, "GET", "/"+index+"/_search?size=10000", "")), &found); err != nil {
				return nil, err
			}
			var out []sinkcheck.Row
			for _, hit := range found.Hits.Hits {
				out = append(out, hit.Source)
			}
			return out, nil
		},
	})
}

var columns = record.Schema{{Name: "id", Type: record.BigInt}, {Name: "n", Type: record.Text}}

func open(t *testing.T, url, index string) connect.Sink {
	t.Helper()
	c := Connector()
	o, err := connect.ParseOptions(slices.Concat(c.Connection, c.Sink, connect.SinkOptions), map[string]string{"url": url, "index": index})
	if err != nil {
		t.Fatal(err)
	}
	sink, err := c.OpenSink(t.Context(), connect.SinkSpec{ID: "a/1", Name: "s", Epoch: 1, Options: o, Columns: columns, Key: []int{0}, Log: slog.Default()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = sink.Close() })
	return sink
}

func commit(refused *[]string, texts ...string) *connect.Commit {
	return &connect.Commit{Tick: firstTick + 9, Previous: firstTick, Changes: func(yield func(*connect.Change, error) bool) {
		for i, text := range texts {
			row := []record.Value{{Type: record.BigInt, Int: int64(i)}, {Type: record.Text, Bytes: []byte(text)}}
			if !yield(&connect.Change{Row: row, Tick: firstTick + 5, Number: uint64(i), Delete: text == "gone"}, nil) {
				return
			}
		}
	}, Refuse: func(c *connect.Change, reason error) error {
		*refused = append(*refused, fmt.Sprint(c.Row[0].Int, ": ", reason))
		return nil
	}}
}

// TestSystemRefused: a document that the index refuses is told with its reason, and the next ones arrive.
func TestSystemRefused(t *testing.T) {
	url, index, client := server(t)
	ask(t, client, "PUT", "/"+index, `{"mappings": {"properties": {"n": {"type": "integer"}}}}`)
	sink := open(t, url, index)
	if err := sink.Check(t.Context()); err != nil {
		t.Fatal(err)
	}
	var refused []string
	if err := sink.Write(t.Context(), commit(&refused, "1", "many", "3", "gone")); err != nil {
		t.Fatal(err)
	}
	ask(t, client, "POST", "/"+index+"/_refresh", "")
	if got := ask(t, client, "GET", "/"+index+"/_count", ""); !strings.Contains(got, `"count":2,`) || len(refused) != 1 ||
		!strings.HasPrefix(refused[0], "1: mapper_parsing_exception: failed to parse field [n] of type [integer]") || !strings.Contains(refused[0], `For input string: "many"`) {
		t.Errorf("%s, refused are %q", got, refused)
	}
}

// TestSystemFields: an index gets fields of the columns' types, whatever comes first, and takes JSON with numbers of all kinds.
func TestSystemFields(t *testing.T) {
	url, index, client := server(t)
	sink := open(t, url, index).(*sink)
	sink.spec.Columns = record.Schema{columns[0], {Name: "amount", Type: record.Double}, {Name: "note", Type: record.Text}, {Name: "js", Type: record.JSONB}}
	var refused []string
	c := commit(&refused)
	c.Changes = func(yield func(*connect.Change, error) bool) {
		for i, js := range []string{`{"n":[1,2.5]}`, `{"n":7,"m":1}`, `{"m":0.5}`} {
			row := []record.Value{{Type: record.BigInt, Int: int64(i)}, {Type: record.Double, Float: 5 + 0.75*float64(i)},
				{Type: record.Text, Bytes: []byte([]string{"2026-01-01", "x", "7"}[i])}, {Type: record.JSONB, Bytes: []byte(js)}}
			if !yield(&connect.Change{Row: row, Tick: firstTick + 5, Number: uint64(i)}, nil) {
				return
			}
		}
	}
	if err := sink.Write(t.Context(), c); err != nil || len(refused) > 0 {
		t.Fatalf("%v, refused %q", err, refused)
	}
	ask(t, client, "POST", "/"+index+"/_refresh", "")
	sums := ask(t, client, "POST", "/"+index+"/_search?size=0", `{"aggs": {"a": {"sum": {"field": "amount"}}, "m": {"sum": {"field": "js.m"}}}}`)
	if !strings.Contains(sums, `"a":{"value":17.25}`) || !strings.Contains(sums, `"m":{"value":1.5}`) {
		t.Error(sums)
	}
	first, err := sink.Identity(t.Context())
	if err != nil || first == "" {
		t.Errorf("identity %q, %v", first, err)
	}
	ask(t, client, "DELETE", "/"+index, "")
	if gone, err := sink.Identity(t.Context()); err != nil || gone != "" {
		t.Errorf("identity of what isn't there: %q, %v", gone, err)
	}
	ask(t, client, "PUT", "/"+index, "")
	if other, err := sink.Identity(t.Context()); err != nil || other == "" || other == first {
		t.Errorf("identity of another index: %q, %v", other, err)
	}
}

// TestAdditions: what an index or its owner has said stays.
func TestAdditions(t *testing.T) {
	schema := record.Schema{{Name: "id", Type: record.BigInt}, {Name: "at", Type: record.ArrayOf(record.Date)}, {Name: "js", Type: record.JSONB},
		{Name: "r", Type: record.Row, Declared: record.Declared{Fields: record.Schema{{Name: "x", Type: record.Numeric}}}}}
	ours := string(templates)
	for has, want := range map[string]string{
		`{}`: `{"dynamic_templates":` + strings.ReplaceAll(ours, " ", "") + `,"properties":{"at":{"type":"date","ignore_malformed":true},"id":{"type":"long"},"r":{"properties":{"x":{"type":"double","ignore_malformed":true}}}}}`,
		`{"dynamic_templates":` + ours + `,"properties":{"id":{"type":"keyword"},"r":{}}}`: `{"properties":{"at":{"type":"date","ignore_malformed":true}}}`,
		`{"dynamic":"strict"}`:                     `null`,
		`{"dynamic_templates":[{"mine":{}}]}`:      `null`,
		`{"dynamic":"true","properties":{"id":1}}`: `{"dynamic_templates":` + strings.ReplaceAll(ours, " ", "") + `,"properties":{"at":{"type":"date","ignore_malformed":true},"r":{"properties":{"x":{"type":"double","ignore_malformed":true}}}}}`,
	} {
		var m mapping
		if err := json.Unmarshal([]byte(has), &m); err != nil {
			t.Fatal(err)
		}
		if got, err := json.Marshal(m.additions(schema)); err != nil || string(got) != want {
			t.Errorf("%s: %s, %v\nwant %s", has, got, err, want)
		}
	}
}

// TestSystemAgain: when all rows without a key are written anew, the documents of the attempt before go, and those of others stay.
func TestSystemAgain(t *testing.T) {
	url, index, client := server(t)
	ask(t, client, "PUT", "/"+index+"/_doc/somebodys", `{"id": 9}`)
	for attempt := range int64(2) {
		sink := open(t, url, index).(*sink)
		sink.spec.Key, sink.spec.Epoch = nil, attempt+1
		var refused []string
		c := commit(&refused, "a", "b", "b")
		changes := c.Changes
		c.Whole, c.Previous, c.Tick = true, 0, firstTick+uint64(100*attempt)
		c.Changes = func(yield func(*connect.Change, error) bool) {
			for change, err := range changes {
				if change.Tick = c.Tick; !yield(change, err) {
					return
				}
			}
		}
		if err := sink.Write(t.Context(), c); err != nil || len(refused) > 0 {
			t.Fatalf("%v, refused %q", err, refused)
		}
	}
	ask(t, client, "POST", "/"+index+"/_refresh", "")
	if got := ask(t, client, "GET", "/"+index+"/_count", ""); !strings.Contains(got, `"count":4,`) {
		t.Errorf("%s, want 3 rows and the document of somebody", got)
	}
}

// TestKeys: a key that can't be an _id is refused before it spoils a request.
func TestKeys(t *testing.T) {
	s := httptest.NewServer(http.NotFoundHandler())
	defer s.Close()
	sink := open(t, s.URL, "a").(*sink)
	sink.spec.Key = []int{1}
	var refused []string
	if err := sink.Write(t.Context(), commit(&refused, "", strings.Repeat("x", longestID+1))); err != nil || len(refused) != 2 {
		t.Errorf("%v, refused %q", err, refused)
	}
}

func TestNullKeys(t *testing.T) {
	null, zero := record.Value{Type: record.Numeric, Null: true}, record.Value{Type: record.Numeric, Bytes: []byte("0.0")}
	for _, test := range []struct {
		exact, want string
		key         []record.Value
	}{
		{"true", `[null]`, []record.Value{null}},
		{"true", `0`, []record.Value{zero}},
		{"true", `[null,"0"]`, []record.Value{null, zero}},
		{"false", `["0","0"]`, []record.Value{null, zero}}, // the format of existing indices
	} {
		o, err := connect.ParseOptions(Connector().Sink, map[string]string{"index": "a", "exact_keys": test.exact})
		if err != nil {
			t.Fatal(err)
		}
		warned, columns := false, record.Schema{{Name: "a", Type: record.Numeric}, {Name: "b", Type: record.Numeric}}
		s := &sink{spec: connect.SinkSpec{Options: o, Columns: columns, Key: []int{0, 1}[:len(test.key)], Tell: func(string) { warned = true }}}
		if got, err := s.documentID(&connect.Change{Row: test.key}); got != test.want || err != nil || warned != (test.exact == "false") {
			t.Errorf("got %s (%v, warning: %t), want %s", got, err, warned, test.want)
		}
	}
}

// TestAnswers: what an index says of single documents.
func TestAnswers(t *testing.T) {
	for _, test := range []struct {
		name, item string
		outage     bool
		refused    int
		wrong      string
	}{
		{"taken", `{"index": {"status": 201}}`, false, 0, ""},
		{"it has a later version", `{"index": {"status": 409, "error": {"type": "version_conflict_engine_exception", "reason": "x"}}}`, false, 0, ""},
		{"gone already", `{"delete": {"status": 404, "result": "not_found"}}`, false, 0, ""},
		{"too busy", `{"index": {"status": 429, "error": {"type": "es_rejected_execution_exception", "reason": "x"}}}`, true, 0, "temporarily unavailable"},
		{"closed", `{"index": {"status": 400, "error": {"type": "index_closed_exception", "reason": "closed"}}}`, false, 0, "accepts no documents"},
		{"data stream", `{"index": {"status": 400, "error": {"type": "illegal_argument_exception", "reason": "only create is allowed in data streams"}}}`, false, 0, "accepts no documents"},
		{"refused by Elasticsearch 8", `{"index": {"status": 400, "error": {"type": "document_parsing_exception", "reason": "value: pipeline with id"}}}`, false, 1, ""},
		{"no such index", `{"index": {"status": 404, "error": {"type": "index_not_found_exception", "reason": "no such index [a]"}}}`, false, 0, "no such index [a]"},
		{"refused", `{"index": {"status": 400, "error": {"type": "mapper_parsing_exception", "reason": "x", "caused_by": {"type": "y", "reason": "z"}}}}`, false, 1, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			var body string
			s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				b, _ := io.ReadAll(r.Body)
				body = string(b)
				_, _ = io.WriteString(w, `{"errors": true, "items": [`+test.item+`]}`)
			}))
			defer s.Close()
			var refused []string
			err := open(t, s.URL, "a").Write(t.Context(), commit(&refused, `x"y`))
			if (err == nil) != (test.wrong == "") || err != nil && !strings.Contains(err.Error(), test.wrong) || connect.IsOutage(err) != test.outage || len(refused) != test.refused {
				t.Errorf("%v, refused %q", err, refused)
			}
			want := `{"index":{"_id":"0","version":1000000000000009,"version_type":"external_gte"}}` + "\n" + `{"id":0,"n":"x\"y"}` + "\n"
			if body != want {
				t.Errorf("sent %s", body)
			}
		})
	}
}
