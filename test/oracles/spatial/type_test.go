package spatial

import (
	"encoding/hex"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/kit/process"
)

// point12 is SRID=4326;POINT(1 2).
const point12 = "0101000020E6100000000000000000F03F0000000000000040"

// await repeats a query until it has the wanted answer.
func (db *database) await(sql, want string) {
	db.t.Helper()
	process.Eventually(db.t, func() error {
		if got := db.answer(sql); got != want {
			return fmt.Errorf("%s\n got %s\nwant %s", sql, got, want)
		}
		return nil
	})
}

func TestType(t *testing.T) {
	node := process.Start(t)
	for _, test := range []struct {
		name string
		run  func(*testing.T, *process.Node, *database)
	}{{"streams", testStreams}, {"tables", testTables}, {"protocol", testProtocol}, {"client", testClient}, {"restart", testRestart}} {
		t.Run(test.name, func(t *testing.T) { test.run(t, node, connect(t, node.URL())) })
	}
}

func testStreams(t *testing.T, node *process.Node, db *database) {
	db.rows("CREATE EXTENSION IF NOT EXISTS postgis")
	db.rows("CREATE STREAM pings (id int, at geometry(Point, 4326))")
	db.rows("CREATE MATERIALIZED VIEW visits AS SELECT at, count(*) AS n FROM pings GROUP BY at")
	records := `{"id": 1, "at": {"coordinates": [1, 2], "type": "Point"}}
{"id": 2, "at": "POINT(1 2)"}
{"id": 3, "at": "` + point12 + `"}
{"id": 4, "at": null}
{"id": 5, "at": "LINESTRING(0 0,1 1)"}
{"id": 6, "at": "SRID=3857;POINT(1 2)"}
{"id": 7, "at": [1, 2]}
`
	response, err := http.Post("http://"+node.HTTP+"/ingest/pings", "application/x-ndjson", strings.NewReader(records))
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	db.await("SELECT at, n FROM visits ORDER BY n", "NULL|1; "+point12+"|3")

	// Every format must return what was inserted, with all digits and the SRID.
	const values = "(1, 'SRID=3857;POINT(0.30000000000000004 -1e-300)'), (2, 'MULTIPOINT(1 2,EMPTY)'), (3, 'SRID=4326;POLYGON((0 0,1 0,1 1,0 0))'), (4, 'POINT EMPTY')"
	want := db.answer("SELECT id, g::geometry FROM (VALUES " + values + ") v (id, g) ORDER BY id")
	for _, format := range []string{"json", "csv"} {
		db.rows(fmt.Sprintf("CREATE STREAM as_%s (id int, g geometry) WITH (format = '%[1]s', key = 'g')", format))
		db.rows("INSERT INTO as_" + format + " VALUES " + values)
		db.await("SELECT id, g FROM as_"+format+" ORDER BY id", want)
	}
	if _, err := db.conn.CopyFrom(t.Context(), strings.NewReader(`5,"LINESTRING(0 0,1 1)"`), "COPY as_csv FROM STDIN (FORMAT csv)"); err != nil {
		t.Fatal(err)
	}
	db.await("SELECT ST_AsText(g) FROM as_csv WHERE id = 5", "LINESTRING(0 0,1 1)")
}

func testTables(_ *testing.T, _ *process.Node, db *database) {
	db.rows("CREATE TABLE sites (at geometry(Point, 4326) PRIMARY KEY, name text, route geometry[], nested STRUCT<area geometry(Polygon, 4326)>)")
	db.rows("INSERT INTO sites VALUES (ST_Point(1, 2), 'a', ARRAY[ST_Point(3, 4), NULL], ROW(ST_MakeEnvelope(0, 0, 1, 1))), ('POINT(5 6)', 'a', NULL, NULL)")
	db.expect("INSERT INTO sites (at) VALUES ('"+point12+"')", "ERROR 23505")
	db.expect("INSERT INTO sites (at) VALUES (ST_Point(1, 2, 3857))", "ERROR 22023")
	db.expect("INSERT INTO sites (at) VALUES ('POLYGON EMPTY')", "ERROR 22023")
	db.expect("SELECT ST_AsText(route[1]), ST_SRID((nested).area) FROM sites WHERE at = '"+point12+"'", "POINT(3 4)|4326")
	db.rows("UPDATE sites SET at = ST_Point(7, 8) WHERE ST_X(at) = 5")
	db.expect("SELECT ST_AsEWKT(at) FROM (SELECT DISTINCT at FROM sites UNION SELECT at FROM sites) s ORDER BY ST_X(at)", "SRID=4326;POINT(1 2); SRID=4326;POINT(7 8)")
	db.expect("SELECT count(DISTINCT at), count(DISTINCT (at, name)), cardinality(array_agg(at)) FROM sites", "2|2|2")
	db.rows("CREATE TABLE copied AS SELECT at, ST_Point(0, 0)::geometry(Geometry, 3857) AS origin FROM sites")
	db.expect("SELECT format_type(atttypid, atttypmod), pg_typeof(ST_Point(0, 0)) FROM pg_attribute WHERE attrelid = 'copied'::regclass AND attnum > 0 ORDER BY attnum",
		"geometry(Point,4326)|geometry; geometry(Geometry,3857)|geometry")
}

