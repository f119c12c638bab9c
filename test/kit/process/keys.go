package process

import (
	"encoding/json"
	"net/http"
)

// StoredBytes returns the size of a kind of keys, such as "log/batches/NAME". Unlike a query, it scans no stream. The node needs --pprof.
func (n *Node) StoredBytes(kind string) int {
	n.t.Helper()
	resp, err := http.Get("http://" + n.HTTP + "/debug/keys")
	if err != nil {
		n.t.Fatal(err)
	}
	defer resp.Body.Close()
	var counts map[string]struct{ Bytes int }
	if err := json.NewDecoder(resp.Body).Decode(&counts); err != nil {
		n.t.Fatal(err)
	}
	return counts[kind].Bytes
}
