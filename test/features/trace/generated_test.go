package trace

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// item is a record or a table's row. Its id is unique among all relations.
type item struct{ ID, K, V int }

// relation is a stream, a table or a view. Each of its rows has the IDs of the records behind it.
type relation struct {
	name string
	rows []derived
}

type derived struct {
	item
	from []int
}

// TestOnlyRelevantRecords compares the traces of generated filters, inner joins and groupings with those of a model, in both directions.
func TestOnlyRelevantRecords(t *testing.T) {
	t.Parallel()
	nodes := process.StartCluster(t, 3, "--partitions", "4")
	n, rng := nodes[0], rand.New(rand.NewPCG(1, 89))
	var all []relation
	for i, kind := range []string{"STREAM r0 (id BIGINT,", "STREAM r1 (id BIGINT,", "TABLE r2 (id BIGINT PRIMARY KEY,"} {
		r := relation{name: fmt.Sprint("r", i)}
		var values []string
		for id := 100 * i; id < 100*i+24; id++ {
			it := item{id, rng.IntN(6), rng.IntN(12)}
			r.rows, values = append(r.rows, derived{it, []int{id}}), append(values, fmt.Sprintf("(%d, %d, %d)", it.ID, it.K, it.V))
		}
		n.SQL("CREATE %s k BIGINT, v BIGINT); INSERT INTO %s VALUES %s", kind, r.name, strings.Join(values, ", "))
		all = append(all, r)
	}
	traced := 0
	for len(all) < 33 {
		view, query := derive(rng, all[rng.IntN(len(all))], all[rng.IntN(len(all))])
		if len(view.rows) == 0 || len(view.rows) > 300 {
			continue
		}
		view.name = fmt.Sprint("r", len(all))
		n.SQL("CREATE MATERIALIZED VIEW %s AS %s", view.name, query)
		n.Expect("SELECT count(*) FROM "+view.name, fmt.Sprintf("[[%d]]", len(view.rows)))
		all = append(all, view)
		at, one := connect(t, nodes[len(all)%3]), view.rows[rng.IntN(len(view.rows))]
		at.run("SET min_tick = " + n.SQL("SELECT current_tick() FROM " + view.name + " LIMIT 1")[0][0])
		for condition, selects := range map[string]func(item) bool{
			fmt.Sprintf("id = %d AND k = %d AND v = %d", one.ID, one.K, one.V): func(it item) bool { return it == one.item },
			fmt.Sprintf("v <= %d", one.V):                                      func(it item) bool { return it.V <= one.V },
		} {
			rows := at.run("TRACE " + view.name + " WHERE " + condition)
			if got, want := idsOf(t, rows), view.behind(selects); !slices.Equal(got, want) || at.warnings != "" {
				t.Fatalf("%s\nWHERE %s: got %v (%s), want %v", query, condition, got, at.warnings, want)
			}
			traced += len(rows)
		}
		want := view.behind(func(item) bool { return true })
		origin := want[0] / 100
		rows := slices.DeleteFunc(at.run(fmt.Sprintf("TRACE r%d TO %s", origin, view.name)), func(row []string) bool { return row[4] != "included" })
		if got, want := idsOf(t, rows), slices.DeleteFunc(want, func(id int) bool { return id/100 != origin }); !slices.Equal(got, want) {
			t.Fatalf("%s\nincludes %v of r%d, want %v", query, got, origin, want)
		}
	}
	if traced < 500 {
		t.Errorf("only %d records were traced", traced)
	}
}

