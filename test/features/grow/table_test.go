package grow_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// worker runs a step in a loop on its own connection.
type worker struct {
	steps atomic.Int64
	stop  func()
}

func startWorker(t *testing.T, n *process.Node, step func(*pgx.Conn) error) *worker {
	conn, err := pgx.Connect(t.Context(), n.URL())
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	var stopped atomic.Bool
	w := &worker{stop: func() {
		stopped.Store(true)
		running.Wait()
	}}
	running.Go(func() {
		defer conn.Close(context.Background())
		for ; !stopped.Load(); w.steps.Add(1) {
			if err := step(conn); err != nil {
				t.Error(err)
				return
			}
		}
	})
	t.Cleanup(w.stop)
	return w
}

// advance waits for some more steps, unless the test has failed.
func (w *worker) advance(t *testing.T) {
	t.Helper()
	want := w.steps.Load() + 10
	process.Eventually(t, func() error {
		if n := w.steps.Load(); n < want && !t.Failed() {
			return fmt.Errorf("%d steps, want %d", n, want)
		}
		return nil
	})
}

// Sessions on all nodes change a table while it is widened twice. Single statements never fail, and each session reads its own writes.
// Transactions may have to be retried, but each committed transfer counts once.
func TestWidenTableUnderStatements(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	const accounts, keys = 40, 50
	c, ctx := startCluster(t, 3, 2), context.Background()
	c.SQL("CREATE TABLE t (id bigint PRIMARY KEY, n bigint); INSERT INTO t SELECT -i, 0 FROM generate_series(1, 5000) i")
	c.SQL("CREATE MATERIALIZED VIEW total AS SELECT count(*) AS accounts, sum(n) AS n FROM t WHERE id < 0")
	subscriber := c.subscribe("t")
	var workers []*worker
	var balances [accounts + 1]atomic.Int64
	models := make([]map[int]int, len(c.nodes))
	for i, n := range c.nodes {
		(&cluster{Node: n, t: t}).awaitEqual("SELECT accounts FROM total", "SELECT 5000")
		own, shared := rand.New(rand.NewPCG(systems.Seed(t), uint64(i))), rand.New(rand.NewPCG(uint64(i), systems.Seed(t)))
		models[i] = map[int]int{}
		workers = append(workers, startWorker(t, n, func(conn *pgx.Conn) error {
			return changeRow(conn, models[i], i*keys+own.IntN(keys), own.IntN(3) == 0)
		}), startWorker(t, n, func(conn *pgx.Conn) error {
			from, to := 1+shared.IntN(accounts), 1+shared.IntN(accounts)
			_, err := conn.Exec(ctx, fmt.Sprintf("BEGIN; UPDATE t SET n = n - 1 WHERE id = -%d; UPDATE t SET n = n + 1 WHERE id = -%d; COMMIT", from, to))
			if process.SQLState(err) == "40001" {
				_, err = conn.Exec(ctx, "ROLLBACK")
				return err
			}
			balances[from].Add(-1)
			balances[to].Add(1)
			return err
		}))
	}
	workers = append(workers, startWorker(t, c.nodes[1], func(conn *pgx.Conn) error {
		var got [4]int
		err := conn.QueryRow(ctx, "SELECT * FROM total, (SELECT count(*), sum(n) FROM t WHERE id < 0) q").Scan(&got[0], &got[1], &got[2], &got[3])
		if err == nil && got != [4]int{5000, 0, 5000, 0} {
			err = fmt.Errorf("the view and the table have the counts and totals %v", got)
		}
		return err
	}))
	for _, width := range testsize.Pick([]int{2, 12}, []int{2, 4, 12}) {
		// On an overloaded machine, the commits in progress can outlast the pause of the writes. The command must then succeed when it is repeated.
		if stdout, stderr, status := run(t, "cluster", "grow", "--addr", c.GRPC, "--partitions", strconv.Itoa(width), "--widen"); status != 0 {
			if !strings.Contains(stdout+stderr, "retry later") {
				t.Fatalf("millrace cluster grow: exit status %d\n%s%s", status, stdout, stderr)
			}
			c.grow(width, "--widen")
		}
		for _, w := range workers {
			w.advance(t)
		}
	}
	for _, w := range workers {
		w.stop()
	}
	var want []string
	for id := 1; id <= accounts; id++ {
		want = append(want, fmt.Sprintf("(%d, %d)", -id, balances[id].Load()))
	}
	for _, model := range models {
		for id, n := range model {
			want = append(want, fmt.Sprintf("(%d, %d)", id, n))
		}
	}
	check := func() {
		c.awaitEqual(fmt.Sprintf("SELECT id, n FROM t WHERE id >= -%d ORDER BY 1", accounts), "SELECT * FROM (VALUES "+strings.Join(want, ", ")+") v ORDER BY 1")
	}
	check()
	subscriber.awaitRows(c.SQL("SELECT * FROM t"))
	c.SQL("ALTER TABLE t SET (partitions = 12)") // a repetition changes nothing
	check()
}

