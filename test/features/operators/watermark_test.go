package operators

import (
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/dataflow/operator"
)

// Key 0 carries the watermark to the end while the partition of key 1 is idle. That partition then catches up.
func TestLaggingPartitionCatchesUp(t *testing.T) {
	seeded(t, 300, func(rng *rand.Rand) {
		query, final := newMatchCase(rng).sql(), ""
		if rng.IntN(4) == 0 {
			query = "SELECT k, ts, sum(v) OVER (PARTITION BY k ORDER BY ts RANGE BETWEEN '3 s' PRECEDING AND '" + pick(rng, "0", "2") + " s' FOLLOWING) FROM events"
			final = " EMIT ON WINDOW CLOSE"
		}
		view, inStep := signals.view(t, query+final), signals.view(t, query+final)
		var events [2][]event
		for i := range 24 {
			events[i%2] = append(events[i%2], event{i % 2, i / 2, rng.IntN(4)})
		}
		step := func(batch []event, marks operator.Marks) {
			view.rows.addDelta(must(view.runWith(view.scans(eventsIn(batch)), marks)))
			view.restart()
		}
		step(events[0], operator.Marks{Watermark: 1000e6, Horizon: operator.NoWatermark})
		for i := range events[1] { // neighbors are swapped, which a delay of 2 seconds allows
			reached := int64(i|1-2) * 1e6
			step(events[1][i^1:][:1], operator.Marks{Watermark: 1000e6, Horizon: reached, Lagging: true, Slowest: reached})
		}
		step(nil, operator.Marks{Watermark: 1000e6, Horizon: 1000e6})
		inStep.tickAt(t, eventsIn(append(events[0], events[1]...)), 1000)
		expect(t, query, view.rows, inStep.rows)
		_, _, got := view.work()
		if _, _, want := inStep.work(); got != want || view.counts.Late > 0 {
			t.Fatalf("%s: %d late rows and %d state entries, want 0 and %d", query, view.counts.Late, got, want)
		}
	})
}

func TestWindowFunctionsOverWindowsDiscardRows(t *testing.T) {
	for _, functions := range []string{
		"lag(n) OVER w", "lag(n, 3) OVER w, lead(n, 2) OVER w", "sum(n) OVER (w ROWS BETWEEN 2 PRECEDING AND 1 FOLLOWING)",
		"sum(n) OVER (w RANGE '7 s' PRECEDING), lag(n, 2) OVER w",
	} {
		query := "SELECT k, window_start, " + functions + ` FROM (SELECT k, window_start, sum(v) AS n FROM TUMBLE(events, ts, INTERVAL '2 s')
			GROUP BY k, window_start, window_end) x WINDOW w AS (PARTITION BY k ORDER BY window_start)`
		seeded(t, 1, func(rng *rand.Rand) {
			view := signals.view(t, query+pick(rng, "", " EMIT ON WINDOW CLOSE"))
			var all []event
			for now := range 3000 {
				all = append(all, event{rng.IntN(3), now + rng.IntN(9), rng.IntN(100)})
				view.tickAt(t, eventsIn(all[now:]), int64(now))
			}
			view.tickAt(t, nil, 1e6)
			expect(t, query, view.rows, signals.query(t, query, eventsIn(all)))
			if _, _, entries := view.work(); entries > 5 {
				t.Errorf("%s: %d state entries remain for 3 keys", query, entries)
			}
		})
	}
}
