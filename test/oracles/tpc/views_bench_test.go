//go:build bench

package tpc

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/sender"
)

var (
	onlyQueries   = flag.String("queries", "", "comma-separated numbers of the queries in TestSystemTPCHViews; empty: all")
	changedOrders = flag.Int("orders", 20_000, "how many orders TestSystemTPCHViews deletes and inserts again, with their items")
	changeRounds  = flag.Int("rounds", 5, "how often TestSystemTPCHViews sends the changes as records; more rounds spread the cost of compactions")
)

// ordersAtOnce is the number of orders in one batch.
const ordersAtOnce = 250

var primaryKeys = map[string]string{
	"region": "r_regionkey", "nation": "n_nationkey", "supplier": "s_suppkey", "customer": "c_custkey", "part": "p_partkey",
	"partsupp": "ps_partkey, ps_suppkey", "orders": "o_orderkey", "lineitem": "l_orderkey, l_linenumber",
}

// TestSystemTPCHViews creates each query as a view of the loaded tables, and prints its size and its rate of changes. The changes restore the
// tables, so the view must end with DuckDB's result. With -peers, Flink then maintains the same queries.
func TestSystemTPCHViews(t *testing.T) {
	s, csvBytes, stateBytes := generate(t, "tpch", *scale), 0.0, 0.0
	for i, table := range s.Tables {
		s.Tables[i].Columns = append(table.Columns, "PRIMARY KEY ("+primaryKeys[table.Name]+")")
		info, err := os.Stat(table.Path)
		if err != nil {
			t.Fatal(err)
		}
		csvBytes += float64(info.Size())
	}
	n := process.Start(t, "--statement-timeout", "10m") // a read waits for the backfill, which can exceed the default of 30 seconds
	s.load(t, n)
	conn, changes := connectPatiently(t, n), s.refresh(t)
	asRecords, asSQL := changes.asRecords(t, n, conn), changes.asSQL(t, conn)
	measure := func(work func()) float64 {
		begin := n.CPUSeconds()
		work()
		n.AwaitIdle(time.Second)
		return n.CPUSeconds() - begin
	}
	// rate waits for the background work after each half, as Flink's checkpoints do.
	rate := func(w changeWriter, afterDeletes, afterInserts func()) float64 {
		seconds := 0.0
		for range w.rounds {
			seconds += measure(func() { w.delete(); afterDeletes() }) + measure(func() { w.insert(); afterInserts() })
		}
		return changes.count * float64(w.rounds) / seconds
	}
	nothing := func() {}
	rate(asSQL, nothing, nothing) // warms up
	fmt.Printf("The tables alone apply %.0f records in a CPU second, and %.0f changes by SQL.\n\n", rate(asRecords, nothing, nothing), rate(asSQL, nothing, nothing))
	fmt.Printf("| TPC-H at scale factor %g | backfill, CPU seconds | state, MB | changes in a CPU second, as records | by SQL |\n|---|---|---|---|---|\n", *scale)
	var views []measuredView
	for _, q := range s.Queries {
		if *onlyQueries != "" && !slices.Contains(strings.Split(*onlyQueries, ","), fmt.Sprint(q.Number)) {
			continue
		}
		v := measuredView{query: q}
		read := func() [][][]byte { return run(t, conn, "SELECT * FROM result") }
		backfill := measure(func() { run(t, conn, q.view()); q.checkSorted(t, read()) })
		size := n.ViewBytes("result")
		v.rateBySQL = rate(asSQL, func() { read() }, func() { q.checkSorted(t, read()) })
		v.rate = rate(asRecords, func() { v.afterDeletes = read() }, func() { v.afterInserts = read() })
		q.checkSorted(t, slices.Clone(v.afterInserts))
		fmt.Printf("| %d | %.2f | %.1f | %.0f | %.0f |\n", q.Number, backfill, size/1e6, v.rate, v.rateBySQL)
		measure(func() { run(t, conn, "DROP MATERIALIZED VIEW result") })
		views, stateBytes = append(views, v), stateBytes+size
	}
	fmt.Printf("\nThe views' state is %.2f times the size of the tables as CSV.\n", stateBytes/csvBytes)
	if *peers {
		n.Kill()
		s.besideFlink(t, changes, views)
	}
}

