package replace

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/sinkcheck"
)

// tally sums the weights of the values of a view's first column.
type tally struct {
	mu      sync.Mutex
	weights map[int64]int64
	err     error
}

// follow subscribes to a view until the test ends, and returns after the initial snapshot.
func follow(t *testing.T, n *process.Node, view string) *tally {
	db, err := client.Dial(t.Context(), []string{n.GRPC})
	if err != nil {
		t.Fatal(err)
	}
	s, begun := &tally{weights: map[int64]int64{}}, make(chan struct{})
	begin := sync.OnceFunc(func() { close(begun) })
	var following sync.WaitGroup
	t.Cleanup(func() { following.Wait(); db.Close() })
	following.Go(func() {
		defer begin()
		for change, err := range db.Subscribe(t.Context(), view) {
			s.mu.Lock()
			if s.err = err; err == nil {
				for _, row := range change.Rows {
					s.weights[row.Values[0].Int] += row.Weight
				}
			}
			s.mu.Unlock()
			begin()
		}
	})
	<-begun
	return s
}

// await waits until the subscriber holds each of some values once, and nothing else.
func (s *tally) await(t *testing.T, values ...int64) {
	t.Helper()
	want := map[int64]int64{}
	for _, v := range values {
		want[v]++
	}
	process.Eventually(t, func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		maps.DeleteFunc(s.weights, func(_, weight int64) bool { return weight == 0 })
		if s.err != nil || !maps.Equal(s.weights, want) {
			return fmt.Errorf("the subscriber has %v, want %v (error: %v)", s.weights, want, s.err)
		}
		return nil
	})
}

// Readers keep expired rows as they saw them, whatever replaces the view.
func TestExpiredRowsAndReaders(t *testing.T) {
	n := start(t)
	const (
		short    = "WITH (retention = '1 second') "
		long     = "WITH (retention = '1 hour') "
		final    = "WITH (emit = 'final', retention = '1 second') "
		rows     = "AS SELECT v FROM $s"
		windows  = " FROM TUMBLE($s, at, INTERVAL '1 minute') GROUP BY window_start, window_end"
		sums     = "AS SELECT max(v) AS v, window_end" + windows
		counted  = "AS SELECT max(v) AS v, window_end, count(*) AS n" + windows
		plusOne  = "AS SELECT max(v) + 1 AS v, window_end" + windows
		plusTwo  = "AS SELECT max(v) + 2 AS v, window_end" + windows
		starts   = "AS SELECT max(v) AS v, window_start" + windows
		moreEnds = "AS SELECT max(v) + 1 AS v, window_start, window_end" + windows
	)
	cases := []struct {
		name     string
		versions []string
		left     int     // the rows of the first version once the others have expired
		want     []int64 // the first version has 10, 20 and 30, and the last one also gets 40 and 50
		warns    bool
	}{
		{"retention added", []string{rows, short + rows}, 3, []int64{10, 20, 30, 40, 50}, false},
		{"retention extended", []string{short + rows, long + rows}, 0, []int64{10, 20, 30, 40, 50}, false},
		{"retention removed", []string{short + rows, rows}, 0, []int64{10, 20, 30, 40, 50}, false},
		{"rows that came back change", []string{short + rows, long + "AS SELECT v + 1 AS v FROM $s", "AS SELECT v + 2 AS v FROM $s"}, 0, []int64{10, 20, 30, 42, 52}, false},
		{"a view over a view", []string{short + "AS SELECT v FROM $s_copy", long + "AS SELECT v + 1 AS v FROM $s_copy"}, 0, []int64{10, 20, 30, 41, 51}, false},
		{"unexpired rows change", []string{long + rows, long + "AS SELECT v + 1 AS v FROM $s WHERE v > 10"}, 3, []int64{21, 31, 41, 51}, false},
		{"windows gain a column", []string{short + sums, short + counted}, 1, []int64{10, 20, 30, 40, 50}, false},
		{"windows change twice", []string{short + sums, long + plusOne, long + plusTwo}, 1, []int64{10, 20, 32, 42, 52}, false},
		{"windows by their start", []string{short + starts, moreEnds}, 1, []int64{10, 20, 31, 41, 51}, false},
		{"unexpired windows change", []string{long + sums, long + plusOne}, 3, []int64{11, 21, 31, 41, 51}, false},
		{"final windows", []string{final + sums, final + plusOne}, 0, []int64{10, 20, 31, 41}, false},
		{"windows without a time", []string{short + "AS SELECT max(v) AS v" + windows, short + "AS SELECT max(v) AS v, count(*) AS n" + windows}, 1, []int64{10, 20, 30, 40, 50}, true},
	}
	var all sync.WaitGroup
	for i, c := range cases {
		// The cases mostly wait for rows to expire, so they run at once regardless of -parallel.
		all.Go(func() {
			t.Run(c.name, func(t *testing.T) {
				names := strings.NewReplacer("$s", fmt.Sprint("s", i), "$v", fmt.Sprint("v", i), "$h", fmt.Sprint("history", i))
				run := func(statements string) string { return warnings(t, n, names.Replace(statements)) }
				run(`CREATE STREAM $s (at TIMESTAMPTZ, v BIGINT, WATERMARK FOR at AS at) WITH (partitions = 1);
					CREATE MATERIALIZED VIEW $s_copy AS SELECT v FROM $s;
					CREATE MATERIALIZED VIEW $v ` + c.versions[0] + `;
					CREATE MATERIALIZED VIEW $h AS WITH c AS CHANGELOG FROM $v SELECT v, sum(CASE WHEN changelog_op IN (1, 3) THEN 1 ELSE -1 END) AS n FROM c GROUP BY v`)
				subscriber := follow(t, n, names.Replace("$v"))
				run("INSERT INTO $s VALUES (to_timestamp(0), 10), (to_timestamp(70), 20), (to_timestamp(200), 30)")
				n.Await(names.Replace("SELECT count(*) FROM $h WHERE v = 20"), "[[1]]")
				n.Await(names.Replace("SELECT count(*) FROM $v"), fmt.Sprintf("[[%d]]", c.left))
				if c.name == "retention added" { // the rows must be older than the new retention
					n.Await(names.Replace("SELECT bool_and(_time < now() - INTERVAL '1 second') FROM $s"), "[[t]]")
				}
				for _, version := range c.versions[1:] {
					got := run("CREATE OR REPLACE MATERIALIZED VIEW $v " + version + "; ALTER MATERIALIZED VIEW $v WAIT FOR REPLACEMENT")
					if strings.Contains(got, "expired") != c.warns {
						t.Errorf("warnings: %q", got)
					}
				}
				run("INSERT INTO $s VALUES (to_timestamp(300), 40), (to_timestamp(400), 50)")
				subscriber.await(t, c.want...)
				var want [][]int64
				for _, v := range c.want {
					want = append(want, []int64{v, 1})
				}
				n.Await(names.Replace("SELECT * FROM $h WHERE n <> 0 ORDER BY v"), fmt.Sprint(want))
			})
		})
	}
	all.Wait()
}

