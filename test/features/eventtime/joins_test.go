package eventtime

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

const (
	within = "e.ride = s.ride AND e.at BETWEEN s.at AND s.at + INTERVAL '2 hours'"
	ended  = "SELECT s.ride, s.at FROM starts s JOIN ends e ON " + within
)

type rides struct{ *process.Node }

func startRides(t *testing.T) rides {
	n := process.Start(t)
	for _, name := range []string{"starts", "ends"} {
		n.SQL("CREATE STREAM %s (ride BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 minute') WITH (partitions = 1, idle = '1 day')", name)
	}
	return rides{n}
}

// add appends one record, in a tick of its own.
func (r rides) add(stream string, ride int, at string) {
	r.SQL("INSERT INTO %s VALUES (%d, '2026-03-01 %sZ')", stream, ride, at)
}

// pass moves both watermarks to a minute before a time.
func (r rides) pass(ride int, at string) {
	r.add("starts", ride, at)
	r.add("ends", ride, at)
}

// endLater starts two rides at 10:00, of which one ends long after the watermark has passed that time.
func (r rides) endLater() {
	r.add("starts", 1, "10:00")
	r.add("starts", 2, "10:00")
	r.add("ends", 1, "10:02")
	r.pass(3, "10:10")
	r.pass(4, "10:20")
	r.add("ends", 2, "10:40")
}

func (r rides) status(view, column string) string {
	for _, row := range r.Show("SHOW VIEWS") {
		if row["name"] == view {
			return row[column]
		}
	}
	return ""
}

func TestOperatorsAboveJoinsKeepRowsThatAreOnTime(t *testing.T) {
	r := startRides(t)
	r.SQL("CREATE MATERIALIZED VIEW ended AS " + ended)
	r.SQL("CREATE TABLE wanted (ride BIGINT PRIMARY KEY); INSERT INTO wanted VALUES (1)")
	inputs := []string{
		"(" + ended + ")",
		"ended",
		"(SELECT s.ride, s.at FROM starts s JOIN ends e ON e.ride = s.ride)",
		"(SELECT ride, at FROM starts s WHERE EXISTS (SELECT FROM ends e WHERE " + within + "))",
		"(SELECT s.ride, s.at FROM starts s LEFT JOIN ends e ON " + within + " WHERE coalesce(e.ride, 0) > 0)",
		"(SELECT ride, at FROM starts WHERE ride IN (SELECT ride FROM wanted))",
	}
	const first = " WHERE window_start = '2026-03-01 10:00Z'"
	operators := []string{
		"SELECT window_start, count(*) AS n FROM HOP(%s, at, INTERVAL '1 minute', INTERVAL '2 minutes') GROUP BY window_start, window_end",
		"SELECT window_start, count(*) AS n FROM TUMBLE(%s, at, INTERVAL '1 minute') GROUP BY window_start, window_end HAVING count(*) > 0",
		"SELECT window_start, count(*) AS n FROM SESSION(%s, at, INTERVAL '1 minute') GROUP BY window_start, window_end",
		"SELECT DISTINCT ON (window_start) window_start, ride AS n FROM TUMBLE(%s, at, INTERVAL '1 minute') ORDER BY window_start, ride DESC",
		"SELECT DISTINCT window_start, count(*) OVER (PARTITION BY window_start) AS n FROM TUMBLE(%s, at, INTERVAL '1 minute')",
	}
	var views []string
	for i, input := range inputs {
		for k, operator := range operators {
			views = append(views, fmt.Sprintf("v%d_%d", i, k))
			r.SQL("CREATE MATERIALIZED VIEW %s WITH (partitions = 1) AS %s", views[len(views)-1], fmt.Sprintf(operator, input))
		}
	}
	r.endLater()
	r.SQL("INSERT INTO wanted VALUES (2)")
	for _, view := range views {
		r.Await("SELECT n FROM "+view+first, "[[2]]")
	}
}

