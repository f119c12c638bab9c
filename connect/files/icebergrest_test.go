package files

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/connect"
)

// restMock is a catalog with one table, a prefix and OAuth, which Iceberg's reference server in the system tests lacks. It stores the table in a directory.
type restMock struct {
	mu        sync.Mutex
	table     *directoryCatalog
	depth     int         // of the namespaces that exist; a parent must exist first
	token     int         // the number of the valid token
	loseReply bool        // the next commit succeeds, but is answered with 504
	branched  int64       // sequence numbers that another branch has used
	races     bool        // it uses one just before the next snapshot
	tagged    func() bool // whether the first snapshot has a tag by now; may be nil
	removals  int         // the snapshots whose removal was requested
}

func (c *restMock) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	const tables = "/v1/lake/namespaces/shop\x1feu/tables"
	meta, err := c.table.load(r.Context())
	switch route := r.Method + " " + r.URL.Path; {
	case route == "POST /v1/oauth/tokens" && r.FormValue("client_secret") == "hush":
		fmt.Fprintf(w, `{"access_token":"t%d"}`, c.token)
	case route == "POST "+tables+"/t" && err == nil && r.Header.Get("Authorization") == "Bearer for-table":
		w.WriteHeader(c.commit(r, meta))
	case r.Header.Get("Authorization") != fmt.Sprint("Bearer t", c.token):
		w.WriteHeader(http.StatusUnauthorized)
	case route == "GET /v1/config" && r.FormValue("warehouse") == "w":
		fmt.Fprint(w, `{"overrides":{"prefix":"lake"}}`)
	case route == "POST /v1/lake/namespaces":
		var request struct{ Namespace []string }
		if json.NewDecoder(r.Body).Decode(&request) == nil && len(request.Namespace) == c.depth+1 {
			c.depth++
		} else {
			w.WriteHeader(http.StatusNotFound)
		}
	case route == "POST "+tables && c.depth == 2 && c.table.create(r.Context(), newShapes(sinkColumns), newSpec(nil)) == nil:
	case route == "GET "+tables+"/t" && err == nil:
		meta.LastSequence += c.branched
		if c.tagged != nil && c.tagged() {
			meta.Refs["kept"] = map[string]json.RawMessage{"type": []byte(`"tag"`), "snapshot-id": fmt.Append(nil, meta.Snapshots[0].ID)}
		}
		json.NewEncoder(w).Encode(map[string]any{"metadata": meta, "config": map[string]string{"token": "for-table"}})
	default:
		w.WriteHeader(http.StatusNotFound)
	}
}

func (c *restMock) commit(r *http.Request, meta *tableMetadata) int {
	var request struct {
		Updates []struct {
			Action   string
			Updates  map[string]string
			Snapshot *snapshot
		}
	}
	if json.NewDecoder(r.Body).Decode(&request) != nil {
		return http.StatusBadRequest
	}
	u := &tableUpdate{set: request.Updates[0].Updates}
	if len(request.Updates) > 1 {
		u.snapshot = request.Updates[1].Snapshot
	}
	for _, update := range request.Updates {
		if update.Action == "remove-snapshots" {
			c.removals++
		}
	}
	if c.races && u.snapshot != nil {
		c.races, c.branched = false, 1
		return http.StatusBadRequest
	}
	if c.table.commit(r.Context(), meta, u) != nil || c.loseReply {
		c.loseReply = false
		return http.StatusGatewayTimeout
	}
	return http.StatusOK
}

func TestRESTCatalog(t *testing.T) {
	m := newMemory()
	mock := &restMock{table: &directoryCatalog{store: m, folder: "out"}}
	server := httptest.NewTLSServer(mock)
	defer server.Close()
	d := newDriver(t, m, nil, asIceberg)
	connectWith := func(secret string) (err error) {
		d.spec.Options, err = connect.ParseOptions(slices.Concat(CatalogOptions, SinkOptions), map[string]string{
			"format": "iceberg", "size": "1B", "table": "shop.eu.t", "catalog_url": server.URL, "catalog_warehouse": "w", "catalog_client_id": "sink", "catalog_client_secret": secret,
			"ca": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})),
		})
		d.must(err)
		return d.start()
	}
	d.fails(connectWith("wrong"), "obtaining a token")
	d.must(connectWith("hush"), d.write(1, false, 1))
	mock.mu.Lock()
	mock.token, mock.loseReply = 1, true
	mock.mu.Unlock()
	if err := d.write(2, false, 2); !connect.IsOutage(err) {
		t.Fatalf("got %v", err)
	}
	if d.must(d.start()); d.at != 2 {
		t.Fatalf("the position is %d", d.at)
	}
	mock.mu.Lock()
	mock.races = true
	mock.mu.Unlock()
	d.must(d.write(3, false, 3))
	d.expect(1, 2, 3)
}

func TestTagThatIsCreatedDuringACommit(t *testing.T) {
	m := newMemory()
	mock := &restMock{table: &directoryCatalog{store: m, folder: "out"}}
	server := httptest.NewServer(mock)
	defer server.Close()
	d := newDriver(t, m, nil, asIceberg)
	var err error
	d.spec.Options, err = connect.ParseOptions(slices.Concat(CatalogOptions, SinkOptions), map[string]string{
		"format": "iceberg", "size": "1B", "keep_snapshots": "1", "table": "shop.eu.t", "catalog_url": server.URL, "catalog_warehouse": "w",
		"catalog_client_id": "sink", "catalog_client_secret": "hush",
	})
	d.must(err)
	d.must(d.start(), d.write(1, false, 1))
	mock.mu.Lock()
	mock.tagged = func() bool { // once the sink has loaded the table and written its second manifest list
		return len(slices.DeleteFunc(m.names(), func(name string) bool { return !strings.Contains(name, "snap-") })) > 1
	}
	mock.mu.Unlock()
	for want, id := range []int64{2, 3} { // the second snapshot has no tag
		d.must(d.write(uint64(id), false, id))
		mock.mu.Lock()
		if mock.removals != want {
			t.Errorf("%d snapshots have been removed after tick %d, want %d", mock.removals, id, want)
		}
		mock.mu.Unlock()
	}
}
