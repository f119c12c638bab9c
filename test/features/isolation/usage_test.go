package isolation

import (
	"strconv"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
)

func TestUsageSeparatesWaitingFromCPUTime(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL("CREATE STREAM s (k BIGINT); INSERT INTO s SELECT generate_series(1, 20000)")
	before, done := n.Metric("process_cpu_seconds_total"), make(chan error, 1)
	go func() {
		_, err := n.Try("CREATE MATERIALIZED VIEW v AS SELECT count(DISTINCT md5(repeat(k::text, 1000))) FROM s; SELECT * FROM v")
		done <- err
	}()
	// This throttles the node to a tenth of the time. Each pause follows the measured run, because a busy machine prolongs a sleep.
	for resumed := time.Now(); len(done) == 0; {
		time.Sleep(10 * time.Millisecond)
		n.Pause()
		time.Sleep(9 * time.Since(resumed))
		resumed = time.Now()
		n.Resume()
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	// The figures are complete once the view shows no cores.
	row := awaitRow(t, n.URL(), "SHOW USAGE", `^view\|v\|[^|]*\|[^|]*\|0\|`)
	cpu, _ := strconv.ParseFloat(row[5], 64)
	waited, _ := strconv.ParseFloat(row[11], 64)
	if used := n.Metric("process_cpu_seconds_total") - before; cpu > used+0.1 || cpu < used/10 || waited < cpu {
		t.Errorf("the process has used %.2f s, but the view shows %.2f s of CPU time and %.2f s of waiting", used, cpu, waited)
	} else {
		t.Log(used, cpu, waited)
	}
}
