package targets

import (
	"fmt"
	"testing"

	gocql "github.com/apache/cassandra-gocql-driver/v2"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/sinkcheck"
	"github.com/millrace/millrace/test/kit/systems"
)

func TestSystemCassandra(t *testing.T) {
	systems.RequireAll(t)
	hosts, n := systems.Shared(t, "cassandra").Get("CASSANDRA_HOSTS"), process.Start(t)
	config := gocql.NewCluster(hosts)
	config.Timeout = process.Timeout
	session, err := config.CreateSession()
	must(t, err)
	defer session.Close()
	n.SQL("CREATE CONNECTION db WITH (type = 'cassandra', url = '%s', keyspace = 'shop')", hosts)
	createSink := func(name, options string) {
		n.SQL("CREATE SINK %[1]s_sink FROM %[1]s WITH (connection = db, table = '%[1]s', %[2]s)", name, options)
		sinkcheck.CatchUp(t, n)
	}

	// The columns of rows with the same key must not be mixed.
	replacedRows(n, "k")
	createSink("seen", "key = 'k', create = true")
	var latest int
	must(t, session.Query("SELECT count(*) FROM shop.seen WHERE a = 9 AND b = 0 ALLOW FILTERING").Scan(&latest))
	contains(t, []any{latest, verify(n, "SINK seen_sink")}, "[2000 [2000 0 0 0]]")

	// Each NULL is a tombstone, including those in columns that a sink does not have.
	columns := ""
	for i := range 25 {
		columns += fmt.Sprintf(", c%d TEXT", i)
	}
	n.SQL("CREATE TABLE sparse (k INT PRIMARY KEY%s); INSERT INTO sparse (k) SELECT generate_series(1, 6000)", columns)
	createSink("sparse", "create = true")
	n.SQL("ALTER SINK sparse_sink RESYNC")
	contains(t, verify(n, "SINK sparse_sink"), "[6000 0 0 0]")
	n.SQL("DROP TABLE sparse CASCADE")
	n.SQL("CREATE TABLE sparse (k INT PRIMARY KEY); INSERT INTO sparse SELECT generate_series(1, 5900)")
	createSink("sparse", "replace = true")
	contains(t, verify(n, "SINK sparse_sink"), "[5900 0 0 0]")

	// No page is small enough for this many adjacent deleted rows.
	n.SQL("CREATE TABLE emptied (p INT, k INT, PRIMARY KEY (p, k)); INSERT INTO emptied SELECT 1, generate_series(1, 105000)")
	createSink("emptied", "create = true")
	n.SQL("DELETE FROM emptied")
	_, err = n.Try("VERIFY SINK emptied_sink")
	contains(t, err, "raise tombstone_failure_threshold")

	must(t, session.Query("CREATE TABLE shop.other (k smallint PRIMARY KEY, f float, n varint, s set<int>, l list<text>, a inet) WITH default_time_to_live = 9000").Exec())
	n.SQL("CREATE TABLE other (k INT PRIMARY KEY, f FLOAT8, n NUMERIC, s INT[], l TEXT[], a INET); INSERT INTO other VALUES (1, 0.1, 1e30, '{2,1,2}', '{}', '::1')")
	contains(t, notices(t, n, "CREATE SINK s FROM other WITH (connection = db, table = 'other')"), "expires 9000 seconds")
	contains(t, verify(n, "SINK s"), "[1 0 0 0]")
}

func TestSystemExpiringDocuments(t *testing.T) {
	systems.RequireAll(t)
	address, n := systems.Shared(t, "mongodb").Get("MONGODB_URL"), process.Start(t)
	client, err := mongo.Connect(options.Client().ApplyURI(address))
	must(t, err)
	defer client.Disconnect(t.Context())
	_, err = client.Database("shop").Collection("t").Indexes().CreateOne(t.Context(), mongo.IndexModel{Keys: bson.M{"at": 1}, Options: options.Index().SetExpireAfterSeconds(2)})
	must(t, err)
	n.SQL("CREATE TABLE t (k INT PRIMARY KEY, at TIMESTAMPTZ)")
	contains(t, notices(t, n, "CREATE SINK s FROM t WITH (connector = 'mongodb', url = '%s', collection = 'shop.t')", address), "TTL index at_1")
}

// TestSystemSlowTable checks that a slow table receives a commit in several statements, each of which shows progress, but in one transaction.
func TestSystemSlowTable(t *testing.T) {
	systems.RequireAll(t)
	address, n := systems.Shared(t, "postgresql", "VERSION=17").Get("POSTGRESQL_URL"), process.Start(t)
	_, err := process.Query(address, `CREATE TABLE slow (k int PRIMARY KEY, pause text DEFAULT pg_sleep(0.02), began timestamptz DEFAULT now(),
		statement timestamptz DEFAULT statement_timestamp())`)
	must(t, err)
	n.SQL("CREATE TABLE t (k INT PRIMARY KEY); CREATE SINK s FROM t WITH (connector = 'postgres', url = '%s', table = 'slow')", address)
	n.SQL("INSERT INTO t SELECT generate_series(1, 600)")
	sinkcheck.CatchUp(t, n)
	rows, err := process.Query(address, "SELECT count(*), count(DISTINCT began), count(DISTINCT statement) > 3 FROM slow")
	must(t, err)
	contains(t, rows, "[[600 1 t]]")
}

func TestSystemInfiniteInterval(t *testing.T) {
	systems.RequireAll(t)
	address, n := systems.Shared(t, "postgresql", "VERSION=17").Get("POSTGRESQL_URL"), process.Start(t)
	_, err := process.Query(address, "CREATE TABLE waits (k int PRIMARY KEY, v interval); INSERT INTO waits VALUES (1, 'infinity')")
	must(t, err)
	n.SQL("CREATE CONNECTION pg WITH (type = 'postgres', url = '%s')", address)
	n.SQL("CREATE TABLE waits WITH (connection = pg, table = 'waits')")
	contains(t, verify(n, "TABLE waits"), "[1 1 0 0]")
	contains(t, n.SQL("SELECT error FROM dead_letters('waits')"), "declare the column as TEXT")
	n.SQL("CREATE TABLE texts (k INT PRIMARY KEY, v TEXT) WITH (connection = pg, table = 'waits')")
	contains(t, verify(n, "TABLE texts"), "[1 0 0 0]")
}
