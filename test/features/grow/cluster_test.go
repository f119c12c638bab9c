package grow_test

import (
	"flag"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

func TestGrowRefusals(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 4)
	for _, refused := range []struct {
		args   []string
		status int
		want   string
	}{
		{[]string{"--partitions", "6"}, 1, "not a multiple of the cluster's 4 partitions; use a multiple such as 8"},
		{[]string{"--partitions", "2"}, 1, "cannot shrink"},
		{[]string{"--partitions", "8192"}, 1, "the limit of 4096"},
		{[]string{"--partitions", "0"}, 2, "above 0"},
		{nil, 2, "--widen"},
	} {
		if _, stderr, status := run(t, append([]string{"cluster", "grow", "--addr", c.GRPC}, refused.args...)...); status != refused.status || !strings.Contains(stderr, refused.want) {
			t.Errorf("grow %v: exit status %d: %s", refused.args, status, stderr)
		}
	}
	if out := c.grow(4); !strings.Contains(out, "the cluster has 4 partitions") {
		t.Errorf("growing to the current count printed %q", out)
	}
}

// Existing objects keep their widths and their answers, and new ones use all partitions, also after a restart with the old flag.
func TestOldAndNewObjects(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, 2)
	process.Eventually(t, func() error {
		if problems := fmt.Sprint(c.Show("SHOW PROBLEMS")); !strings.Contains(problems, "millrace cluster grow --partitions 16 --widen") {
			return fmt.Errorf("the problems are %s", problems)
		}
		return nil
	})
	create := func(age string) {
		c.SQL("CREATE STREAM %s_s (k bigint, v bigint) WITH (key = 'k')", age)
		c.SQL("CREATE TABLE %s_t (k bigint PRIMARY KEY, v bigint)", age)
		c.SQL("CREATE MATERIALIZED VIEW %s_v AS SELECT k, sum(s.v) AS v FROM %[1]s_s s JOIN old_t t USING (k) GROUP BY k", age)
		c.SQL("INSERT INTO %s_t SELECT i, 0 FROM generate_series(1, 100) i", age)
	}
	rounds := map[string]int{}
	write := func(ages ...string) {
		for _, age := range ages {
			rounds[age]++
			c.SQL("INSERT INTO %s_s SELECT i, 1 FROM generate_series(1, 100) i", age)
			c.SQL("UPDATE %s_t SET v = v + 1", age)
			want := fmt.Sprintf("SELECT 100, %d", 100*rounds[age])
			c.awaitEqual(fmt.Sprintf("SELECT count(*), sum(v) FROM %s_v", age), want)
			c.awaitEqual(fmt.Sprintf("SELECT count(*), sum(v) FROM %s_t", age), want)
			c.awaitEqual(fmt.Sprintf("SELECT count(DISTINCT k), sum(v) FROM %s_s", age), want)
			c.awaitEqual(fmt.Sprintf("SELECT v FROM %s_t WHERE k = 77", age), fmt.Sprint("SELECT ", rounds[age]))
		}
	}
	create("old")
	write("old")
	out := c.grow(8)
	for _, kind := range []string{"STREAM old_s", "TABLE old_t", "MATERIALIZED VIEW old_v"} {
		if !strings.Contains(strings.ReplaceAll(out, `"`, ""), "ALTER "+kind+" SET (partitions = 8);") {
			t.Errorf("the output has no statement for %s:\n%s", kind, out)
		}
	}
	create("new")
	write("old", "new")
	for _, n := range c.nodes {
		n.Launch()
	}
	for _, n := range c.nodes {
		n.AwaitReady()
	}
	c.settle()
	write("old", "new")
	for age, want := range map[string]int{"old": 2, "new": 8} {
		if s, table, v := c.width("STREAMS", age+"_s"), c.width("TABLES", age+"_t"), c.width("VIEWS", age+"_v"); s != want || table != want || v != want {
			t.Errorf("the %s objects have %d, %d and %d partitions, want %d", age, s, table, v, want)
		}
		c.awaitEqual(fmt.Sprintf("SELECT count(DISTINCT _partition) FROM %s_s", age), fmt.Sprint("SELECT ", want))
		if text := fmt.Sprint(c.SQL("SHOW CREATE STREAM %s_s", age)); !strings.Contains(text, fmt.Sprint("partitions = ", want)) {
			t.Errorf("SHOW CREATE lacks the width: %s", text)
		}
	}
	process.Eventually(t, func() error {
		if problems := fmt.Sprint(c.Show("SHOW PROBLEMS")); strings.Contains(problems, "few_partitions") {
			return fmt.Errorf("the problems are %s", problems)
		}
		return nil
	})
}

// loaded is a cluster with a stream, a table and views, all of which are being written.
type loaded struct {
	*cluster
	stream, table *numbered
}

