package mongodb

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/proxy"
	"github.com/millrace/millrace/test/kit/sinkcheck"
	"github.com/millrace/millrace/test/kit/systems"
)

// plain converts a BSON value to the Go value that the oracle and encoding/json expect.
func plain(v any) any {
	switch v := v.(type) {
	case bson.DateTime:
		return v.Time()
	case bson.Decimal128:
		return json.Number(v.String())
	case bson.Binary:
		if v.Subtype == bson.TypeBinaryUUID {
			return fmt.Sprintf("%x", v.Data)
		}
		return v.Data
	case bson.A:
		list := []any{}
		for _, e := range v {
			list = append(list, plain(e))
		}
		return list
	case bson.D:
		object := map[string]any{}
		for _, e := range v {
			object[e.Key] = plain(e.Value)
		}
		return object
	}
	return v
}

func documents(t *testing.T, c *mongo.Collection) ([]map[string]any, error) {
	found, err := c.Find(t.Context(), bson.D{}, options.Find().SetSort(bson.M{"_id": 1}))
	if err != nil {
		return nil, err
	}
	var all []bson.D
	err = found.All(t.Context(), &all)
	rows := make([]map[string]any, len(all))
	for i := range all {
		rows[i] = plain(all[i]).(map[string]any)
	}
	return rows, err
}

func TestSystemOracle(t *testing.T) {
	server := systems.Start(t, "mongodb")
	url, name, db := databaseOf(t, server)
	p := proxy.Start(t, strings.Trim(strings.TrimPrefix(url, "mongodb://"), "/"))
	milliseconds := "date_trunc('milliseconds', %s)"
	sinkcheck.Oracle{
		Options: func(table *sinkcheck.Table) string {
			return fmt.Sprintf("connector = 'mongodb', url = 'mongodb://%s/%s', collection = '%s'", p.Addr, name, table.Name)
		},
		Read: func(table *sinkcheck.Table) ([]map[string]any, error) {
			rows, err := documents(t, db.Collection(table.Name))
			for _, row := range rows {
				if row["c_jsonb"] != nil && err == nil {
					row["c_jsonb"], err = json.Marshal(row["c_jsonb"])
				}
				if table.Columns[1].Type == "timestamptz" {
					row["k0"] = row["_id"] // only _id has the microseconds
				}
			}
			return rows, err
		},
		Keys: [][]string{{"text", "text"}, {"numeric"}, {"timestamptz"}}, NullKeys: true, Rounding: map[string]string{"timestamptz": milliseconds, "timestamp": milliseconds},
		Proxy: p, Restart: server.Restart, AddColumn: func(*sinkcheck.Table, sinkcheck.Column) error { return nil },
		Tamper: func(table *sinkcheck.Table) error {
			_, err := db.Collection(table.Name).BulkWrite(t.Context(), []mongo.WriteModel{
				mongo.NewDeleteOneModel().SetFilter(bson.M{"_id": "a"}),
				mongo.NewUpdateOneModel().SetFilter(bson.M{"_id": "b"}).SetUpdate(bson.M{"$set": bson.M{"version": -1, tickField: int64(1) << 62}}),
				mongo.NewInsertOneModel().SetDocument(bson.M{"_id": "extra", "k0": "extra", "id": -1}),
			})
			return err
		},
	}.Run(t)
}

// scenario is a node with a connection m to a new database.
type scenario struct {
	*process.Node
	t  *testing.T
	db *mongo.Database
}

func newScenario(t *testing.T) scenario {
	url, name, db := database(t)
	n := process.Start(t)
	n.SQL("CREATE CONNECTION m WITH (type = 'mongodb', url = '%s', database = '%s')", url, name)
	return scenario{n, t, db}
}

// expect waits for the sinks and compares the IDs and the field v of a collection.
func (s scenario) expect(collection, want string) {
	s.t.Helper()
	sinkcheck.CatchUp(s.t, s.Node)
	rows, err := documents(s.t, s.db.Collection(collection))
	var got []string
	for _, row := range rows {
		got = append(got, fmt.Sprint(row["_id"], "=", row["v"]))
	}
	if strings.Join(got, " ") != want || err != nil {
		s.t.Fatalf("the collection has %q (%v), want %q; dead letters: %v", got, err, want, s.SQL("SELECT * FROM dead_letters('s')"))
	}
}

func (s scenario) must(_ any, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s scenario) rejects(statement, want string) {
	s.t.Helper()
	if _, err := s.Try(statement); err == nil || !strings.Contains(err.Error(), want) {
		s.t.Fatalf("%s: got %v, want an error with %q", statement, err, want)
	}
}