// Rows that expire around the swap must reach each reader once, also if the view is on several nodes and a sink is paused meanwhile.
func TestReplacementsWhileRowsExpire(t *testing.T) {
	n := start(t)
	process.Start(t, "--name", "n2", "--join", n.Gossip)
	n.AwaitInSync(2)
	hook := newWebhook(t)
	const view = "MATERIALIZED VIEW recent WITH (retention = '%d milliseconds') AS SELECT id FROM ids"
	n.SQL("CREATE STREAM ids (id BIGINT) WITH (key = 'id'); CREATE "+view, 100)
	n.SQL("CREATE SINK hook FROM recent WITH (connector = 'webhook', url = '%s', commit = '20ms')", hook.url)
	subscriber := follow(t, n, "recent")
	var ids []int64
	var writing sync.WaitGroup
	done := make(chan struct{})
	writing.Go(func() {
		for id := int64(1); ; id++ {
			if _, err := n.Try(fmt.Sprintf("INSERT INTO ids VALUES (%d)", id)); err != nil {
				t.Error(err)
				return
			}
			ids = append(ids, id)
			select {
			case <-done:
				return
			default:
			}
		}
	})
	for i, retention := range []int{200, 50, 400, 100} {
		if i == 2 {
			n.SQL("ALTER SINK hook PAUSE")
		}
		n.SQL("CREATE OR REPLACE "+view+"; ALTER MATERIALIZED VIEW recent WAIT FOR REPLACEMENT", retention)
	}
	close(done)
	writing.Wait()
	n.SQL("ALTER SINK hook RESUME")
	subscriber.await(t, ids...)
	var want []string
	for _, id := range ids {
		want = append(want, fmt.Sprintf(`upsert {"id":%d}`, id))
	}
	slices.Sort(want)
	sinkcheck.CatchUp(t, n)
	hook.expect(t, want...)
}

// The ID of a message has the tick of its change, so that tick must not depend on how far the sink lags behind the replacements.
func TestLaggingSinkKeepsTicks(t *testing.T) {
	n := start(t)
	hook := newWebhook(t)
	const view = "MATERIALIZED VIEW positive AS SELECT id FROM ids WHERE id > %d"
	n.SQL("CREATE STREAM ids (id BIGINT); INSERT INTO ids VALUES (10); CREATE "+view, 0)
	n.SQL("CREATE SINK hook FROM positive WITH (connector = 'webhook', url = '%s', commit = '20ms')", hook.url)
	hook.expect(t, `upsert {"id":10}`)
	sinkcheck.CatchUp(t, n)
	n.SQL("ALTER SINK hook PAUSE")
	const replace = "CREATE OR REPLACE " + view + "; ALTER MATERIALIZED VIEW positive WAIT FOR REPLACEMENT"
	n.SQL(replace, 1)
	changes := subscribe(t, n, "SUBSCRIBE TO positive WITH (progress = true)")
	changes()
	n.SQL("INSERT INTO ids VALUES (20)")
	want, _ := changes()
	n.SQL(replace, 2)
	n.SQL("ALTER SINK hook RESUME")
	if got := hook.expect(t, `upsert {"id":20}`); got != want {
		t.Errorf("the row has the tick %s for the sink, and %s for a subscriber", got, want)
	}
}
