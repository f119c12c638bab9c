package queues

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/test/kit/process"
)

func TestBacklogs(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "1", "--memory", "768MiB")
	t.Run("together", func(t *testing.T) {
		for name, run := range map[string]func(*session){
			"due_order": dueOrder, "idle_queues": idleQueues, "erased_delayed": erasedDelayedJob, "erased_counts": erasedJobsAreCounted, "by_size": holdsRetentionBySize,
			"deleted": func(s *session) { deletedRecords(s, n) },
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				n.SQL("CREATE SCHEMA %s", name)
				run(inSchema(t, n.URL(), name))
			})
		}
	})
	t.Run("large key", func(t *testing.T) { largeKey(t, n) })
}

func (s *session) awaitProblem(name, queue string, want bool) {
	s.Helper()
	process.Eventually(s, func() error {
		problems, found := s.do("SHOW PROBLEMS"), false
		for _, p := range problems {
			line := strings.Join(p, "|") + "|"
			found = found || strings.Contains(line, name) && strings.Contains(line, s.schema+"."+queue+"|")
		}
		if found != want {
			return fmt.Errorf("want %s of %s to be %v: %v", name, queue, want, problems)
		}
		return nil
	})
}

func dueOrder(s *session) {
	s.do("CREATE STREAM s (k TEXT, n INT, due TIMESTAMPTZ) WITH (key = 'k'); CREATE QUEUE q ON s WITH (ordered = true, deliver_at = 'due', lock_timeout = '1 hour')")
	s.do("INSERT INTO s SELECT g::text, 1, NULL FROM generate_series(1, 1500) g")
	s.do("INSERT INTO s VALUES ('a', 1, NULL), ('a', 3, now() + interval '1500 ms')")
	s.do("INSERT INTO s SELECT g::text, 1, NULL FROM generate_series(1501, 3000) g; INSERT INTO s VALUES ('a', 2, now() + interval '700 ms')")
	s.awaitCounts("q", "3003|0|0 0|0|0|0")
	s.do("INSERT INTO s VALUES ('a', 4, NULL)")
	s.finishRound("q", 3001, 1)
	// Job 2 is earlier than job 3, unless the machine has taken longer than the delay for two statements.
	for _, job := range s.do("SELECT n FROM s WHERE k = 'a' AND n > 1 ORDER BY greatest(due, _time)") {
		next := s.collect("q", 1)
		if s.settle("ACKNOWLEDGE", next); next[0][1] != job[0] {
			s.Fatalf("received %v, want job %s", next, job[0])
		}
	}
}

func idleQueues(s *session) {
	s.do("CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 66000)")
	for _, queue := range []string{"a", "b", "c"} {
		s.do("CREATE QUEUE %s ON t WITH (lock_timeout = '1 hour')", queue)
		s.awaitCounts(queue, "66000|0|0 0|0|0|0")
		s.do("RECEIVE FROM %s", queue)
	}
	s.do("CREATE STREAM s (id INT); CREATE QUEUE q ON s WITH (backoff = '10 minutes'); INSERT INTO s SELECT generate_series(1, 5000)")
	s.awaitCounts("q", "5000|0|0 0|0|0|0")
	for released := 0; released < 5000; released += 200 {
		jobs := s.do("RECEIVE 200 FROM q")
		if len(jobs) != 200 {
			s.Fatalf("received %d jobs after %d", len(jobs), released)
		}
		s.settle("RELEASE", jobs)
	}
	s.do("DROP TABLE t CASCADE")
}

