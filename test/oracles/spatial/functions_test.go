package spatial

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/test/kit/systems"
)

var rewrite = flag.Bool("rewrite", false, "record the answers of PostGIS in testdata/functions.txt")

// Each line of this file is a select list, the separator, and PostGIS's answer.
const (
	functionsFile = "testdata/functions.txt"
	separator     = " => "
)

func readFunctions(t *testing.T) string {
	text, err := os.ReadFile(functionsFile)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestFunctions(t *testing.T) {
	db, text := startMillrace(t), readFunctions(t)
	for line := range strings.Lines(text) {
		list, want, _ := strings.Cut(strings.TrimSuffix(line, "\n"), separator)
		if got := db.answer("SELECT " + list); !agrees(got, want) {
			t.Errorf("%s\n got %s\nwant %s", list, got, want)
		}
	}
	for _, name := range plan.FunctionNames() {
		if strings.HasPrefix(name, "st_") && !strings.Contains(strings.ToLower(text), name+"(") {
			t.Errorf("%s does not call %s", functionsFile, name)
		}
	}

	t.Run("differences", func(t *testing.T) {
		db := &database{t, db.conn}
		for list, want := range map[string]string{
			"ST_Contains(ST_MakeEnvelope(0, 0, 2, 2, 4326), ST_Point(1, 1))":          "t",
			"ST_Point('-0', 0) = ST_Point(0, 0)":                                      "t",
			"ST_AsGeoJSON('MULTIPOINT(1 2,EMPTY)')":                                   `{"type":"MultiPoint","coordinates":[[1,2],[]]}`,
			"ST_Point('NaN', 0)":                                                      "ERROR 22023",
			"'POINT(NaN 0)'::geometry":                                                "ERROR 22P02",
			"'POINT(1e999 0)'::geometry":                                              "ERROR 22023",
			"ST_SetSRID(ST_Point(0, 0), 1000000)":                                     "ERROR 22023",
			"ST_GeoHash(ST_Point(0, 0), 2000000000)":                                  "ERROR 22023",
			`ST_GeomFromGeoJSON('{"type":"Point","coordinates":[1,null]}')`:           "ERROR 22P02",
			`ST_AsText(ST_GeomFromGeoJSON('{"type":"Point","coordinates":[1,2,3]}'))`: "POINT(1 2)",
			"'POINT Z(1 2 3)'::geometry":                                              "ERROR 0A000",
			"'GEOMETRYCOLLECTION(POINT(1 2))'::geometry":                              "ERROR 0A000",
			"NULL::geometry(PointZ, 4326)":                                            "ERROR 0A000",
			"ST_Point(0, 0)::geography":                                               "ERROR 0A000",
			"ST_Buffer(ST_Point(0, 0), 1)":                                            "ERROR 0A000",
			"planar_cover(ST_Point(0, 0))":                                            "ERROR 42883",
			"ST_DistanceSphere(ST_Point(0, 0), ST_MakeEnvelope(1, 1, 2, 2))":          "ERROR 0A000",
		} {
			db.expect("SELECT "+list, want)
		}
	})
}

// TestSystemRecordedFunctions checks that the recorded answers are those of PostGIS. With -rewrite it records them.
func TestSystemRecordedFunctions(t *testing.T) {
	postGIS := startPostGIS(t)
	var out strings.Builder
	for line := range strings.Lines(readFunctions(t)) {
		list, recorded, _ := strings.Cut(strings.TrimSuffix(line, "\n"), separator)
		answer := postGIS.answer("SELECT " + list)
		if !*rewrite && answer != recorded && !agrees(answer, recorded) {
			t.Errorf("%s: PostGIS answers %s, but %s is recorded", list, answer, recorded)
		}
		fmt.Fprintln(&out, list+separator+answer)
	}
	if *rewrite {
		if err := os.WriteFile(functionsFile, []byte(out.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// TestSystemRandomFunctions compares the functions with PostGIS on random arguments.
func TestSystemRandomFunctions(t *testing.T) {
	postGIS, db := startPostGIS(t), startMillrace(t)
	g := generator{rand.New(rand.NewPCG(systems.Seed(t), 1))}
	for _, d := range []*database{postGIS, db} {
		d.rows("CREATE TABLE shapes (id int PRIMARY KEY, g geometry); CREATE TABLE places (id int PRIMARY KEY, g geometry, digits int)")
	}
	var shapes, places []string
	for id := range 400 {
		shapes = append(shapes, fmt.Sprintf("(%d, '%s')", id, g.gridShape()))
	}
	for id := range systems.Steps(t, 1000) {
		places = append(places, fmt.Sprintf("(%d, 'POINT(%v %v)', %d)", id, g.coordinate(180), g.coordinate(90), g.IntN(18)))
	}
	// The relations of invalid geometries are undefined. Where a line crosses itself, PostGIS rounds the crossing and then misjudges containment.
	postGIS.rows("INSERT INTO shapes VALUES " + strings.Join(shapes, ", ") + "; DELETE FROM shapes WHERE NOT ST_IsValid(g) OR NOT ST_IsSimple(g)")
	db.rows("INSERT INTO shapes VALUES " + strings.Join(postGIS.rows("SELECT format('(%s, %L)', id, g) FROM shapes"), ", "))
	for _, d := range []*database{postGIS, db} {
		d.rows("INSERT INTO places VALUES " + strings.Join(places, ", "))
	}
	for _, query := range []string{
		"SELECT g, ST_AsText(g), ST_AsEWKT(g), ST_AsGeoJSON(g), ST_NPoints(g), ST_XMin(g), ST_YMax(g), ST_GeoHash(g), ST_GeoHash(g, 7) FROM shapes ORDER BY id",
		`SELECT ST_AsText(a.g), ST_AsText(b.g), ST_Contains(a.g, b.g), ST_Covers(a.g, b.g), ST_Intersects(a.g, b.g), ST_Distance(a.g, b.g), ST_DWithin(a.g, b.g, 1.1)
			FROM shapes a, shapes b ORDER BY a.id, b.id`,
		"SELECT g, ST_AsText(g), ST_AsText(g, digits), ST_AsGeoJSON(g), ST_AsGeoJSON(g, digits), ST_GeoHash(g), ST_GeoHash(g, digits) FROM places ORDER BY id",
		"SELECT a.g, b.g, ST_DistanceSphere(a.g, b.g) FROM places a JOIN places b ON a.id / 10 = b.id / 10 ORDER BY a.id, b.id",
	} {
		got, want := db.rows(query), postGIS.rows(query)
		if len(got) != len(want) || len(want) < 100 {
			t.Fatalf("%s: %d rows, and %d from PostGIS", query, len(got), len(want))
		}
		for i, failures := 0, 0; i < len(want) && failures < 10; i++ {
			if !agrees(got[i], want[i]) {
				t.Errorf("%s\n got %s\nwant %s", query, got[i], want[i])
				failures++
			}
		}
	}
}

type generator struct{ *rand.Rand }

// coordinate returns a number within ±limit. It favors the extremes, round numbers and tiny ones.
func (g generator) coordinate(limit float64) float64 {
	sign := float64(2*g.IntN(2) - 1)
	switch g.IntN(5) {
	case 0:
		return sign * (limit - math.Pow(10, -g.Float64()*17))
	case 1:
		return sign * math.Pow(10, -g.Float64()*12)
	case 2:
		return sign * float64(1+g.IntN(int(limit)*200)) / 200
	}
	return sign * g.Float64() * limit
}

// gridShape returns a geometry with few distinct coordinates, so that shapes often touch, share edges and fill each other's holes. It may be invalid.
func (g generator) gridShape() string {
	list := func(n int, item func() string) string {
		items := make([]string, n)
		for i := range items {
			items[i] = item()
		}
		return "(" + strings.Join(items, ",") + ")"
	}
	position := func() string { return fmt.Sprint(g.IntN(5), g.IntN(5)) }
	line := func() string { return list(2+g.IntN(2), position) }
	ring := func() string {
		if x, y, w, h := g.IntN(3), g.IntN(3), 1+g.IntN(2), 1+g.IntN(2); g.IntN(2) == 0 {
			return fmt.Sprintf("(%d %d,%d %[2]d,%[3]d %d,%[1]d %[4]d,%[1]d %d)", x, y, x+w, y+h)
		}
		first := position()
		return "(" + first + "," + strings.Trim(list(2+g.IntN(3), position), "()") + "," + first + ")"
	}
	switch g.IntN(9) {
	case 0:
		return "POINT(" + position() + ")"
	case 1:
		return "MULTIPOINT" + list(1+g.IntN(3), position)
	case 2:
		return "LINESTRING" + line()
	case 3:
		return "MULTILINESTRING" + list(2, line)
	case 4, 5:
		return "POLYGON(" + ring() + ")"
	case 6:
		return "POLYGON((0 0,4 0,4 4,0 4,0 0)," + ring() + ")"
	}
	return "MULTIPOLYGON" + list(2, func() string { return "(" + ring() + ")" })
}