// A transaction's first statement may be planned before the rebuilt rows are swapped in, and run after that. The second must not miss its change.
func TestOwnWritesAcrossWidening(t *testing.T) {
	t.Parallel()
	const sessions = 8
	c, ctx := startCluster(t, 1, 2), context.Background()
	for round := range testsize.Pick(8, 40) {
		table := fmt.Sprint("t", round)
		c.SQL("CREATE TABLE %s (id bigint PRIMARY KEY, n bigint) WITH (partitions = 1); INSERT INTO %[1]s SELECT i, 0 FROM generate_series(0, %d) i", table, sessions)
		var workers []*worker
		for id := range sessions {
			// The first condition is no key lookup, so the statement waits for a tick.
			transfer := fmt.Sprintf("BEGIN; UPDATE %s SET n = n - 1 WHERE abs(id) = %d; UPDATE %[1]s SET n = n + 1 WHERE id = %[2]d; COMMIT", table, id)
			workers = append(workers, startWorker(t, c.Node, func(conn *pgx.Conn) error {
				_, err := conn.Exec(ctx, transfer)
				if process.SQLState(err) == "40001" {
					_, err = conn.Exec(ctx, "ROLLBACK")
				}
				return err
			}))
		}
		c.SQL("ALTER TABLE %s SET (partitions = 2)", table)
		for _, w := range workers {
			w.stop()
		}
		c.Expect("SELECT * FROM "+table+" WHERE n <> 0", "[]")
	}
}

// changeRow inserts, increments or deletes a row that only this session changes, and reads it back.
func changeRow(conn *pgx.Conn, model map[int]int, id int, remove bool) error {
	statement := "UPDATE t SET n = n + 1 WHERE id = $1"
	if model[id]++; model[id] == 1 {
		statement = "INSERT INTO t VALUES ($1, 1)"
	} else if remove {
		statement = "DELETE FROM t WHERE id = $1"
		delete(model, id)
	}
	if tag, err := conn.Exec(context.Background(), statement, id); err != nil || tag.RowsAffected() != 1 {
		return fmt.Errorf("%s with %d: %q, error %v", statement, id, tag, err)
	}
	n := 0
	if err := conn.QueryRow(context.Background(), "SELECT n FROM t WHERE id = $1", id).Scan(&n); err != nil && !errors.Is(err, pgx.ErrNoRows) || n != model[id] {
		return fmt.Errorf("row %d has %d after %s, want %d; error %v", id, n, statement, model[id], err)
	}
	return nil
}

