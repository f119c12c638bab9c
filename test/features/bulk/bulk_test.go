package bulk

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sort"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// table is a node with the table t, in which all rows have the same v, and several views over it.
type table struct {
	*process.Node
	t    *testing.T
	rows int
}

func newTable(t *testing.T) *table {
	args := []string{"--memory", "256MiB", "--partitions", "4"}
	if os.Getenv("MILLRACE_SCALE") == "" {
		args = append(args, "--query-memory", "3MiB")
	}
	x := &table{Node: process.Start(t, args...), t: t, rows: systems.Steps(t, 20_000)}
	x.SQL("CREATE TABLE t (id BIGINT PRIMARY KEY, v BIGINT NOT NULL, pad TEXT)")
	x.SQL("CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n, sum(v) AS v FROM t")
	x.SQL("CREATE MATERIALIZED VIEW groups AS SELECT id / 4 AS g, count(*) AS n, sum(v) AS v FROM t GROUP BY 1")
	x.SQL("CREATE MATERIALIZED VIEW regrouped AS SELECT sum(n) AS n, sum(v) AS v FROM groups")
	x.fill()
	return x
}

func (x *table) fill() {
	const step = 2500
	for from := 0; from < x.rows; from += step {
		x.SQL("INSERT INTO t SELECT i, 0, repeat(md5(i::text), 6) FROM generate_series(%d, %d) i", from, from+step-1)
	}
}

// state returns the number of rows and the sum of v, after checking that the table and all views agree on them at one tick.
func (x *table) state(minTick int64) (string, error) {
	rows, err := x.Try(fmt.Sprintf("SET min_tick = %d; ", minTick) + `SELECT count(*) || ' ' || coalesce(sum(v), 0) FROM t
		UNION ALL SELECT n || ' ' || coalesce(v, 0) FROM total
		UNION ALL SELECT coalesce(sum(n), 0) || ' ' || coalesce(sum(v), 0) FROM groups
		UNION ALL SELECT coalesce(n, 0) || ' ' || coalesce(v, 0) FROM regrouped`)
	if err != nil {
		return "", err
	}
	for _, r := range rows {
		if r[0] != rows[0][0] || len(rows) != 4 {
			x.t.Errorf("the table and its views disagree: %v", rows)
			break
		}
	}
	return rows[0][0], nil
}

// settled returns the state after all earlier writes. Without min_tick, a new connection gets an older tick if a view lags by a second.
func (x *table) settled() (state string) {
	x.t.Helper()
	now := time.Now().UnixMicro()
	process.Eventually(x.t, func() (err error) {
		state, err = x.state(now)
		return err
	})
	return state
}

func stateOf(rows, v int) string { return fmt.Sprint(rows, " ", rows*v) }

// change runs a statement while a reader checks that it sees only the state before or after it.
func (x *table) change(statement, after string) {
	x.t.Helper()
	before := x.settled()
	ctx, stop := context.WithCancel(x.t.Context())
	var reader sync.WaitGroup
	reader.Go(func() {
		for ctx.Err() == nil {
			if got, err := x.state(0); err != nil {
				x.t.Logf("a read during %s: %v", statement, err)
			} else if got != before && got != after {
				x.t.Errorf("during %s: read %q, which is neither %q nor %q", statement, got, before, after)
			}
		}
	})
	_, err := x.Try(statement)
	got := x.settled()
	stop()
	reader.Wait()
	if err != nil || got != after {
		x.t.Fatalf("%s: state %q, want %q; error: %v\n%s", statement, got, after, err, x.Log())
	}
}

func (x *table) fails(statement, want string) {
	x.t.Helper()
	before := x.settled()
	if _, err := x.Try(statement); err == nil || !strings.Contains(err.Error(), want) {
		x.t.Errorf("%s: got %v, want an error with %q", statement, err, want)
	}
	if got := x.settled(); got != before {
		x.t.Errorf("%s failed, but changed the state from %q to %q", statement, before, got)
	}
}

