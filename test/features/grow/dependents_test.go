package grow_test

import (
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// Widening a table and changing its columns both give its rows a new ID. The objects that depend on the table must follow.
func TestDependentsOfRebuiltTable(t *testing.T) {
	t.Parallel()
	for name, rebuild := range map[string]string{"widened": "ALTER TABLE t SET (partitions = %d)", "altered": "ALTER TABLE t ADD COLUMN c%d text"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, 1, 8)
			c.SQL("CREATE TABLE t (usr bigint PRIMARY KEY, n bigint, spare bigint) WITH (partitions = 2); INSERT INTO t VALUES (1, 1)")
			c.SQL("CREATE VIEW keys AS SELECT usr FROM t; CREATE FUNCTION n_of(k bigint) RETURNS bigint LANGUAGE sql RETURN (SELECT n FROM t WHERE usr = k)")
			c.SQL("CREATE ROLE bob; GRANT CREATE ON SCHEMA public TO bob; GRANT SELECT ON t, keys TO bob")
			c.SQL("SET ROLE bob; CREATE MATERIALIZED VIEW direct AS SELECT sum(n) FROM t; CREATE MATERIALIZED VIEW indirect AS SELECT count(*) FROM keys")
			sink := c.sinkOf("t")
			for _, n := range []int{2, 4, 8} {
				c.SQL("UPDATE t SET n = %d", n)
				sink.awaitRows(c.SQL("SELECT usr, n FROM t"))
				c.SQL(rebuild, n)
			}
			c.SQL("ALTER TABLE t RENAME TO renamed; REVOKE SELECT ON renamed FROM bob; UPDATE renamed SET n = 9")

			sink.awaitRows(c.SQL("SELECT usr, n FROM renamed"))
			c.Expect("SELECT n_of(1)", "[[9]]")
			c.Expect("SET ROLE bob; SELECT * FROM indirect", "[[1]]")
			if rows, err := c.Try("SET ROLE bob; SELECT * FROM direct"); process.SQLState(err) != "42501" {
				t.Errorf("after REVOKE, the view returns %v, error %v", rows, err)
			}
			if readers := c.SQL("SHOW READERS renamed"); len(readers) != 4 {
				t.Errorf("the readers are %v", readers)
			}
			c.SQL("DROP FUNCTION n_of; CREATE VIEW spares AS SELECT spare FROM renamed; ALTER TABLE renamed DROP COLUMN spare CASCADE")
		})
	}
}
