package retention

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

const (
	epoch   = "TIMESTAMPTZ '2024-01-01 00:00:00+00'"
	probing = `MATCH_RECOGNIZE (PARTITION BY card ORDER BY at MEASURES big.at AS at
		PATTERN (small+ big) WITHIN INTERVAL '10' MINUTE DEFINE small AS amount < 3, big AS amount > 500)`
)

// elapse waits until the node's clock has advanced by an interval.
func elapse(t *testing.T, n *process.Node, interval string) {
	t.Helper()
	await(t, n, "SELECT now() > '"+n.SQL("SELECT clock_timestamp() + INTERVAL '%s'", interval)[0][0]+"'", "t")
}

// The partitions deliver a backlog one after the other, so the watermark is far ahead of all but the first.
func TestBacklogAfterPause(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	const columns = "(card TEXT, amount INT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '5 seconds')"
	const sums = "SELECT card, at, sum(amount) OVER (PARTITION BY card ORDER BY at RANGE INTERVAL '3 minutes' PRECEDING) FROM p"
	n.SQL(`CREATE STREAM backlog ` + columns + ` WITH (key = 'card');
		CREATE STREAM p ` + columns + ` WITH (key = 'card', idle = '100 milliseconds');
		CREATE MATERIALIZED VIEW matches AS SELECT * FROM p ` + probing + `;
		CREATE MATERIALIZED VIEW copied AS SELECT * FROM p;
		CREATE MATERIALIZED VIEW above AS SELECT * FROM copied ` + probing + `;
		CREATE MATERIALIZED VIEW sums WITH (emit = 'final') AS ` + sums)
	n.SQL("INSERT INTO backlog SELECT 'c' || i / 3 %% 50, (ARRAY[1, 2, 900])[i %% 3 + 1], %s + i * INTERVAL '1 second' FROM generate_series(0, 29999) i", epoch)
	for i, part := range []string{"_partition = 0", "_partition > 0 AND _offset < 1001", "_partition > 0 AND _offset >= 1001"} {
		if elapse(t, n, "200 milliseconds"); i == 2 {
			n.Restart()
		}
		n.SQL("INSERT INTO p SELECT * FROM backlog WHERE %s ORDER BY at", part)
	}
	await(t, n, "SELECT (SELECT count(*) FROM matches), (SELECT count(*) FROM above), (SELECT count(*) FROM sums)", "9998|9998|29995")
	await(t, n, "SELECT count(*) FROM (TABLE sums EXCEPT "+sums+") wrong", "0")

	// A view's rows carry no watermark, so late_records cannot return this one.
	n.SQL("INSERT INTO p VALUES ('c1', 1, %s)", epoch)
	await(t, n, "SELECT count(*) FROM above", "9998")
	for _, view := range n.Show("SHOW VIEWS") {
		if view["name"] == "above" && (view["late"] != "1" || !strings.Contains(view["last_error"], "late row for 2024-01-01 00:00:00")) {
			t.Errorf("the dropped row is not reported: %v", view)
		}
	}
}

func TestIdleStream(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	for _, name := range []string{"a", "empty", "early"} {
		n.SQL("CREATE STREAM %s (k INT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 second') WITH (idle = '200 milliseconds')", name)
	}
	n.SQL("INSERT INTO early VALUES (1, %s)", epoch)
	n.SQL("CREATE MATERIALIZED VIEW merged AS TABLE a UNION ALL TABLE empty UNION ALL TABLE early")
	windows := func(of string) string {
		return "SELECT window_end, count(*) FROM TUMBLE(" + of + ", at, INTERVAL '1 minute') GROUP BY window_end"
	}
	views := []struct{ name, query, rows string }{
		{"with_empty", windows("(TABLE a UNION ALL TABLE empty)"), "10"},
		{"with_early", windows("(TABLE a UNION ALL TABLE early)"), "10"},
		{"over_view", windows("merged"), "10"},
		{"joined", "SELECT x.* FROM (" + windows("a") + ") x LEFT JOIN (SELECT at FROM empty) y ON y.at = x.window_end", "10"},
		{"both_windowed", "SELECT x.* FROM (" + windows("a") + ") x LEFT JOIN (" + windows("early") + ") y USING (window_end)", "10"},
		{"sessions", "SELECT window_end FROM SESSION(merged, at, INTERVAL '10 seconds') GROUP BY window_start, window_end", "11"},
		{"numbered", "SELECT row_number() OVER (ORDER BY at) FROM merged", "12"},
	}
	for _, v := range views {
		n.SQL("CREATE MATERIALIZED VIEW %s WITH (emit = 'final') AS %s", v.name, v.query)
	}
	for _, versions := range []string{"early", "empty"} {
		n.SQL("CREATE MATERIALIZED VIEW as_of_%s AS SELECT a.at FROM a JOIN %[1]s FOR SYSTEM_TIME AS OF a.at AS v ON v.k = a.k", versions)
	}
	for minute := range 12 {
		if n.SQL("INSERT INTO a VALUES (1, %s + INTERVAL '%d minutes')", epoch, minute); minute == 5 {
			n.Stop()
			n.Restart()
		}
	}
	for _, v := range views {
		await(t, n, "SELECT count(*) FROM "+v.name, v.rows)
	}
	await(t, n, "SELECT count(*) FROM as_of_early", "11")
	// A temporal join has waited for its first version.
	n.SQL("INSERT INTO empty VALUES (1, %s)", epoch)
	await(t, n, "SELECT count(*) FROM as_of_empty", "11")
}

func TestEqualTimesWithoutDelay(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL(`CREATE STREAM p (shop INT, card TEXT, amount INT, at TIMESTAMPTZ, WATERMARK FOR at AS at) WITH (key = 'shop', partitions = 1);
		CREATE MATERIALIZED VIEW copied AS SELECT * FROM p;
		CREATE MATERIALIZED VIEW matches AS SELECT card FROM p ` + probing + `;
		CREATE MATERIALIZED VIEW above AS SELECT card FROM copied ` + probing + `;
		CREATE MATERIALIZED VIEW sums WITH (emit = 'final') AS SELECT sum(amount) OVER (ORDER BY at) FROM p;
		CREATE MATERIALIZED VIEW pairs AS SELECT x.card FROM p x JOIN p y ON x.at = y.at AND x.card < y.card`)
	for _, r := range [][]any{{"a", 1, 0}, {"b", 1, 0}, {"a", 900, 1}, {"b", 900, 1}, {"c", 5, 2}, {"late", 5, 1}} {
		n.SQL("INSERT INTO p VALUES (1, '%s', %d, "+epoch+" + INTERVAL '%d seconds'); TABLE matches", r...)
	}
	for _, from := range []string{"matches", "above", "p " + probing} {
		await(t, n, "SELECT card FROM "+from+" ORDER BY 1", "a, b")
	}
	await(t, n, "TABLE sums ORDER BY 1", "2, 2, 1802, 1802")
	await(t, n, "TABLE pairs", "a, a")
	await(t, n, "SELECT card FROM late_records('matches') UNION ALL SELECT card FROM late_records('sums')", "late, late")
}
