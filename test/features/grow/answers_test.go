package grow_test

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// shopView is a materialized view with the options that it is created with. oracle is the same query over the stream and the table alone.
type shopView struct{ name, options, query, oracle string }

const (
	byUser      = "SELECT usr, count(*) AS n, sum(amount) AS total FROM orders GROUP BY usr"
	namedQuery  = "SELECT u.id, u.name, b.n FROM by_user b JOIN users u ON u.id = b.usr"
	namedOracle = "SELECT u.id, u.name, count(*) FROM orders o JOIN users u ON u.id = o.usr GROUP BY u.id, u.name"
	countsQuery = "SELECT n, count(*) AS users FROM by_user GROUP BY n"
	countsAlone = "SELECT n, count(*) FROM (" + byUser + ") b GROUP BY n"
)

// oldViews exist before the growth. They cover each route of views/graph/widths.go.
var oldViews = []shopView{
	{name: "by_user", query: byUser},
	{name: "overall", query: "SELECT count(*) AS n, sum(amount) AS total FROM orders"},
	{name: "small", query: "SELECT id, usr FROM orders WHERE amount < 3"},
	{name: "largest", query: "SELECT id, amount FROM orders ORDER BY amount DESC, id DESC LIMIT 5"},
	{name: "windows", query: "SELECT window_end, count(*) AS n FROM TUMBLE(orders, at, INTERVAL '10 seconds') GROUP BY window_end"},
	{name: "unplaced", query: "SELECT count(*) AS n FROM orders GROUP BY usr"},
	{name: "named", query: namedQuery, oracle: namedOracle},
	{name: "doubled", query: "SELECT n, total * 2 AS twice FROM overall", oracle: "SELECT count(*), sum(amount) * 2 FROM orders"},
	{name: "even", query: "SELECT n FROM unplaced WHERE n % 2 = 0", oracle: "SELECT count(*) FROM orders GROUP BY usr HAVING count(*) % 2 = 0"},
}

// newViews are created after the first growth, over narrower inputs. The last ones cannot be widened to the final count.
var newViews = []shopView{
	{name: "wide_named", query: namedQuery, oracle: namedOracle},
	{name: "wide_counts", query: countsQuery, oracle: countsAlone},
	{name: "odd_named", options: "WITH (partitions = 3)", query: namedQuery, oracle: namedOracle},
	{name: "odd_even", options: "WITH (partitions = 3)", query: "SELECT n FROM even", oracle: oldViews[len(oldViews)-1].oracle},
}

// shop is a cluster whose views are compared with their queries while its stream and its table are being written.
type shop struct {
	*cluster
	orders, users *numbered

	mu     sync.Mutex
	views  []shopView
	urls   []string
	checks map[string]int // successful comparisons, by view
}

// The records of the shop's writers as queries over their numbers.
const (
	ordersOracle = "SELECT i AS id, i %% 37 AS usr, i * 7 %% 97 AS amount FROM generate_series(0, %d) i"
	usersOracle  = "SELECT i %% 41 AS id, 'u' || max(i) AS name FROM generate_series(0, %d) i GROUP BY 1"
)

// startShop gives all objects two partitions. In a cluster with more, they begin in different ones.
func startShop(t *testing.T, partitions int) *shop {
	c := startCluster(t, 3, partitions)
	c.SQL("CREATE TABLE first (id bigint PRIMARY KEY) WITH (partitions = 1); CREATE TABLE second (id bigint PRIMARY KEY) WITH (partitions = 2)")
	// With five keys, some of the added partitions never receive a record.
	c.SQL(`CREATE STREAM orders (id bigint, usr bigint, shop bigint, amount bigint, at timestamptz, WATERMARK FOR at AS at - INTERVAL '1 second') WITH (key = 'shop', partitions = 2);
		CREATE TABLE users (id bigint PRIMARY KEY, name text) WITH (partitions = 2)`)
	s := &shop{cluster: c, checks: map[string]int{}}
	for _, n := range c.nodes {
		s.urls = append(s.urls, n.URL())
	}
	s.create(oldViews, "WITH (partitions = 2)")
	s.orders = startWriter(t, "orders", slowly, c.sender("orders"), func(i int) []byte {
		at := time.Unix(1_600_000_000, 0).Add(time.Duration(i) * 100 * time.Millisecond).UTC().Format(time.RFC3339Nano)
		return fmt.Appendf(nil, `{"id":%d,"usr":%d,"shop":%d,"amount":%d,"at":%q}`, i, i%37, i%5, i*7%97, at)
	})
	s.users = startWriter(t, "users", slowly, c.sender("users"), func(i int) []byte { return fmt.Appendf(nil, `{"id":%d,"name":"u%d"}`, i%41, i) })
	s.orders.advance()
	s.users.advance()
	for _, n := range c.nodes {
		(&cluster{Node: n, t: t}).awaitEqual("SELECT count(*) FROM named", "SELECT 37")
	}
	return s
}

func (s *shop) create(views []shopView, defaultOptions string) {
	for _, v := range views {
		s.SQL("CREATE MATERIALIZED VIEW %s %s AS %s", v.name, cmp.Or(v.options, defaultOptions), v.query)
		if v.oracle == "" {
			v.oracle = v.query
		}
		s.mu.Lock()
		s.views = append(s.views, v)
		s.mu.Unlock()
	}
}

