package standby_test

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// The source fails while a worker runs. Each job must take effect once, whichever side of the last backup its commit was on.
func TestFailoverWithQueue(t *testing.T) {
	t.Parallel()
	archive, source, standby := t.TempDir(), newRegion(t, 1, "--partitions", "3", "--compact", "1024"), newRegion(t, 1)
	source.create(t)
	source[0].SQL(`CREATE STREAM s (n INT) WITH (key = 'n'); CREATE STREAM done (n INT); CREATE QUEUE q ON s WITH (lock_timeout = '2 seconds', max_attempts = 100)`)
	work := func(n *process.Node) {
		for _, job := range query(t, n, "RECEIVE 5 FROM q") {
			if _, err := n.Try(fmt.Sprintf("BEGIN; INSERT INTO done VALUES (%s); ACKNOWLEDGE '%s'; COMMIT", job[0], job[2])); err != nil {
				contains(t, err.Error(), "is stale")
			}
		}
	}
	backups := source.backUp(t, archive)
	followers, sent := standby.restore(t, archive, "--follow"), 0
	process.Eventually(t, func() error {
		source[0].SQL("INSERT INTO s SELECT generate_series(%d, %d)", sent+1, sent+6)
		sent += 6
		if work(source[0]); len(followers[0].reports()) < 3 {
			return errors.New("the standby has not applied three backups")
		}
		return nil
	})
	source.kill()
	backups.Stop(syscall.SIGKILL)
	standby.failOver(t, archive, followers)
	want := fmt.Sprint(query(t, standby[0], "SELECT n FROM s ORDER BY n"))
	process.Eventually(t, func() error {
		work(standby[0])
		backlog := standby[0].Show("SHOW QUEUES")[0]["backlog"]
		if got := fmt.Sprint(query(t, standby[0], "SELECT n FROM done ORDER BY n")); got != want || got == "[]" || backlog != "0" {
			return fmt.Errorf("with a backlog of %s, the finished jobs are %s, want %s", backlog, got, want)
		}
		return nil
	})
}
