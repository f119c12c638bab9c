package spatial

import (
	"fmt"
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

const joinSchema = `
CREATE TABLE zones (id int PRIMARY KEY, k int, area geometry);
CREATE TABLE trucks (id int PRIMARY KEY, k int, at geometry(Point));
CREATE TABLE depots (id int PRIMARY KEY, k int, lon float8, lat float8, radius float8)`

// joinQueries returns queries whose spatial conditions are in braces.
func joinQueries() (queries []string) {
	const depot = "ST_Point(d.lon, d.lat)"
	for _, kind := range []string{"JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"} {
		queries = append(queries,
			"SELECT t.id AS a, z.id AS b FROM trucks t "+kind+" zones z ON {ST_Contains(z.area, t.at)}",
			"SELECT t.id AS a, z.id AS b FROM zones z "+kind+" trucks t ON {ST_CoveredBy(t.at, z.area)} AND t.k = z.k AND (t.id + z.id) % 5 > 0",
			"SELECT t.id AS a, d.id AS b FROM trucks t "+kind+" depots d ON {ST_DistanceSphere(t.at, "+depot+") < 50000}",
			"SELECT t.id AS a, d.id AS b FROM trucks t "+kind+" depots d ON {d.radius >= ST_DistanceSphere("+depot+", t.at)} AND t.k <> d.k")
	}
	return append(queries,
		"SELECT a.id AS a, b.id AS b FROM trucks a, trucks b WHERE {ST_DistanceSphere(a.at, b.at) <= 0} AND a.id < b.id",
		"SELECT a.id AS a, b.id AS b FROM trucks a JOIN trucks b ON a.k = b.k AND {ST_DistanceSphere(a.at, b.at) < 9000000}",
		"SELECT a.id AS a, b.id AS b FROM zones a JOIN zones b ON {ST_Within(a.area, b.area)}",
		"SELECT t.id AS a, z.id AS b FROM trucks t JOIN zones z ON {ST_DWithin(t.at, z.area, 0.3)}",
		"SELECT d.id AS a, z.id AS b FROM depots d LEFT JOIN zones z ON {ST_Distance(z.area, "+depot+") < z.k + 0.001}",
		"SELECT z.id, count(p.at) FROM zones z LEFT JOIN (SELECT "+depot+" AS at FROM depots d) p ON {ST_Intersects(p.at, z.area)} GROUP BY z.id",
		"SELECT t.id FROM trucks t WHERE NOT EXISTS (SELECT FROM zones z WHERE {ST_Contains(z.area, t.at)})",
		"SELECT z.id FROM zones z WHERE EXISTS (SELECT FROM trucks t WHERE {ST_Covers(z.area, t.at)} AND t.k >= z.k)",
		"SELECT t.id, (SELECT count(*) FROM depots d WHERE {ST_DistanceSphere(t.at, "+depot+") < 50000}) FROM trucks t",
		"SELECT t.id AS a, z.id AS b, d.id AS c FROM trucks t, depots d, zones z WHERE {ST_Contains(z.area, t.at)} AND {ST_Contains(z.area, "+depot+")}")
}

// indexed returns the query as users write it.
func indexed(query string) string { return strings.NewReplacer("{", "", "}", "").Replace(query) }

// unindexed hides the spatial conditions from the planner, which then tests all pairs.
func unindexed(query string) string {
	return strings.NewReplacer("{", "coalesce(", "}", ", false)").Replace(query)
}

// forPostGIS adds an equality that is always true, without which PostgreSQL has no FULL JOIN.
func forPostGIS(query string) string {
	if strings.Contains(query, "FULL JOIN") {
		other := map[bool]string{true: "z", false: "d"}[strings.Contains(query, "zones")]
		query += " AND t.id * 0 = " + other + ".id * 0"
	}
	return indexed(query)
}

// TestJoins compares indexed joins with the same joins over all pairs.
func TestJoins(t *testing.T) { testJoins(t, nil) }

// TestSystemJoins compares indexed joins with PostGIS.
func TestSystemJoins(t *testing.T) { testJoins(t, startPostGIS(t)) }

// testJoins checks each query as a live view under random changes to all tables, and as an ad-hoc query. The node is killed halfway.
func testJoins(t *testing.T, postGIS *database) {
	g := generator{rand.New(rand.NewPCG(systems.Seed(t), 2))}
	node := process.Start(t)
	db, queries := connect(t, node.URL()), joinQueries()
	change := func(sql string) {
		if db.rows(sql); postGIS != nil {
			postGIS.rows(sql)
		}
	}
	change(joinSchema)
	change(g.changes(40))
	for i, query := range queries {
		db.rows(fmt.Sprintf("CREATE MATERIALIZED VIEW v%d AS %s", i, indexed(query)))
		if !strings.Contains(db.answer("EXPLAIN "+indexed(query)), "spatial join:") || strings.Contains(db.answer("EXPLAIN "+unindexed(query)), "spatial join:") {
			t.Errorf("the plan is not indexed, or that of all pairs is: %s", query)
		}
	}
	rounds, returned := systems.Steps(t, testsize.Pick(4, 6)), make([]int, len(queries))
	for round := range rounds {
		if round == rounds/2 {
			node.Restart()
			db = connect(t, node.URL())
		}
		change(g.changes(1 + g.IntN(40)))
		for i, query := range queries {
			var want []string
			if postGIS != nil {
				want = postGIS.rows(forPostGIS(query))
			} else {
				want = db.rows(unindexed(query))
			}
			slices.Sort(want)
			returned[i] += len(want)
			for _, sql := range []string{fmt.Sprint("SELECT * FROM v", i), indexed(query)} {
				if got := slices.Sorted(slices.Values(db.rows(sql))); !slices.Equal(got, want) {
					t.Fatalf("round %d: %s\n%s\n got %v\nwant %v", round, query, sql, got, want)
				}
			}
		}
	}
	if i := slices.Index(returned, 0); i >= 0 {
		t.Errorf("the data never matches %s", queries[i])
	}
}

// changes returns statements that delete some rows of each table, and insert or update n.
func (g generator) changes(n int) string {
	var sql strings.Builder
	for _, table := range []struct {
		name string
		row  func() string
	}{
		{"zones", func() string { return g.orNull(g.zone(), "'POLYGON EMPTY'") }},
		{"trucks", func() string {
			x, y := g.place()
			return g.orNull(fmt.Sprintf("'POINT(%v %v)'", x, y), "'POINT EMPTY'")
		}},
		{"depots", func() string {
			x, y := g.place()
			return fmt.Sprintf("%v, %v, %s", x, y, g.orNull(fmt.Sprint(math.Pow(10, 7.5*g.Float64())), "-1"))
		}},
	} {
		var ids, rows []string
		for i, id := range g.Perm(80)[:n+n/4] {
			if ids = append(ids, fmt.Sprint(id)); i < n {
				rows = append(rows, fmt.Sprintf("(%d, %s, %s)", id, g.orNull(fmt.Sprint(g.IntN(2)), "2"), table.row()))
			}
		}
		fmt.Fprintf(&sql, "DELETE FROM %s WHERE id IN (%s); INSERT INTO %[1]s VALUES %[3]s;", table.name, strings.Join(ids, ", "), strings.Join(rows, ", "))
	}
	return sql.String()
}

// orNull usually returns value, and sometimes NULL or the special value.
func (g generator) orNull(value, special string) string {
	switch g.IntN(20) {
	case 0:
		return "NULL"
	case 1:
		return special
	}
	return value
}

// place returns a position near the origin, the date line, a pole or a city. Its coordinates are often equal to those of others and to the edges of cells.
func (g generator) place() (lon, lat float64) {
	center := [][2]float64{{0, 0}, {180, 10}, {g.Float64() * 360, 90}, {g.Float64() * 360, -90}, {8.5, 47.25}}[g.IntN(5)]
	step := math.Ldexp(1, -2-4*g.IntN(4))
	lon, lat = center[0]+step*float64(g.IntN(3)-1), center[1]+step*float64(g.IntN(3)-1)
	return math.Remainder(lon, 360), max(-90, min(lat, 90))
}

// zone returns a polygon whose size is between a few meters and more than the world.
func (g generator) zone() string {
	x, y := g.place()
	size := math.Ldexp(1, 9-g.IntN(24))
	diamond := func(x, r float64) string {
		return fmt.Sprintf("(%v %v,%v %v,%v %[2]v,%[3]v %[6]v,%[1]v %[2]v)", x-r, y, x, y-r, x+r, y+r)
	}
	switch g.IntN(4) {
	case 0:
		return fmt.Sprintf("ST_MakeEnvelope(%v, %v, %v, %v)", x, y, x+size, y+size)
	case 1:
		return "'POLYGON(" + diamond(x, size) + "," + diamond(x, size/4) + ")'"
	case 2:
		return "'MULTIPOLYGON((" + diamond(x, min(size, 90)) + "),(" + diamond(x-360, min(size, 90)) + "))'"
	}
	return "'POLYGON(" + diamond(x, size) + ")'"
}

// A temporal join gives each record the zones that contain it on arrival. The zones change in the same transaction, and so in the same tick.
func TestTemporalJoins(t *testing.T) {
	g := generator{rand.New(rand.NewPCG(systems.Seed(t), 3))}
	db := startMillrace(t)
	db.rows(joinSchema + "; CREATE STREAM pings (id int, at geometry)")
	var queries []string
	for _, kind := range []string{"JOIN", "LEFT JOIN"} {
		queries = append(queries,
			"SELECT p.id AS a, r.id AS b FROM pings p "+kind+" zones @ r ON {ST_Contains(r.area, p.at)}",
			"SELECT p.id AS a, r.id AS b FROM pings p "+kind+" depots @ r ON {ST_DistanceSphere(p.at, ST_Point(r.lon, r.lat)) < 50000}",
			"SELECT p.id AS a, r.id AS b FROM pings p "+kind+" depots @ r ON {ST_DistanceSphere(p.at, ST_Point(r.lon, r.lat)) < r.radius}")
	}
	for i, query := range queries {
		create := fmt.Sprintf("CREATE MATERIALIZED VIEW v%d AS %s", i, strings.Replace(indexed(query), "@", "FOR SYSTEM_TIME AS OF p._time AS", 1))
		if plan := db.answer("EXPLAIN " + create); !strings.Contains(plan, "spatial join:") {
			t.Errorf("%s is not indexed:\n%s", create, plan)
		}
		db.rows(create)
	}
	want := make([][]string, len(queries))
	for round := range systems.Steps(t, 8) {
		var pings []string
		for id := range 30 {
			x, y := g.place()
			pings = append(pings, fmt.Sprintf("(%d, %s)", 30*round+id, g.orNull(fmt.Sprintf("'POINT(%v %v)'", x, y), "'POINT EMPTY'")))
		}
		changes := ""
		if round > 0 { // at first there are no zones at all
			changes = g.changes(60)
		}
		db.rows("BEGIN; " + changes + " INSERT INTO pings VALUES " + strings.Join(pings, ", ") + "; COMMIT")
		for i, query := range queries {
			want[i] = append(want[i], db.rows(fmt.Sprint(strings.Replace(unindexed(query), "@", "", 1), " WHERE p.id >= ", 30*round))...)
			slices.Sort(want[i])
			if got := slices.Sorted(slices.Values(db.rows(fmt.Sprint("SELECT * FROM v", i)))); !slices.Equal(got, want[i]) {
				t.Fatalf("round %d: %s\n got %v\nwant %v", round, query, got, want[i])
			}
		}
	}
}

// Cells must not change what bounds a join's state, and are useless for a lookup.
func TestJoinPlans(t *testing.T) {
	db := startMillrace(t)
	db.rows(joinSchema + "; CREATE STREAM pings (id int, g geometry, at timestamptz, WATERMARK FOR at AS at)")
	const (
		recently     = " AND b.at BETWEEN a.at AND a.at + INTERVAL '1 minute'"
		withTTL      = "the view option state_ttl would bound it"
		withTemporal = "a join with FOR SYSTEM_TIME AS OF _time would not keep the stream's records"
	)
	unbounded := regexp.MustCompile(`state: unbounded.*`)
	for _, test := range []struct {
		view    string
		indexed bool
		remedy  string // for unbounded state
	}{
		{"AS SELECT a.id FROM pings a JOIN pings b ON ST_DistanceSphere(a.g, b.g) < 10", true, withTTL},
		{"AS SELECT a.id FROM pings a LEFT JOIN pings b ON ST_Contains(a.g, b.g)", true, withTTL},
		{"AS SELECT p.id FROM pings p JOIN zones z ON ST_Contains(z.area, p.g)", true, withTemporal},
		{"AS SELECT p.id FROM pings p LEFT JOIN zones z ON ST_Contains(z.area, p.g)", true, withTemporal},
		{"AS SELECT a.id FROM pings a LEFT JOIN pings b ON ST_DistanceSphere(a.g, b.g) < 10" + recently, true, ""},
		{"WITH (state_ttl = '1 hour') AS SELECT a.id FROM pings a JOIN pings b ON ST_DistanceSphere(a.g, b.g) < 10", true, ""},
		{"AS SELECT a.id FROM pings a JOIN pings b ON ST_Contains(a.g, b.g)" + recently, false, ""},
		{"AS SELECT p.id FROM pings p JOIN zones FOR SYSTEM_TIME AS OF p._time AS z ON ST_Contains(z.area, p.g)", true, ""},
		{"AS SELECT t.id FROM trucks t JOIN zones z ON z.id = t.k AND ST_Contains(z.area, t.at)", false, ""},
		{"AS SELECT a.id FROM zones a JOIN zones b ON ST_Intersects(a.area, b.area)", false, ""},
		{"AS SELECT a.id FROM trucks a JOIN trucks b ON ST_DistanceSphere(a.at, b.at) > 10", false, ""},
	} {
		plan := strings.Join(db.rows("EXPLAIN CREATE MATERIALIZED VIEW v "+test.view), "\n")
		remedy := strings.TrimPrefix(strings.Join(unbounded.FindAllString(plan, -1), "\n"), "state: unbounded; ")
		if strings.Contains(plan, "spatial join:") != test.indexed || remedy != test.remedy {
			t.Errorf("%+v\n%s", test, plan)
		}
	}
	// A sink upserts by this key, so it must not include the cell.
	plan := db.rows("EXPLAIN CREATE MATERIALIZED VIEW v AS SELECT t.id AS truck, z.id AS zone FROM trucks t JOIN zones z ON ST_Contains(z.area, t.at)")
	if !slices.Contains(plan, "key truck, zone: one row for each") {
		t.Errorf("the view has lost its key:\n%s", strings.Join(plan, "\n"))
	}
}

// The watermark must pass through the operators of a spatial join.
func TestFinalWindowsAfterJoin(t *testing.T) {
	db := startMillrace(t)
	db.rows(joinSchema + "; CREATE STREAM pings (id int, g geometry, at timestamptz, WATERMARK FOR at AS at) WITH (key = 'id')")
	db.rows("INSERT INTO zones VALUES (1, 0, ST_MakeEnvelope(0, 0, 2, 2)), (2, 0, ST_MakeEnvelope(1, 1, 50, 50))")
	db.rows(`CREATE MATERIALIZED VIEW visits WITH (emit = 'final') AS SELECT z.id, window_start, count(*) AS n FROM TUMBLE(pings, at, INTERVAL '1 minute') p
		JOIN zones FOR SYSTEM_TIME AS OF p._time AS z ON ST_Contains(z.area, p.g) GROUP BY z.id, window_start, window_end`)
	db.rows("INSERT INTO pings VALUES (1, 'POINT(0.5 0.5)', '2026-01-01'), (2, 'POINT(1.5 1.5)', '2026-01-01')")
	db.rows("INSERT INTO pings SELECT id, ST_Point(9, 9), '2026-01-02' FROM generate_series(1, 200) id") // to every partition
	db.await("SELECT id, n FROM visits ORDER BY id", "1|2; 2|1")
}