func TestFinalRowsWaitForTheJoin(t *testing.T) {
	r := startRides(t)
	r.SQL("CREATE MATERIALIZED VIEW ended AS " + ended)
	const count = "SELECT window_start AS at, count(*) AS n FROM TUMBLE(%s, at, INTERVAL '1 minute') GROUP BY window_start, window_end"
	views := []struct{ name, query, want string }{
		{"inner_join", fmt.Sprintf(count, "("+ended+")"), "[[2]]"},
		{"through_view", fmt.Sprintf(count, "ended"), "[[2]]"},
		{"open_rides", fmt.Sprintf(count, "(SELECT s.at FROM starts s LEFT JOIN ends e ON "+within+" WHERE e.ride IS NULL)"), "[[1]]"},
		{"window_first", "SELECT window_start AS at, count(*) AS n FROM TUMBLE(starts, at, INTERVAL '1 minute') s JOIN ends e ON " + within + " GROUP BY 1, window_end", "[[2]]"},
		{"numbered", "SELECT at, row_number() OVER (ORDER BY at, ride) AS n FROM ended", "[[1] [2]]"},
	}
	for _, v := range views {
		r.SQL("CREATE MATERIALIZED VIEW %s WITH (emit = 'final') AS %s", v.name, v.query)
	}
	r.SQL("CREATE MATERIALIZED VIEW pairs AS SELECT * FROM (" + ended + ") MATCH_RECOGNIZE (ORDER BY at, ride MEASURES a.at AS at, b.ride AS n PATTERN (a b) DEFINE b AS b.at = a.at)")
	views = append(views, struct{ name, query, want string }{name: "pairs", want: "[[2]]"})
	r.add("starts", 9, "10:00") // it never ends
	r.endLater()
	r.pass(5, "12:00:59")
	for _, v := range views {
		r.Expect("SET consistency = 'strict'; SELECT n FROM "+v.name, "[]")
		r.verify(t, v.name)
	}
	r.Restart()
	r.pass(6, "12:02")
	for _, v := range views {
		r.Await("SELECT n FROM "+v.name+" WHERE at = '2026-03-01 10:00Z' ORDER BY n", v.want)
		r.verify(t, v.name)
	}
}

func (r rides) verify(t *testing.T, view string) {
	t.Helper()
	if report := r.Show("VERIFY VIEW " + view)[0]; report["repair"] != process.Null || r.status(view, "late") != "0" {
		t.Errorf("%s has %s late rows, and VERIFY VIEW reports %v", view, r.status(view, "late"), report)
	}
}

func TestPatternOverUnlimitedJoinIsRefused(t *testing.T) {
	r := startRides(t)
	const view = "CREATE MATERIALIZED VIEW pairs AS SELECT * FROM %s MATCH_RECOGNIZE (ORDER BY at MEASURES b.ride AS n PATTERN (a b) DEFINE b AS b.ride > a.ride)"
	const unlimited = "SELECT s.ride, s.at FROM starts s JOIN ends e ON e.ride = s.ride"
	r.SQL("CREATE MATERIALIZED VIEW unlimited AS " + unlimited)
	for _, input := range []string{"(" + unlimited + ")", "unlimited"} {
		if _, err := r.Try(fmt.Sprintf(view, input)); process.SQLState(err) != "0A000" {
			t.Errorf("a pattern over %s: got %v, want 0A000", input, err)
		}
	}
	r.SQL(view, "("+ended+")")
}

func TestIntervalJoinOfViewsDiscardsState(t *testing.T) {
	r := startRides(t)
	r.SQL("CREATE MATERIALIZED VIEW started AS SELECT * FROM starts WHERE ride > 0; CREATE MATERIALIZED VIEW finished AS SELECT * FROM ends WHERE ride > 0")
	r.SQL("CREATE MATERIALIZED VIEW ended WITH (partitions = 1) AS SELECT s.ride FROM started s JOIN finished e ON " + within)
	if plan := fmt.Sprint(r.SQL("EXPLAIN ended")); !strings.Contains(plan, "bounded by the watermark") {
		t.Errorf("the join's state is not bounded:\n%s", plan)
	}
	r.endLater()
	r.Await("SELECT ride FROM ended ORDER BY ride", "[[1] [2] [3] [4]]")
	r.pass(5, "15:00")
	r.pass(6, "15:01")
	r.Restart()
	r.add("ends", 1, "10:30") // its start has been discarded
	r.pass(7, "15:02")
	r.Await("SELECT ride FROM ended ORDER BY ride", "[[1] [2] [3] [4] [5] [6] [7]]")
	process.Eventually(t, func() error {
		if late := r.status("ended", "late"); late != "1" {
			return fmt.Errorf("%s rows are counted as late, want 1", late)
		}
		return nil
	})
	if report := r.Show("VERIFY VIEW ended")[0]; report["repair"] != process.Null {
		t.Errorf("VERIFY VIEW takes the late row for damage: %v", report)
	}
}

