package soak

import (
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
)

// liveReadBuffer matches a sample of a heap profile with at least one live read buffer of a connection.
var liveReadBuffer = regexp.MustCompile(`(?m)^[1-9].*\n#.*bufio\.NewReaderSize.*\n#.*pgwire\.newConn`)

// The node caches the syntax tree of each statement. A tree must not keep the connection that sent it, with its buffers.
func TestCachedStatementsReleaseConnections(t *testing.T) {
	n := process.New(t, "--pprof")
	n.Env = []string{"GODEBUG=memprofilerate=4096"}
	n.Restart()
	// The profile attributes memory to its allocation, so the result does not depend on what else the node allocates.
	awaitConnectionsOnHeap := func(want bool, otherwise string) {
		t.Helper()
		process.Eventually(t, func() error {
			profile, err := get(t.Context(), n, "/debug/pprof/heap?gc=1&debug=1")
			if err == nil && liveReadBuffer.Match(profile) != want {
				err = errors.New(otherwise)
			}
			return err
		})
	}
	var conns []*pgconn.PgConn
	for i := range 20 {
		conn, err := pgconn.Connect(t.Context(), n.URL())
		if err == nil {
			_, err = conn.Exec(t.Context(), "SELECT 1 AS c"+strings.Repeat("x", i)).ReadAll()
		}
		if err != nil {
			t.Fatal(err)
		}
		conns = append(conns, conn)
	}
	awaitConnectionsOnHeap(true, "the heap profile does not show the open connections")
	for _, conn := range conns {
		conn.Close(t.Context())
	}
	awaitConnectionsOnHeap(false, "closed connections are still on the heap")
}
