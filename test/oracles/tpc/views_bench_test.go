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
)

var (
	onlyQueries   = flag.String("queries", "", "comma-separated numbers of the queries in TestSystemTPCHViews; empty: all")
	changedOrders = flag.Int("orders", 20_000, "how many orders TestSystemTPCHViews deletes and inserts again, with their items")
)

// ordersAtOnce is the number of orders in one transaction.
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
	measure := func(work func()) float64 {
		begin := n.CPUSeconds()
		work()
		n.AwaitIdle(time.Second)
		return n.CPUSeconds() - begin
	}
	measure(func() { changes.apply(t, conn) })
	fmt.Printf("The tables alone apply %.0f changes in a CPU second.\n\n", changes.count/measure(func() { changes.apply(t, conn) }))
	fmt.Printf("| TPC-H at scale factor %g | backfill, CPU seconds | state, MB | changes in a CPU second, with the tables | the view alone |\n|---|---|---|---|---|\n", *scale)
	var views []measuredView
	for _, q := range s.Queries {
		if *onlyQueries != "" && !slices.Contains(strings.Split(*onlyQueries, ","), fmt.Sprint(q.Number)) {
			continue
		}
		v := measuredView{query: q}
		read := func() [][][]byte { return run(t, conn, "SELECT * FROM result") }
		backfill := measure(func() { run(t, conn, q.view()); q.checkSorted(t, read()) })
		size := n.ViewBytes("result")
		v.rate = changes.count / measure(func() {
			changes.delete(t, conn)
			v.afterDeletes = read()
			changes.insert(t, conn)
			v.afterInserts = read()
		})
		q.checkSorted(t, slices.Clone(v.afterInserts))
		catchUp := func(change func(*testing.T, *pgconn.PgConn)) float64 {
			measure(func() { run(t, conn, "ALTER MATERIALIZED VIEW result PAUSE"); change(t, conn) })
			return measure(func() { run(t, conn, "ALTER MATERIALIZED VIEW result RESUME"); read() })
		}
		v.rateAlone = changes.count / (catchUp(changes.delete) + catchUp(changes.insert))
		q.checkSorted(t, read())
		fmt.Printf("| %d | %.2f | %.1f | %.0f | %.0f |\n", q.Number, backfill, size/1e6, v.rate, v.rateAlone)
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
	rate         float64 // changes in a CPU second
	rateAlone    float64 // the same for changes that the tables have applied while the view was paused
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

func (r refresh) apply(t *testing.T, conn *pgconn.PgConn) {
	r.delete(t, conn)
	r.insert(t, conn)
}

func (r refresh) delete(t *testing.T, conn *pgconn.PgConn) {
	for _, b := range r.batches {
		run(t, conn, fmt.Sprintf("DELETE FROM %s WHERE %c_orderkey BETWEEN %s AND %s", b.table, b.table[0], b.first, b.last))
	}
}

func (r refresh) insert(t *testing.T, conn *pgconn.PgConn) {
	for _, b := range r.batches {
		if _, err := conn.CopyFrom(t.Context(), strings.NewReader(b.csv), "COPY "+b.table+" FROM STDIN (FORMAT csv)"); err != nil {
			t.Fatal(err)
		}
	}
}