type measuredView struct {
	query
	rate         float64 // changes in a CPU second, when they are sent as records
	rateBySQL    float64
	afterDeletes [][][]byte
	afterInserts [][][]byte
}

// checkSorted sorts both sides before check, which takes quadratic time if their orders differ.
func (q query) checkSorted(t *testing.T, got [][][]byte) {
	t.Helper()
	slices.SortFunc(got, func(a, b [][]byte) int { return slices.CompareFunc(a, b, bytes.Compare) })
	q.Rows = slices.SortedFunc(slices.Values(q.Rows), func(a, b []*string) int {
		return slices.CompareFunc(a, b, func(x, y *string) int { return cmp.Compare(*cmp.Or(x, new(string)), *cmp.Or(y, new(string))) })
	})
	q.check(t, got)
}

// refresh deletes the first orders and their items, and then inserts them again.
type refresh struct {
	batches []refreshBatch
	count   float64 // of the deleted and the inserted rows
}

type refreshBatch struct{ table, first, last, csv string }

func (s *suite) refresh(t *testing.T) (r refresh) {
	var byTable [][]refreshBatch
	for _, table := range s.Tables {
		if table.Name != "orders" && table.Name != "lineitem" {
			continue
		}
		data, err := os.ReadFile(table.Path)
		if err != nil {
			t.Fatal(err)
		}
		batches, orders, previous := make([]refreshBatch, *changedOrders/ordersAtOnce), -1, ""
		for line := range strings.Lines(string(data)) { // both files are ordered by their first column
			key, _, _ := strings.Cut(line, ",")
			if key != previous {
				orders, previous = orders+1, key
			}
			if orders/ordersAtOnce == len(batches) {
				break
			}
			b := &batches[orders/ordersAtOnce]
			*b, r.count = refreshBatch{table.Name, cmp.Or(b.first, key), key, b.csv + line}, r.count+2
		}
		if byTable = append(byTable, batches); orders < *changedOrders {
			t.Fatalf("the scale factor gives fewer than %d orders", *changedOrders)
		}
	}
	for i := range byTable[0] {
		r.batches = append(r.batches, byTable[0][i], byTable[1][i])
	}
	return r
}

// changeWriter applies the two halves of a refresh. It waits for the acknowledgment of each batch.
type changeWriter struct {
	delete, insert func()
	rounds         int
}

func (b refreshBatch) rows() string {
	return fmt.Sprintf("FROM %s t WHERE %c_orderkey BETWEEN %s AND %s", b.table, b.table[0], b.first, b.last)
}

// asSQL uses a DELETE or a COPY for each batch.
func (r refresh) asSQL(t *testing.T, conn *pgconn.PgConn) changeWriter {
	return changeWriter{
		rounds: 1,
		delete: func() {
			for _, b := range r.batches {
				run(t, conn, "DELETE "+b.rows())
			}
		},
		insert: func() {
			for _, b := range r.batches {
				if _, err := conn.CopyFrom(t.Context(), strings.NewReader(b.csv), "COPY "+b.table+" FROM STDIN (FORMAT csv)"); err != nil {
					t.Fatal(err)
				}
			}
		},
	}
}

// asRecords sends JSON records to the tables, which must have all their rows now.
func (r refresh) asRecords(t *testing.T, n *process.Node, conn *pgconn.PgConn) changeWriter {
	send := map[string]func([]string) uint64{"orders": sender.New(t, n, "orders"), "lineitem": sender.New(t, n, "lineitem")}
	half := func(columns func(table string) string) func() {
		records := make([][]string, len(r.batches))
		for i, b := range r.batches {
			for _, row := range run(t, conn, fmt.Sprintf("SELECT to_json(r) FROM (SELECT %s %s) r", columns(b.table), b.rows())) {
				records[i] = append(records[i], string(row[0]))
			}
		}
		return func() {
			tick := uint64(0)
			for i, b := range r.batches {
				tick = max(tick, send[b.table](records[i]))
			}
			run(t, conn, fmt.Sprint("SET min_tick = ", tick))
		}
	}
	return changeWriter{
		rounds: *changeRounds,
		delete: half(func(table string) string { return primaryKeys[table] + ", true AS _deleted" }),
		insert: half(func(string) string { return "*" }),
	}
}