// compare reads the views in turn on random nodes until stop is closed. A statement reads one tick, so a view must equal its query at all times.
func (s *shop) compare(rng *rand.Rand, stop <-chan struct{}) {
	pace := time.NewTicker(20 * time.Millisecond)
	defer pace.Stop()
	for i := 0; ; i++ {
		select {
		case <-stop:
			return
		case <-pace.C:
		}
		s.mu.Lock()
		v, url := s.views[i%len(s.views)], s.urls[rng.IntN(len(s.urls))]
		s.mu.Unlock()
		lookup := fmt.Sprintf("SELECT id FROM %s WHERE id = %d", []string{"named", "users"}[i%2], rng.IntN(37))
		if rows, err := process.Query(url, lookup); s.succeeded(lookup, err) && len(rows) != 1 {
			s.t.Errorf("%s returns %v", lookup, rows)
		}
		difference := fmt.Sprintf("(SELECT * FROM %s EXCEPT ALL (%s)) UNION ALL ((%[2]s) EXCEPT ALL SELECT * FROM %[1]s)", v.name, v.oracle)
		if rows, err := process.Query(url+[]string{"", "&read_from=zone"}[rng.IntN(2)], difference); s.succeeded(difference, err) {
			if len(rows) > 0 {
				s.t.Errorf("%s differs from its query in %d rows, such as %v", v.name, len(rows), rows[0])
			}
			s.mu.Lock()
			s.checks[v.name]++
			s.mu.Unlock()
		}
	}
}

// succeeded fails the test on an error that a killed node does not explain.
func (s *shop) succeeded(query string, err error) bool {
	if known := new(*pgconn.PgError); errors.As(err, known) && !strings.HasPrefix((*known).Code, "57") {
		s.t.Errorf("%s: %v", query, err)
	}
	return err == nil
}

// advance waits until more records have been written, and every view has been compared afterwards.
func (s *shop) advance() {
	s.t.Helper()
	s.orders.advance()
	s.mu.Lock()
	clear(s.checks)
	s.mu.Unlock()
	process.Eventually(s.t, func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(s.checks) < len(s.views) {
			return fmt.Errorf("only these views could be compared: %v", s.checks)
		}
		return nil
	})
}

// Views keep their answers while a loaded cluster grows, widens everything, loses a node meanwhile, and gains another. Their subscribers and sinks
// receive every change once.
func TestAnswersAcrossGrowth(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	checkAnswersAcrossGrowth(t, 2)
}

// The table wraps around the end of the cluster's partitions, so its widening leaves a gap.
func TestAnswersOfSpreadObjectsAcrossGrowth(t *testing.T) {
	testsize.Long(t)
	t.Parallel()
	checkAnswersAcrossGrowth(t, 4)
}

func checkAnswersAcrossGrowth(t *testing.T, partitions int) {
	s, rng := startShop(t, partitions), rand.New(rand.NewPCG(systems.Seed(t), 0))
	victim := s.nodes[rng.IntN(len(s.nodes))]
	copies := map[string]*replica{}
	for _, name := range []string{"by_user", "overall", "even", "named"} {
		copies[name] = s.subscribe(name)
	}
	sink := s.sinkOf("by_user")
	var comparing sync.WaitGroup
	stop := make(chan struct{})
	comparing.Go(func() { s.compare(rng, stop) })
	defer comparing.Wait()
	defer close(stop)

	s.grow(4)
	s.create(newViews, "")
	s.advance()

	var interrupted sync.WaitGroup
	interrupted.Go(func() { run(t, "cluster", "grow", "--addr", s.GRPC, "--partitions", "8", "--widen") })
	process.Eventually(t, func() error {
		if got := s.width("VIEWS", "by_user"); got != 8 {
			return fmt.Errorf("by_user has %d partitions", got)
		}
		return nil
	})
	victim.Restart()
	interrupted.Wait()
	s.settle()
	s.grow(8, "--widen")
	s.advance()

	s.join()
	s.advance()

	s.orders.stop()
	s.users.stop()
	s.awaitEqual("SELECT id, usr, amount FROM orders ORDER BY 1", fmt.Sprintf(ordersOracle+" ORDER BY 1", s.orders.acked.Load()-1))
	s.awaitEqual("SELECT * FROM users ORDER BY 1", fmt.Sprintf(usersOracle+" ORDER BY 1", s.users.acked.Load()-1))
	for _, v := range s.views {
		s.awaitEqual("SELECT * FROM "+v.name+" ORDER BY 1", "SELECT * FROM ("+v.oracle+") q ORDER BY 1")
		if got, want := s.width("VIEWS", v.name), map[bool]int{true: 8, false: 6}[v.options == ""]; got != want {
			t.Errorf("%s has %d partitions, want %d", v.name, got, want)
		}
	}
	s.awaitEqual("SELECT sum(n) FROM windows", fmt.Sprint("SELECT ", s.orders.acked.Load())) // no record was late
	for name, r := range copies {
		r.awaitRows(s.SQL("SELECT * FROM %s", name))
	}
	sink.awaitRows(s.SQL("SELECT usr, n FROM by_user"))
}