func startLoaded(t testing.TB, nodes, partitions int) *loaded {
	c := startCluster(t, nodes, partitions)
	c.SQL("CREATE STREAM s (%s) WITH (key = 'k'); CREATE TABLE t (%[1]s, PRIMARY KEY (k))", numberedColumns)
	c.SQL("CREATE MATERIALIZED VIEW by_key AS SELECT k, count(*) AS records, max(n) AS n FROM s GROUP BY k")
	c.SQL("CREATE MATERIALIZED VIEW joined AS SELECT k, records, t.n FROM by_key JOIN t USING (k)")
	l := &loaded{cluster: c, stream: c.produce("s", "key"), table: c.produce("t", "key")}
	l.advance()
	return l
}

func (l *loaded) advance() {
	l.stream.advance()
	l.table.advance()
}

// check stops the load, and compares all objects with what was acknowledged.
func (l *loaded) check(width int) {
	l.t.Helper()
	l.table.stop()
	l.checkNumbered("s", l.stream)
	numbers := func(w *numbered) string {
		return fmt.Sprintf("(SELECT 'key' || i %% %d AS k, count(*) AS records, max(i) AS n FROM generate_series(0, %d) i GROUP BY 1)", numberedKeys, w.acked.Load()-1)
	}
	l.awaitEqual("SELECT * FROM by_key ORDER BY k", "SELECT * FROM "+numbers(l.stream)+" s ORDER BY k")
	l.awaitEqual("SELECT * FROM joined ORDER BY k", "SELECT k, s.records, t.n FROM "+numbers(l.stream)+" s JOIN "+numbers(l.table)+" t USING (k) ORDER BY k")
	for name, kinds := range map[string]string{"s": "STREAMS", "t": "TABLES", "by_key": "VIEWS", "joined": "VIEWS"} {
		if got := l.width(kinds, name); got != width {
			l.t.Errorf("%s has %d partitions, want %d", name, got, width)
		}
	}
}

// Nodes, the leader among them, are killed while the cluster grows and everything is widened under load. Running the command again completes it.
func TestKillsDuringGrowth(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	l := startLoaded(t, 3, 2)
	for i, partitions := range []int{4, 8} {
		var interrupted sync.WaitGroup
		interrupted.Go(func() {
			run(t, "cluster", "grow", "--addr", l.nodes[2].GRPC, "--partitions", fmt.Sprint(partitions), "--widen")
		})
		process.Eventually(t, func() error {
			if got := l.width("STREAMS", "s"); got != partitions {
				return fmt.Errorf("the stream has %d partitions", got)
			}
			return nil
		})
		l.nodes[i].Restart()
		interrupted.Wait()
		l.settle()
		l.grow(partitions, "--widen")
		l.advance()
	}
	l.check(8)
}

// --widen continues after an object that it cannot widen, names it, and fails.
func TestWidenReportsObstacles(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 2)
	c.SQL("CREATE STREAM generated WITH (source = 'nexmark', kind = 'all', events = 1000); CREATE STREAM s (k bigint)")
	c.SQL("CREATE MATERIALIZED VIEW latest AS SELECT DISTINCT ON (k) k, _offset AS at FROM s ORDER BY k, _offset DESC")
	stdout, stderr, status := run(t, "cluster", "grow", "--addr", c.GRPC, "--partitions", "4", "--widen")
	if status != 1 || !strings.Contains(stdout, `stream "generated" keeps its 2 partitions`) || !strings.Contains(stdout, "widened 2 of 3 objects") ||
		!strings.Contains(stderr, `"latest" uses _offset without _tick`) {
		t.Errorf("exit status %d\n%s%s", status, stdout, stderr)
	}
	c.SQL("CREATE STREAM wide WITH (source = 'nexmark', kind = 'all', events = 1000)")
	c.awaitEqual("SELECT (SELECT count(*) FROM generated), (SELECT count(*) FROM wide)", "SELECT 1000, 1000")
}

var (
	benchNodes = flag.Int("grow.nodes", 6, "nodes of BenchmarkGrowth")
	benchFrom  = flag.Int("grow.from", 8, "partitions before BenchmarkGrowth")
	benchTo    = flag.Int("grow.to", 64, "partitions after BenchmarkGrowth")
)

// BenchmarkGrowth grows a loaded cluster and widens all its objects. For the stream and the table it reports the longest time without an
// acknowledgement, and the longest time that a record waited for one.
func BenchmarkGrowth(b *testing.B) {
	for b.Loop() {
		l := startLoaded(b, *benchNodes, *benchFrom)
		writers := map[string]*numbered{"stream": l.stream, "table": l.table}
		for _, w := range writers {
			w.mu.Lock()
			w.pause, w.slowest = 0, 0
			w.mu.Unlock()
		}
		begun := time.Now()
		l.grow(*benchTo, "--widen")
		b.ReportMetric(time.Since(begun).Seconds(), "grow-s")
		l.advance()
		l.check(*benchTo)
		for name, w := range writers {
			b.ReportMetric(float64(w.pause.Milliseconds()), name+"-pause-ms")
			b.ReportMetric(float64(w.slowest.Milliseconds()), name+"-slowest-ms")
		}
	}
}
