package webhook

import (
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/test/kit/sinkcheck"
)

// receiver is a program that takes changes and remembers which it has seen.
type receiver struct {
	*testing.T
	mu   sync.Mutex
	rows map[int64]sinkcheck.Row
	seen map[string]string // body by Idempotency-Key
	busy int
}

func (r *receiver) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	body, err := io.ReadAll(request.Body)
	if err != nil || request.Method != "POST" {
		return // its writer was killed, or asks whether there is somebody
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.busy++; r.busy%50 == 0 {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	key := request.Header.Get("Idempotency-Key")
	if before, ok := r.seen[key]; key == "" || ok && before != string(body) {
		r.Errorf("the key %q is of two bodies: %s and %s", key, before, body)
	}
	r.seen[key] = string(body)
	if body[0] != '[' {
		body = []byte("[" + string(body) + "]")
	}
	var changes []struct {
		ID, Op string
		Tick   uint64
		Row    sinkcheck.Row
	}
	if err := json.Unmarshal(body, &changes); err != nil {
		r.Errorf("%s: %v", body, err)
	}
	for _, c := range changes {
		if !strings.HasPrefix(c.ID, "sinkcheck/") {
			r.Errorf("a change is called %q", c.ID)
		}
		if delete(r.rows, c.Row.ID); c.Op == "upsert" {
			r.rows[c.Row.ID] = c.Row
		}
	}
}

func TestSink(t *testing.T) {
	for name, batch := range map[string]string{"single": "1", "batches": "20"} {
		t.Run(name, func(t *testing.T) {
			r := &receiver{T: t, rows: map[int64]sinkcheck.Row{}, seen: map[string]string{}}
			server := httptest.NewServer(r)
			defer server.Close()
			sinkcheck.Run(t, sinkcheck.Target{
				Connector: Connector(), Options: map[string]string{"url": server.URL, "batch": batch}, Rule: sinkcheck.AtLeastOnce,
				Rows: func(context.Context) ([]sinkcheck.Row, error) {
					r.mu.Lock()
					defer r.mu.Unlock()
					return slices.Collect(maps.Values(r.rows)), nil
				},
			})
		})
	}
}
