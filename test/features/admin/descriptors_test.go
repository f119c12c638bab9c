package admin

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

func TestIdleConnectionsLeaveDescriptors(t *testing.T) {
	t.Parallel()
	n := process.New(t, "--partitions", "2")
	limited := filepath.Join(t.TempDir(), "limited")
	if err := os.WriteFile(limited, fmt.Appendf(nil, "#!/bin/sh\nulimit -n 1024\nexec %q \"$@\"\n", n.Program), 0o700); err != nil {
		t.Fatal(err)
	}
	n.Program = limited
	n.Restart()
	session := process.Connect(t, n.URL()).PgConn
	n.SQL("CREATE STREAM s (v TEXT)")
	flood := func(address, greeting string) {
		for range 1100 {
			c, err := net.Dial("tcp", address)
			if err != nil {
				continue // a refused connection may be reset this early
			}
			t.Cleanup(func() { c.Close() })
			if _, err := c.Write([]byte(greeting)); err == nil && greeting != "" {
				_, _ = c.Read(make([]byte, 512))
			}
		}
		insert := "INSERT INTO s SELECT string_agg(md5(random()::text), '') FROM generate_series(1, 32000)"
		if _, err := session.Exec(t.Context(), insert).ReadAll(); err != nil {
			t.Fatalf("after connections to %s: %v", address, err)
		}
	}

	// Idle HTTP connections make room for new clients of all protocols.
	flood(n.HTTP, "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n")
	flood(n.HTTP, "")
	n.Await("SELECT count(*) FROM s", "[[2]]")

	// The clients of other protocols leave room for health checks and operators.
	flood(n.PG, "")
	flood(n.Kafka, "")
	page, err := http.Get("http://" + n.HTTP + "/readyz")
	if err != nil || page.StatusCode != http.StatusOK {
		t.Fatalf("/readyz: %v, %v", page, err)
	}
	page.Body.Close()
	n.MustCommand("cluster", "status")

	flood(n.GRPC, "")
	flood(n.Gossip, "")
	if log := n.Log(); strings.Contains(log, "too many open files") {
		t.Errorf("the node has run out of descriptors:\n%s", log)
	}
}
