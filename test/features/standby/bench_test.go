package standby_test

import (
	"flag"
	"fmt"
	"strconv"
	"syscall"
	"testing"
	"time"
)

var (
	benchRate  = flag.Int("rate", 10_000, "records per second in BenchmarkFailover")
	benchLoad  = flag.Duration("load", 59*time.Second, "how long BenchmarkFailover writes; the loss is greatest just before a multiple of -every")
	benchEvery = flag.Duration("every", 10*time.Second, "the interval of the backups in BenchmarkFailover")
	benchNodes = flag.Int("nodes", 3, "nodes in each region of BenchmarkFailover")
)

// BenchmarkFailover kills all nodes under load. It reports how many seconds of acknowledged records are lost, and the time from the kill until the
// standby has answered from a view and accepted a write.
func BenchmarkFailover(b *testing.B) {
	for b.Loop() {
		archive, east, west := b.TempDir(), newRegion(b, *benchNodes), newRegion(b, *benchNodes)
		east.create(b)
		east[0].SQL("CREATE STREAM events (id BIGINT, account BIGINT, note TEXT) WITH (key = 'account')")
		east[0].SQL("CREATE MATERIALIZED VIEW per_account AS SELECT account, count(*) AS n FROM events GROUP BY account")
		backups, followers := east.backUp(b, archive, "--every", benchEvery.String()), west.restore(b, archive, "--follow")
		backups.awaitBackup(time.Time{})

		const statementsPerSecond = 10
		batch, began := max(*benchRate/statementsPerSecond, 1), time.Now()
		var acknowledged []time.Time
		for time.Since(began) < *benchLoad {
			first := len(acknowledged) * batch
			east[0].SQL("INSERT INTO events SELECT g, g %% 10000, md5(g::text) FROM generate_series(%d, %d) AS g", first, first+batch-1)
			acknowledged = append(acknowledged, time.Now())
			time.Sleep(time.Until(began.Add(time.Duration(len(acknowledged)) * time.Second / statementsPerSecond)))
		}
		killed := time.Now()
		east.kill()
		backups.Stop(syscall.SIGKILL)

		_, read := west.failOver(b, archive, followers)
		rows, _ := strconv.Atoi(query(b, west[0], "SELECT sum(n) FROM per_account")[0][0])
		query(b, west[0], "INSERT INTO events VALUES (-1, 0, '')")
		served := time.Since(killed)
		if got, want := query(b, west[0], "SELECT count(*), max(id) + 1 FROM events WHERE id >= 0"), [][]int{{rows, rows}}; fmt.Sprint(got) != fmt.Sprint(want) || rows%batch != 0 {
			b.Fatalf("the stream has %v, and the view %d records in statements of %d", got, rows, batch)
		}
		lost := time.Duration(0)
		if kept := rows / batch; kept < len(acknowledged) {
			lost = killed.Sub(acknowledged[kept])
		}
		b.ReportMetric(float64(len(acknowledged)*batch)/killed.Sub(began).Seconds(), "records/s")
		b.ReportMetric(lost.Seconds(), "s-lost")
		b.ReportMetric(served.Seconds(), "s-to-serve")
		b.ReportMetric(float64(read), "bytes-to-finish")
		west.kill()
	}
}