func testProtocol(t *testing.T, _ *process.Node, db *database) {
	var oid, arrayOID uint32
	if _, err := fmt.Sscanf(db.answer("SELECT oid, typarray FROM pg_type WHERE oid = 'geometry'::regtype AND typname = 'geometry'"), "%d|%d", &oid, &arrayOID); err != nil {
		t.Fatal(err)
	}
	binary := []int16{1}
	call := func(sql string, oid uint32, parameter []byte) *pgconn.Result {
		return db.conn.ExecParams(t.Context(), sql, [][]byte{parameter}, []uint32{oid}, binary, binary).Read()
	}
	bigEndian, _ := hex.DecodeString("0020000001000010E63FF00000000000004000000000000000")
	for _, declared := range []uint32{oid, 0} {
		r := call("SELECT $1::geometry, ARRAY[$1::geometry]", declared, bigEndian)
		if r.Err != nil || fmt.Sprintf("%X", r.Rows[0][0]) != point12 || r.FieldDescriptions[0].DataTypeOID != oid || r.FieldDescriptions[1].DataTypeOID != arrayOID {
			t.Fatalf("with the parameter type %d: %+v", declared, r)
		}
		if r = call("SELECT ST_AsText(($1::geometry[])[1])", arrayOID, r.Rows[0][1]); r.Err != nil || string(r.Rows[0][0]) != "POINT(1 2)" {
			t.Errorf("array parameter: %+v", r)
		}
	}
	if r := call("SELECT ST_X($1)", oid, bigEndian[:20]); r.Err == nil || !strings.Contains(r.Err.Error(), "22P02") {
		t.Errorf("truncated parameter: %v", r.Err)
	}
}

func testClient(t *testing.T, node *process.Node, _ *database) {
	c, err := client.Dial(t.Context(), []string{node.GRPC})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	rows, err := c.Query(t.Context(), "SELECT ST_Point(1, 2, 4326)")
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()
	var got string
	if !rows.Next() || rows.Scan(&got) != nil || got != point12 {
		t.Errorf("got %q, %v", got, rows.Err())
	}
}

func testRestart(t *testing.T, node *process.Node, _ *database) {
	node.Restart()
	db := connect(t, node.URL())
	db.rows("INSERT INTO pings VALUES (8, 'POINT(1 2)')")
	db.await("SELECT at, n FROM visits ORDER BY n", "NULL|1; "+point12+"|4")
}

// Geometries travel from a PostGIS table through a capture and a sink into another one.
func TestSystemCaptureAndSink(t *testing.T) {
	url := postGISURL(t)
	postGIS, db := connect(t, url), startMillrace(t)
	postGIS.rows(`DROP TABLE IF EXISTS upstream, downstream; CREATE TABLE upstream (id int PRIMARY KEY, at geometry(Point, 4326));
		INSERT INTO upstream VALUES (1, 'POINT(1 2)')`)
	db.rows("CREATE CONNECTION gis WITH (type = 'postgres', url = '" + url + "')")
	db.rows("CREATE TABLE sites (id int PRIMARY KEY, at geometry(Point, 4326)) WITH (connection = gis, table = 'upstream')")
	db.rows("CREATE TABLE inferred WITH (connection = gis, table = 'upstream')")
	db.rows("CREATE SINK copied FROM sites WITH (connection = gis, table = 'downstream', create = true)")
	postGIS.rows("INSERT INTO upstream VALUES (2, 'POINT(3 4)')")
	postGIS.await("SELECT ST_AsEWKT(at), pg_typeof(at) FROM downstream ORDER BY id", "SRID=4326;POINT(1 2)|geometry; SRID=4326;POINT(3 4)|geometry")
	db.await("SELECT pg_typeof(at), ST_X(at) FROM inferred ORDER BY id", "text|1; text|3")
}
