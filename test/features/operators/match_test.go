package operators

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/fault"
)

var signals = newCatalog(`CREATE STREAM events (k BIGINT, ts TIMESTAMPTZ, v BIGINT, WATERMARK FOR ts AS ts - INTERVAL '5 seconds');
	CREATE STREAM t_rows (k BIGINT, ts TIMESTAMPTZ, v BIGINT)`)

func eventsIn(events []event) input {
	rows := make([]row, len(events))
	for i, e := range events {
		rows[i] = row{"k": e.k, "ts": e.ts, "v": e.v}
		maps.DeleteFunc(rows[i], func(_ string, v any) bool { return v == -1 })
	}
	return input{"events": inserts(rows)}
}

// series returns events of key 1, one second apart.
func series(values ...int) (events []event) {
	for i, v := range values {
		events = append(events, event{1, i, v})
	}
	return events
}

// TestMatchAgainstModel compares a query, and a view that gets its rows out of order, with the model.
func TestMatchAgainstModel(t *testing.T) {
	compared, matches := 0, 0
	seeded(t, 500, func(rng *rand.Rand) {
		c, keys := newMatchCase(rng), pick(rng, 1, 3)
		var events []event
		view, watermark := signals.view(t, c.sql()), 0
		var ticks [][]event
		for range pick(rng, 3, 6, 20) {
			var tick []event
			for range rng.IntN(14) {
				tick = append(tick, event{rng.IntN(keys) - 1, 6*len(ticks) + 1 + rng.IntN(12), rng.IntN(6) - 1})
			}
			ticks, events = append(ticks, tick), append(events, tick...)
		}
		want, badSkips, ok := c.model(events)
		if !ok {
			return
		}
		for i, tick := range ticks {
			watermark = pick(rng, watermark, 6*(i+1), 6*(i+1))
			view.tickAt(t, eventsIn(tick), int64(watermark))
			if rng.IntN(3) == 0 {
				view.restart()
			}
		}
		view.tickAt(t, nil, 1000)
		got, err := signals.tryQuery(c.sql(), eventsIn(events))
		what := fmt.Sprintf("%s\n%v", c.sql(), events)
		if badSkips > 0 {
			expectState(t, what, err, "22000", "AFTER MATCH SKIP")
		} else if err != nil {
			t.Fatalf("%s: %v", what, err)
		} else {
			expect(t, what, got, want)
		}
		if c.within == 0 { // the last matches wait for more rows
			maps.DeleteFunc(want, func(text string, _ int64) bool { return view.rows[text] == 0 })
			for text, n := range view.rows {
				want[text] = min(want[text], n)
			}
		} else if view.counts != (dataflow.Counts{Errors: badSkips}) {
			t.Fatalf("%s: the view counts %+v, and %d matches have no row to skip to", what, view.counts, badSkips)
		}
		expect(t, "view: "+what, view.rows, want)
		if _, _, entries := view.work(); c.within > 0 && entries > 1+2*keys {
			t.Fatalf("%s: %d state entries remain after all partial matches have expired", what, entries)
		}
		compared, matches = compared+1, matches+len(want)
	})
	if t.Logf("%d cases with %d matches", compared, matches); compared < 400 || matches < 5*compared {
		t.Error("the cases compare too little")
	}
}

const probe = `SELECT * FROM events MATCH_RECOGNIZE (PARTITION BY k ORDER BY ts MEASURES count(small.v) AS tries, big.v AS amount
	ONE ROW PER MATCH AFTER MATCH SKIP PAST LAST ROW PATTERN (small+ big) WITHIN INTERVAL '10' MINUTE DEFINE small AS small.v < 3, big AS big.v > 500) AS m`

func clause(body string) string {
	return "SELECT * FROM events MATCH_RECOGNIZE (ORDER BY ts MEASURES FIRST(ts) AS first_ts, count(*) AS n " + body + ")"
}

