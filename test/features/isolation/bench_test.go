//go:build bench

package isolation

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/kit/process"
)

var (
	only     = flag.String("only", "", "a pattern for the names of the careless workloads that TestBesideCarelessWorkloads runs")
	sizes    = flag.String("nodes", "1,3", "the sizes of its clusters")
	period   = flag.Duration("period", 4*time.Second, "how long it measures beside each workload")
	runs     = flag.Int("runs", 3, "how often it runs each workload; a p99 is the median of the runs, and the other figures are the worst")
	cgroup   = flag.String("cgroup", "", "a writable memory cgroup, below which each node gets a hard limit of --memory plus 150 MiB")
	backfill = flag.Bool("backfill", false, "create each careless view after its first rows, not before")
	queue    = flag.Bool("queue", false, "the tenant only appends, and has no view or alert")
	restarts = flag.Bool("restart", false, "also restart a node under each workload that has views, and measure its memory then")
)

const (
	benchMemory = 768 << 20
	recordRate  = 10_000 // per second
	// The tenant's 99th percentiles may rise to the larger of this floor and this multiple of the undisturbed value.
	latencyFloor  = 25 * time.Millisecond
	latencyFactor = 3
	leadTime      = 300 * time.Millisecond // of the tenant before each measurement
	alertDeadline = time.Second
	stopDeadline  = time.Second
	// benchSampling keeps the memory watch from delaying the tenant. At the usual interval, it takes a tenth of a core for each node.
	benchSampling = 250 * time.Millisecond
)

// careless is a workload of another role: a view, or a statement that several sessions repeat.
type careless struct {
	name, sql string
	sessions  int // 0: sql is the query of a view
}

var carelessWorkloads = []careless{
	{name: "hopping windows", sql: "SELECT window_start, pad, count(*) FROM HOP(ev, at, INTERVAL '1 second', INTERVAL '1 hour') GROUP BY window_start, window_end, pad"},
	{name: "running string_agg", sql: "SELECT id, string_agg(pad, ',') OVER (PARTITION BY k ORDER BY id) AS path FROM ev"},
	{name: "stored cross join", sql: "SELECT a.pad, b.id FROM ev a, ev b"},
	{name: "counted cross join", sql: "SELECT count(*) FROM ev a, ev b WHERE md5(a.pad || b.pad) < '01'"},
	{name: "skewed join", sql: "SELECT a.k, count(DISTINCT a.id * 100000 + b.id) FROM ev a JOIN ev b ON a.k = b.k GROUP BY a.k"},
	{name: "wide series", sql: "SELECT id, g, md5((id * g)::text) AS pad FROM ev, generate_series(1, 1000) g"},
	{name: "huge values", sql: "SELECT id, repeat(pad, 100000) AS pad FROM ev"},
	{name: "hashing", sql: "SELECT k, max(md5(repeat(pad, 10000))) FROM ev GROUP BY k"},
	{name: "whole-partition window", sql: "SELECT id, percent_rank() OVER (ORDER BY pad) AS r FROM ev"},
	{name: "endless recursion", sql: "WITH RECURSIVE r(n) AS (SELECT id FROM ev UNION ALL SELECT n + 1 FROM r) SELECT count(*) FROM r"},
	{name: "doubling aggregate", sql: "SELECT k, length(doubled(id ORDER BY id)) FROM ev GROUP BY k"},
	{name: "busy pattern", sql: "SELECT * FROM ev MATCH_RECOGNIZE (ORDER BY at MEASURES b.id AS id PATTERN (a+ b) WITHIN INTERVAL '1' HOUR DEFINE a AS id > 0, b AS id < 0)"},
	{name: "slow JavaScript view", sql: "SELECT sum(spin(16000 + k)) FROM ev"},
	{name: "endless JavaScript view", sql: "SELECT sum(endless(id)) FROM ev"},
	{name: "hoarding JavaScript view", sql: "SELECT sum(hoard(500 + k)) FROM ev"},
	{name: "16 cross joins", sessions: 16, sql: "SELECT count(*) FROM ev a, ev b WHERE a.id + b.id = 7 OR a.pad = b.pad"},
	{name: "8 large groupings", sessions: 8, sql: "SELECT count(*) FROM (SELECT DISTINCT id, g, pad FROM ev, generate_series(1, 100) g) d"},
	{name: "4 spilling sorts", sessions: 4, sql: "SELECT id, g, pad FROM ev, generate_series(1, 100) g ORDER BY md5(pad || g) OFFSET 100000000"},
	{name: "4 huge results", sessions: 4, sql: "SELECT repeat(pad, 10000) FROM ev"},
	{name: "4 doubling aggregates", sessions: 4, sql: "SELECT length(doubled(i)) FROM generate_series(1, 40) i"},
	{name: "4 regular expressions", sessions: 4, sql: "SELECT count(*) FROM ev WHERE repeat(pad, 300) ~ '(a|b|[0-9])+.{20}z'"},
	{name: "32 sessions of short queries", sessions: 32, sql: "SELECT max(md5(g::text)) FROM generate_series(1, 20000) g"},
	{name: "8 endless JavaScript calls", sessions: 8, sql: "SELECT endless(1)"},
}

