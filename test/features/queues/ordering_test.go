package queues

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/ring"
	"github.com/millrace/millrace/test/kit/process"
)

// The scenarios need no particular placement, so they run only on three nodes, where shards ask each other over the network.
func TestKeysAndViewsAcrossNodes(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t, 3)
	for name, run := range map[string]func(*session, *process.Node){
		"misplaced": misplacedKeys, "wrong_keys": wrongKeys, "widened": widenedWithBackoff, "widened_delays": widenedWithDelays, "redriven": redrivenRows,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes[0].SQL("CREATE SCHEMA %s", name)
			run(inSchema(t, nodes[1].URL(), name), nodes[1])
		})
	}
}

// collect receives a number of jobs, and then expects that no other is available.
func (s *session) collect(queue string, count int) (jobs rows) {
	s.Helper()
	process.Eventually(s, func() error {
		if jobs = append(jobs, s.do("RECEIVE 10000 FROM %s WAIT '1 second'", queue)...); len(jobs) < count {
			return fmt.Errorf("received %d of %d jobs", len(jobs), count)
		}
		return nil
	})
	if jobs = append(jobs, s.do("RECEIVE 10000 FROM %s", queue)...); len(jobs) != count {
		s.Fatalf("received %d jobs, want %d: %.1000s", len(jobs), count, jobs)
	}
	return jobs
}

func (s *session) settle(verb string, jobs rows) {
	s.Helper()
	var receipts []string
	for _, job := range jobs {
		receipts = append(receipts, receiptOf(job))
	}
	s.do("%s %s", verb, strings.Join(receipts, ","))
}

// finishRound expects one job of each of some keys, all with the number n in their second column, and acknowledges them.
func (s *session) finishRound(queue string, keys, n int) {
	s.Helper()
	jobs := s.collect(queue, keys)
	if slices.ContainsFunc(jobs, func(job []string) bool { return job[1] != fmt.Sprint(n) }) {
		s.Fatalf("want job %d of each key, got %v", n, jobs)
	}
	s.settle("ACKNOWLEDGE", jobs)
}

