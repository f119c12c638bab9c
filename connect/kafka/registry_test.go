package kafka

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

// A record waits while the registry is away; what the registry doesn't know, and what isn't Avro, stays as it came.
func TestSchemas(t *testing.T) {
	away := true
	answers := map[string]any{
		"/schemas/ids/1":             map[string]any{"schema": `{"type":"record","name":"R","fields":[{"name":"a","type":"A"}]}`, "references": []any{map[string]any{"name": "A", "subject": "a/b", "version": 2}}},
		"/subjects/a%2Fb/versions/2": map[string]any{"schema": `{"type":"enum","name":"A","symbols":["X","Y"]}`},
		"/schemas/ids/2":             map[string]any{"schema": `"string"`},
		"/schemas/ids/3":             map[string]any{"schema": `{}`, "schemaType": "JSON"},
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch a := answers[r.URL.EscapedPath()]; {
		case away:
			w.WriteHeader(http.StatusServiceUnavailable)
		case a == nil:
			w.WriteHeader(http.StatusNotFound)
			fmt.Fprint(w, `{"error_code":40403}`)
		default:
			if err := json.NewEncoder(w).Encode(a); err != nil {
				t.Error(err)
			}
		}
	}))
	defer server.Close()
	s, err := newSchemas(options(t, map[string]string{"registry": server.URL}))
	if err != nil {
		t.Fatal(err)
	}
	s.wait = 0
	if err := s.record(t.Context(), &connect.Record{Value: []byte("\x00\x00\x00\x00\x01\x02")}); fault.KindOf(err) != fault.Unavailable {
		t.Fatalf("while the registry is away: %v", err)
	}
	away = false
	for _, c := range []struct{ key, value, wantKey, want string }{
		{"\x00\x00\x00\x00\x02\x04k1", "\x00\x00\x00\x00\x01\x02", "k1", `{"a":"Y"}`},
		{"k", "\x00\x00\x00\x00\x01\x09", "k", "\x00\x00\x00\x00\x01\x09"},
		{"\x00\x00\x00\x00\x00\x00\x00\x07", "\x00\x00\x00\x00\x63\x02", "\x00\x00\x00\x00\x00\x00\x00\x07", "\x00\x00\x00\x00\x63\x02"},
		{"", "\x00\x00\x00\x00\x03{\"a\":1}", "", "\x00\x00\x00\x00\x03{\"a\":1}"},
		{`"k"`, `{"a":1}`, `"k"`, `{"a":1}`},
	} {
		r := connect.Record{Key: []byte(c.key), Value: []byte(c.value)}
		if err := s.record(t.Context(), &r); err != nil || string(r.Key) != c.wantKey || string(r.Value) != c.want {
			t.Errorf("%q %q: %q %q, %v", c.key, c.value, r.Key, r.Value, err)
		}
	}
	answers["/schemas/ids/99"] = map[string]any{"schema": `"int"`} // the id is given after a record had it by mistake
	if got, err := s.open(t.Context(), []byte("\x00\x00\x00\x00\x63\x02")); err != nil || string(got) != "1" {
		t.Errorf("a schema that came later: %q, %v", got, err)
	}
}