// TestBesideCarelessWorkloads measures a well-behaved tenant beside each careless workload, and prints a Markdown table.
func TestBesideCarelessWorkloads(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(1000)) // the client's own collections would count as latency
	for size := range strings.SplitSeq(*sizes, ",") {
		count, err := strconv.Atoi(size)
		if err != nil {
			t.Fatal(err)
		}
		t.Run("nodes="+size, func(t *testing.T) { measureCluster(t, count) })
	}
}

func measureCluster(t *testing.T, count int) {
	syscall.Sync() // or the files of the build or of the last cluster would delay the nodes' writes
	nodes := process.StartCluster(t, count, "--memory", fmt.Sprint(benchMemory))
	if *cgroup != "" {
		confine(t, nodes)
	}
	n := nodes[0]
	createRoles(n)
	process.At(t, as(n, "bob")).SQL("%s", functions)
	good := newTenant(t, n)
	good.measure(*period/2, func() {}) // warms up
	calm := summarize(func() result { return good.measure(*period, func() {}).result() })
	fmt.Printf("\n| %d node(s), beside | append p99 | read p99 | view p99 | slowest alert | errors | its cores | peak memory | stops in |\n|---|---|---|---|---|---|---|---|---|\n", count)
	fmt.Printf("| nothing | %v | | | |\n", calm)
	for _, w := range carelessWorkloads {
		if !regexp.MustCompile(*only).MatchString(w.name) {
			continue
		}
		got := summarize(func() result { return w.measure(t, nodes, good) })
		fmt.Printf("| %s | %v | %.1f | %d MiB | %d ms |\n", w.name, got, got.cores, got.peak>>20, got.stop.Milliseconds())
		if missed := got.misses(calm); len(missed) > 0 {
			t.Errorf("beside %s: %s", w.name, strings.Join(missed, ", "))
		}
	}
}

// confine restarts each node in a cgroup of its own, so that the kernel kills it if it exceeds the limit.
func confine(t *testing.T, nodes []*process.Node) {
	for _, n := range nodes {
		dir, err := os.MkdirTemp(*cgroup, "millrace")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			n.Kill()
			process.Eventually(t, func() error { return os.Remove(dir) }) // its workers must end first
		})
		limit := filepath.Join(dir, "memory.max")
		if _, err := os.Stat(limit); err != nil {
			limit = filepath.Join(dir, "memory.limit_in_bytes") // version 1
		}
		script := filepath.Join(t.TempDir(), "confined")
		err = cmp.Or(os.WriteFile(limit, fmt.Append(nil, benchMemory+margin), 0),
			os.WriteFile(script, []byte("#!/bin/sh\necho $$ > \"$CGROUP/cgroup.procs\" && exec \"$PROGRAM\" \"$@\"\n"), 0o755))
		if err != nil {
			t.Fatal(err)
		}
		n.Program, n.Env = script, []string{"CGROUP=" + dir, "PROGRAM=" + n.Program}
		n.Restart()
		n.AwaitInSync(len(nodes))
	}
}

// measure runs the workload once beside the tenant.
func (w careless) measure(t *testing.T, nodes []*process.Node, good *tenant) result {
	var watches []*memoryWatch
	for _, n := range nodes {
		watches = append(watches, watchMemory(t, n, benchSampling))
	}
	before := carelessSeconds(t, nodes[0])
	var stop func() time.Duration
	got := good.measure(*period, func() { stop = w.start(t, as(nodes[0], "bob")) }).result()
	got.cores = (carelessSeconds(t, nodes[0]) - before) / period.Seconds()
	for _, watch := range watches {
		got.peak = max(got.peak, watch.end(benchMemory, w.name))
	}
	if *restarts && w.sessions == 0 {
		last := nodes[len(nodes)-1]
		last.Restart()
		watch := watchMemory(t, last, sampling)
		time.Sleep(*period)
		got.peak = max(got.peak, watch.end(benchMemory, w.name+" after a restart"))
		good.connect()
	}
	got.stop = stop()
	return got
}

// result is what the tenant has seen, and what the workload beside it has used.
type result struct {
	p99         [3]time.Duration // of appends, of reads, and from a record to the view
	alert, stop time.Duration
	errors      []error
	cores       float64
	peak        int64
}