// send produces job n of the keys 1 to 20 with a Kafka client that chooses their keys and partitions itself.
func send(s *session, node *process.Node, n int, place func(key string) (string, int32)) {
	var records []*kgo.Record
	for k := 1; k <= 20; k++ {
		key, p := place(fmt.Sprint(k))
		records = append(records, &kgo.Record{Topic: s.schema + ".s", Partition: p, Key: []byte(key), Value: fmt.Appendf(nil, `{"k": "%d", "n": %d}`, k, n)})
	}
	b := newBroker(s.T, node.Kafka, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	check(s, b.client.ProduceSync(s.Context(), records...).FirstErr())
}

func misplacedKeys(s *session, node *process.Node) {
	const insert = "INSERT INTO s SELECT g::text, %d FROM generate_series(1, 20) g"
	elsewhere := func(key string) (string, int32) { return key, int32(ring.Partition([]byte(key), 3)+1) % 3 }
	s.do("CREATE STREAM s (k TEXT, n INT) WITH (key = 'k', partitions = 3); CREATE QUEUE q ON s WITH (ordered = true, lock_timeout = '1 hour')")
	s.do(insert, 1)
	s.awaitCounts("q", "20|0|0 0|0|0|0")
	send(s, node, 2, elsewhere)
	s.do(insert, 3)
	send(s, node, 4, func(key string) (string, int32) { return key, 0 })
	s.do("ALTER STREAM s SET (partitions = 4)")
	s.do(insert, 5)
	s.do("CREATE QUEUE later ON s WITH (ordered = true, lock_timeout = '1 hour')")
	for _, queue := range []string{"q", "later"} {
		s.awaitCounts(queue, "100|0|0 0|0|0|0")
		for n := 1; n <= 5; n++ {
			s.finishRound(queue, 20, n)
		}
	}
}

// The key column counts, whatever key a record is sent with.
func wrongKeys(s *session, node *process.Node) {
	s.do("CREATE STREAM s (k TEXT, n INT) WITH (key = 'k', partitions = 1); CREATE QUEUE q ON s WITH (ordered = true, lock_timeout = '1 hour')")
	send(s, node, 1, func(string) (string, int32) { return "the same", 0 })
	send(s, node, 2, func(key string) (string, int32) { return "other " + key, 0 })
	s.finishRound("q", 20, 1)
	s.finishRound("q", 20, 2)
}

func widenedWithBackoff(s *session, _ *process.Node) {
	s.do("CREATE STREAM s (k INT, n INT) WITH (key = 'k', partitions = 1); CREATE QUEUE q ON s WITH (ordered = true, backoff = '1 hour', lock_timeout = '1 hour')")
	s.do("INSERT INTO s SELECT generate_series(101, 110), 1")
	old := s.collect("q", 10)
	s.settle("RELEASE", old[:1])
	for n, partitions := range []int{2, 5} {
		s.do("ALTER STREAM s SET (partitions = %d)", partitions)
		s.do("INSERT INTO s SELECT generate_series(101, 110), %d; INSERT INTO s SELECT generate_series(1, 20), %[1]d", n+2)
		s.finishRound("q", 20, n+2)
	}
	s.settle("ACKNOWLEDGE", old[1:])
	s.finishRound("q", 9, 2)
	s.finishRound("q", 9, 3)
	s.awaitCounts("q", "3|0|1 67|1|0|0")
}

// A job from before a widening that is due after it must wait for the job of its key in the new partition.
func widenedWithDelays(s *session, _ *process.Node) {
	s.do("CREATE STREAM s (k INT, n INT, at TIMESTAMPTZ) WITH (key = 'k', partitions = 1); CREATE QUEUE q ON s WITH (ordered = true, deliver_at = 'at', lock_timeout = '1 hour')")
	s.do("INSERT INTO s SELECT generate_series(1, 20), 2, now() + interval '4 seconds'")
	s.do("ALTER STREAM s SET (partitions = 3)")
	s.do("INSERT INTO s SELECT generate_series(1, 20), 1, NULL")
	first := s.collect("q", 20)
	s.awaitCounts("q", "40|20|0 0|0|0|0")
	s.collect("q", 0)
	s.settle("ACKNOWLEDGE", first)
	s.collect("q", 20)
}

func redrivenRows(s *session, _ *process.Node) {
	s.do(`CREATE TABLE bills (id INT PRIMARY KEY, total INT, paid BOOLEAN); INSERT INTO bills SELECT generate_series(1, 6), 10, false;
		CREATE MATERIALIZED VIEW unpaid AS SELECT id, total FROM bills WHERE NOT paid; CREATE QUEUE q ON unpaid WITH (max_attempts = 1, lock_timeout = '1 hour')`)
	s.do("UPDATE bills SET total = 11 WHERE id >= 5") // their dead letters have an update, not the insertion
	s.settle("RELEASE", s.collect("q", 6))
	s.awaitCounts("q", "0|0|0 0|6|6|0")
	s.do("UPDATE bills SET paid = true WHERE id IN (1, 2, 5)")
	s.do("UPDATE bills SET paid = false WHERE id = 2; UPDATE bills SET total = 30 WHERE id = 3")
	s.do("ALTER QUEUE q SET (max_attempts = 5); ALTER QUEUE q REDRIVE")
	s.awaitCounts("q", "4|0|0 0|6|6|0")
	s.do("UPDATE bills SET paid = true WHERE id = 4")
	r := s.receive("2|10|1 3|30|1 6|11|1", "10 FROM q") // row 2 is a new job
	s.do("UPDATE bills SET paid = (id = 6), total = 40 WHERE id IN (3, 6)")
	s.do("ACKNOWLEDGE %s; RELEASE %s, %s", r[0], r[1], r[2])
	s.receive("3|40|2", "10 FROM q")
	s.awaitCounts("q", "1|1|0 1|8|6|0")
}
