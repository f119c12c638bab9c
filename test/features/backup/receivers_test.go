package backup_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

func TestRestoredReceiversWaitForTheirSecrets(t *testing.T) {
	t.Parallel()
	var delivered atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/replaced" {
			delivered.Store(true)
		} else if r.URL.Path != "/open" {
			t.Errorf("a notification was sent to %s", r.URL)
		}
	}))
	defer server.Close()
	old, archive := process.Start(t, "--partitions", "1"), t.TempDir()
	for name, options := range map[string]string{
		"chat": "'slack', url = '@/slack/abc'", "pager": "'pagerduty', url = '@/pager', routing_key = 'k'", "query": "'webhook', url = '@/query?key=k'",
		"signed": "'webhook', url = '@/signed', secret = 's'", "plain": "'webhook', url = '@/open'",
	} {
		old.SQL("CREATE RECEIVER %s WITH (type = %s)", name, strings.Replace(options, "@", server.URL, 1))
	}
	old.SQL("CREATE TABLE t (id BIGINT PRIMARY KEY)")
	old.SQL("CREATE ALERT any_row AS SELECT id FROM t")
	take(t, old, archive)
	old.Kill()
	n, _ := restored(t, archive, "--live")
	await := func(isDelivered bool, want ...string) {
		process.Eventually(t, func() error {
			var failed []string
			for _, p := range n.Show("SHOW PROBLEMS") {
				if p["problem"] == "receiver_failed" {
					failed = append(failed, p["object"])
				}
			}
			if slices.Sort(failed); !slices.Equal(failed, want) || delivered.Load() != isDelivered {
				return fmt.Errorf("the failed receivers are %v, want %v; delivered: %t", failed, want, delivered.Load())
			}
			return nil
		})
	}
	await(false, "chat", "pager", "query", "signed")
	n.SQL("INSERT INTO t VALUES (1)")
	n.SQL("CREATE OR REPLACE RECEIVER chat WITH (type = 'slack', url = '%s/replaced')", server.URL)
	await(true, "pager", "query", "signed")
}
