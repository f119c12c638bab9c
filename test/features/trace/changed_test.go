package trace

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// Each view has dropped the record because of one that is gone, so its query would now include it.
func TestIncludedRecordIsInDoubtAfterRemoval(t *testing.T) {
	t.Parallel()
	c := connect(t, process.Start(t))
	c.run(`CREATE STREAM e (id BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 minute') WITH (partitions = 1);
		CREATE MATERIALIZED VIEW hourly AS SELECT window_start, sum(id) AS s FROM TUMBLE(e, at, INTERVAL '1 hour') GROUP BY window_start;
		CREATE MATERIALIZED VIEW above AS SELECT sum(s) FROM hourly;
		CREATE MATERIALIZED VIEW firsts AS SELECT DISTINCT ON (date_trunc('hour', at)) date_trunc('hour', at) FROM e ORDER BY 1, at`)
	c.run("INSERT INTO e VALUES (1, '2026-03-01 10:00Z'), (2, '2026-03-01 15:00Z')")
	c.run("TRUNCATE e")
	c.run("INSERT INTO e VALUES (4, '2026-03-01 10:30Z')")
	for _, view := range []string{"hourly", "above", "firsts"} {
		if rows := c.run("TRACE e WHERE id = 4 TO " + view); rows[0][4] != "dropped" && !strings.Contains(c.warnings, "input has expired") {
			t.Errorf("%s: got %v with %q", view, rows, c.warnings)
		}
	}
}

func TestViewThatHasGainedAColumn(t *testing.T) {
	t.Parallel()
	c := connect(t, process.Start(t))
	c.run(`CREATE STREAM pay (id INT, x INT);
		CREATE MATERIALIZED VIEW v AS SELECT id FROM pay; CREATE MATERIALIZED VIEW above AS SELECT count(*) AS n FROM v;
		CREATE MATERIALIZED VIEW g AS SELECT id, count(*) AS n FROM pay GROUP BY id;
		CREATE MATERIALIZED VIEW unmatched AS SELECT * FROM v WHERE NOT EXISTS (SELECT FROM g WHERE g.id = v.id AND n > 1)`)
	c.run("INSERT INTO pay VALUES (1, 5)")
	c.run("CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT id, x FROM pay; ALTER MATERIALIZED VIEW v WAIT FOR REPLACEMENT")
	c.run("CREATE OR REPLACE MATERIALIZED VIEW g AS SELECT id, count(*) AS n, sum(x) FROM pay GROUP BY id; ALTER MATERIALIZED VIEW g WAIT FOR REPLACEMENT")
	for _, view := range []string{"above", "unmatched"} {
		if rows := c.run("TRACE pay TO " + view); len(rows) != 1 || rows[0][4] != "included" {
			t.Errorf("%s: got %v", view, rows)
		}
		expectStep(t, c, "TRACE v TO "+view, "included")
		expect(t, c, "TRACE "+view, "1", "")
	}
}

func TestRowsThatAJoinOfViewsDropsAsLate(t *testing.T) {
	t.Parallel()
	c := connect(t, process.Start(t))
	for _, name := range []string{"a", "b"} {
		c.run("CREATE STREAM " + name + " (id BIGINT, k BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 minute') WITH (partitions = 1, idle = '1 day')")
		c.run("CREATE MATERIALIZED VIEW all_" + name + " AS SELECT * FROM " + name)
	}
	const join = " FROM all_a a JOIN all_b b ON b.k = a.k AND b.at BETWEEN a.at AND a.at + INTERVAL '1 hour'"
	c.run("CREATE MATERIALIZED VIEW pairs AS SELECT a.k, b.id" + join)
	c.run("CREATE MATERIALIZED VIEW keys AS SELECT DISTINCT a.k" + join)
	add := func(k, at string) {
		c.run("INSERT INTO a VALUES (" + k + "1, " + k + ", '2026-03-01 " + at + "Z')")
		c.run("INSERT INTO b VALUES (" + k + "2, " + k + ", '2026-03-01 " + at + "Z')")
	}
	add("1", "10:00")
	add("2", "15:00")
	add("3", "15:01")
	expect(t, c, "TRACE keys WHERE k = 1", "11 12", "")

	const warning = "may be wrong for late records"
	c.run("INSERT INTO b VALUES (13, 1, '2026-03-01 10:30Z')")
	expectStep(t, c, "TRACE b WHERE id = 13 TO pairs", "unknown lateness")
	expect(t, c, "TRACE keys WHERE k = 1", "11 12 13", warning)
	if c.run("TRACE b WHERE id = 13 TO keys"); !strings.Contains(c.warnings, warning) {
		t.Errorf("a late record is traced to the row of another one with the warnings %q", c.warnings)
	}
}
