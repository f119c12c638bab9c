package queries

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

var zones = []string{"UTC", "Europe/Berlin", "Asia/Kathmandu", "America/St_Johns"}

// strategy is one way to compute a query.
type strategy struct {
	name     string
	node     *process.Node
	relation string
	evidence string // what EXPLAIN ANALYZE must say, unless the query has the trait exempt
	exempt   trait
	excluded trait
	view     bool
}

const streamColumns = columns + ", WATERMARK FOR at AS at - INTERVAL '30 days'" // no row is late

const relations = "CREATE STREAM events (" + streamColumns + "); CREATE TABLE facts (" + columns + ", PRIMARY KEY (id))"

// TestStrategies compares each query of the corpus under every execution strategy with its result in memory. Unless the result depends on the
// time zone, the standard run uses every second strategy, and these take turns at the zones.
func TestStrategies(t *testing.T) {
	t.Parallel()
	plain, tiny := process.Start(t, "--partitions", "2"), process.Start(t, "--partitions", "2", "--query-memory", "1MiB")
	// This build seals, copies and spreads even small relations.
	sealed, cluster := process.StartWithShortIntervals(t, "--partitions", "2"), process.StartWithShortIntervals(t, "--partitions", "3")
	for _, name := range []string{"n2", "n3"} {
		process.StartWithShortIntervals(t, "--name", name, "--join", cluster.Gossip)
	}
	cluster.AwaitInSync(3)
	for _, n := range []*process.Node{plain, tiny, sealed, cluster} {
		n.SQL("%s; %s", relations, userAggregate)
		for third := range 3 { // several batches, so that the rows of a key are in several partitions
			n.SQL("INSERT INTO events %[1]s WHERE i %% 3 = %[2]d; INSERT INTO facts %[1]s WHERE i %% 3 = %[2]d", rows, third)
		}
	}
	plain.SQL("CREATE STREAM lanes (%s) WITH (partitions = 5, key = 'id'); INSERT INTO lanes %s", streamColumns, rows)
	connect(t, cluster).await("EXPLAIN ANALYZE SELECT DISTINCT pad FROM facts", "spread over")
	for _, relation := range []string{"events", "facts"} {
		connect(t, sealed).await("EXPLAIN ANALYZE SELECT sum(n) FROM "+relation, "column files")
	}
	strategies := []strategy{
		{name: "table", node: plain, relation: "facts", excluded: streams},
		{name: "lanes", node: plain, relation: "lanes"},
		{name: "spilled", node: tiny, relation: "events", evidence: "spilled to", exempt: small},
		{name: "spread", node: cluster, relation: "events", evidence: "spread over", exempt: central},
		{name: "sealed", node: sealed, relation: "events"},
		{name: "column copy", node: sealed, relation: "facts", excluded: streams},
		{name: "view of a stream", node: plain, relation: "events", excluded: timed, view: true},
		{name: "view of a table", node: plain, relation: "facts", excluded: timed | streams, view: true},
	}
	for i, q := range corpus() {
		t.Run(q.name, func(t *testing.T) {
			reference, expected := strategy{node: plain, relation: "events"}, map[string][][]string{}
			for j, st := range strategies {
				for z, zone := range zones {
					if q.traits&st.excluded != 0 || q.traits&zoned == 0 && (i+j+z)%testsize.Pick(2*len(zones), 1) != 0 {
						continue
					}
					effective := "UTC"
					if q.traits&zoned != 0 && !st.view {
						effective = zone
					}
					if expected[effective] == nil {
						expected[effective] = reference.result(t, q, effective)
					}
					if diff := difference(st.result(t, q, zone), expected[effective]); diff != "" {
						t.Errorf("%s, in %s: %s", st.name, zone, diff)
					}
				}
			}
		})
	}
}

// result returns the sorted rows of a query in the binary format, which is the same in every time zone.
func (st strategy) result(t *testing.T, q query, zone string) (rows [][]string) {
	s, text := connect(t, st.node), strings.ReplaceAll(q.text, "$t", st.relation)
	s.run("SET TIME ZONE '" + zone + "'")
	if st.evidence != "" && q.traits&st.exempt == 0 && !strings.Contains(s.run("EXPLAIN ANALYZE "+text), st.evidence) {
		t.Errorf("the query was not %s", st.name)
	}
	if st.view {
		s.run("CREATE MATERIALIZED VIEW v AS " + text)
		if warned := strings.Contains(fmt.Sprint(s.warnings()), "in UTC"); warned != (q.traits&zoned != 0 && zone != "UTC") {
			t.Errorf("%s, in %s: the warnings are %q", st.name, zone, s.warnings())
		}
		defer s.run("DROP MATERIALIZED VIEW v")
		text = "SELECT * FROM v"
	}
	result := s.ExecParams(t.Context(), text, nil, nil, nil, []int16{1}).Read()
	if result.Err != nil || len(result.Rows) == 0 {
		t.Errorf("%s: %d rows: %v", st.name, len(result.Rows), result.Err)
	}
	for _, values := range result.Rows {
		row := make([]string, len(values))
		for c, v := range values {
			if row[c] = result.FieldDescriptions[c].Name; v != nil {
				row[c] += "=" + string(v)
			}
		}
		rows = append(rows, row)
	}
	slices.SortFunc(rows, slices.Compare)
	return rows
}

// difference describes the first value in which two results differ, or returns "".
func difference(got, want [][]string) string {
	if len(got) != len(want) {
		return fmt.Sprintf("%d rows, want %d", len(got), len(want))
	}
	for i := range got {
		for c := range got[i] {
			if got[i][c] != want[i][c] {
				return fmt.Sprintf("row %d has %.80q, want %.80q", i, got[i][c], want[i][c])
			}
		}
	}
	return ""
}