// A widened table keeps its constraints, privileges and history. A later rebuild from its log does not bring back the old versions of moved rows.
func TestWidenedTableKeepsItsDefinition(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 2)
	c.SQL(`CREATE TABLE t (usr bigint PRIMARY KEY, n bigint UNIQUE);
		CREATE TABLE child (name text, usr bigint REFERENCES t ON DELETE CASCADE, PRIMARY KEY (usr, name));
		CREATE TABLE keyless (n bigint); CREATE TABLE empty (n serial PRIMARY KEY)`)
	c.SQL("COMMENT ON TABLE t IS 'users'; CREATE VIEW plain AS SELECT usr FROM t; CREATE ROLE reader; GRANT SELECT ON t TO reader")
	c.SQL("INSERT INTO t SELECT i, i FROM generate_series(1, 100) i; INSERT INTO child SELECT 'c', usr FROM t; INSERT INTO keyless SELECT mod(usr, 2) FROM t")
	c.SQL("ALTER TABLE child ADD COLUMN added bigint DEFAULT 7")
	subscriber, sink, before := c.subscribe("t"), c.sinkOf("t"), c.SQL("SELECT * FROM t ORDER BY 1")
	subscriber.awaitRows(before)
	sink.awaitRows(before)
	tick := c.SQL("SELECT current_tick() FROM t LIMIT 1")[0][0]

	c.grow(8, "--widen")
	c.SQL("INSERT INTO t VALUES (101, 101)")
	for name, r := range map[string]*replica{"subscriber": subscriber, "sink": sink} {
		if changes := r.awaitRows(c.SQL("SELECT * FROM t")); changes != 101 {
			t.Errorf("the %s has received %d changes for 101 rows", name, changes)
		}
	}
	if got := c.SQL("SELECT * FROM t AS OF TICK %s ORDER BY 1", tick); !reflect.DeepEqual(got, before) {
		t.Errorf("AS OF returns %v, want %v", got, before)
	}
	for i := 1; i <= 10; i++ {
		for statement, state := range map[string]string{
			"INSERT INTO t VALUES (%d, 0)": "23505", "INSERT INTO t VALUES (0, %d)": "23505",
			"INSERT INTO child VALUES ('c', %d)": "23505", "INSERT INTO child VALUES ('c', -%d)": "23503",
		} {
			if _, err := c.Try(fmt.Sprintf(statement, i)); process.SQLState(err) != state {
				t.Errorf("%s with %d: %v, want SQLSTATE %s", statement, i, err, state)
			}
		}
	}
	c.Expect("SELECT obj_description('t'::regclass, 'pg_class'), has_table_privilege('reader', 't', 'SELECT')", "[[users t]]")
	c.SQL("DELETE FROM t WHERE usr > 50; UPDATE child SET added = added + 1; DELETE FROM keyless WHERE n = 0")
	for _, table := range []string{"child", "keyless"} {
		c.SQL("ALTER TABLE %s ADD COLUMN later text", table)
	}
	c.grow(16, "--widen")
	c.Restart()
	c.awaitEqual("SELECT count(*), sum(added), (SELECT count(*) FROM plain), (SELECT count(*) FROM keyless) FROM child", "SELECT 50, 400, 50, 50")
}

// An open Kafka transaction prevents the widening, and is not disturbed by the attempt.
func TestWidenTableWithOpenTransaction(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 2)
	c.SQL("CREATE TABLE t (id bigint PRIMARY KEY, n bigint)")
	c.grow(8)
	producer := process.Kafka(t, kgo.SeedBrokers(c.Kafka), kgo.TransactionalID("writer"), kgo.TransactionTimeout(process.Timeout), kgo.DefaultProduceTopic("t"))
	var records []*kgo.Record
	for id := range 20 {
		records = append(records, kgo.KeyStringRecord(fmt.Sprint(id), fmt.Sprintf(`{"id":%d,"n":1}`, id)))
	}
	if err := errors.Join(producer.BeginTransaction(), producer.ProduceSync(t.Context(), records...).FirstErr()); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Try("ALTER TABLE t SET (partitions = 8)"); process.SQLState(err) != "55006" || !strings.Contains(err.Error(), "a transaction is open") {
		t.Errorf("ALTER TABLE: %v", err)
	}
	if err := producer.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	c.SQL("ALTER TABLE t SET (partitions = 8)")
	c.Expect("SELECT count(*), sum(n) FROM t", "[[20 20]]")
}

// A widening whose statement has timed out completes after a kill, and in a cluster that is restored from a backup of that time.
func TestInterruptedTableWidening(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	c, archive, restored := startCluster(t, 1, 2), t.TempDir(), process.New(t)
	c.SQL("CREATE TABLE t (id bigint PRIMARY KEY, n bigint); INSERT INTO t SELECT generate_series(1, 100000), 1")
	c.grow(32)
	cl := c.client()
	process.Eventually(t, func() error {
		_, altered := c.Try("SET statement_timeout = 300; ALTER TABLE t SET (partitions = 32)")
		if log, err := cl.Stream(t.Context(), "t"); err != nil || log.Partitions != 32 {
			return fmt.Errorf("the log has not been widened: %v, %v", altered, err)
		}
		return nil
	})
	c.SQL("DELETE FROM t WHERE id <= 100; UPDATE t SET n = 2 WHERE id <= 200")
	for _, args := range [][]string{{"backup", archive, "--addr", c.GRPC}, {"restore", archive, "--live", "--data", restored.Dir}} {
		if stdout, stderr, status := run(t, args...); status != 0 {
			t.Fatalf("%s: %s%s", args[0], stdout, stderr)
		}
		c.Kill()
	}
	for _, c := range []*cluster{c, {Node: restored, t: t}} {
		c.Restart()
		c.grow(32, "--widen")
		c.Expect("SELECT count(*), sum(n) FROM t", "[[99900 100000]]")
	}
}
