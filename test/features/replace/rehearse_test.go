package replace

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

// expectRehearsed checks that the rehearsal of a new view over an existing one gets exactly the stored rows.
func expectRehearsed(t *testing.T, n *process.Node, view string) {
	t.Helper()
	query := "SELECT row_to_json(x)::text AS text, count(*) AS copies FROM " + view + " x GROUP BY 1"
	process.Eventually(t, func() error {
		var got [][]string
		for _, event := range n.SQL("REHEARSE CREATE MATERIALIZED VIEW above AS %s", query) {
			var row struct {
				Text   string
				Copies int
			}
			if err := json.Unmarshal([]byte(event[6]), &row); err != nil {
				return err
			}
			got = append(got, []string{row.Text, fmt.Sprint(row.Copies)})
		}
		want := n.SQL(query)
		slices.SortFunc(got, slices.Compare)
		if slices.SortFunc(want, slices.Compare); len(want) == 0 || !slices.EqualFunc(got, want, slices.Equal) {
			return fmt.Errorf("the rehearsal of %s has %v\nwant %v", view, got, want)
		}
		return nil
	})
}

func TestRehearsalOfContinuedViews(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	n.SQL(`CREATE STREAM ev (k TEXT, v BIGINT); CREATE TABLE names (k TEXT PRIMARY KEY, name TEXT); INSERT INTO names VALUES ('a', 'old'), ('b', 'second');
		CREATE MATERIALIZED VIEW big AS SELECT k FROM ev WHERE v > 10;
		CREATE MATERIALIZED VIEW counted AS SELECT k, count(*) AS n FROM big GROUP BY k;
		CREATE MATERIALIZED VIEW sums WITH (partitions = 1) AS SELECT k, sum(v) AS total FROM ev GROUP BY k`)
	for _, change := range []string{
		"ALTER MATERIALIZED VIEW counted CONTINUE AS SELECT k, count(*) AS n, count(k) AS later FROM big GROUP BY k",
		"ALTER MATERIALIZED VIEW big CONTINUE AS SELECT k, v FROM ev WHERE v > 1",
		"ALTER MATERIALIZED VIEW sums CONTINUE AS SELECT k, sum(-v) AS total FROM ev GROUP BY k",
		"ALTER MATERIALIZED VIEW sums SET (partitions = 2)",
		"ALTER STREAM ev RENAME v TO w; ALTER STREAM ev ALTER w TYPE NUMERIC; INSERT INTO ev VALUES ('b', 1.5); UPDATE names SET name = 'first' WHERE k = 'a'",
		"ALTER MATERIALIZED VIEW sums CONTINUE AS SELECT k, total, name FROM (SELECT k, sum(-w) AS total FROM ev GROUP BY k) s JOIN names USING (k)",
	} {
		n.SQL("INSERT INTO ev VALUES ('a', 20), ('b', 5); SELECT * FROM big, counted, sums")
		n.SQL(change)
		for _, view := range []string{"big", "counted", "sums"} {
			expectRehearsed(t, n, view)
		}
	}
	// Only the first definition has ever had a positive total.
	expectLines(t, n, "REHEARSE CREATE ALERT high AS SELECT k FROM sums WHERE total > 50", "firing", "resolved")
	// A replacement would apply its query to all records.
	expectLines(t, n, "REHEARSE CREATE OR REPLACE MATERIALIZED VIEW big AS SELECT k, w AS v FROM ev WHERE w >= 1.5", `removed 2 {} {"k":"a","v":null}`)
}

func TestRehearsalOfGeneratedChanges(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "3")
	for i, g := range groupings {
		v := newChangingView(t, n, n.URL(), g, g.name, rand.New(rand.NewPCG(7, uint64(i))))
		for range 4 {
			v.changeAboveGroups()
			v.filters, v.factors = append(v.filters, 5+v.random.IntN(5)), append(v.factors, 2+v.random.IntN(5))
			v.addAggregate(len(v.filters) - 1)
			v.sql("ALTER MATERIALIZED VIEW %s CONTINUE AS %s"+allowLoss, v.view, v.query(false))
			v.appendRecords(30)
			v.check("a continuation")
		}
		expectRehearsed(t, n, v.view)
	}
}

func TestRehearsalOfKeptStateReportsNoLoss(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	const view = "CREATE OR REPLACE MATERIALIZED VIEW sums AS SELECT k, sum(v) AS total FROM ev GROUP BY k"
	n.SQL("CREATE STREAM ev (k TEXT, v BIGINT); %s; INSERT INTO ev VALUES ('a', 20); SELECT * FROM sums", view)
	n.SQL("TRUNCATE ev; INSERT INTO ev VALUES ('b', -1), ('c', 1)")
	if rows := n.SQL("REHEARSE %s HAVING sum(v) > 0", view); len(rows) != 1 || rows[0][6] != `{"k":"b","total":-1}` {
		t.Errorf("only b should differ: %v", rows)
	}
}