// summarize repeats a measurement. One stall of the disk decides the p99 of a few seconds, so it takes the median of those.
func summarize(measure func() result) (sum result) {
	var p99 [3][]time.Duration
	for range *runs {
		r := measure()
		for i := range p99 {
			p99[i] = append(p99[i], r.p99[i])
			sum.p99[i] = quantile(p99[i], .5)
		}
		sum.alert, sum.stop, sum.peak = max(sum.alert, r.alert), max(sum.stop, r.stop), max(sum.peak, r.peak)
		sum.errors, sum.cores = append(sum.errors, r.errors...), sum.cores+r.cores/float64(*runs)
	}
	return sum
}

func (r result) String() string {
	ms := func(d time.Duration) float64 { return d.Seconds() * 1000 }
	return fmt.Sprintf("%.1f ms | %.1f ms | %.1f ms | %.0f ms | %d", ms(r.p99[0]), ms(r.p99[1]), ms(r.p99[2]), ms(r.alert), len(r.errors))
}

// misses returns the goals that the result does not meet.
func (r result) misses(calm result) (out []string) {
	for i, name := range []string{"appends", "reads", "the view"} {
		if goal := max(latencyFactor*calm.p99[i], latencyFloor); r.p99[i] > goal {
			out = append(out, fmt.Sprintf("the p99 of %s is %v, above %v", name, r.p99[i], goal))
		}
	}
	if r.alert > alertDeadline {
		out = append(out, fmt.Sprintf("an alert took %v", r.alert))
	}
	if r.stop > stopDeadline {
		out = append(out, fmt.Sprintf("it stopped in %v", r.stop))
	}
	if len(r.errors) > 0 {
		out = append(out, fmt.Sprintf("%d errors, such as %v", len(r.errors), r.errors[0]))
	}
	return out
}

// carelessSeconds returns the CPU time that the careless role has used on all nodes.
func carelessSeconds(t *testing.T, n *process.Node) (seconds float64) {
	for _, row := range process.At(t, as(n, "root")).SQL("SHOW USAGE") {
		if row[0] == "role" && row[1] == "bob" {
			fmt.Sscan(row[5], &seconds)
		}
	}
	return seconds
}

