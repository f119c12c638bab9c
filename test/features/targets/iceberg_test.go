package targets

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/test/kit/fakes3"
	"github.com/millrace/millrace/test/kit/process"
)

type object = map[string]json.RawMessage

// restCatalog is an Iceberg REST catalog with one table. Like Iceberg up to 1.10, it answers 400 to a snapshot whose sequence number is taken.
type restCatalog struct {
	mu         sync.Mutex
	created    object
	properties object
	snapshots  []object
	refs       map[string]object
	sequence   int64
	races      bool // another branch takes the next snapshot's sequence number
}

func (c *restCatalog) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case strings.HasSuffix(r.URL.Path, "/config"):
		fmt.Fprint(w, "{}")
	case strings.HasSuffix(r.URL.Path, "/tables") && json.NewDecoder(r.Body).Decode(&c.created) == nil:
	case c.created == nil:
		w.WriteHeader(http.StatusNotFound)
	case r.Method == http.MethodPost:
		w.WriteHeader(c.commit(r))
	default:
		json.NewEncoder(w).Encode(map[string]any{"metadata": map[string]any{
			"format-version": 2, "table-uuid": "1b4e28ba-2fa1-41d2-883f-0016d3cca427", "location": "s3://bucket/t", "last-sequence-number": c.sequence,
			"schemas": []any{c.created["schema"]}, "partition-specs": []any{c.created["partition-spec"]}, "properties": c.properties,
			"current-snapshot-id": c.refs["main"]["snapshot-id"], "snapshots": c.snapshots, "refs": c.refs,
		}})
	}
}

func (c *restCatalog) commit(r *http.Request) int {
	var request struct {
		Updates []struct {
			Action            string
			Updates, Snapshot object
			ID                json.RawMessage   `json:"snapshot-id"`
			IDs               []json.RawMessage `json:"snapshot-ids"`
		}
	}
	if json.NewDecoder(r.Body).Decode(&request) != nil {
		return http.StatusBadRequest
	}
	if c.races && len(request.Updates) > 1 {
		c.races, c.sequence = false, c.sequence+1
		return http.StatusBadRequest
	}
	for _, u := range request.Updates {
		switch u.Action {
		case "set-properties":
			maps.Copy(c.properties, u.Updates)
		case "add-snapshot":
			c.snapshots, c.sequence = append(c.snapshots, u.Snapshot), c.sequence+1
		case "set-snapshot-ref":
			c.refs["main"] = object{"type": []byte(`"branch"`), "snapshot-id": u.ID}
		case "remove-snapshots":
			c.snapshots = slices.DeleteFunc(c.snapshots, func(s object) bool { return string(s["snapshot-id"]) == string(u.IDs[0]) })
		}
	}
	return http.StatusOK
}

func (c *restCatalog) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func TestIcebergSinkBesideABranch(t *testing.T) {
	t.Parallel()
	bucket, err := fakes3.Start("127.0.0.1")
	must(t, err)
	defer bucket.Close()
	c := &restCatalog{properties: object{}, refs: map[string]object{}}
	catalog := httptest.NewServer(c)
	defer catalog.Close()
	n := process.New(t, "--partitions", "1")
	n.Env = fakes3.Env()
	n.Restart()
	_, endpoint, _ := strings.Cut(bucket.URL(), "endpoint=")
	n.SQL("CREATE CONNECTION lake WITH (type = 's3', url = '%s', bucket = 'bucket', credentials = 'aws', catalog_url = '%s')", endpoint, catalog.URL)
	n.SQL("CREATE TABLE t (id INT PRIMARY KEY)")
	n.SQL("CREATE SINK out FROM t WITH (connection = lake, format = 'iceberg', table = 'shop.t', keep_snapshots = 3, compact = false, commit = '20ms', size = '1B')")
	commit := func(id int, sequence int64) {
		t.Helper()
		n.SQL("INSERT INTO t VALUES (%d)", id)
		process.Eventually(t, func() (err error) {
			sink := n.Show("SHOW SINKS")[0]
			if sink["state"] == "failed" {
				t.Fatal(sink)
			}
			c.locked(func() {
				if c.sequence < sequence {
					err = fmt.Errorf("row %d is not committed: %v", id, sink)
				}
			})
			return err
		})
	}
	for id := 1; id <= 3; id++ {
		commit(id, int64(id))
	}
	c.locked(func() {
		c.refs["audit"] = object{"type": []byte(`"branch"`), "snapshot-id": c.refs["main"]["snapshot-id"], "min-snapshots-to-keep": []byte("100")}
		c.races = true
	})
	for id := 4; id <= 8; id++ {
		commit(id, int64(id+1))
	}
	var kept []string
	c.locked(func() {
		for _, s := range c.snapshots {
			kept = append(kept, string(s["sequence-number"]))
		}
	})
	contains(t, kept, "[1 2 3 7 8 9]")
}
