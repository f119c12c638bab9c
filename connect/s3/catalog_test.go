package s3_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/proxy"
	"github.com/millrace/millrace/test/kit/s3test"
	"github.com/millrace/millrace/test/kit/systems"
)

// TestSystemRESTCatalog commits through Iceberg's reference catalog, while Spark compacts, alters and rolls back the tables.
func TestSystemRESTCatalog(t *testing.T) {
	systems.RequireAll(t)
	b := s3test.NewBucket(t, systems.Shared(t, "s3"))
	catalog := systems.Start(t, "icebergrest", append(s3test.Isolation(), "S3_URL="+b.URL, "WAREHOUSE=s3://"+b.Name+"/warehouse")...).Get("CATALOG_URL")
	var settings []string
	for _, s := range []string{
		"type=rest", "uri=" + catalog, "io-impl=org.apache.iceberg.aws.s3.S3FileIO", "s3.endpoint=" + b.URL, "s3.path-style-access=true",
		"s3.access-key-id=" + b.AccessKey, "s3.secret-access-key=" + b.SecretKey,
	} {
		settings = append(settings, "spark.sql.catalog.lake."+s)
	}
	spark, reader, lossy := s3test.StartSpark(t, settings...), b.NewReader(), proxy.Start(t, strings.TrimPrefix(catalog, "http://"))
	n := startNode(t, b, b.Addr)
	n.SQL("CREATE CONNECTION cataloged WITH (type = 's3', url = '%s', access_key = '%s', secret_key = SECRET lake_key, catalog_url = 'http://%s')", b.URL, b.AccessKey, lossy.Addr)
	// The catalog numbers these nested fields differently than the sink would.
	n.SQL("CREATE STREAM events (id BIGINT, a STRUCT<b STRUCT<c BIGINT>, d TEXT[]>, e BIGINT[], price NUMERIC(20, 2))")
	n.SQL("CREATE TABLE state (id BIGINT PRIMARY KEY, v BIGINT)")
	const options = "format = 'iceberg', commit = '50ms', size = '1B', keep_snapshots = 3"
	n.SQL("CREATE SINK to_events FROM events WITH (connection = cataloged, table = 'shop.events', %s)", options)
	n.SQL("CREATE SINK to_state FROM state WITH (connection = cataloged, table = 'shop.state', %s)", options)
	n.SQL("CREATE SINK to_directory FROM state WITH (connection = lake, path = 'directory', %s)", options)

	checkTypesInSpark(t, n, spark)

	const commits = 55 // enough for a merge of manifests
	for id := 1; id <= commits; id++ {
		if id%20 == 0 {
			lossy.LoseReply(func(request []byte) bool { return bytes.Contains(request, []byte("add-snapshot")) })
		}
		n.SQL(`INSERT INTO events VALUES (%d, '("(7)","{x}")', '{8}', -1.5)`, id)
		n.SQL("INSERT INTO state VALUES (%d, %d) ON CONFLICT (id) DO UPDATE SET v = excluded.v", id%3, id)
		awaitSink(t, n, n.SQL("SELECT max(_tick) FROM events")[0][0], "to_events")
	}
	const events, state = "SELECT count(*), sum(id), min(a.b.c), min(a.d[0]), min(e[0]), min(price) FROM lake.shop.events", "[[0 54] [1 55] [2 53]]"
	spark.Await(events, "[[55 1540 7 x 8 -1.50]]")
	spark.Await("SELECT * FROM lake.shop.state ORDER BY id", state)
	spark.Await("SELECT count(*) FROM lake.shop.events.snapshots", "[[3]]")
	if lossy.Lost() == 0 {
		t.Error("no response was lost")
	}
	for _, c := range []struct {
		request s3test.Request
		want    string
	}{
		{s3test.Request{Query: "SELECT sum(id)::VARCHAR, min(a.b.c)::VARCHAR FROM scanned", Table: "shop.events", Catalog: catalog}, "[[1540 7]]"},
		{s3test.Request{Query: fmt.Sprintf("ATTACH '' AS lake (TYPE iceberg, ENDPOINT '%s', AUTHORIZATION_TYPE 'none', ACCESS_DELEGATION_MODE 'none'); ", catalog) +
			"SELECT id::VARCHAR, v::VARCHAR FROM lake.shop.state ORDER BY id"}, state},
	} {
		if rows, err := reader.Read(c.request); err != nil || fmt.Sprint(rows) != c.want {
			t.Errorf("%+v returns %v, %v", c.request, rows, err)
		}
	}
	run := func(sql string) [][]string {
		rows, err := spark.Read(s3test.Request{Query: sql})
		if err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
		return rows
	}
	hint, err := b.Get("directory/metadata/version-hint.text")
	if err != nil {
		t.Fatal(err)
	}
	run(fmt.Sprintf("CALL lake.system.register_table('shop.directory', 's3://%s/directory/metadata/v%s.metadata.json')", b.Name, hint))
	spark.Await("SELECT * FROM lake.shop.directory ORDER BY id", state)

	run("CALL lake.system.rewrite_data_files(table => 'shop.state', options => map('rewrite-all', 'true'))")
	run("CALL lake.system.expire_snapshots(table => 'shop.state', older_than => TIMESTAMP '2100-01-01 00:00:00', retain_last => 1)")
	run("ALTER TABLE lake.shop.state ADD COLUMN note STRING")
	n.SQL("ALTER TABLE state ADD COLUMN note TEXT")
	n.SQL("UPDATE state SET note = 'new' WHERE id = 1")
	spark.Await("SELECT * FROM lake.shop.state ORDER BY id", "[[0 54 None] [1 55 new] [2 53 None]]")

	run("CALL lake.system.rollback_to_snapshot('shop.events', " + run("SELECT snapshot_id FROM lake.shop.events.snapshots ORDER BY committed_at")[0][0] + "L)")
	n.SQL("INSERT INTO events (id) VALUES (0)")
	spark.Await(events, "[[56 1540 7 x 8 -1.50]]")
}

