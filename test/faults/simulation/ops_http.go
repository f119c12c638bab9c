package simulation

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"
)

// httpOperations use the routes on which the Python and TypeScript clients rely.
var httpOperations = []operation{
	{name: "ingest", weight: 4, run: ingestOnce, draw: func(g *generator) string { return fmt.Sprintf("into=%s rows=%d", g.pick(stream), 1+g.IntN(g.rows)) }},
	{name: "follow-together", weight: 2, run: followTogether, draw: func(g *generator) string { return "of=" + g.pick(table) + " into=" + g.pick(stream) }},
}

func (w *world) httpClient() *http.Client {
	return &http.Client{Timeout: time.Minute, Transport: &http.Transport{
		DisableKeepAlives: true, DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return w.clients.Dial(ctx, addr, 0) },
	}}
}

// request sends a request to the nodes in turn, until read has no complaint about a successful response.
func (w *world) request(check, method, path string, header http.Header, body []byte, read func(io.Reader) string) {
	attempt := w.step.number("via")
	w.eventually(check, func() string {
		nodes := w.addresses(httpPort)
		req, err := http.NewRequest(method, "http://"+nodes[attempt%len(nodes)]+path, bytes.NewReader(body))
		w.must(err)
		req.Header, attempt = header, attempt+1
		resp, err := w.httpClient().Do(req)
		if err != nil {
			return err.Error()
		}
		defer resp.Body.Close()
		if resp.StatusCode == http.StatusOK {
			return read(resp.Body)
		}
		text, _ := io.ReadAll(resp.Body)
		if resp.StatusCode != http.StatusServiceUnavailable && resp.StatusCode != http.StatusTooManyRequests { // a client would give up
			w.fail(check, "%s: %s", resp.Status, text)
		}
		return resp.Status + string(text)
	})
}

// ingestOnce repeats a request with an idempotency key until it has succeeded twice.
func ingestOnce(w *world, s Step) {
	o := w.arg("into")
	rows := w.newRows(o, s.number("rows"))
	var body []byte
	for _, r := range rows {
		body = fmt.Appendf(body, `{"id":%d,"k":%d,"v":%d}`, r.id, r.k, r.v)
	}
	w.settle() // the request cannot name a tick, so every node must know the stream's name
	for range 2 {
		finish := w.disturb(nil)
		w.request("ingest", http.MethodPost, "/ingest/"+w.qualified(o), http.Header{"Idempotency-Key": {"key"}}, body, func(r io.Reader) string {
			var answer struct{ Tick int64 }
			err := json.NewDecoder(r).Decode(&answer)
			w.raiseMinTick(answer.Tick)
			return complaint(err)
		})
		finish()
	}
	o.rows = slices.Concat(o.rows, rows)
	w.checkRows(o, w.read(o))
}

// followTogether checks that a subscription which resumes receives both rows of a transaction in one event.
func followTogether(w *world, _ Step) {
	a, b := w.arg("of"), w.arg("into")
	inA, inB := w.newRows(a, 1), w.newRows(b, 1)
	var event struct {
		Tick    int64
		Changes []struct{}
	}
	await := func(changes int) {
		path := fmt.Sprintf("/subscribe?a=%s&a.id=%d&b=%s&b.id=%d&_after=%d", w.qualified(a), inA[0].id, w.qualified(b), inB[0].id, event.Tick)
		w.request("subscription", http.MethodGet, path, http.Header{}, nil, func(r io.Reader) string {
			for lines := bufio.NewScanner(r); lines.Scan(); {
				data := strings.TrimPrefix(lines.Text(), "data: ")
				switch {
				case !strings.HasPrefix(data, `{"tick"`) || json.Unmarshal([]byte(data), &event) != nil:
				case len(event.Changes) == changes:
					return ""
				case len(event.Changes) > 0:
					w.fail("subscription", "%s has received %s", path, data)
				}
			}
			return "no event with the rows"
		})
	}
	w.settle() // as in ingestOnce
	await(0)
	w.write(effect{
		fmt.Sprintf("BEGIN; %s; %s; COMMIT", insertStatement(w.qualified(a), inA), insertStatement(w.qualified(b), inB)),
		map[*object][]row{a: slices.Concat(a.rows, inA), b: slices.Concat(b.rows, inB)},
	})
	await(2)
}
