package postgres_test

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
)

func (p *pair) session(url string) *pgconn.PgConn {
	c, err := pgconn.Connect(p.Context(), url)
	if err != nil {
		p.Fatal(err)
	}
	p.Cleanup(func() { _ = c.Close(context.Background()) })
	return c
}

// BenchmarkSnapshot measures the time from CREATE TABLE until the snapshot of a million rows is committed, and COPY of the same table to a client that
// discards the rows.
func BenchmarkSnapshot(b *testing.B) {
	const rows = 1_000_000
	p := newPair(b, "")
	p.up(`CREATE TABLE t (id bigint PRIMARY KEY, name text, n int, amount numeric(10,2), at timestamptz);
INSERT INTO t SELECT i, 'customer ' || i, i %% 1000, i %% 10000 / 100.0, '2026-01-01'::timestamptz + i * interval '1 second' FROM generate_series(1, %d) i`, rows)
	p.up("VACUUM ANALYZE t")
	upstream := p.session(p.url)
	var copying, capturing time.Duration
	for b.Loop() {
		start := time.Now()
		if _, err := upstream.CopyTo(b.Context(), io.Discard, "COPY t TO STDOUT"); err != nil {
			b.Fatal(err)
		}
		copying += time.Since(start)
		start = time.Now()
		p.capture("t")
		for s := p.status("t"); s["state"] != "running" || s["rows"] != strconv.Itoa(rows); s = p.status("t") {
			if time.Since(start) > process.Timeout {
				b.Fatalf("the status is %v", s)
			}
			time.Sleep(20 * time.Millisecond)
		}
		capturing += time.Since(start)
		process.Eventually(b, func() error { return p.differs("SELECT count(*), sum(amount) FROM t") })
		p.here("DROP TABLE t")
	}
	b.ReportMetric(float64(rows*b.N)/capturing.Seconds(), "rows/s")
	b.ReportMetric(float64(rows*b.N)/copying.Seconds(), "copy-rows/s")
	b.ReportMetric(copying.Seconds()/capturing.Seconds(), "of-copy")
}

// BenchmarkLag changes 10,000 rows per second for ten seconds, in transactions of ten rows. It measures the time from the start of a transaction upstream
// until a query in Millrace has returned its change.
func BenchmarkLag(b *testing.B) {
	const transactions, every = 10_000, time.Millisecond
	p := newPair(b, "")
	p.up("CREATE TABLE t (id int PRIMARY KEY, version int, name text); INSERT INTO t SELECT i, 0, 'customer ' || i FROM generate_series(0, 9000) i")
	p.capture("t")
	p.same("t")
	upstream, node := p.session(p.url), p.session(p.node.URL())
	var lags []time.Duration
	for version := 0; b.Loop(); version += transactions {
		started, seen := make([]time.Time, transactions), make([]time.Time, 0, transactions)
		var writer sync.WaitGroup
		start := time.Now()
		writer.Go(func() {
			for i := range started {
				time.Sleep(time.Until(start.Add(time.Duration(i) * every)))
				started[i] = time.Now()
				sql := fmt.Sprintf("UPDATE t SET version = %d WHERE id = 0 OR id BETWEEN %d AND %[2]d + 8", version+i+1, 1+i%1000*9)
				if _, err := upstream.Exec(b.Context(), sql).ReadAll(); err != nil {
					b.Error(err)
					return
				}
			}
		})
		for len(seen) < transactions && !b.Failed() {
			results, err := node.Exec(b.Context(), "SELECT version FROM t WHERE id = 0").ReadAll()
			if err != nil || time.Since(start) > process.Timeout {
				b.Errorf("%d transactions have arrived: %v", len(seen), err)
				break
			}
			for newest, _ := strconv.Atoi(string(results[0].Rows[0][0])); version+len(seen) < newest; {
				seen = append(seen, time.Now())
			}
			time.Sleep(2 * time.Millisecond)
		}
		if writer.Wait(); b.Failed() {
			return
		}
		for i := range seen {
			lags = append(lags, seen[i].Sub(started[i]))
		}
		b.ReportMetric(10*transactions/started[transactions-1].Sub(start).Seconds(), "changes/s")
	}
	slices.Sort(lags)
	b.ReportMetric(lags[len(lags)/2].Seconds()*1000, "p50-ms")
	b.ReportMetric(lags[len(lags)*99/100].Seconds()*1000, "p99-ms")
}
