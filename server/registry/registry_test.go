package registry

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/datadriven"
)

// memory is a Store of several registries, as nodes have it.
type memory struct {
	mu      sync.Mutex
	entries [][]byte
}

func (m *memory) Load(_ context.Context, after int64, _ bool, entry func(int64, []byte) error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := int(after); i < len(m.entries); i++ {
		if err := entry(int64(i+1), m.entries[i]); err != nil {
			return err
		}
	}
	return nil
}

func (m *memory) Append(_ context.Context, number int64, text []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if int(number) != len(m.entries)+1 {
		return ErrTaken
	}
	m.entries = append(m.entries, text)
	return nil
}

func nodes(n int) []http.Handler {
	store := &memory{}
	var out []http.Handler
	for range n {
		mux := http.NewServeMux()
		NewServer(New(store), slog.New(slog.DiscardHandler)).Register(mux, func(h http.Handler) http.Handler { return h })
		out = append(out, TrimSlash(mux))
	}
	return out
}

func ask(h http.Handler, method, path, body string) (int, string) {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(method, path, strings.NewReader(body)))
	return w.Code, w.Body.String()
}

// Each request goes to another of two nodes than the one before. A body that is a schema is sent as one: its first word is the type.
func TestAPI(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		all, turn := nodes(2), 0
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			body := d.Input
			if kind, schema, ok := strings.Cut(body, " "); ok && languages[kind] != nil {
				schema, refs, _ := strings.Cut(schema, "\nreferences ")
				in := map[string]any{"schema": schema, "schemaType": kind}
				if refs != "" {
					in["references"] = json.RawMessage(refs)
				}
				text, err := json.Marshal(in)
				if err != nil {
					t.Fatal(err)
				}
				body = string(text)
			}
			turn++
			code, out := ask(all[turn%2], d.Cmd, "/"+d.CmdArgs[0].Key+valueOf(d.CmdArgs[0]), body)
			if !json.Valid([]byte(out)) { // the text of a protobuf schema
				return fmt.Sprintf("%d %s\n", code, strings.TrimSpace(out))
			}
			var pretty bytes.Buffer
			enc := json.NewEncoder(&pretty)
			enc.SetEscapeHTML(false)
			if err := enc.Encode(json.RawMessage(out)); err != nil {
				t.Fatal(err)
			}
			return fmt.Sprintf("%d %s", code, pretty.String())
		})
	})
}

// valueOf gives back what datadriven takes for a value: the query after the first =.
func valueOf(a datadriven.CmdArg) string {
	if len(a.Vals) == 0 {
		return ""
	}
	return "=" + strings.Join(a.Vals, ",")
}

// No id is given twice, also when all register at once through different nodes, and all nodes tell the same.
func TestIDsAreGivenOnce(t *testing.T) {
	const workers, each = 6, 20
	all := nodes(3)
	var mu sync.Mutex
	of := map[int]string{}
	var group sync.WaitGroup
	for w := range workers {
		group.Go(func() {
			for i := range each {
				schema := fmt.Sprintf(`{"type":"enum","name":"e%d","symbols":["a%d"]}`, w, i)
				body, _ := json.Marshal(map[string]string{"schema": schema})
				code, out := ask(all[(w+i)%len(all)], "POST", fmt.Sprintf("/subjects/s%d-%d/versions", w, i), string(body))
				var got struct{ ID int }
				if err := json.Unmarshal([]byte(out), &got); code != http.StatusOK || err != nil {
					t.Errorf("%d %s", code, out)
					return
				}
				mu.Lock()
				if before, ok := of[got.ID]; ok {
					t.Errorf("id %d is that of %s and of %s", got.ID, before, schema)
				}
				of[got.ID] = schema
				mu.Unlock()
			}
		})
	}
	group.Wait()
	if len(of) != workers*each {
		t.Fatalf("%d ids for %d schemas", len(of), workers*each)
	}
	for id, schema := range of {
		for i, n := range all {
			if _, out := ask(n, "GET", fmt.Sprintf("/schemas/ids/%d/schema", id), ""); out != schema {
				t.Errorf("node %d has %s as schema %d, not %s", i, out, id, schema)
			}
		}
	}
}

func TestProtobufCompatibility(t *testing.T) {
	const v2, v3 = `syntax = "proto2"; `, `syntax = "proto3"; `
	for _, c := range []struct {
		syntax, old, next string
		compatible        bool
	}{
		{v3, `package a; message M {}`, `package b; message M {}`, false},
		{v2, `message M { required int32 a = 1; }`, `message M {}`, false},
		{v2, `message M {}`, `message M { required int32 a = 1; }`, false},
		{v2, `message M { optional int32 a = 1; }`, `message M {}`, true},
		{v3, `message M { oneof o { int32 a = 1; int32 b = 2; } }`, `message M { oneof o { int32 a = 1; } }`, false},
		{v3, `message M { oneof o { int32 a = 1; int32 b = 2; } }`, `message M {}`, true},
		{v3, `message M { oneof o { int32 a = 1; int32 b = 2; } }`, `message M { int32 a = 1; int32 b = 2; }`, true},
		{v3, `message M { int32 a = 1; int32 b = 2; }`, `message M { oneof o { int32 a = 1; int32 b = 2; } }`, false},
		{v3, `message M { optional int32 a = 1; }`, `message M {}`, true},
		{v3, `message M { string a = 1; }`, `message M { repeated string a = 1; }`, true},
		{v2, `message M { optional bytes a = 1; }`, `message M { repeated bytes a = 1; }`, true},
		{v3, `message M { M a = 1; }`, `message M { repeated M a = 1; }`, true},
		{v2, `message M { optional int32 a = 1; }`, `message M { repeated int32 a = 1; }`, false},
		{v3, `message M { repeated int32 a = 1; }`, `message M { int32 a = 1; }`, false},
		{v3, `message M { message N {} }`, `message M {}`, false},
		{v3, `message M { message N { int32 a = 1; } }`, `message M { message N { string a = 1; } }`, false},
		{v3, `message M { map<string, int32> a = 1; }`, `message M { map<string, int64> b = 1; }`, true},
		{v3, `message M { map<string, int32> a = 1; }`, `message M { map<string, string> a = 1; }`, false},
	} {
		err := protobufLanguage{}.reads(&Schema{Text: c.syntax + c.next}, nil, &Schema{Text: c.syntax + c.old}, nil)
		if (err == nil) != c.compatible || err != nil && !isSaid(err, incompatible) {
			t.Errorf("from %s to %s: %v", c.old, c.next, err)
		}
	}
}