// checkTypesInSpark reads every scalar type from an Iceberg table. Spark uses its vectorized reader only for queries without nested columns.
func checkTypesInSpark(t *testing.T, n *process.Node, spark *s3test.Spark) {
	n.SQL("CREATE STREAM typed (%s)", definition())
	n.SQL("CREATE SINK to_typed FROM typed WITH (connection = cataloged, table = 'shop.typed', format = 'iceberg', size = '1B')")
	first, empty := row{id: 1}, row{id: 2}
	for _, c := range columns {
		first.values, empty.values = append(first.values, c.values[0]), append(empty.values, value{"NULL", null})
	}
	n.SQL("INSERT INTO typed VALUES %s, %s", first.tuple(), empty.tuple())
	spark.Await("SELECT region, big, small, dbl, wide, price, flag, note, hex(raw), unix_date(born), unix_micros(seen), string(wall), clock, uid FROM lake.shop.typed ORDER BY id",
		"[[north 9223372036854775807 2147483647 nan -9999999999999999999999999999.9999999999 -9999999.99 True  00FF0A -719162 -1 1970-01-01 00:00:00.000001 24:00:00 "+
			"ffffffff-0000-0000-0000-000000000001] ["+strings.Repeat("None ", 13)+"None]]")
	spark.Await("SELECT list, words FROM lake.shop.typed ORDER BY id", "[[[] ['a,b', '', 'NULL']] [None None]]")
}

// awaitSink waits until the named sink has committed a tick.
func awaitSink(t *testing.T, n *process.Node, tick, name string) {
	t.Helper()
	process.Eventually(t, func() error {
		for _, s := range n.Show("SHOW SINKS") {
			if s["name"] == name && (s["tick"] == process.Null || s["tick"] < tick) {
				return fmt.Errorf("%v", s)
			}
		}
		return nil
	})
}
