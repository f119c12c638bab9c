package zones_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/test/kit/process"
)

const (
	inZone      = "SET read_from = 'zone'; "
	onFollowers = "read from the zone: 6 of 6 partitions"
)

// session is a connection that sets read_from in its options.
type session struct{ *process.Session }

func connect(t *testing.T, n *process.Node) session {
	return session{process.Connect(t, n.URL()+"&options=-c%20read_from%3Dzone")}
}

// text returns the rows of the last statement, with spaces between all values.
func (s session) text(sql string) (string, error) {
	rows, err := s.Try(sql)
	return strings.Join(slices.Concat(rows...), " "), err
}

// expect runs a statement until it succeeds, and fails unless the result is want.
func (s session) expect(t *testing.T, sql, want string) {
	t.Helper()
	var got string
	process.Eventually(t, func() (err error) {
		got, err = s.text(sql)
		return err
	})
	if got != want {
		t.Errorf("%s returned %q, want %q", sql, got, want)
	}
}

// awaitPlacement waits until EXPLAIN ANALYZE of a query contains a text.
func (s session) awaitPlacement(t *testing.T, query, want string) {
	t.Helper()
	process.Eventually(t, func() error {
		got, err := s.text("EXPLAIN ANALYZE " + query)
		if err == nil && (!strings.Contains(got, want) || strings.Contains(got, " 0 of them on followers")) {
			err = errors.New(got)
		}
		return err
	})
}

func (c cluster) testQueries(t *testing.T) {
	for _, sql := range []string{
		"CREATE STREAM IF NOT EXISTS events (k BIGINT) WITH (key = 'k')",
		"CREATE MATERIALIZED VIEW IF NOT EXISTS per_key AS SELECT k, count(*) AS n FROM events GROUP BY k",
		"CREATE TABLE IF NOT EXISTS accounts (id BIGINT PRIMARY KEY, owner TEXT, balance BIGINT)",
		"CREATE INDEX IF NOT EXISTS by_owner ON accounts (owner)",
		"INSERT INTO accounts SELECT g, 'owner' || g, 100 FROM generate_series(1, 50) g ON CONFLICT DO NOTHING",
		"INSERT INTO events VALUES (0)",
	} {
		must(t, c[0], "%s", sql)
	}
	s := connect(t, c[1])
	s.expect(t, "SHOW read_from", "zone")
	s.expect(t, "SET min_tick = "+must(t, c[0], "SELECT current_tick()")[0][0], "")
	if _, err := s.text("SET read_from = 'nearest'"); err == nil || !strings.Contains(err.Error(), "'primary' or 'zone'") {
		t.Errorf("an invalid value: %v", err)
	}
	c.checkExact(t, s)

	s.expect(t, "INSERT INTO accounts VALUES (51, 'new', 0) ON CONFLICT DO NOTHING", "")
	for query, want := range map[string]string{
		"SELECT owner FROM accounts WHERE id = 51":                         "new",
		"SELECT id FROM accounts WHERE id IN (3, 3, 4, 5, 99) ORDER BY id": "3 4 5",
		"SELECT id FROM accounts WHERE id < 50 ORDER BY id DESC LIMIT 2":   "49 48",
		"SELECT count(*) FROM accounts":                                    "51",
	} {
		s.expect(t, query, want) // the session sees its own write
		s.awaitPlacement(t, query, onFollowers)
		s.expect(t, query, want)
	}
	s.expect(t, "SELECT id FROM accounts WHERE owner = 'new'", "51")
	s.awaitPlacement(t, "SELECT id FROM accounts WHERE owner = 'new'", "only primaries have indexes")

	// A transaction sees what another session has just written through the same node.
	must(t, c[1], "UPDATE accounts SET owner = 'newer' WHERE id = 51")
	s.expect(t, "BEGIN; SELECT owner FROM accounts WHERE id = 51", "newer")
	if plan, err := s.text("EXPLAIN ANALYZE SELECT count(*) FROM accounts"); err != nil || strings.Contains(plan, "read from") {
		t.Errorf("in a transaction: %s, %v", plan, err)
	}
	s.expect(t, "ROLLBACK; SET read_from = PRIMARY; SHOW read_from", "primary")
	s.expect(t, "RESET read_from; SHOW read_from", "zone")
	if c[1].Metric(`millrace_zone_queries_total{locality="same_zone"}`) == 0 {
		t.Error("the node has counted no query")
	}
}

// checkExact compares the results of a session that reads followers during writes with the primaries' records up to the same tick.
func (c cluster) checkExact(t *testing.T, s session) {
	ctx, cancel := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer cancel()
	writer.Go(func() {
		for i := 0; retry.Pause(ctx, 10*time.Millisecond) == nil; i++ {
			// Whether a transfer succeeds does not matter.
			_, _ = c[0].Try(fmt.Sprintf(`BEGIN; UPDATE accounts SET balance = balance - 7 WHERE id = %d; UPDATE accounts SET balance = balance + 7 WHERE id = %d;
				INSERT INTO events VALUES (%[1]d), (%[2]d); COMMIT`, 1+i%50, 1+i*7%50))
		}
	})
	const query = "SELECT current_tick(), (SELECT count(*) FROM events), (SELECT sum(n) FROM per_key), (SELECT sum(balance) FROM accounts)"
	counts, last := map[string]bool{}, ""
	process.Eventually(t, func() error {
		s.awaitPlacement(t, query, onFollowers)
		got, err := s.text(query)
		if err != nil {
			return err
		}
		tick, _, _ := strings.Cut(got, " ")
		count := must(t, c[2], "SET min_tick = %s; SELECT count(*) FROM events WHERE _tick <= %[1]s", tick)[0][0]
		if want := fmt.Sprintf("%s %s %[2]s 5000", tick, count); got != want || tick < last {
			t.Fatalf("after tick %s, the zone returned %s, want %s", last, got, want)
		}
		if counts[count], last = true, tick; len(counts) < 3 {
			return errors.New("the zone's tick does not advance")
		}
		return nil
	})
	process.Eventually(t, func() error {
		rows, err := c[1].Try(inZone + "SET max_staleness = '300 milliseconds'; EXPLAIN ANALYZE " + query)
		if err == nil && !strings.Contains(rows[0][0], "older than max_staleness") {
			err = errors.New(rows[0][0])
		}
		return err
	})
}