func TestMatchEmitsAsSoonAsFinal(t *testing.T) {
	for _, c := range []struct {
		query  string
		events []event
		at     int64 // the first watermark with the row
		want   string
	}{
		{probe, series(30, 1, 2, 900, 5), 3, "1|2|900"},
		{clause("PATTERN (a b+?) DEFINE b AS v > 0"), series(0, 1, 0, 0), 1, "0|2"},
		{clause("PATTERN (a b+) DEFINE b AS v > 0"), series(0, 1, 1, 0), 3, "0|3"},
		{clause("PATTERN (a b+) WITHIN INTERVAL '9 seconds' DEFINE b AS v > 0"), series(0, 1, 1), 9, "0|3"},
		{clause("PATTERN (a b) WITHIN INTERVAL '9 seconds'"), []event{{1, 0, 0}, {1, 10, 0}, {1, 19, 0}}, 19, "10|2"},
		{clause("PATTERN ((a* b*)+ c) DEFINE a AS v = 1, b AS v = 2, c AS v = 3"), series(2, 1, 2, 3), 3, "0|4"},
	} {
		view := signals.view(t, c.query)
		view.tick(t, eventsIn(c.events))
		for {
			// Like the view runtime, this skips the ticks that the operator does not ask for.
			due, ok := view.fragments[len(view.fragments)-1].NextDue()
			if !ok || due > c.at*1e6 {
				break
			}
			expect(t, fmt.Sprint(c.query, " before ", due), view.rows, bag{})
			view.tickAt(t, nil, due/1e6)
			view.restart()
		}
		expect(t, c.query, view.rows, bagOf(c.want))
	}
}

func TestMatchDropsLateRows(t *testing.T) {
	view := signals.view(t, probe)
	view.tickAt(t, input{"events": inserts([]row{{"k": 1, "ts": 10, "v": 1}, {"k": 1, "ts": 5, "v": 1, "_watermark": 5}, {"k": 1, "v": 1}})}, 10)
	view.restart()
	// The first row is in time for its own partition, which was idle.
	view.tickAt(t, eventsIn([]event{{1, 9, 1}, {1, 11, 900}}), 20)
	if expect(t, probe, view.rows, bagOf("1|1|900")); view.counts != (dataflow.Counts{Late: 2, Errors: 1}) {
		t.Errorf("the view counts %+v", view.counts)
	}
}

// A backfill arrives in any order without a watermark, and is then released in several batches.
func TestMatchBackfill(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	events := payments(rng, 150_000, 500)
	want := signals.query(t, probe, eventsIn(events))
	rng.Shuffle(len(events), func(i, j int) { events[i], events[j] = events[j], events[i] })
	for _, phase := range []operator.Phase{operator.PhaseLive, operator.PhaseLast} {
		view := signals.view(t, probe)
		for piece := range slices.Chunk(events, 30_000) {
			view.tick(t, eventsIn(piece))
		}
		for more := true; more; view.restart() {
			last := view.fragments[len(view.fragments)-1]
			last.SetPhase(phase)
			view.tickAt(t, nil, 1e9)
			more = last.Backlog()
		}
		if _, _, entries := view.work(); !maps.Equal(view.rows, want) || len(want) < 100 || entries > 1 {
			t.Errorf("the view has %d distinct rows and %d state entries, and the query %d rows", len(view.rows), entries, len(want))
		}
	}
}

func TestMatchLongPartialMatch(t *testing.T) {
	const n = 20_000
	view := signals.view(t, "SELECT * FROM events MATCH_RECOGNIZE (ORDER BY ts MEASURES sum(a.v) AS total, FIRST(a.ts, 100) AS ts PATTERN (a+ b) DEFINE a AS v = 1, b AS v = 2)")
	for tick := range slices.Chunk(series(append(slices.Repeat([]int{1}, n), 2)...), 7) {
		view.tickAt(t, eventsIn(tick), int64(tick[len(tick)-1].ts))
	}
	expect(t, "the match", view.rows, bagOf(line(n, 100)))
	if _, bytes, entries := view.work(); bytes > 300*n || entries > 1 {
		t.Errorf("%d bytes of state were read and written, and %d entries remain", bytes, entries)
	}
}