// start begins the workload, with 30,000 rows and 100 more ten times a second. The result ends it, and returns how long that took.
func (w careless) start(t *testing.T, url string) (stop func() time.Duration) {
	const insert = "INSERT INTO ev SELECT g, g %% 8, md5(g::text) || md5((g + 1)::text), now() FROM generate_series(%d, %d) g"
	process.At(t, url).SQL("%s", tables)
	steps := []string{fmt.Sprintf(insert, 1, 30_000)}
	if w.sessions == 0 {
		if steps = append(steps, "CREATE MATERIALIZED VIEW bad AS "+w.sql); !*backfill {
			slices.Reverse(steps)
		}
	}
	for _, sql := range steps {
		process.At(t, url).SQL("%s", sql)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	var sessions []*connection
	for range w.sessions {
		c := connect(t, url)
		sessions = append(sessions, c)
		all.Go(func() {
			for ctx.Err() == nil {
				if c.try(w.sql) != nil {
					time.Sleep(10 * time.Millisecond)
				}
			}
		})
	}
	if w.sessions == 0 {
		all.Go(func() {
			for from, every := 30_001, time.Tick(100*time.Millisecond); ctx.Err() == nil; from += 100 {
				<-every
				_, _ = process.Query(url, fmt.Sprintf(insert, from, from+99)) // the node may be restarting
			}
		})
	}
	return func() time.Duration {
		began := time.Now()
		cancel()
		ended := make(chan struct{})
		go func() { all.Wait(); close(ended) }()
		for running := true; running; {
			for _, c := range sessions {
				_ = c.CancelRequest(t.Context()) // a session may be between two statements
			}
			select {
			case <-ended:
				running = false
			case <-time.After(100 * time.Millisecond):
			}
		}
		// The second statement waits until the node has taken the view down.
		process.At(t, url).SQL("DROP MATERIALIZED VIEW IF EXISTS bad; CREATE MATERIALIZED VIEW probe AS SELECT count(*) FROM dim; SELECT * FROM probe")
		took := time.Since(began)
		process.At(t, url).SQL("DROP MATERIALIZED VIEW probe; DROP STREAM ev; DROP TABLE dim")
		for _, c := range sessions {
			c.Conn().Close()
		}
		return took
	}
}

// tenant appends records, reads a view of them by key, and follows an alert.
type tenant struct {
	t              *testing.T
	node           *process.Node
	client         *client.Client
	reader, writer *connection
	level          int
}

func newTenant(t *testing.T, n *process.Node) *tenant {
	process.At(t, as(n, "ann")).SQL("%s", `CREATE STREAM orders (shop BIGINT, amount BIGINT); CREATE STREAM levels (level BIGINT);
		CREATE MATERIALIZED VIEW totals AS SELECT shop, sum(amount) AS amount FROM orders GROUP BY shop;
		CREATE ALERT high AS SELECT max(level) AS level FROM levels HAVING max(level) % 2 = 1`)
	if *queue {
		process.At(t, as(n, "ann")).SQL("DROP MATERIALIZED VIEW totals; DROP ALERT high")
	}
	g := &tenant{t: t, node: n}
	g.connect()
	return g
}

func (g *tenant) connect() {
	c := process.Dial(g.t, []string{g.node.GRPC}, client.WithLogin("ann", password), client.WithPlaintextLogin())
	g.client, g.reader, g.writer = c, connect(g.t, as(g.node, "ann")), connect(g.t, as(g.node, "ann"))
}

// samples collects latencies and errors from several goroutines.
type samples struct {
	from                          time.Time // earlier latencies are dropped
	mu                            sync.Mutex
	appends, reads, views, alerts []time.Duration
	errors                        []error
}

func (s *samples) add(to *[]time.Duration, began time.Time, err error) {
	took := time.Since(began)
	s.mu.Lock()
	defer s.mu.Unlock()
	if began.After(s.from) {
		*to = append(*to, took)
	}
	if err != nil {
		s.errors = append(s.errors, err)
	}
}

func quantile(all []time.Duration, q float64) time.Duration {
	if len(all) == 0 {
		return time.Hour
	}
	slices.Sort(all)
	return all[int(q*float64(len(all)-1))]
}

func (s *samples) result() result {
	if *queue {
		return result{p99: [3]time.Duration{quantile(s.appends, .99)}, errors: s.errors}
	}
	return result{p99: [3]time.Duration{quantile(s.appends, .99), quantile(s.reads, .99), quantile(s.views, .99)}, alert: quantile(s.alerts, 1), errors: s.errors}
}

// measure runs the tenant for a while. It times each record until its acknowledgement, reads by key, an INSERT until the view shows it, and an INSERT
// until a subscriber sees the alert change. The tenant is already running when disturb is called, and is measured from then until length after its
// return.
func (g *tenant) measure(length time.Duration, disturb func()) *samples {
	s, ctx := &samples{from: time.Now().Add(leadTime)}, g.t.Context()
	running, stop := context.WithCancel(ctx)
	defer stop()
	repeat := func(interval time.Duration, do func(i int)) {
		for i, every := 0, time.Tick(interval); running.Err() == nil; i++ {
			do(i)
			<-every
		}
	}
	var all sync.WaitGroup
	all.Go(func() {
		p, err := g.client.Producer(ctx, "orders")
		if err != nil {
			s.add(&s.appends, time.Now(), err)
			return
		}
		began, sent := time.Now(), 0
		repeat(5*time.Millisecond, func(int) {
			for now := time.Now(); sent < int(now.Sub(began).Seconds()*recordRate) && err == nil; sent++ {
				err = p.Send(ctx, nil, fmt.Appendf(nil, `{"shop":%d,"amount":1}`, sent%1000), func(_ client.Ack, err error) { s.add(&s.appends, now, err) })
			}
		})
		s.add(&s.appends, time.Now(), cmp.Or(err, p.Close(ctx)))
	})
	read := all.Go
	if *queue {
		read = func(func()) {}
	}
	read(func() {
		repeat(5*time.Millisecond, func(i int) {
			began := time.Now()
			s.add(&s.reads, began, g.reader.try(fmt.Sprint("SELECT amount FROM totals WHERE shop = ", i%1000)))
		})
	})
	read(func() {
		repeat(20*time.Millisecond, func(int) {
			began := time.Now()
			s.add(&s.views, began, cmp.Or(g.writer.try("INSERT INTO orders VALUES (-1, 1)"), g.writer.try("SELECT amount FROM totals WHERE shop = -1")))
		})
	})
	read(func() {
		ctx, cancel := context.WithTimeout(ctx, length+time.Minute)
		defer cancel()
		var began time.Time
		for _, err := range g.client.Subscribe(ctx, "high") { // the first change is the snapshot
			if !began.IsZero() || err != nil {
				s.add(&s.alerts, began, err)
			}
			if time.Sleep(200 * time.Millisecond); err != nil || running.Err() != nil {
				return
			}
			g.level++
			began = time.Now()
			if _, err := g.client.Exec(ctx, fmt.Sprintf("INSERT INTO levels VALUES (%d)", g.level)); err != nil {
				s.add(&s.alerts, began, err)
			}
		}
	})
	time.Sleep(time.Until(s.from))
	disturb()
	time.Sleep(length)
	stop()
	all.Wait()
	return s
}
