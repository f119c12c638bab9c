package grow_test

import (
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/kit/process"
)

// grownViews are created with two partitions. Each is compared with its query over the stream and the table.
var grownViews = []struct{ name, query, oracle string }{
	{name: "by_user", query: "SELECT usr, count(*) AS n, sum(amount) AS total FROM orders GROUP BY usr"},
	{name: "overall", query: "SELECT count(*) AS n, sum(amount) AS total FROM orders"},
	{name: "amounts", query: "SELECT DISTINCT amount, amount % 3 AS rest FROM orders"},
	{name: "largest", query: "SELECT id, amount FROM orders ORDER BY amount DESC, id LIMIT 5"},
	{name: "minutes", query: "SELECT window_end, count(*) AS n FROM TUMBLE(orders, at, INTERVAL '1 minute') GROUP BY window_end"},
	{"named", "SELECT u.name, b.n FROM by_user b JOIN users u ON u.id = b.usr", byName},
	{"doubled", "SELECT n, total * 2 AS twice FROM overall", "SELECT count(*), sum(amount) * 2 FROM orders"},
}

const byName = "SELECT u.name, count(*) FROM orders o JOIN users u ON u.id = o.usr GROUP BY u.name"

// TestWidenViews widens a stream under running views, adds a view of another width, and widens the views while their readers keep running.
func TestWidenViews(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 8)
	c.SQL(`CREATE STREAM orders (id BIGINT, usr BIGINT, amount BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 second') WITH (key = 'usr', partitions = 2)`)
	c.SQL(`CREATE TABLE users (id BIGINT PRIMARY KEY, name TEXT)`)
	c.SQL(`INSERT INTO users SELECT i, 'u' || i FROM generate_series(0, 39) i`)
	for _, v := range grownViews {
		c.SQL("CREATE MATERIALIZED VIEW %s WITH (partitions = 2) AS %s", v.name, v.query)
	}
	round := 0
	insertAndCheck := func() {
		t.Helper()
		round++
		c.SQL(`INSERT INTO orders SELECT %d + i, i %% 40, i * %d %% 97, TIMESTAMPTZ '2020-01-01' + %d * INTERVAL '1 minute' FROM generate_series(0, 199) i`, 1000*round, round+2, round)
		for _, v := range grownViews {
			oracle := v.oracle
			if oracle == "" {
				oracle = v.query
			}
			c.awaitEqual("SELECT * FROM "+v.name+" ORDER BY 1, 2", "SELECT * FROM ("+oracle+") q ORDER BY 1, 2")
		}
		c.awaitEqual("SELECT n FROM by_user WHERE usr = 7", "SELECT count(*) FROM orders WHERE usr = 7")
	}
	insertAndCheck()
	insertAndCheck() // moves the watermark past the window of the late records below

	// The new partitions inherit the watermark, so old records are late there too.
	windows := c.SQL("SELECT * FROM minutes ORDER BY 1")
	c.SQL("ALTER STREAM orders SET (partitions = 8)")
	c.SQL(`INSERT INTO orders SELECT -i - 1, i, 1, TIMESTAMPTZ '2020-01-01' FROM generate_series(0, 39) i`)
	c.awaitEqual("SELECT n FROM overall", "SELECT count(*) FROM orders")
	if got := c.SQL("SELECT m.* FROM minutes m, overall ORDER BY 1"); !reflect.DeepEqual(got, windows) {
		t.Fatalf("late records changed the windows from %v to %v", windows, got)
	}
	c.SQL("CREATE MATERIALIZED VIEW odd WITH (partitions = 3) AS SELECT u.name, b.n FROM by_user b JOIN users u ON u.id = b.usr")
	insertAndCheck()

	for _, name := range []string{"by_user", "overall", "minutes", "named"} {
		c.SQL("ALTER MATERIALIZED VIEW %s SET (partitions = 8)", name)
		if got := c.width("VIEWS", name); got != 8 {
			t.Fatalf("%s has %d partitions", name, got)
		}
	}
	c.Kill()
	c.Restart()
	process.Eventually(t, func() error { _, err := c.Try("SELECT count(*) FROM orders"); return err })
	insertAndCheck()
	c.awaitEqual("SELECT * FROM odd ORDER BY 1", byName+" ORDER BY 1")
	if log := c.Log(); strings.Contains(log, "recomputing a view") {
		t.Errorf("a view was recomputed:\n%s", log)
	}
}

// TestViewThatCannotBeWidened keeps its width and keeps running.
func TestViewThatCannotBeWidened(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 8)
	c.SQL("CREATE STREAM clicks (usr BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 second')")
	// The rows of closed windows do not show the key by which they are partitioned.
	c.SQL("CREATE MATERIALIZED VIEW recent WITH (partitions = 2) AS SELECT count(*) AS n FROM TUMBLE(clicks, at, INTERVAL '1 hour') GROUP BY usr, window_start")
	c.SQL("INSERT INTO clicks VALUES (1, '2026-01-01Z'); SELECT * FROM recent")
	c.SQL("TRUNCATE clicks")
	if _, err := c.Try("ALTER MATERIALIZED VIEW recent SET (partitions = 4)"); !strings.Contains(fmt.Sprint(err), "removed rows") {
		t.Fatalf("got %v, want a refusal that names the removed records", err)
	}
	c.SQL("INSERT INTO clicks VALUES (1, '2026-01-01Z')")
	c.awaitEqual("SELECT n FROM recent", "SELECT 2")
	if got := c.width("VIEWS", "recent"); got != 2 {
		t.Errorf("the view has %d partitions", got)
	}
}