func TestMatchLimitsPartialMatches(t *testing.T) {
	var powers []int
	for i := range 20 {
		powers = append(powers, 1<<i)
	}
	err := signals.view(t, clause("PATTERN ((a|b)+ c) DEFINE c AS sum(a.v) < 0")).tryTick(eventsIn(series(powers...)), 100)
	expectState(t, "a sum for each subset of the rows", err, "54000", "partial matches for one key")
	err = signals.view(t, clause("PATTERN ((a b)+ c) WITHIN INTERVAL '1 day' DEFINE c AS v = 1")).tryTick(eventsIn(series(make([]int, 2500)...)), 2500)
	expectState(t, "a long history for each first row", err, "54000", "more than 1000000 rows")
}

func TestMatchInQueries(t *testing.T) {
	in := eventsIn(series(1, 0, 2, 5))
	in["t_rows"] = in["events"]
	const pairs = " MATCH_RECOGNIZE (PARTITION BY k ORDER BY ts MEASURES FINAL LAST(b.v) AS v, a.ts AS ts PATTERN (a b) WITHIN INTERVAL '1 hour') "
	for query, want := range map[string]bag{
		"SELECT m.v FROM events AS e" + pairs + "AS m WHERE k = 1":                                                      bagOf("0", "5"),
		"SELECT y FROM (SELECT * FROM events WHERE v > 0)" + pairs + "m (x, y)":                                         bagOf("2"),
		"WITH e AS (TABLE t_rows) SELECT count(*) FROM e" + pairs:                                                       bagOf("2"),
		"SELECT m.v FROM t_rows r JOIN events" + pairs + "m ON m.v = r.v + 3":                                           bagOf("5"),
		"SELECT count(*) FROM t_rows r CROSS JOIN events" + pairs + "m":                                                 bagOf("8"),
		"SELECT m.v FROM events" + pairs + "m JOIN t_rows r ON m.v = r.v + 3":                                           bagOf("5"),
		"SELECT v FROM t_rows r WHERE EXISTS (SELECT FROM events" + pairs + "m WHERE m.v > r.v + 3)":                    bagOf("0", "1"),
		"SELECT count(*) FROM TUMBLE((SELECT * FROM events" + pairs + "), ts, INTERVAL '1 hour') GROUP BY window_start": bagOf("2"),
		"SELECT * FROM t_rows MATCH_RECOGNIZE (ORDER BY v DESC MEASURES string_agg(v::text, '>') AS s PATTERN (a{3}))":  bagOf("5>2>1"),
		// Expressions are evaluated only for the rows that reach them.
		clause("PATTERN (a b) DEFINE a AS v = 0, b AS 4 / v = 2"):     bagOf("1|2"),
		clause(", sum(4 / b.v) AS s PATTERN (a b) DEFINE a AS v = 0"): bagOf("1|2|2"),
	} {
		expect(t, query, signals.query(t, query, in), want)
	}
}