func TestWholeTableStatementsAreAtomic(t *testing.T) {
	x := newTable(t)
	x.change("UPDATE t SET v = v + 1", stateOf(x.rows, 1))
	x.fails(fmt.Sprintf("UPDATE t SET v = 7 + 0 / (id - %d)", x.rows-1), "division by zero")
	x.fails("UPDATE t SET id = -1 - id", "--query-memory")
	x.change("UPDATE t SET v = 1 WHERE id = 0", stateOf(x.rows, 1)) // the failed statements have released their locks
	x.change("DELETE FROM t WHERE id % 4 > 0", stateOf(x.rows/4, 1))

	// ALTER rebuilds the rows from the log, which has committed and aborted bulk transactions.
	x.SQL("ALTER TABLE t ADD COLUMN extra BIGINT")
	if got := x.settled(); got != stateOf(x.rows/4, 1) {
		t.Errorf("after ALTER: %q", got)
	}
	x.SQL("DELETE FROM t")
	x.fill()
	x.change("TRUNCATE t", stateOf(0, 0))
}

func TestAsOfTimestampShowsNoPartOfAChange(t *testing.T) {
	x := newTable(t)
	tick := func() int {
		x.settled()
		n, _ := strconv.Atoi(x.SQL("SELECT current_tick() FROM total")[0][0])
		return n
	}
	before := tick()
	x.SQL("UPDATE t SET v = 1")
	asOfTick := func(tick int) string { return x.SQL("SELECT v FROM total AS OF TICK %d", tick)[0][0] }
	begun := before + sort.Search(tick()-before, func(i int) bool { return asOfTick(before+i) != "0" })
	if asOfTick(begun) == strconv.Itoa(x.rows) {
		t.Fatal("the change has only one step")
	}
	if got := x.SQL("SELECT v FROM total AS OF TIMESTAMP '%s'", time.UnixMicro(int64(begun)).Format(time.RFC3339Nano))[0][0]; got != "0" {
		t.Errorf("%s rows have changed before the commit", got)
	}
}

func TestSubscriberReceivesOneChange(t *testing.T) {
	x := newTable(t)
	x.settled()
	ctx, cancel := context.WithTimeout(t.Context(), 5*process.Timeout)
	defer cancel()
	c := process.Dial(t, []string{x.GRPC})
	deleted := false
	for change, err := range c.Subscribe(ctx, "total") {
		if err != nil {
			t.Fatal(err)
		}
		if len(change.Rows) == 0 {
			continue
		}
		if !deleted {
			x.SQL("DELETE FROM t")
			deleted = true
			continue
		}
		got := map[int64]int64{}
		for _, r := range change.Rows {
			got[r.Values[0].Int] += r.Weight
		}
		if len(change.Rows) != 2 || got[int64(x.rows)] != -1 || got[0] != 1 {
			t.Errorf("the change has the counts %v, want %d replaced by 0", got, x.rows)
		}
		return
	}
}

// TestKillDuringUpdate kills the node at random moments of the write and of the views' work on it.
func TestKillDuringUpdate(t *testing.T) {
	testsize.Slow(t)
	x, random := newTable(t), rand.New(rand.NewPCG(systems.Seed(t), 0))
	began := time.Now()
	x.SQL("UPDATE t SET v = v + 1")
	x.settled()
	took, v := time.Since(began), 1
	const rounds = 4
	for round := range rounds {
		done := make(chan error, 1)
		go func() {
			_, err := x.Try("UPDATE t SET v = v + 1")
			done <- err
		}()
		time.Sleep(time.Duration((float64(round) + random.Float64()) / rounds * float64(took)))
		x.Kill()
		err := <-done
		x.Restart()
		x.SQL("UPDATE t SET pad = '' WHERE id = 0") // waits for the outcome
		switch got := x.settled(); {
		case got == stateOf(x.rows, v+1):
			v++
		case got != stateOf(x.rows, v) || err == nil:
			t.Fatalf("round %d: state %q after v was %d; the statement returned %v", round, got, v, err)
		}
		t.Logf("round %d: v is %d; the statement returned %v", round, v, err)
	}
}

