package webhook_test

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/proxy"
	"github.com/millrace/millrace/test/kit/sinkcheck"
)

type message struct {
	ID, Op string
	Tick   uint64
	Row    json.RawMessage
}

// receiver keeps the newest message of each key, as the documentation advises.
type receiver struct {
	mu     sync.Mutex
	newest map[string]map[string]message // by path and key
	ids    map[string]bool
	status func(m message) int // nil or 0: the message is accepted
}

func startReceiver(t *testing.T) (*receiver, string) {
	r := &receiver{newest: map[string]map[string]message{}, ids: map[string]bool{}}
	server := httptest.NewServer(r)
	t.Cleanup(server.Close)
	return r, server.Listener.Addr().String()
}

func (r *receiver) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	var m message
	var key struct{ K0, K1 json.RawMessage }
	body, _ := io.ReadAll(req.Body)
	if json.Unmarshal(body, &m) != nil || json.Unmarshal(m.Row, &key) != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.status != nil && r.status(m) != 0 {
		w.WriteHeader(r.status(m))
		return
	}
	if r.newest[req.URL.Path] == nil {
		r.newest[req.URL.Path] = map[string]message{}
	}
	rows, name := r.newest[req.URL.Path], fmt.Sprintf("%s,%s", key.K0, key.K1)
	if r.ids[m.ID] = true; m.Tick >= rows[name].Tick {
		rows[name] = m
	}
}

func (r *receiver) rows(path string) []message {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Values(r.newest[path])), func(m message) bool { return m.Op == "delete" })
}

func (r *receiver) answer(status func(message) int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status = status
}

func TestOracle(t *testing.T) {
	t.Parallel()
	r, address := startReceiver(t)
	p := proxy.Start(t, address)
	sinkcheck.Oracle{
		Options: func(t *sinkcheck.Table) string {
			return "connector = 'webhook', url = 'http://" + p.Addr + "/" + t.Name + "'"
		},
		Read: func(t *sinkcheck.Table) (rows []map[string]any, err error) {
			for _, m := range r.rows("/" + t.Name) {
				row, err := t.DecodeJSON(m.Row)
				if err != nil {
					return nil, err
				}
				rows = append(rows, row)
			}
			return rows, nil
		},
		Keys: [][]string{{"text", "text"}, {"numeric"}}, NullKeys: true, Proxy: p,
		Fill: func(full bool) error {
			r.answer(func(message) int { return map[bool]int{true: http.StatusTooManyRequests}[full] })
			return nil
		},
	}.Run(t)
}

// TestInterruptedSnapshot checks that a repeated initial snapshot reuses its message IDs, and that a row deleted in between is reported as deleted.
func TestInterruptedSnapshot(t *testing.T) {
	t.Parallel()
	r, address := startReceiver(t)
	r.answer(func(message) int {
		if len(r.ids) >= 5 {
			return http.StatusServiceUnavailable
		}
		return 0
	})
	n := process.Start(t)
	n.SQL("CREATE TABLE t (k0 bigint PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 10)")
	n.SQL("CREATE SINK s FROM t WITH (connector = 'webhook', url = 'http://%s/t', commit = '100ms')", address)
	process.Eventually(t, func() error {
		if got := len(r.rows("/t")); got != 5 {
			return fmt.Errorf("the receiver has %d rows", got)
		}
		return nil
	})
	n.SQL("DELETE FROM t")
	n.Kill()
	r.answer(nil)
	n.Restart()
	sinkcheck.CatchUp(t, n)
	if rows := r.rows("/t"); len(rows) != 0 || len(r.ids) != 20 {
		t.Errorf("the receiver has %d rows after %d distinct messages; want 0 rows after 10 upserts and 10 deletions", len(rows), len(r.ids))
	}
}
