package soak

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// password is the superuser's. Authentication is on, because the audit log exists only then.
const password = "a password for the soak test"

// startCluster starts three nodes whose limits are small, so that logs and stores reach their steady state within minutes.
func startCluster(t *testing.T) []*process.Node {
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte(password), 0o600); err != nil {
		t.Fatal(err)
	}
	var nodes []*process.Node
	for i := range 3 {
		n := process.New(t, "--name", fmt.Sprint("n", i+1), "--admin-password-file", file, "--pprof", "--partitions", "3", "--memory", "256MiB", "--compact", "4KiB")
		if i > 0 {
			n.Args = append(n.Args, "--join", nodes[0].Gossip)
		}
		n.Restart()
		nodes = append(nodes, n)
	}
	return nodes
}

func pgURL(n *process.Node) string {
	return fmt.Sprintf("host=127.0.0.1 port=%s user=admin password='%s' dbname=millrace sslmode=disable", n.PG[strings.LastIndex(n.PG, ":")+1:], password)
}

func get(ctx context.Context, n *process.Node, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.HTTP+path, nil)
	if err != nil {
		return nil, err
	}
	req.SetBasicAuth("admin", password)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("GET %s: %s: %s", path, resp.Status, body)
	}
	return body, err
}

// numbered matches the names of the objects that the load creates and drops.
var numbered = regexp.MustCompile(`churn_\d+`)

const (
	indexSurplus      = "keys: log/index beyond the batches"
	heapWithoutCaches = "memory: heap without caches"
	cachePrefix       = "percent of its budget: cache "
)

// heapCaches are the parts of the memory budget that take longer than the warm-up to fill. Each is measured against its budget.
var heapCaches = []string{"state", "decoded", "backlog"}

// measure returns the current value of each series of a node.
func measure(ctx context.Context, n *process.Node) (map[string]float64, error) {
	if _, err := get(ctx, n, "/debug/pprof/heap?gc=1"); err != nil { // so that the heap has no garbage
		return nil, err
	}
	metrics, err := get(ctx, n, "/metrics")
	if err != nil {
		return nil, err
	}
	names := map[string]string{
		"go_goroutines": "goroutines", "go_memstats_heap_alloc_bytes": heapWithoutCaches, "process_resident_memory_bytes": "memory: resident",
		"process_open_fds": "open files", `millrace_disk_bytes{store="log"}`: "disk: log", `millrace_disk_bytes{store="state"}`: "disk: state",
	}
	values, all := map[string]float64{}, map[string]float64{}
	for lines := bufio.NewScanner(bytes.NewReader(metrics)); lines.Scan(); {
		if at := strings.LastIndexByte(lines.Text(), ' '); at > 0 && lines.Text()[0] != '#' {
			values["metric series"]++
			all[lines.Text()[:at]], _ = strconv.ParseFloat(lines.Text()[at+1:], 64)
		}
	}
	for metric, name := range names {
		var ok bool
		if values[name], ok = all[metric]; !ok {
			return nil, fmt.Errorf("the metric %s is missing", metric)
		}
	}
	for _, part := range heapCaches {
		used, budget := all[`millrace_memory_used_bytes{part="`+part+`"}`], all[`millrace_memory_budget_bytes{part="`+part+`"}`]
		if budget == 0 {
			return nil, fmt.Errorf("the memory budget has no part %q", part)
		}
		values[heapWithoutCaches] -= used
		values[cachePrefix+part] = 100 * used / budget
	}
	encoded, err := get(ctx, n, "/debug/keys")
	if err != nil {
		return nil, err
	}
	var prefixes map[string]struct{ Keys, Bytes float64 }
	if err := json.Unmarshal(encoded, &prefixes); err != nil {
		return nil, err
	}
	for prefix, count := range prefixes {
		prefix = numbered.ReplaceAllString(prefix, "churn")
		values["keys: "+prefix] += count.Keys
		values["bytes: "+prefix] += count.Bytes
		if strings.HasPrefix(prefix, "log/batches/") {
			values[indexSurplus] -= count.Keys
		}
	}
	// Each batch has an index entry, and batches have series of their own.
	values[indexSurplus] += values["keys: log/index"]
	delete(values, "keys: log/index")
	delete(values, "bytes: log/index")
	return values, nil
}
