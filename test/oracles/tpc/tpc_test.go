package tpc

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"math/big"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// suite is the output of testdata/generate.py.
type suite struct {
	Tables []struct {
		Name, Path string
		Columns    []string
	}
	Queries []query
}

type query struct {
	Number  int
	Text    string
	Floats  []bool      // by column: DuckDB computes it in floating point
	Rows    [][]*string // DuckDB's result
	Seconds float64     // of DuckDB's CPU time
}

func TestSystemTPCH(t *testing.T) { compareWithDuckDB(t, "tpch", 22) }

var scale = flag.Float64("scale", 0.02, "scale factor of TestSystemTPCHSpilling and of the benchmarks")

// TestSystemTPCHSpilling runs the queries with as much memory per row as scale factor 1 has with --memory 256MiB, or with the minimum.
func TestSystemTPCHSpilling(t *testing.T) {
	s := generate(t, "tpch", *scale)
	memory := fmt.Sprint(max(int64(*scale*(256<<20)/10), 1<<20))
	conn := s.load(t, process.Start(t, "--memory", "256MiB", "--query-memory", memory, "--query-memory-total", memory))
	run(t, conn, "SET statement_timeout = '10min'")
	for _, q := range s.Queries {
		t.Run(fmt.Sprintf("query%02d", q.Number), func(t *testing.T) { q.check(t, run(t, conn, q.Text)) })
	}
}

func TestSystemTPCDS(t *testing.T) {
	systems.RequireAll(t)
	compareWithDuckDB(t, "tpcds", 99)
}

func compareWithDuckDB(t *testing.T, name string, queries int) {
	s := generate(t, name, 0.01)
	if len(s.Queries) != queries {
		t.Fatalf("the extension has %d queries, want %d", len(s.Queries), queries)
	}
	n := process.Start(t, "--memory", "768MiB")
	conn := s.load(t, n)
	for _, q := range s.Queries {
		t.Run(fmt.Sprintf("query%02d", q.Number), func(t *testing.T) { q.check(t, run(t, conn, q.Text)) })
		t.Run(fmt.Sprintf("view%02d", q.Number), func(t *testing.T) {
			run(t, conn, q.view())
			defer run(t, conn, "DROP MATERIALIZED VIEW result")
			q.check(t, run(t, conn, "SELECT * FROM result"))
		})
	}
}

// view returns the statement that creates the view "result". Some queries return several columns of one name, which a view cannot have.
func (q *query) view() string {
	columns := make([]string, len(q.Floats))
	for i := range columns {
		columns[i] = fmt.Sprint("c", i)
	}
	return "CREATE MATERIALIZED VIEW result (" + strings.Join(columns, ", ") + ") AS " + q.Text
}

// copyRows is the number of rows per COPY, which is one transaction.
const copyRows = 20_000

func connect(t *testing.T, n *process.Node) *pgconn.PgConn {
	return process.Connect(t, n.URL()).PgConn
}

// load creates and fills the tables, and returns a connection to the node.
func (s *suite) load(t *testing.T, n *process.Node) *pgconn.PgConn {
	conn := connect(t, n)
	for _, table := range s.Tables {
		n.SQL("CREATE TABLE %s (%s)", table.Name, strings.Join(table.Columns, ", "))
		data, err := os.ReadFile(table.Path)
		if err != nil {
			t.Fatal(err)
		}
		for len(data) > 0 {
			rest := data
			for range copyRows { // no generated value contains a line break
				_, rest, _ = bytes.Cut(rest, []byte("\n"))
			}
			if _, err := conn.CopyFrom(t.Context(), bytes.NewReader(data[:len(data)-len(rest)]), "COPY "+table.Name+" FROM STDIN (FORMAT csv)"); err != nil {
				t.Fatalf("loading %s: %v", table.Name, err)
			}
			data = rest
		}
	}
	return conn
}

func generate(t *testing.T, name string, scale float64) (s suite) {
	cmd := exec.Command(systems.Install(t, "tpc")["TPC_PYTHON"], "testdata/generate.py", name, t.TempDir(), fmt.Sprint(scale))
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err == nil {
		err = json.Unmarshal(out, &s)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func run(t *testing.T, conn *pgconn.PgConn, sql string) [][][]byte {
	t.Helper()
	results, err := conn.Exec(t.Context(), sql).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	return results[0].Rows
}

// check compares the rows as multisets, because views have no order and some queries leave ties.
func (q *query) check(t *testing.T, got [][][]byte) {
	t.Helper()
	if len(got) != len(q.Rows) {
		t.Fatalf("got %d rows, want %d", len(got), len(q.Rows))
	}
	for _, want := range q.Rows {
		i := slices.IndexFunc(got, func(row [][]byte) bool { return q.sameRow(row, want) })
		if i < 0 {
			text, _ := json.Marshal(want)
			t.Fatalf("row %s is missing; the first unmatched row is %q", text, got[0])
		}
		got = slices.Delete(got, i, i+1)
	}
}

func (q *query) sameRow(got [][]byte, want []*string) bool {
	if len(got) != len(want) {
		return false
	}
	for c := range want {
		if (got[c] == nil) != (want[c] == nil) || want[c] != nil && !sameValue(string(got[c]), *want[c], q.Floats[c]) {
			return false
		}
	}
	return true
}

// sameValue ignores the scale of decimals, and the rounding of floating-point numbers.
func sameValue(got, want string, float bool) bool {
	if got == want {
		return true
	}
	if float {
		x, errX := strconv.ParseFloat(got, 64)
		y, errY := strconv.ParseFloat(want, 64)
		return errX == nil && errY == nil && math.Abs(x-y) <= 1e-9*max(1, math.Abs(y))
	}
	x, okX := new(big.Rat).SetString(got)
	y, okY := new(big.Rat).SetString(want)
	return okX && okY && x.Cmp(y) == 0
}
