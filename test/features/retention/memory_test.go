package retention

import (
	"testing"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

// The partitions of a view end a large tick one after the other, because together they would exceed the node's limit.
func TestSelfJoinOfALargeTransaction(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	n := process.Start(t, "--memory", "256MiB", "--query-memory", "64MiB")
	n.SQL(`CREATE TABLE t (id BIGINT PRIMARY KEY, k BIGINT, v TEXT);
		CREATE MATERIALIZED VIEW pairs AS SELECT a.id, a.v AS x, b.v AS y FROM t a JOIN t b USING (k)`)
	n.SQL(`BEGIN;
		INSERT INTO t SELECT i, i, repeat(md5(i::text), 32) FROM generate_series(1, 6000) i;
		INSERT INTO t SELECT i, i, repeat(md5(i::text), 32) FROM generate_series(6001, 12000) i;
		INSERT INTO t SELECT i, i, repeat(md5(i::text), 32) FROM generate_series(12001, 18000) i;
		INSERT INTO t SELECT i, i, repeat(md5(i::text), 32) FROM generate_series(18001, 23000) i;
		COMMIT`)
	await(t, n, "SELECT count(*) FROM pairs WHERE x = y", "23000")
}