// Widening sends no change to subscribers, sinks, changelogs or alerts, and earlier ticks stay readable.
func TestWideningIsSilent(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 2)
	c.SQL("CREATE STREAM s (usr bigint) WITH (key = 'usr'); INSERT INTO s SELECT generate_series(1, 20)")
	c.SQL("CREATE MATERIALIZED VIEW v AS SELECT usr, count(*) AS n FROM s GROUP BY usr")
	c.SQL("CREATE MATERIALIZED VIEW history AS WITH c AS CHANGELOG FROM v SELECT usr, n, changelog_op FROM c")
	c.SQL("CREATE ALERT seen AS SELECT usr FROM v WHERE usr <= 3")
	c.awaitEqual("SELECT (SELECT count(*) FROM v), (SELECT count(*) FROM history), (SELECT count(*) FROM seen)", "SELECT 20, 20, 3")
	subscriber, sink, alert := c.subscribe("v"), c.sinkOf("v"), c.subscribe("seen")
	before, firing := c.SQL("SELECT * FROM v ORDER BY 1"), c.SQL("SELECT * FROM seen ORDER BY 1")
	subscriber.awaitRows(before)
	sink.awaitRows(before)
	tick, _ := strconv.ParseUint(c.SQL("SELECT current_tick() FROM v LIMIT 1")[0][0], 10, 64)

	c.SQL("INSERT INTO s VALUES (21)")
	c.grow(4, "--widen")
	c.grow(8, "--widen")
	c.SQL("INSERT INTO s VALUES (22)")
	c.awaitEqual("SELECT count(*), max(usr) FROM history", "SELECT 22, 22")
	after := c.SQL("SELECT * FROM v ORDER BY 1")
	for name, r := range map[string]*replica{"subscriber": subscriber, "sink": sink} {
		if changes := r.awaitRows(after); changes != len(after) {
			t.Errorf("the %s has received %d changes for %d rows", name, changes, len(after))
		}
	}
	if got := c.SQL("SELECT * FROM seen ORDER BY 1"); !reflect.DeepEqual(got, firing) {
		t.Errorf("the alert's rows have changed from %v to %v", firing, got)
	}
	alert.mu.Lock()
	defer alert.mu.Unlock()
	if alert.changes > len(firing) {
		t.Errorf("the alert has had %d changes", alert.changes)
	}

	if got := c.SQL("SELECT * FROM v AS OF TICK %d ORDER BY 1", tick); !reflect.DeepEqual(got, before) {
		t.Errorf("AS OF returns %v, want %v", got, before)
	}
	c.awaitEqual(fmt.Sprintf("SELECT n FROM v AS OF TICK %d WHERE usr = 7", tick), "SELECT 1")
	c.subscribe("v", client.AfterTick(tick)).awaitRows(after[len(before):])
}

// Final windows close although some of the added partitions never receive a record, and are not repeated by a wider view.
func TestFinalWindowsAcrossWidening(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 2)
	c.SQL("CREATE STREAM s (k bigint, at timestamptz, WATERMARK FOR at AS at) WITH (key = 'k', idle = '500 milliseconds')")
	c.SQL("CREATE MATERIALIZED VIEW v WITH (emit = 'final') AS SELECT extract(minute FROM window_start)::bigint AS minute, count(*) AS n " +
		"FROM TUMBLE(s, at, INTERVAL '1 minute') GROUP BY window_start, window_end")
	subscriber, minute := c.subscribe("v"), 0
	closeWindow := func() {
		t.Helper()
		c.SQL("INSERT INTO s SELECT i, TIMESTAMPTZ '2020-01-01 00:%02d:30+00' FROM generate_series(1, 3) i", minute)
		c.awaitEqual("SELECT * FROM v ORDER BY 1", fmt.Sprintf("SELECT i, 3 FROM generate_series(0, %d) i", minute-1))
		minute++
	}
	closeWindow()
	closeWindow()
	c.grow(8)
	c.SQL("ALTER STREAM s SET (partitions = 8)")
	c.SQL("INSERT INTO s SELECT i, TIMESTAMPTZ '2020-01-01 00:00:40+00' FROM generate_series(1, 3) i") // late in any partition
	closeWindow()
	c.SQL("ALTER MATERIALIZED VIEW v SET (partitions = 8)")
	closeWindow()
	if changes := subscriber.awaitRows(c.SQL("SELECT * FROM v")); changes != 3 {
		t.Errorf("the subscriber has received %d changes for 3 windows", changes)
	}
}