// largeKey has more jobs of one key than a window can hold.
func largeKey(t *testing.T, n *process.Node) {
	s := connect(t, n.URL())
	s.do(`CREATE STREAM s (k TEXT, n INT) WITH (key = 'k'); INSERT INTO s SELECT 'large', generate_series(1, 70000); INSERT INTO s VALUES ('small', 1);
		CREATE QUEUE q ON s WITH (ordered = true, lock_timeout = '1 hour'); CREATE QUEUE delayed ON s WITH (ordered = true, lock_timeout = '1 hour', delay = '1 ms')`)
	for _, queue := range []string{"q", "delayed"} {
		s.finishRound(queue, 2, 1)
		s.finishRound(queue, 1, 2)
	}
	n.Restart()
	s = connect(t, n.URL())
	s.do("ERASE FROM s WHERE n BETWEEN 4 AND 69999")
	for _, queue := range []string{"q", "delayed"} {
		s.finishRound(queue, 1, 3)
		s.finishRound(queue, 1, 70000)
		s.awaitCounts(queue, "0|0|0 5|0|0|69996")
	}
}

func erasedDelayedJob(s *session) {
	s.do("CREATE STREAM s (id INT, due TIMESTAMPTZ) WITH (retention = '1 second'); CREATE QUEUE q ON s WITH (deliver_at = 'due', lock_timeout = '1 hour')")
	s.do("INSERT INTO s VALUES (0, now() + interval '365 days')")
	s.do("INSERT INTO s SELECT generate_series(1, 2000), NULL")
	s.settle("ACKNOWLEDGE", s.collect("q", 2000))
	s.awaitProblem("queue_holding", "q", true)
	s.do("ERASE FROM s WHERE id = 0")
	s.awaitCounts("q", "0|0|0 2000|0|0|1")
	s.await("0", "SELECT count(*) FROM s")
	s.awaitProblem("queue_holding", "q", false)
}

func erasedJobsAreCounted(s *session) {
	s.do("CREATE STREAM s (id INT); CREATE QUEUE q ON s WITH (lock_timeout = '1 hour', backoff = '1 hour'); INSERT INTO s SELECT generate_series(1, 1000)")
	r := s.receive("1|1 2|1", "2 FROM q WAIT '1 minute'")
	s.do("RELEASE %s", r[1])
	s.do("ERASE FROM s WHERE id <= 3 OR id > 500") // a leased job, one in a backoff, a ready one, and unread ones
	s.awaitCounts("q", "497|0|0 0|1|0|503")
	s.fails("55000", "ACKNOWLEDGE %s", r[0])
	s.awaitProblem("queue_discarded", "q", true)

	s.do("CREATE QUEUE later ON s") // the erased records have never been its jobs
	s.awaitCounts("later", "497|0|0 0|0|0|0")
	s.settle("ACKNOWLEDGE", s.collect("q", 497))
	s.settle("ACKNOWLEDGE", s.collect("later", 497))
	s.awaitCounts("q", "0|0|0 497|1|0|503")
	s.awaitCounts("later", "0|0|0 497|0|0|0")
}

func holdsRetentionBySize(s *session) {
	s.do("CREATE STREAM s (note TEXT) WITH (retention_bytes = 1000, seal_after = 'never'); CREATE QUEUE q ON s")
	for range 3 {
		s.do("INSERT INTO s SELECT md5(g::text) FROM generate_series(1, 100) g")
	}
	s.awaitProblem("queue_holding", "q", true)
	s.settle("ACKNOWLEDGE", s.collect("q", 300))
	s.awaitProblem("queue_holding", "q", false)
}

func deletedRecords(s *session, n *process.Node) {
	s.do("CREATE STREAM s (id INT, due TIMESTAMPTZ); CREATE QUEUE q ON s WITH (deliver_at = 'due', lock_timeout = '1 hour')")
	s.do("INSERT INTO s SELECT g, CASE WHEN g %% 2 = 0 THEN now() + interval '365 days' END FROM generate_series(1, 2000) g")
	s.awaitCounts("q", "2000|0|1000 0|0|0|0")
	var below kadm.Offsets
	below.AddOffset(s.schema+".s", 0, 600, -1)
	deleted, err := kadm.NewClient(newBroker(s.T, n.Kafka).client).DeleteRecords(s.Context(), below)
	check(s, cmp.Or(err, deleted.Error()))
	s.awaitCounts("q", "1400|0|700 0|0|0|600")
	s.collect("q", 700)
}
