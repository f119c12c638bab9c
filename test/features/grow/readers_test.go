package grow_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/test/kit/process"
)

// replica is what a subscriber or a sink has received of a view.
type replica struct {
	t       testing.TB
	mu      sync.Mutex
	rows    map[string]int64 // multiplicities, by the values joined with spaces
	changes int
}

func (r *replica) add(row string, weight int64) {
	r.changes++
	if r.rows[row] += weight; r.rows[row] == 0 {
		delete(r.rows, row)
	}
}

// awaitRows waits until the replica has exactly some rows, and returns the number of changes that it has received.
func (r *replica) awaitRows(rows [][]string) (changes int) {
	r.t.Helper()
	want := map[string]int64{}
	for _, row := range rows {
		want[strings.Join(row, " ")]++
	}
	process.Eventually(r.t, func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		if changes = r.changes; !maps.Equal(r.rows, want) {
			return fmt.Errorf("the replica has %v, want %v", r.rows, want)
		}
		return nil
	})
	return changes
}

// subscribe follows a view until the test ends. The subscription must not fail.
func (c *cluster) subscribe(view string, opts ...client.SubscribeOption) *replica {
	r, cl := &replica{t: c.t, rows: map[string]int64{}}, c.client()
	var following sync.WaitGroup
	c.t.Cleanup(following.Wait)
	following.Go(func() {
		for change, err := range cl.Subscribe(c.t.Context(), view, opts...) {
			if err != nil {
				if c.t.Context().Err() == nil {
					c.t.Errorf("the subscription to %s failed: %v", view, err)
				}
				return
			}
			r.mu.Lock()
			for _, row := range change.Rows {
				var values []string
				for _, v := range row.Values {
					values = append(values, string(record.AppendTextValue(nil, v)))
				}
				r.add(strings.Join(values, " "), row.Weight)
			}
			r.mu.Unlock()
		}
	})
	return r
}

// sinkOf writes a view that has the key usr and a column n to a webhook. The replica has these two columns.
func (c *cluster) sinkOf(view string) *replica {
	type message struct {
		Tick uint64
		Op   string
		Row  struct{ Usr, N int64 }
	}
	r, newest := &replica{t: c.t, rows: map[string]int64{}}, map[int64]message{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.ContentLength == 0 { // CREATE SINK checks the endpoint
			return
		}
		var batch []message
		if err := json.NewDecoder(req.Body).Decode(&batch); err != nil { // a node was killed while it was sending
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, m := range batch {
			old := newest[m.Row.Usr]
			if m.Tick <= old.Tick {
				continue
			}
			if old.Op == "upsert" {
				r.add(fmt.Sprint(old.Row.Usr, old.Row.N), -1)
			}
			if newest[m.Row.Usr] = m; m.Op == "upsert" {
				r.add(fmt.Sprint(m.Row.Usr, m.Row.N), 1)
			}
		}
	}))
	c.t.Cleanup(server.Close)
	c.SQL("CREATE SINK %s_hook FROM %[1]s WITH (connector = 'webhook', url = '%s', batch = 100)", view, server.URL)
	return r
}
