package isolation

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// No account includes records after their acknowledgment, so an idle stream must not keep them.
func TestAcknowledgedRecordsAreFreed(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--memory", "256MiB", "--pprof")
	before := nodeHeap(t, n)
	for i := range 24 {
		n.SQL("CREATE STREAM s%d (pad TEXT)", i)
		n.SQL("INSERT INTO s%d SELECT repeat(md5(g::text), 30000) FROM generate_series(1, 4) g", i)
	}
	process.Eventually(t, func() error {
		if grown := nodeHeap(t, n) - before; grown > 24<<20 {
			return fmt.Errorf("the heap has kept %d MiB after appends of 88 MiB", grown>>20)
		}
		return nil
	})
}

func nodeHeap(t *testing.T, n *process.Node) (bytes int64) {
	resp, err := http.Get("http://" + n.HTTP + "/debug/pprof/heap?gc=1&debug=1")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	profile, _ := io.ReadAll(resp.Body)
	_, rest, _ := strings.Cut(string(profile), "# HeapAlloc = ")
	if _, err := fmt.Sscan(rest, &bytes); err != nil {
		t.Fatalf("the heap profile has no size: %v", err)
	}
	return bytes
}
