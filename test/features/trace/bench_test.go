//go:build bench

package trace

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
)

var benchRecords = flag.Int("records", 1_000_000, "records in the stream of BenchmarkTrace")

// BenchmarkTrace compares the trace of one group with two ad hoc queries for it: the view's own, and the one for its records. It prints the
// medians of alternating runs.
//
//	make bench-trace
func BenchmarkTrace(b *testing.B) {
	const each = 100_000
	n := process.Start(b)
	n.SQL(`CREATE STREAM payments (id BIGINT, card TEXT, shop BIGINT, amount BIGINT, city TEXT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 minute')
			WITH (key = 'card', seal_after = 0)`)
	for from := 0; from < *benchRecords; from += each {
		n.SQL(`INSERT INTO payments SELECT i, 'card ' || i * 7919 %% 100003, i * 31 %% 1009, i %% 997, 'city ' || i %% 53, TIMESTAMPTZ '2026-01-01' + i * INTERVAL '10 ms'
			FROM generate_series(%d::bigint, %d) i`, from, from+each-1)
	}
	groups := []struct{ name, keys, from, condition, records string }{
		{"card", "card", "payments", "card = 'card 4242'", ""},
		{"shop", "shop", "payments", "shop = 42", ""},
		{"minute", "window_start", "TUMBLE(payments, at, INTERVAL '1 minute')", "window_start = '2026-01-01 01:00Z'", "at >= '2026-01-01 01:00Z' AND at < '2026-01-01 01:01Z'"},
	}
	for _, g := range groups {
		n.SQL("CREATE MATERIALIZED VIEW by_%s AS SELECT %s, count(*), sum(amount) FROM %s GROUP BY 1; SELECT count(*) FROM by_%[1]s", g.name, g.keys, g.from)
	}
	n.AwaitIdle(8 * time.Second) // longer than the wait for a quiet log
	c := connect(b, n)
	fmt.Println("| one group | records | `TRACE`, ms | the view's query, ms | `SELECT *`, ms | `TRACE ... TO` for one record, ms |\n|---|---|---|---|---|---|")
	for _, g := range groups {
		if g.records == "" {
			g.records = g.condition
		}
		statements := []string{
			fmt.Sprintf("TRACE by_%s WHERE %s", g.name, g.condition),
			fmt.Sprintf("SELECT %s, count(*), sum(amount) FROM %s WHERE %s GROUP BY 1", g.keys, g.from, g.condition),
			"SELECT * FROM payments WHERE " + g.records,
			"TRACE payments WHERE id = 424242 TO by_" + g.name,
		}
		records, times := len(c.run(statements[0])), make([][]time.Duration, len(statements))
		if want := c.run(statements[1])[0][1]; fmt.Sprint(records) != want {
			b.Fatalf("%s returns %d of %s records", statements[0], records, want)
		}
		for range 9 {
			for i, sql := range statements {
				began := time.Now()
				c.run(sql)
				times[i] = append(times[i], time.Since(began))
			}
		}
		fmt.Printf("| a %s | %d |", g.name, records)
		for _, t := range times {
			slices.Sort(t)
			fmt.Printf(" %.1f |", t[len(t)/2].Seconds()*1000)
		}
		fmt.Println()
	}
}
