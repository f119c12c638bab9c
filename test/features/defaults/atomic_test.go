package defaults

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
)

// lines returns a line for each number from 1 to n, in a format whose verbs all refer to it.
func lines(n int, format string) string {
	var b strings.Builder
	for i := 1; i <= n; i++ {
		fmt.Fprintf(&b, format+"\n", i)
	}
	return b.String()
}

// copyInto runs COPY, and returns its tag or its error.
func copyInto(t *testing.T, n *process.Node, target, data string) string {
	tag, err := process.Connect(t, n.URL()).CopyFrom(t.Context(), strings.NewReader(data), "COPY "+target+" FROM STDIN CSV")
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code + ": " + e.Message + " " + e.Detail
	} else if err != nil {
		return err.Error()
	}
	return tag.String()
}

// smallStatements makes a load of 10,000 rows a bulk transaction.
var smallStatements = []string{"--memory", "256MiB", "--partitions", "4", "--query-memory", "3MiB"}

func TestCopyIsAtomic(t *testing.T) {
	t.Parallel()
	const rows = 10_000
	for name, args := range map[string][]string{"ordinary": nil, "bulk": smallStatements} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := process.Start(t, args...)
			n.SQL(`CREATE TABLE teams (id INT PRIMARY KEY); INSERT INTO teams VALUES (1);
				CREATE TABLE t (id INT PRIMARY KEY, mail TEXT UNIQUE, team INT REFERENCES teams, boss INT REFERENCES t, n SERIAL, u UUID DEFAULT gen_random_uuid(), CHECK (id < 99999));
				CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n FROM t;
				INSERT INTO t (id, mail) VALUES (0, 'old');
				CREATE STREAM s (id INT, mail TEXT, team INT, boss INT)`)
			// Each row refers to the last one, which is in another batch.
			valid := lines(rows, "%[1]d,"+strings.Repeat("m", 120)+"%[1]d,1,10000")
			const target = "t (id, mail, team, boss)"
			for last, want := range map[string]string{
				"x,,,":        "22P02",
				"99999,,,":    "23514",
				"0,,,":        "23505.*\\(id\\)=\\(0\\)",
				"7,,,":        "23505.*\\(id\\)=\\(7\\)",
				"30000,old,,": "23505.*\\(mail\\)=\\(old\\)",
				"30000," + strings.Repeat("m", 120) + "7,,": "23505.*m7\\)",
				"30000,,2,":     "23503.*\\(team\\)=\\(2\\)",
				"30000,,,30001": "23503.*\\(boss\\)=\\(30001\\)",
			} {
				if got := copyInto(t, n, target, valid+last+"\n"); !regexp.MustCompile("^" + want).MatchString(got) {
					t.Errorf("COPY that ends with %q: %s", last, got)
				}
				n.Expect("SELECT count(*), (SELECT n FROM total) FROM t", "[[1 1]]")
			}
			if got := copyInto(t, n, "s", valid+"x,,,\n") + copyInto(t, n, target, valid) + copyInto(t, n, "s", valid); !regexp.MustCompile("^22P02.*COPY 10000COPY 10000$").MatchString(got) {
				t.Errorf("the corrected loads: %s", got)
			}
			n.Expect("SELECT count(DISTINCT n), count(DISTINCT u), (SELECT n FROM total) FROM t", "[[10001 10001 10001]]")
			n.Expect("SELECT count(*), count(DISTINCT _tick) FROM s", "[[10000 1]]")
		})
	}
}

func TestLargeCopiesTakeTurns(t *testing.T) {
	t.Parallel()
	nodes := process.StartCluster(t, 3, smallStatements...)
	nodes[0].SQL("CREATE TABLE t (part INT, id INT, PRIMARY KEY (part, id))")
	var all sync.WaitGroup
	for i, n := range nodes {
		all.Go(func() {
			if got := copyInto(t, n, "t", lines(20_000, strconv.Itoa(i)+",%d")); got != "COPY 20000" {
				t.Error(got)
			}
		})
	}
	process.Eventually(t, func() error {
		count := nodes[0].SQL("SELECT count(*) FROM t")[0][0]
		if !slices.Contains([]string{"0", "20000", "40000", "60000"}, count) {
			t.Errorf("a query has counted %s rows", count)
		}
		if count != "60000" {
			return errors.New("the table has " + count + " rows")
		}
		return nil
	})
	all.Wait()
}

func TestInsertIntoAStreamHasOneTick(t *testing.T) {
	t.Parallel()
	n := process.StartCluster(t, 3)[0]
	n.SQL("CREATE STREAM keyed (id INT, batch INT) WITH (key = 'id'); CREATE STREAM plain (id INT, batch INT)")
	for _, stream := range []string{"keyed", "plain"} {
		for batch, rows := range []int{2, 3, 10, 100_000} {
			n.SQL("INSERT INTO %s SELECT i, %d FROM generate_series(1, %d) i", stream, batch, rows)
		}
		n.Await("SELECT count(*), count(DISTINCT _tick) FROM "+stream+" GROUP BY batch ORDER BY batch", "[[2 1] [3 1] [10 1] [100000 1]]")
	}
}

func TestTruncateEmptiesTablesAtOneTick(t *testing.T) {
	t.Parallel()
	n := process.Start(t, smallStatements...)
	n.SQL("CREATE TABLE a (id INT PRIMARY KEY, pad TEXT); CREATE TABLE b (id INT PRIMARY KEY REFERENCES a, pad TEXT)")
	n.SQL("CREATE MATERIALIZED VIEW sizes AS SELECT (SELECT count(*) FROM a) AS a, (SELECT count(*) FROM b) AS b")
	for _, rows := range []int{10, 10_000} { // the second size needs a bulk transaction
		for _, table := range []string{"a", "b"} {
			if got := copyInto(t, n, table, lines(rows, "%d,"+strings.Repeat("x", 600))); got != fmt.Sprint("COPY ", rows) {
				t.Fatal(got)
			}
		}
		done := start(process.Connect(t, n.URL()), "TRUNCATE a, b")
		process.Eventually(t, func() error {
			sizes := fmt.Sprint(n.SQL("SELECT * FROM sizes"))
			if sizes == "[[0 0]]" {
				return nil
			}
			if sizes != fmt.Sprintf("[[%d %[1]d]]", rows) {
				t.Fatalf("during TRUNCATE, the sizes are %s", sizes)
			}
			return errors.New("the tables are not empty")
		})
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
}