var refusedMatches = map[string]string{
	clause("ALL ROWS PER MATCH PATTERN (a)"):                                            "0A000 ALL ROWS PER MATCH",
	clause("PATTERN (PERMUTE(a, b))"):                                                   "0A000 PERMUTE",
	clause("PATTERN (^a)"):                                                              "0A000 anchors",
	clause("PATTERN (a {- b -} c)"):                                                     "0A000 exclusion",
	clause("PATTERN (a) DEFINE a AS v < NEXT(v)"):                                       "0A000 NEXT",
	clause("PATTERN (a) DEFINE a AS stddev(v) > 1"):                                     "0A000 not supported in DEFINE",
	clause("PATTERN (a) DEFINE a AS v IN (SELECT 1)"):                                   "0A000 subquery",
	clause("PATTERN (a) DEFINE a AS ts < now()"):                                        "0A000 now()",
	clause("PATTERN (a) DEFINE b AS v > 1"):                                             "42704 does not appear in PATTERN",
	clause("PATTERN (a) DEFINE a AS v > 1, a AS v < 3"):                                 "42712 more than once",
	clause("PATTERN (a) DEFINE a AS v > 1 WHERE v < 3"):                                 "42601 WHERE",
	clause("PATTERN (a) DEFINE a AS v"):                                                 "42804 boolean",
	clause("PATTERN (a b) DEFINE a AS LAST(a.v + b.v) > 1"):                             "42803 single row",
	clause("PATTERN (a b) DEFINE a AS sum(PREV(a.v)) > 1"):                              "42803 cannot contain",
	clause("PATTERN (a) DEFINE a AS PREV(v, -1) > 1"):                                   "22023 offset",
	clause("PATTERN (a{3,2})"):                                                          "22023 upper bound",
	clause("PATTERN ((a{100}){100})"):                                                   "54000 elements",
	clause("PATTERN (a++)"):                                                             "42601 pattern variable",
	clause("PATTERN (a) WITHIN INTERVAL '1 month'"):                                     "22023 months",
	strings.Replace(clause("PATTERN (a)"), "events", "t_rows", 1):                       "0A000 updated or deleted",
	strings.Replace(clause("PATTERN (a)"), "BY ts", "BY v", 1):                          "0A000 event time",
	strings.Replace(clause("PATTERN (a)"), "BY ts", "BY ts DESC", 1):                    "0A000 event time",
	"SELECT * FROM (events CROSS JOIN t_rows) MATCH_RECOGNIZE (ORDER BY 1 PATTERN (a))": "0A000 join in parentheses",
}

func TestMatchRefusals(t *testing.T) {
	for query, want := range refusedMatches {
		_, err := signals.tryView(query)
		expectState(t, query, err, want[:5], want[6:])
	}
}

// FuzzMatch checks that a clause is either rejected as a user's error, or runs as a query and as a view.
func FuzzMatch(f *testing.F) {
	f.Add(probe)
	for query := range refusedMatches {
		f.Add(query)
	}
	for i := range uint64(20) {
		f.Add(newMatchCase(rand.New(rand.NewPCG(i, 0))).sql())
	}
	in := eventsIn(series(1, 0, 2, 5, -1, 900, 3))
	f.Fuzz(func(t *testing.T, query string) {
		if !strings.HasPrefix(query, "SELECT * FROM ") || strings.Contains(query, ";") || strings.Contains(strings.ToLower(query), "into") {
			return
		}
		_, queryErr := signals.tryQuery(query, in)
		view, viewErr := signals.tryView(query)
		if viewErr == nil {
			viewErr = view.tryTick(in, 100)
		}
		for _, err := range []error{queryErr, viewErr} {
			if kind := fault.KindOf(err); err != nil && (kind == fault.Internal || kind == fault.Corrupted) {
				t.Fatal(err)
			}
		}
	})
}

// payments returns n events of some cards, 100 each second. A fifth are small amounts, and a tenth large ones.
func payments(rng *rand.Rand, n, cards int) []event {
	events := make([]event, n)
	for i := range events {
		events[i] = event{rng.IntN(cards), i / 100, pick(rng, 1, 2, 20, 30, 40, 50, 60, 70, 80, 900)}
	}
	return events
}

// BenchmarkMatch runs the manual's example over -size events of 10,000 cards, in ticks of 10,000.
func BenchmarkMatch(b *testing.B) {
	events := payments(rand.New(rand.NewPCG(1, 1)), *size, 10_000)
	var cpu cpuTimer
	for b.Loop() {
		view := signals.view(b, probe)
		for tick := range slices.Chunk(events, 10_000) {
			scans := view.scans(eventsIn(tick))
			cpu.time(func() { must(view.run(scans, int64(tick[len(tick)-1].ts-5))) })
		}
	}
	b.ReportMetric(float64(b.N*len(events))/cpu.total.Seconds(), "events/cpu-s")
}