func TestConcurrentWritesAreNotLost(t *testing.T) {
	x := newTable(t)
	ctx, stop := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	increments := 0
	writer.Go(func() {
		for ctx.Err() == nil {
			_, err := x.Try("UPDATE t SET v = v + 1 WHERE id = " + strconv.Itoa(increments%x.rows))
			if err == nil {
				increments++
			} else {
				t.Log(err)
			}
		}
	})
	_, err := x.Try("UPDATE t SET v = v + 1")
	stop()
	writer.Wait()
	if got, want := x.settled(), fmt.Sprint(x.rows, " ", x.rows+increments); err != nil || got != want {
		t.Errorf("state %q, want %q; error: %v", got, want, err)
	}
}

func TestForeignKeysStillHold(t *testing.T) {
	x := newTable(t)
	x.SQL("CREATE TABLE child (id BIGINT PRIMARY KEY, parent BIGINT REFERENCES t)")
	x.SQL("INSERT INTO child VALUES (1, %d)", x.rows-1)
	x.fails("DELETE FROM t", "--query-memory")
	x.change("UPDATE t SET v = 2", stateOf(x.rows, 2))
	x.change("TRUNCATE t CASCADE", stateOf(0, 0))
}

func TestKafkaTransactionLimit(t *testing.T) {
	node := process.Start(t, "--memory", "256MiB", "--partitions", "2")
	node.SQL("CREATE STREAM s (pad TEXT)")
	node.SQL("CREATE MATERIALIZED VIEW n AS SELECT count(*) FROM s")
	node.SQL("SELECT * FROM n")
	c := process.Kafka(t, kgo.SeedBrokers(node.Kafka), kgo.TransactionalID("limit"), kgo.DefaultProduceTopic("s"))
	value := []byte(`{"pad": "` + strings.Repeat("x", 512<<10) + `"}`)
	transaction := func(records int) (err error) {
		if err := c.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		for i := 0; i < records && err == nil; i++ {
			err = c.ProduceSync(t.Context(), &kgo.Record{Value: value}).FirstErr()
		}
		if err := c.EndTransaction(t.Context(), err == nil); err != nil {
			t.Fatal(err)
		}
		return err
	}
	if err := transaction(60); !errors.Is(err, kerr.RecordListTooLarge) { // 30 MiB, above a tenth of the memory
		t.Fatalf("got %v, want RECORD_LIST_TOO_LARGE", err)
	}
	for range 3 { // the limit applies to each transaction
		if err := transaction(20); err != nil {
			t.Fatal(err)
		}
	}
	process.Eventually(t, func() error {
		if rows, err := node.Try("SELECT * FROM n"); err != nil || rows[0][0] != "60" {
			return fmt.Errorf("the view has %v, want 60; error: %v", rows, err)
		}
		return nil
	})
}

// TestReadTimesOutWithAnExplanation reads views that apply a bulk transaction slowly.
func TestReadTimesOutWithAnExplanation(t *testing.T) {
	x := &table{Node: process.Start(t, "--partitions", "2", "--query-memory", "3MiB"), t: t, rows: 20_000}
	x.SQL(`CREATE TABLE t (id BIGINT PRIMARY KEY, v BIGINT, pad TEXT);
		CREATE FUNCTION slow(v BIGINT) RETURNS BIGINT LANGUAGE javascript AS 'for (let i = 0; i < v; i++) {} return v';
		CREATE MATERIALIZED VIEW total AS SELECT sum(slow(v)) FROM t;
		CREATE MATERIALIZED VIEW above AS SELECT * FROM total`)
	x.fill()
	x.SQL("SELECT * FROM above")
	x.SQL("UPDATE t SET v = 10000 + id")
	for _, view := range []string{"total", "above"} {
		process.Eventually(t, func() error {
			_, err := x.Try("SET statement_timeout = 400; SELECT * FROM " + view)
			if text := fmt.Sprint(err); !strings.Contains(text, `"`+view+`" cannot be read until it has applied a large COPY, UPDATE`) || !strings.Contains(text, "57014") {
				return fmt.Errorf("reading %s: %v", view, err)
			}
			return nil
		})
	}
}
