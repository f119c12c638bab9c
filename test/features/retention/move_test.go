package retention

import (
	"fmt"
	"slices"
	"testing"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/test/kit/process"
)

// TestInterruptedMoveKeepsViewState restarts a partition's only owner while it sends a view's state to a new node. That node takes over
// without the state, and retention has removed the view's input.
func TestInterruptedMoveKeepsViewState(t *testing.T) {
	t.Parallel()
	for _, paused := range []bool{false, true} {
		t.Run(fmt.Sprint("paused=", paused), func(t *testing.T) {
			t.Parallel()
			first := process.StartWithShortIntervals(t, "--replicas", "1", "--partitions", "8", "--ship-rate", "1KiB")
			first.SQL(`CREATE STREAM s (k TEXT) WITH (retention = '1 second');
				CREATE MATERIALIZED VIEW v AS SELECT k, count(*) AS n FROM s GROUP BY k`)
			const insert = "INSERT INTO s SELECT md5(g::text) FROM generate_series(1, 4000) g"
			const totals = "SELECT count(*), min(n), max(n) FROM v"
			first.SQL(insert)
			await(t, first, totals, "4000|1|1")
			await(t, first, "SELECT count(*) FROM s", "0")
			if paused {
				first.SQL("ALTER MATERIALIZED VIEW v PAUSE")
			}
			second := process.StartWithShortIntervals(t, "--name", "n2", "--join", first.Gossip)
			process.Eventually(t, func() error {
				status, err := first.Describe()
				waiting := slices.DeleteFunc(status.GetMoves(), func(m *millracev1.Move) bool { return m.Phase != "state" })
				if len(waiting) < 2 { // the rate limit lets one copy through
					return fmt.Errorf("the moves that wait for view state are %v: %v", waiting, err)
				}
				return nil
			})
			first.Stop()
			first.Restart()
			if paused { // each statement loads the view again while its state is being fetched
				second.SQL("ALTER MATERIALIZED VIEW v RESUME")
				second.SQL("ALTER MATERIALIZED VIEW v PAUSE")
			}
			first.Stop()
			first.Args = nil
			first.Restart()
			first.AwaitInSync(1)
			second.Restart() // the state must be on disk once the old replica is gone
			if paused {
				first.SQL("ALTER MATERIALIZED VIEW v RESUME")
			}
			await(t, second, totals, "4000|1|1")
			first.SQL(insert)
			await(t, second, totals, "4000|2|2")
		})
	}
}