// derive returns a random view over one or two relations, with its query.
func derive(rng *rand.Rand, a, b relation) (view relation, query string) {
	m, join := 2+rng.IntN(3), rng.IntN(2) == 0
	query = fmt.Sprintf("SELECT id, k, v FROM %s WHERE v %% %d <> 0", a.name, m)
	if join {
		query = fmt.Sprintf("SELECT a.id, b.k, a.v + b.v AS v FROM %s a JOIN %s b ON a.k = b.v %% 6 AND a.v < b.v WHERE a.v %% %d <> 0", a.name, b.name, m)
	}
	for _, x := range a.rows {
		switch {
		case x.V%m == 0:
		case !join:
			view.rows = append(view.rows, x)
		default:
			for _, y := range b.rows {
				if x.K == y.V%6 && x.V < y.V {
					view.rows = append(view.rows, derived{item{x.ID, y.K, x.V + y.V}, slices.Concat(x.from, y.from)})
				}
			}
		}
	}
	// The key of a grouping is a column of the view, is hidden in an expression, or is missing.
	shown, least := rng.IntN(4), rng.IntN(3)
	if shown == 3 {
		return view, query
	}
	groups := map[int]derived{}
	for _, x := range view.rows {
		g := groups[x.K]
		groups[x.K] = derived{item{g.ID + 1, []int{x.K, x.K % 2, 0}[shown], max(g.V, x.V)}, slices.Concat(g.from, x.from)}
	}
	view.rows = nil
	for _, k := range slices.Sorted(maps.Keys(groups)) {
		if groups[k].ID > least {
			view.rows = append(view.rows, groups[k])
		}
	}
	return view, fmt.Sprintf("SELECT count(*) AS id, %s AS k, max(v) AS v FROM (%s) q GROUP BY q.k HAVING count(*) > %d", []string{"k", "k % 2", "0::bigint"}[shown], query, least)
}

// behind returns the sorted IDs of the records behind the selected rows.
func (r relation) behind(selects func(item) bool) (ids []int) {
	for _, row := range r.rows {
		if selects(row.item) {
			ids = append(ids, row.from...)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// idsOf returns the sorted IDs of the records of a trace, with any repetitions.
func idsOf(t *testing.T, rows [][]string) (ids []int) {
	t.Helper()
	for _, row := range rows {
		var it item
		if err := json.Unmarshal([]byte(row[3]), &it); err != nil {
			t.Fatal(err)
		}
		ids = append(ids, it.ID)
	}
	slices.Sort(ids)
	return ids
}

// TestTies checks that a trace returns the record that a view has chosen among those that are equal in its order.
func TestTies(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL(`CREATE STREAM s (a BIGINT, id BIGINT, k BIGINT, b BIGINT); CREATE TABLE big (k BIGINT PRIMARY KEY, w BIGINT); CREATE TABLE small (x BIGINT PRIMARY KEY, k BIGINT);
		INSERT INTO s SELECT i * 7 % 11, i * 37 % 101, i % 5, i * 5 % 13 FROM generate_series(1, 60) i;
		INSERT INTO big SELECT i, i % 3 FROM generate_series(0, 2000) i; INSERT INTO small SELECT 20 - i, i % 5 FROM generate_series(0, 9) i`)
	c := connect(t, n)
	for i, definition := range []string{
		"AS SELECT DISTINCT ON (k) k, id FROM s",
		"AS SELECT DISTINCT ON (k) k, b, id, a FROM s ORDER BY k, _time",
		"WITH (state_ttl = '1 hour') AS SELECT DISTINCT ON (k) k, b, id FROM s ORDER BY k, _time",
		"AS SELECT id, b FROM s ORDER BY k LIMIT 3",
		"AS SELECT k, max(id) AS id FROM (SELECT DISTINCT ON (k) k, -a AS c, id FROM s) q WHERE c < 1 GROUP BY k",
		"AS SELECT DISTINCT ON (s.k) s.k, x, id FROM small JOIN s ON s.k = small.k JOIN big ON big.k = s.b ORDER BY s.k",
		"AS SELECT DISTINCT ON (s.k) s.k, w, id, x FROM big JOIN s ON big.k = s.b JOIN small ON s.k = small.k ORDER BY s.k",
		"AS SELECT x, id FROM small ASOF JOIN s ON s.k = small.k AND small.x >= s.k",
	} {
		n.SQL("CREATE MATERIALIZED VIEW v%d %s", i, definition)
		for _, row := range n.SQL("SELECT id FROM v%d", i) {
			rows := slices.DeleteFunc(c.run(fmt.Sprintf("TRACE v%d WHERE id = %s", i, row[0])), func(r []string) bool { return r[0] != "s" })
			// The join of three inputs has its columns in another order than the view.
			got := idsOf(t, rows)
			if !slices.ContainsFunc(got, func(id int) bool { return fmt.Sprint(id) == row[0] }) || len(got) > 1 && (!strings.Contains(c.warnings, "superset") || !strings.Contains(definition, "big")) {
				t.Errorf("%s: the row with the ID %s has the records %v (%s)", definition, row[0], got, c.warnings)
			}
		}
	}
}
