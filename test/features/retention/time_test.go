package retention

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// The window of a lone record appears without another record, also through a view above and after a crash.
func TestMaxBehind(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	const windows = "WITH (emit = 'final') AS SELECT window_end, count(*) AS n FROM TUMBLE(s, at, INTERVAL '1 second') GROUP BY window_end"
	n.SQL(`CREATE STREAM s (at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 hour') WITH (max_behind = '1 second', max_ahead = 'none');
		CREATE MATERIALIZED VIEW seconds ` + windows + `;
		CREATE MATERIALIZED VIEW total AS SELECT sum(n) FROM seconds`)
	// A record that takes long to arrive is late, so records are sent until one counts.
	process.Eventually(t, func() error {
		n.SQL("INSERT INTO s VALUES (clock_timestamp() + INTERVAL '1 second')")
		_, err := n.Try("SELECT 1 / count(*) FROM s WHERE at > _time")
		return err
	})
	n.SQL("INSERT INTO s VALUES (now() - INTERVAL '1 minute')")
	n.Restart()
	n.SQL("CREATE MATERIALIZED VIEW later " + windows)
	const counted = "(SELECT count(*) FROM s WHERE date_trunc('second', at) + INTERVAL '2 seconds' > to_timestamp(_tick / 1e6))"
	await(t, n, "SELECT (SELECT * FROM total) = "+counted+", (SELECT sum(n) FROM later) = "+counted, "t|t")
	if got := text(n.SQL("SHOW CREATE STREAM s")); !strings.Contains(got, "max_behind = '00:00:01'") {
		t.Errorf("SHOW CREATE: %s", got)
	}
	n.Fails("CREATE STREAM plain (v BIGINT) WITH (max_behind = '1 minute')", "", "has no WATERMARK")
}

func TestComputedEventTime(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	const at = "at TIMESTAMPTZ GENERATED ALWAYS AS (left(line, 19)::timestamptz) STORED"
	for _, format := range []string{"json", "csv"} {
		n.SQL("CREATE STREAM %s_lines (%s, line TEXT, host TEXT, WATERMARK FOR at AS at) WITH (format = '%[1]s', key = 'host', idle = '1 second')", format, at)
		n.SQL(`CREATE MATERIALIZED VIEW %s_hours WITH (emit = 'final') AS
			SELECT window_start, count(*) FROM TUMBLE(%[1]s_lines, at, INTERVAL '1 hour') GROUP BY window_start`, format)
		if got := text(n.SQL("INSERT INTO %s_lines (line, host) VALUES ('2024-05-01 10:15:00 started', 'a') RETURNING at", format)); got != "2024-05-01 10:15:00+00" {
			t.Errorf("RETURNING: %s", got)
		}
		n.SQL("ALTER STREAM %s_lines ADD COLUMN level TEXT", format)
		n.SQL("INSERT INTO %s_lines (line, host, level) VALUES ('2024-05-01 11:15:00 stopped', 'a', 'info')", format)
		await(t, n, "SELECT * FROM "+format+"_hours", "2024-05-01 10:00:00+00|1")
		await(t, n, "SELECT at, host, level FROM "+format+"_lines WHERE level = 'info'", "2024-05-01 11:15:00+00|a|info")
	}
	if got := text(n.SQL("SHOW CREATE STREAM csv_lines")); !strings.Contains(got, "GENERATED ALWAYS AS (left(line, 19)::timestamptz) STORED") {
		t.Errorf("SHOW CREATE: %s", got)
	}
	n.Fails("INSERT INTO csv_lines (line) VALUES ('no time')", "", "22007")
	n.Fails("INSERT INTO csv_lines (at) VALUES (now())", "", "428C9")
	n.Fails("ALTER STREAM csv_lines DROP COLUMN line", "", "2BP01")

	n.SQL(`CREATE STREAM bytes WITH (format = 'raw');
		INSERT INTO bytes VALUES ('2024-05-01 10:15:00 started'), ('no time');
		CREATE STREAM parsed (value BYTEA, at TIMESTAMPTZ GENERATED ALWAYS AS (left(convert_from(value, 'UTF8'), 19)::timestamptz) STORED,
			WATERMARK FOR at AS at) WITH (topic = 'bytes', format = 'raw')`)
	await(t, n, "SELECT at FROM parsed", "2024-05-01 10:15:00+00")
	await(t, n, "SELECT count(*) FROM dead_letters('parsed')", "1")
}

func TestSeriesUpToNow(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	start := n.SQL("SELECT now() - INTERVAL '1 hour'")[0][0]
	n.SQL("CREATE MATERIALIZED VIEW steps AS SELECT t FROM generate_series(TIMESTAMPTZ '%s', now(), INTERVAL '100 milliseconds') t", start)
	n.SQL("CREATE MATERIALIZED VIEW latest AS SELECT count(*) AS n, max(t) AS t FROM steps")
	n.Restart()
	after := n.SQL("SELECT now() + INTERVAL '300 milliseconds'")[0][0]
	await(t, n, "SELECT t > '"+after+"', t = TIMESTAMPTZ '"+start+"' + (n - 1) * INTERVAL '100 milliseconds' FROM latest", "t|t")
}
