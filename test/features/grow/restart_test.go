package grow_test

import (
	"testing"

	"github.com/millrace/millrace/internal/testsize"
)

// A restarted node replays the catalogs from before the growth, while other nodes already ask it for the new partitions.
func TestReadersOutlastTheReplayOfANode(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	c := startCluster(t, 2, 2)
	c.SQL("CREATE STREAM s (id BIGINT)")
	for range 80 { // these make the replay long
		c.SQL("CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM s; DROP MATERIALIZED VIEW v")
	}
	c.grow(8)
	c.settle()
	c.SQL("CREATE TABLE t (id BIGINT PRIMARY KEY); CREATE MATERIALIZED VIEW history AS WITH c AS CHANGELOG FROM t SELECT id FROM c")
	subscriber := c.subscribe("t")
	for round := range 5 {
		c.nodes[1].Kill()
		c.nodes[1].Restart()
		c.settle()
		c.SQL("INSERT INTO t VALUES (%d)", round)
		subscriber.awaitRows(c.SQL("SELECT * FROM t"))
		c.awaitEqual("SELECT id FROM history ORDER BY id", "SELECT id FROM t ORDER BY id")
	}
}