func TestWindowsFollowTheReplacementOfAJoin(t *testing.T) {
	r := startRides(t)
	r.SQL("CREATE MATERIALIZED VIEW ended AS " + strings.Replace(ended, "2 hours", "5 minutes", 1))
	r.SQL("CREATE MATERIALIZED VIEW counts WITH (emit = 'final') AS SELECT window_start, count(*) AS n FROM TUMBLE(ended, at, INTERVAL '1 minute') GROUP BY window_start, window_end")
	r.SQL("CREATE OR REPLACE MATERIALIZED VIEW ended AS " + ended)
	r.SQL("ALTER MATERIALIZED VIEW ended WAIT FOR REPLACEMENT")
	r.endLater()
	r.Expect("SET consistency = 'strict'; SELECT n FROM counts", "[]")
	r.pass(5, "12:02")
	r.Await("SELECT n FROM counts", "[[2]]")
}

func TestChainOfIntervalJoinsDiscardsState(t *testing.T) {
	r := startRides(t)
	r.SQL("CREATE STREAM payments (ride BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 minute') WITH (partitions = 1, idle = '1 day')")
	const (
		afterStart = " payments p ON p.ride = s.ride AND p.at BETWEEN s.at AND s.at + INTERVAL '5 minutes'"
		afterEnd   = " payments p ON p.ride = s.ride AND p.at BETWEEN e.at AND e.at + INTERVAL '1 hour'"
	)
	// The second join of the first three views must keep a payment until its ride can no longer end, which is long after its own interval.
	views := []struct{ name, from, want string }{
		{"prepaid", "starts s JOIN ends e ON " + within + " JOIN" + afterStart, "[[1]]"},
		{"outer_joins", "starts s LEFT JOIN ends e ON " + within + " LEFT JOIN" + afterStart + " WHERE coalesce(e.ride + p.ride, 0) > 0", "[[1]]"},
		{"subquery", "(" + ended + ") s JOIN" + afterStart, "[[1]]"},
		{"postpaid", "starts s JOIN ends e ON " + within + " JOIN" + afterEnd, "[[2]]"},
	}
	for _, v := range views {
		r.SQL("CREATE MATERIALIZED VIEW %s WITH (partitions = 1) AS SELECT s.ride FROM %s", v.name, v.from)
		if plan := fmt.Sprint(r.SQL("EXPLAIN " + v.name)); strings.Count(plan, "is discarded once") != 4 {
			t.Errorf("%s does not discard both sides of both joins:\n%s", v.name, plan)
		}
	}
	pass := func(ride int, at string) {
		r.pass(ride, at)
		r.add("payments", ride, at)
	}
	// Both sides of the second join store these rides, but none has a match there, so they add nothing to the size of the views' rows.
	const others = 5000
	for stream, first := range map[string]int{"starts": 100, "ends": 100, "payments": 100 + others} {
		r.SQL("INSERT INTO %s SELECT %d + i, '2026-03-01 10:00Z' FROM generate_series(1, %d) i", stream, first, others)
	}
	awaitState := func(what string, is func(bytes float64) bool) {
		t.Helper()
		for _, v := range views {
			process.Eventually(t, func() error {
				if size := r.ViewBytes(v.name); !is(size) {
					return fmt.Errorf("%s has %.0f bytes of state %s", v.name, size, what)
				}
				return nil
			})
		}
	}
	awaitState("within the intervals", func(bytes float64) bool { return bytes > 10*others })
	r.add("starts", 1, "10:00")
	r.add("starts", 2, "10:00")
	r.add("payments", 1, "10:01")
	pass(11, "11:00")
	pass(12, "11:58")
	r.Restart()
	r.add("ends", 1, "11:59")
	r.add("ends", 2, "11:59")
	pass(13, "12:57")
	r.add("payments", 2, "12:58")
	for _, v := range views {
		r.Await("SELECT ride FROM "+v.name+" WHERE ride < 10", v.want)
		r.verify(t, v.name)
	}

	pass(14, "20:00")
	pass(15, "20:01")
	awaitState("after all intervals have passed", func(bytes float64) bool { return bytes < others })
	r.add("payments", 1, "12:00") // it is late, as in a single interval join
	r.Await("SELECT ride FROM late_records('postpaid', 'payments')", "[[1]]")
	r.Expect("SELECT ride FROM postpaid WHERE ride < 10", "[[2]]")
}
