package upgrade

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// TestNodeWithoutQuorum starts one node of an old cluster alone, so that no leader can migrate its catalog. The node must name the cause, leave its
// data intact, and be recoverable as the manual describes.
func TestNodeWithoutQuorum(t *testing.T) {
	for _, release := range []string{"bf9dab99", "4eaa22e0"} {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			n := newCluster(t, process.Binary(t), 1)[0]
			unpack(t, fixture(release, clusterArchive(0)), n.Dir)
			n.Launch()
			process.Eventually(t, func() error {
				if out, messages, _ := n.Command("cluster", "status"); !strings.Contains(out+messages, "1 of 3 voters") {
					return fmt.Errorf("the status does not report the missing voters: %s%s", out, messages)
				}
				return nil
			})
			n.Stop()

			run(t, n.Program, "cluster", "recover-majority", "--data", n.Dir, "--unsafe")
			n.Restart()
			for _, lost := range []string{"n2", "n3"} {
				run(t, n.Program, "cluster", "remove", lost, "--force", "--data", n.Dir)
			}
			queries := script(t, release, "queries.sql")
			process.Eventually(t, func() error { return compare(transcript(t, n, queries), release, "stored.txt") })
		})
	}
}
