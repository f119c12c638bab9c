package queries

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

// TestInheritedState replaces a view of each query of the corpus after half of its input, which is truncated by then. The view must then have
// the query's result over all input. A grouping loses its first aggregate on the way, so that its state has to be converted.
func TestInheritedState(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	n.SQL("%s; %s; INSERT INTO events %s", relations, userAggregate, rows)
	for i, q := range corpus() {
		if q.traits&timed != 0 || i%testsize.Pick(5, 1) != 0 {
			continue
		}
		t.Run(q.name, func(t *testing.T) {
			t.Parallel()
			s, stream, view := connect(t, n), fmt.Sprint("events", i), fmt.Sprint("view", i)
			q.text = "SELECT *, 1 AS added FROM (" + q.text + ") original"
			after := strings.ReplaceAll(q.text, "$t", stream)
			before := strings.Replace(after, ", 1 AS added", "", 1)
			if i < 2*len(groupings) {
				first := selectList([][]string{summing, retaining}[i%2][:1], "")
				before = strings.Replace(before, first, "count(DISTINCT id) AS dropped, "+first, 1)
			}
			s.run(fmt.Sprintf("CREATE STREAM %s (%s); CREATE MATERIALIZED VIEW %s AS %s", stream, streamColumns, view, before))
			s.run(fmt.Sprintf("INSERT INTO %s %s WHERE i %% 2 = 0", stream, rows))
			s.run("TRUNCATE " + stream)
			if s.run(fmt.Sprintf("CREATE OR REPLACE MATERIALIZED VIEW %s WITH (allow_data_loss = %v) AS %s", view, i < 2*len(groupings), after)); strings.Contains(fmt.Sprint(s.warnings()), "removed rows") {
				t.Fatal(s.warnings())
			}
			s.run(fmt.Sprintf("ALTER MATERIALIZED VIEW %s WAIT FOR REPLACEMENT; INSERT INTO %s %s WHERE i %% 2 = 1", view, stream, rows))
			s.run("SELECT count(*) FROM " + view) // only this session waits for its rows
			reference := strategy{node: n, relation: "events"}
			if diff := difference(reference.result(t, query{text: "TABLE " + view}, "UTC"), reference.result(t, q, "UTC")); diff != "" {
				t.Error(diff)
			}
			s.run(fmt.Sprintf("DROP STREAM %s CASCADE", stream))
		})
	}
}

// TestChangedState gives a view of each query of the corpus half of its input, changes the view, and then gives it the other half.
func TestChangedState(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "4")
	n.SQL("%s; %s; INSERT INTO events %s", relations, userAggregate, rows)
	var recomputed, widened atomic.Int64
	t.Cleanup(func() {
		if t.Logf("%d recomputations, %d widenings", recomputed.Load(), widened.Load()); recomputed.Load() == 0 || widened.Load() == 0 {
			t.Error("all statements of one kind were refused")
		}
	})
	for i, q := range corpus() {
		if q.traits&timed != 0 || (i+2)%testsize.Pick(5, 1) != 0 {
			continue
		}
		t.Run(q.name, func(t *testing.T) {
			t.Parallel()
			s, stream, view := connect(t, n), fmt.Sprint("changed", i), fmt.Sprint("changed_view", i)
			refusal := "cannot be divided"
			if slices.Contains([]string{"left join", "skewed join", "lateral join", "scalar subquery"}, q.name) {
				refusal = "gives different rows" // an outer join has not stored the records with a NULL key
			}
			try := func(done *atomic.Int64, statement string) {
				if _, err := process.Query(n.URL(), "ALTER MATERIALIZED VIEW "+view+" "+statement); err == nil {
					done.Add(1)
				} else if !strings.Contains(err.Error(), "REBUILD computes all") && !strings.Contains(err.Error(), refusal) {
					t.Fatalf("%s: %v", statement, err)
				} else {
					t.Log(err)
				}
			}
			s.run(fmt.Sprintf("CREATE STREAM %s (%s); CREATE MATERIALIZED VIEW %s WITH (partitions = 2) AS %s", stream, streamColumns, view, strings.ReplaceAll(q.text, "$t", stream)))
			s.run(fmt.Sprintf("INSERT INTO %s %s WHERE i %% 2 = 0; SELECT count(*) FROM %s", stream, rows, view))
			if first := n.SQL("DESCRIBE " + view)[0]; first[1] == "text" || first[1] == "bigint" || first[1] == "integer" {
				try(&recomputed, fmt.Sprintf("RECOMPUTE WHERE md5(coalesce(%q::text, '')) < '8'", first[0]))
			}
			s.run("TRUNCATE " + stream)
			try(&widened, "SET (partitions = 4)")
			s.run(fmt.Sprintf("INSERT INTO %s %s WHERE i %% 2 = 1; SELECT count(*) FROM %s", stream, rows, view))
			reference := strategy{node: n, relation: "events"}
			if diff := difference(reference.result(t, query{text: "TABLE " + view}, "UTC"), reference.result(t, q, "UTC")); diff != "" {
				t.Error(diff)
			}
			s.run(fmt.Sprintf("DROP STREAM %s CASCADE", stream))
		})
	}
}
