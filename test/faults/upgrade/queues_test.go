//go:build upgrade

package upgrade

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// The previous release leaves jobs in every state: acknowledged, dead, released, locked, behind a locked job of their key, and unread.
func TestPreviousJobsKeepTheirState(t *testing.T) {
	n := newCluster(t, previousBinary(t), 1)[0]
	n.Restart()
	execute(t, n, "CREATE STREAM s (k TEXT) WITH (key = 'k')", "CREATE QUEUE q ON s WITH (ordered = true, lock_timeout = '1 hour')")
	receipts := map[string]string{}
	for _, key := range []string{"acknowledged", "dead", "released", "locked"} {
		execute(t, n, "INSERT INTO s VALUES ('"+key+"')")
		receipts[key] = "'" + receiveJob(t, n, "q") + "'"
	}
	execute(t, n, "ACKNOWLEDGE "+receipts["acknowledged"], "REJECT "+receipts["dead"], "RELEASE "+receipts["released"], "INSERT INTO s VALUES ('locked'), ('unread')")
	n.Await("SELECT job->>'k' FROM q_dead", "[[dead]]")
	n.Program = process.Binary(t)
	n.Restart()

	var delivered []string
	expect := func(want string) {
		t.Helper()
		process.Eventually(t, func() error {
			jobs, err := n.Try("RECEIVE 10 FROM q")
			for _, job := range jobs {
				delivered = append(delivered, job[0]+"/"+job[1])
			}
			if slices.Sort(delivered); strings.Join(delivered, " ") != want {
				return fmt.Errorf("delivered %v (%v), want %s", delivered, err, want)
			}
			return nil
		})
	}
	expect("released/2 unread/1")
	execute(t, n, "ACKNOWLEDGE "+receipts["locked"], "ALTER QUEUE q REDRIVE")
	expect("dead/1 locked/1 released/2 unread/1")
}
