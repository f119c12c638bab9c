package replace

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// TestChangeWatermarkDelay checks that a running view, a later view and an ad hoc query agree on which records are late.
func TestChangeWatermarkDelay(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2", "--pprof")
	const minutes = "SELECT extract(minute FROM window_start)::int AS minute, count(*) / 1000 AS n FROM TUMBLE(ev, at, INTERVAL '1 minute') GROUP BY window_start"
	n.SQL(`CREATE STREAM ev (at TIMESTAMPTZ, pad TEXT, WATERMARK FOR at AS at - INTERVAL '5 seconds') WITH (partitions = 1, seal_after = '1 second');
		CREATE MATERIALIZED VIEW running AS %s; CREATE MATERIALIZED VIEW closed WITH (emit = 'final') AS %[1]s`, minutes)
	// Each time gets enough records to be worth sealing.
	insert := func(times ...string) {
		for _, at := range times {
			n.SQL("INSERT INTO ev SELECT '2026-01-01 00:%sZ', repeat(md5(g::text), 8) FROM generate_series(1, 1000) g", at)
		}
	}
	setDelay := func(delay string) { n.SQL("ALTER STREAM ev SET WATERMARK FOR at AS at - INTERVAL '%s'", delay) }

	insert("00:10", "02:10")
	setDelay("10 minutes")
	insert("00:20", "09:00", "02:20") // the first window stays closed, and the others stay open
	n.Await("SELECT * FROM closed ORDER BY 1", "[[0 1]]")
	setDelay("1 second")
	insert("08:30", "02:30") // the first of these raises the watermark, and the second is late
	const want = "[[0 1] [2 2] [8 1] [9 1]]"
	n.Await("SELECT * FROM closed ORDER BY 1", "[[0 1] [2 2]]")
	n.Expect("SELECT * FROM running ORDER BY 1", want)
	n.Expect(minutes+" ORDER BY 1", want)
	expectLines(t, n, "SHOW CREATE STREAM ev", "at - INTERVAL '00:00:01'")

	process.Eventually(t, func() error {
		if n.StoredBytes("log/column files/ev") == 0 {
			return errors.New("no record has been sealed")
		}
		return nil
	})
	n.Kill()
	n.Restart()
	n.SQL("CREATE MATERIALIZED VIEW later AS " + minutes)
	for _, from := range []string{"running", "later", "(" + minutes + ") q"} {
		n.Await("SELECT * FROM "+from+" ORDER BY 1", want)
	}
	if _, err := n.Try("ALTER STREAM ev SET WATERMARK FOR at AS at"); process.SQLState(err) != "22023" {
		t.Errorf("a delay of zero: %v", err)
	}
}
