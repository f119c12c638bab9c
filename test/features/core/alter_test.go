package core

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/internal/testsize"
)

// TestAlterWhileRecordsCome changes the columns of a table and a stream of three nodes while others insert and send, and lets a node die and
// come back meanwhile: each row has what its statement or record said, or the DEFAULT, whichever node is asked and whenever.
func TestAlterWhileRecordsCome(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	nodes := cluster(t, 3)
	a := nodes[0].GRPC
	answer(t, a, "json", `CREATE TABLE t (k BIGINT PRIMARY KEY, v BIGINT); CREATE STREAM s (k BIGINT, v BIGINT) WITH (key = 'k');
		CREATE MATERIALIZED VIEW of_t AS SELECT count(*) AS n, sum(v) AS v FROM t; CREATE MATERIALIZED VIEW of_s AS SELECT count(*) AS n, sum(v) AS v FROM s`)
	w := &alterWriters{t: t, stop: make(chan struct{})}
	for i := range 2 {
		w.wg.Go(func() { w.run(nodes[i].GRPC, 100_000*(i+1)) })
	}
	w.goOn()
	answer(t, nodes[1].GRPC, "json", `ALTER TABLE t ADD COLUMN c BIGINT DEFAULT 5; ALTER STREAM s ADD COLUMN c BIGINT DEFAULT 5`)
	w.altered.Store(true)
	nodes[2].Kill()
	w.goOn()
	answer(t, a, "json", `ALTER TABLE t ADD COLUMN d TEXT`)
	nodes[2].Restart()
	w.goOn()
	close(w.stop)
	w.wg.Wait()
	want := fmt.Sprintf(`[map[c:%d d:0 n:%d v:%d]]`, 5*(w.rows-w.own)+7*w.own, w.rows, w.rows)
	check := func(addr string) string {
		for _, of := range []string{"t", "s"} {
			d := "count(d)"
			if of == "s" {
				d = "0"
			}
			if got := fmt.Sprint(sql(t, addr, "SELECT count(*)::text AS n, sum(v)::text AS v, sum(c)::text AS c, "+d+" AS d FROM "+of)); got != want {
				return fmt.Sprintf("%s is %s, want %s", of, got, want)
			}
			if got, want := fmt.Sprint(sql(t, addr, "SELECT n, v::bigint AS v FROM of_"+of)), fmt.Sprintf("[map[n:%d v:%d]]", w.rows, w.rows); got != want {
				return fmt.Sprintf("of_%s is %s, want %s", of, got, want)
			}
		}
		return ""
	}
	for _, n := range nodes {
		eventually(t, func() string { return check(n.GRPC) })
	}
	for _, n := range nodes { // what is read anew from the logs is the same
		n.Kill()
		n.Restart()
	}
	answer(t, a, "json", `CREATE MATERIALIZED VIEW late AS SELECT sum(c) AS c FROM s`)
	eventually(t, func() string { return check(a) })
	eventually(t, func() string {
		if got := fmt.Sprint(sql(t, a, "SELECT c::bigint AS c FROM late")); got != fmt.Sprintf("[map[c:%d]]", 5*(w.rows-w.own)+7*w.own) {
			return "late is " + got
		}
		return ""
	})
}

// alterWriters write rows with v = 1, and some with c = 7 once there is a column c.
type alterWriters struct {
	t       *testing.T
	wg      sync.WaitGroup
	stop    chan struct{}
	altered atomic.Bool
	mu      sync.Mutex
	rows    int // of the table, and of the stream
	own     int // of them with c = 7
}

// goOn waits until more has been written, and with c where there is one.
func (w *alterWriters) goOn() {
	w.t.Helper()
	w.mu.Lock()
	rows, own := w.rows, w.own
	w.mu.Unlock()
	eventually(w.t, func() string {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.rows <= rows || w.altered.Load() && w.own <= own {
			return fmt.Sprintf("%d rows were written, %d with a value of their own, and no more come", w.rows, w.own)
		}
		return ""
	})
}

func (w *alterWriters) run(addr string, k int) {
	for {
		select {
		case <-w.stop:
			return
		default:
		}
		altered := w.altered.Load()
		columns, value, field := "k, v", "1", `"v":1`
		if altered {
			columns, value, field = "k, v, c", "1, 7", `"v":1,"c":7`
		}
		// An INSERT whose outcome is unknown is tried again.
		for {
			r := cli(w.t, nil, "sql", "--addr", addr, "-c", fmt.Sprintf("INSERT INTO t (%s) VALUES (%d, %s) ON CONFLICT DO NOTHING", columns, k, value))
			if r.code == 0 {
				break
			}
			if !strings.Contains(r.err, "unavailable") && !strings.Contains(r.err, "retry") && !strings.Contains(r.err, "unknown") {
				w.t.Errorf("INSERT: %s", r.err)
				return
			}
		}
		record := fmt.Sprintf(`{"k":%d,%s}`, k+1, field)
		old := fmt.Sprintf(`{"k":%d,"v":1}`, k+2) // of a producer that doesn't know the column
		sends(w.t, addr, "t", record, old)
		sends(w.t, addr, "s", record, old, fmt.Sprintf(`{"k":%d,%s}`, k, field))
		w.mu.Lock()
		if w.rows += 3; altered {
			w.own += 2
		}
		w.mu.Unlock()
		k += 3
	}
}