func TestSystemUniqueIndex(t *testing.T) {
	s := newScenario(t)
	s.must(s.db.Collection("c").Indexes().CreateOne(t.Context(), mongo.IndexModel{Keys: bson.M{"v": 1}, Options: options.Index().SetUnique(true)}))
	s.SQL("CREATE TABLE t (k bigint PRIMARY KEY, v text); INSERT INTO t VALUES (1, 'a'), (2, 'b'), (4, 'c')")
	s.SQL("CREATE SINK s FROM t WITH (connection = m, collection = 'c', commit = '50ms')")
	s.expect("c", "1=a 2=b 4=c")
	s.SQL("BEGIN; DELETE FROM t WHERE k = 1; INSERT INTO t VALUES (3, 'a'); COMMIT")
	s.expect("c", "2=b 3=a 4=c")
	s.SQL("UPDATE t SET v = CASE v WHEN 'a' THEN 'b' WHEN 'b' THEN 'c' ELSE 'a' END")
	s.expect("c", "2=c 3=b 4=a")

	// Rows that really conflict are set aside, and keep their old documents.
	s.SQL("UPDATE t SET v = 'a'")
	s.expect("c", "2=c 3=b 4=a")
	if dead := s.SQL("SELECT count(*) FROM dead_letters('s')")[0][0]; dead != "2" {
		t.Fatalf("%s dead letters, want 2", dead)
	}
	s.SQL("UPDATE t SET v = k::text; ALTER SINK s RESYNC")
	s.expect("c", "2=2 3=3 4=4")
	if sink := s.Show("SHOW SINKS")[0]; sink["last_error"] != process.Null || len(s.SQL("SELECT * FROM dead_letters('s')")) > 0 {
		t.Errorf("RESYNC did not clear the dead letters: %v", sink)
	}
}

func TestSystemForeignDocuments(t *testing.T) {
	s := newScenario(t)
	s.must(s.db.Collection("c").InsertOne(t.Context(), bson.M{"_id": 0, "v": "foreign"}))
	s.SQL("CREATE TABLE a (k bigint PRIMARY KEY, v text); CREATE TABLE b (k bigint PRIMARY KEY, v text); INSERT INTO a VALUES (1, 'a'); INSERT INTO b VALUES (2, 'b')")
	s.SQL("CREATE SINK s FROM a WITH (connection = m, collection = 'c', commit = '50ms')")
	s.rejects("CREATE SINK second FROM b WITH (connection = m, collection = 'c')", `sink "s" already writes to this collection`)
	s.expect("c", "0=foreign 1=a")
	// Under another address, only the owner document reveals the first sink.
	p := proxy.Start(t, strings.Trim(strings.TrimPrefix(systems.Shared(t, "mongodb").Get("MONGODB_URL"), "mongodb://"), "/"))
	s.rejects(fmt.Sprintf("CREATE SINK second FROM b WITH (connector = 'mongodb', url = 'mongodb://%s/%s', collection = 'c')", p.Addr, s.db.Name()), `sink "s" also writes`)

	s.SQL("DROP SINK s; CREATE SINK s FROM b WITH (connection = m, collection = 'c', commit = '50ms')")
	s.expect("c", "0=foreign 1=a 2=b")
	if got := s.Show("VERIFY SINK s")[0]; got["extra"] != "1" || got["extra_keys"] != "1" {
		t.Errorf("VERIFY returned %v, want only the document of the earlier sink", got)
	}
	s.SQL("ALTER SINK s RESYNC")
	s.expect("c", "0=foreign 2=b")

	// A key that looks like a query matches no other document.
	s.SQL("CREATE TABLE j (k jsonb, v text PRIMARY KEY); CREATE SINK js FROM j WITH (connection = m, key = 'k', collection = 'j', commit = '50ms'); INSERT INTO j VALUES ('1', 'kept')")
	s.expect("j", "1=kept")
	s.SQL(`INSERT INTO j VALUES ('{"$gt": 0}', 'query')`)
	s.expect("j", "1=kept")
	s.SQL("VERIFY SINK js; DELETE FROM j WHERE v = 'query'")
	s.expect("j", "1=kept")

	s.must(nil, s.db.CreateCollection(t.Context(), "folded", options.CreateCollection().SetCollation(&options.Collation{Locale: "en", Strength: 2})))
	s.rejects("CREATE SINK folded FROM a WITH (connection = m, collection = 'folded', key = 'v')", "treats different keys as equal")
}

// TestSystemDurableAcknowledgments kills the server as soon as the sink reports that it has written the rows.
func TestSystemDurableAcknowledgments(t *testing.T) {
	server := systems.Start(t, "mongodb")
	url, name, db := databaseOf(t, server)
	// The periodic flush of the journal often hides a weak write concern, so the requests are inspected too.
	var durable atomic.Int64
	p := proxy.Start(t, strings.Trim(strings.TrimPrefix(url, "mongodb://"), "/"))
	p.LoseReply(func(request []byte) bool {
		if bytes.Contains(request, []byte(tickField)) && bytes.Contains(request, []byte("majority")) && bytes.Contains(request, []byte("\x08j\x00\x01")) {
			durable.Add(1)
		}
		return false
	})
	sink, err := open(t, map[string]string{"url": "mongodb://" + p.Addr + "/", "database": name, "collection": "c"}, sinkcheck.Columns[:1], 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := sink.Position(t.Context()); err != nil {
		t.Fatal(err)
	}
	const commits = 20
	for i := range uint64(commits) {
		change := &connect.Change{Row: []record.Value{{Type: record.BigInt, Int: int64(i)}}}
		if err := sink.Write(t.Context(), &connect.Commit{Tick: i + 2, Previous: i + 1, Changes: func(yield func(*connect.Change, error) bool) { yield(change, nil) }}); err != nil {
			t.Fatal(err)
		}
	}
	if err := server.Restart(); err != nil {
		t.Fatal(err)
	}
	var rows []map[string]any
	process.Eventually(t, func() (err error) {
		rows, err = documents(t, db.Collection("c"))
		return err
	})
	if len(rows) != commits || durable.Load() != commits {
		t.Errorf("of %d acknowledged documents, %d survived and %d were written with w: majority, j: true", commits, len(rows), durable.Load())
	}
}
