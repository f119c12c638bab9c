package queues

import (
	"strings"
	"testing"
)

func TestJobsNewerThanTheSnapshot(t *testing.T) {
	t.Parallel()
	onClusters(t, map[string]func(a, b *session){
		"newer": newerJobs, "predecessor": predecessorOfKey, "updates": noLostUpdates, "elsewhere": receivedElsewhere, "advisory": advisoryRowLocks,
	})
}

const createOrders = `CREATE TABLE orders (id INT PRIMARY KEY, shipped BOOLEAN); CREATE TABLE counters (id INT PRIMARY KEY, n INT); INSERT INTO counters VALUES (1, 0), (2, 0);
	CREATE STREAM shipments (id INT) WITH (key = 'id');`

func newerJobs(a, b *session) {
	a.do(createOrders + "CREATE MATERIALIZED VIEW pending AS SELECT id FROM orders WHERE NOT shipped")
	id := 0
	for _, source := range []string{"shipments", "orders", "pending"} {
		a.do("CREATE QUEUE q ON %s WITH (start = 'now')", source)
		for _, begin := range []string{
			"BEGIN; SELECT count(*) FROM orders",
			"BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT count(*) FROM orders",
			"BEGIN; UPDATE counters SET n = n + 1 WHERE id = 1",
			"BEGIN; UPDATE counters SET n = n + 1; SAVEPOINT p",
			"BEGIN; DECLARE c CURSOR FOR SELECT id FROM orders",
		} {
			id++
			a.do("%s", begin)
			b.do("BEGIN; INSERT INTO orders VALUES (%d, false); INSERT INTO shipments VALUES (%[1]d); COMMIT", id)
			job := a.do("RECEIVE FROM q WAIT '1 minute'")[0]
			if strings.Contains(begin, "SAVEPOINT") {
				a.do("ROLLBACK TO p")
			}
			a.expect(job[0], "UPDATE orders SET shipped = true WHERE id = %d RETURNING id", id)
			a.do("ACKNOWLEDGE %s; COMMIT", receiptOf(job))
		}
		a.do("DROP QUEUE q")
	}
	a.expect("15|9", "SELECT count(*), (SELECT sum(n) FROM counters) FROM orders WHERE shipped")
}

// The job is older than the snapshot, but the transaction of its key's previous job is not.
func predecessorOfKey(a, b *session) {
	a.do(createOrders + "CREATE QUEUE q ON shipments WITH (ordered = true); INSERT INTO shipments VALUES (1), (1)")
	first := b.do("RECEIVE FROM q WAIT '1 minute'")[0]
	a.expect("0", "BEGIN; SELECT count(*) FROM orders")
	b.do("BEGIN; INSERT INTO orders VALUES (1, false); ACKNOWLEDGE %s; COMMIT", receiptOf(first))
	a.receive("1|1", "FROM q WAIT '1 minute'")
	a.expect("1", "SELECT count(*) FROM orders")
}

func noLostUpdates(a, b *session) {
	a.do(createOrders + "CREATE QUEUE q ON shipments; CREATE MATERIALIZED VIEW total AS SELECT sum(n) AS n FROM counters")
	for read, conflicts := range map[string]bool{"SELECT n FROM counters WHERE id = 1": true, "SELECT n FROM total": true, "SELECT count(*) FROM orders": false} {
		a.do("BEGIN; %s", read)
		b.do("UPDATE counters SET n = n + 1 WHERE id = 1; INSERT INTO shipments VALUES (1)")
		a.do("UPDATE counters SET n = -1 WHERE id = 1; ACKNOWLEDGE %s", a.receive("1|1", "FROM q WAIT '1 minute'")[0])
		if conflicts {
			a.fails("40001", "COMMIT")
		} else {
			a.do("COMMIT")
		}
	}
}

func receivedElsewhere(a, b *session) {
	a.do(createOrders + "CREATE QUEUE q ON shipments")
	deliver := func(id int) string {
		b.do("INSERT INTO orders VALUES (%d, false); INSERT INTO shipments VALUES (%[1]d)", id)
		return receiptOf(b.do("RECEIVE FROM q WAIT '1 minute'")[0])
	}
	const ship = "UPDATE orders SET shipped = true WHERE id = %d RETURNING id"
	a.do("BEGIN; SELECT count(*) FROM counters")
	r := deliver(1)
	a.expect("", ship, 1)
	a.fails("40001", "ACKNOWLEDGE %s", r)
	a.expect("1", "ROLLBACK; BEGIN; "+ship+"; ACKNOWLEDGE %s; COMMIT", 1, r)

	a.do("BEGIN; SELECT count(*) FROM counters") // which does not change
	a.expect("2", "ACKNOWLEDGE %s; "+ship+"; COMMIT", deliver(2), 2)
	a.awaitCounts("q", "0|0|0 2|0|0|0")
}
