package mongodb

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/test/kit/sinkcheck"
	"github.com/millrace/millrace/test/kit/systems"
)

// database returns a new database of the shared server.
func database(t *testing.T) (url, name string, db *mongo.Database) {
	t.Helper()
	return databaseOf(t, systems.Shared(t, "mongodb"))
}

func databaseOf(t *testing.T, server *systems.Server) (url, name string, db *mongo.Database) {
	t.Helper()
	url = server.Get("MONGODB_URL")
	o, err := connect.ParseOptions(Connector().Connection, map[string]string{"url": url})
	if err != nil {
		t.Fatal(err)
	}
	client, err := dial(o)
	if err != nil {
		t.Fatal(err)
	}
	name = fmt.Sprintf("t%d", time.Now().UnixNano())
	db = client.Database(name)
	t.Cleanup(func() {
		if err := db.Drop(context.Background()); err != nil {
			t.Error(err)
		}
		disconnect(client)
	})
	return url, name, db
}

func TestSystemSink(t *testing.T) {
	url, name, db := database(t)
	sinkcheck.Run(t, sinkcheck.Target{
		Connector: Connector(), Options: map[string]string{"url": url, "database": name, "collection": "rows"}, Rule: sinkcheck.Repeatable,
		Rows: func(ctx context.Context) ([]sinkcheck.Row, error) {
			found, err := db.Collection("rows").Find(ctx, bson.D{})
			if err != nil {
				return nil, err
			}
			var out []sinkcheck.Row
			return out, found.All(ctx, &out)
		},
	})
}

func open(t *testing.T, options map[string]string, columns record.Schema, key ...int) (connect.Sink, error) {
	t.Helper()
	c := Connector()
	o, err := connect.ParseOptions(slices.Concat(c.Connection, c.Sink, connect.SinkOptions), options)
	if err != nil {
		t.Fatal(err)
	}
	sink, err := c.OpenSink(t.Context(), connect.SinkSpec{ID: "a/1", Name: "s", Epoch: 1, Options: o, Columns: columns, Key: key, Log: slog.Default()})
	if err == nil {
		t.Cleanup(func() { _ = sink.Close() })
	}
	return sink, err
}

// TestSystemRows: keys of several columns and of none, values that MongoDB doesn't have, documents that others have written, and a newer writer.
func TestSystemRows(t *testing.T) {
	url, name, db := database(t)
	columns := record.Schema{{Name: "a", Type: record.BigInt}, {Name: "b", Type: record.Text}, {Name: "n", Type: record.Numeric}}
	row := func(a int64, b, n string) []record.Value {
		return []record.Value{{Type: record.BigInt, Int: a}, {Type: record.Text, Bytes: []byte(b)}, {Type: record.Numeric, Null: n == "", Bytes: []byte(n)}}
	}
	for collection, test := range map[string]struct {
		key  []int
		want []string
	}{
		"keyed": {[]int{0, 1}, []string{
			`{"_id":"somebody's"}`,
			`{"_id":{"a":{"$numberLong":"1"},"b":"x"},"a":{"$numberLong":"1"},"b":"x","n":null,"_tick":{"$numberLong":"9"}}`,
		}},
		"added": {nil, []string{
			`{"_id":"a/1/5/1","a":{"$numberLong":"1"},"b":"x","n":null,"_tick":{"$numberLong":"9"}}`,
			`{"_id":"somebody's"}`,
		}},
	} {
		if _, err := db.Collection(collection).InsertOne(t.Context(), bson.D{{Key: "_id", Value: "somebody's"}}); err != nil {
			t.Fatal(err)
		}
		sink, err := open(t, map[string]string{"url": url, "collection": name + "." + collection}, columns, test.key...)
		if err == nil {
			err = sink.Check(t.Context())
		}
		if err == nil {
			_, _, err = sink.Position(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		changes := []connect.Change{{Row: row(1, "x", ""), Tick: 5, Number: 1}, {Row: row(2, "y", strings.Repeat("7", 40)), Tick: 5, Number: 2}}
		var refused []string
		commit := &connect.Commit{Tick: 9, Whole: true, Changes: func(yield func(*connect.Change, error) bool) {
			_ = yield(&changes[0], nil) && yield(&changes[1], nil)
		}, Refuse: func(c *connect.Change, reason error) error {
			refused = append(refused, fmt.Sprint(c.Row[0].Int, " ", reason))
			return nil
		}}
		if err := sink.Write(t.Context(), commit); err != nil {
			t.Fatal(err)
		}
		found, err := db.Collection(collection).Find(t.Context(), bson.D{})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for found.Next(t.Context()) {
			text, err := bson.MarshalExtJSON(found.Current, true, false)
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, string(text))
		}
		slices.Sort(got)
		slices.Sort(test.want)
		if !slices.Equal(got, test.want) || len(refused) != 1 || !strings.Contains(refused[0], "2 column n: MongoDB decimals have at most 34 digits") {
			t.Errorf("%s has\n%s\nrefused are %q", collection, strings.Join(got, "\n"), refused)
		}
		if _, err := db.Collection(owners).UpdateOne(t.Context(), bson.D{}, bson.D{{Key: "$set", Value: bson.D{{Key: "epoch", Value: int64(7)}}}}); err != nil {
			t.Fatal(err)
		}
		if err := sink.Write(t.Context(), commit); err == nil || !strings.Contains(err.Error(), "another node has taken over") {
			t.Errorf("after a newer writer: %v", err)
		}
		if _, _, err := sink.Position(t.Context()); err == nil {
			t.Error("an older writer takes over")
		}
		if err := sink.(connect.Dropper).Drop(t.Context()); err != nil {
			t.Fatal(err)
		}
		if n, err := db.Collection(owners).CountDocuments(t.Context(), bson.D{}); n != 0 || err != nil {
			t.Errorf("a dropped sink leaves %d documents, %v", n, err)
		}
	}
}

func TestOptions(t *testing.T) {
	id, n := record.Field{Name: "_id", Type: record.BigInt}, record.Field{Name: "n", Type: record.BigInt}
	for _, test := range []struct {
		url, collection string
		columns         record.Schema
		key             []int
		wrong           string
	}{
		{"mongodb://127.0.0.1:1/shop?appName=x", "c", record.Schema{id, n}, []int{0}, ""},
		{"mongodb://127.0.0.1:1", "shop.c", record.Schema{id, n}, []int{0}, ""},
		{"mongodb://127.0.0.1:1", "c", record.Schema{id, n}, []int{0}, "the database of"},
		{"127.0.0.1:1", "c", record.Schema{id, n}, []int{0}, "mongodb://host:27017"},
		{"mongodb://127.0.0.1:1/a", "c", record.Schema{id, n}, []int{1}, "_id must be the key"},
		{"mongodb://127.0.0.1:1/a", "c", record.Schema{{Name: "_tick", Type: record.BigInt}}, nil, "another name with AS"},
	} {
		_, err := open(t, map[string]string{"url": test.url, "collection": test.collection}, test.columns, test.key...)
		if test.wrong == "" && err != nil || test.wrong != "" && (err == nil || !strings.Contains(err.Error(), test.wrong)) {
			t.Errorf("%s %s: %v", test.url, test.collection, err)
		}
	}
}

func TestDocument(t *testing.T) {
	got, err := convert(json.RawMessage(`{"z":1,"a":[1.5,null,"x",{"$oid":"y"}],"big":12345678901234567890,"zero":0.0,"tiny":-1.20e-7,"huge":1e400}`), record.JSONB)
	decimal := func(text string) bson.Decimal128 {
		d, err := bson.ParseDecimal128(text)
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	want := bson.D{{Key: "z", Value: int64(1)}, {Key: "a", Value: bson.A{1.5, nil, "x", bson.D{{Key: "$oid", Value: "y"}}}},
		{Key: "big", Value: decimal("12345678901234567890")}, {Key: "zero", Value: 0.0}, {Key: "tiny", Value: -1.2e-7}, {Key: "huge", Value: decimal("1e400")}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%#v, %v", got, err)
	}
}

func TestWriteConcern(t *testing.T) {
	for query, want := range map[string]string{"": "majority true", "w=1": "1 true", "journal=false": "majority false", "w=2&journal=true": "2 true"} {
		concern := durable(options.Client().ApplyURI("mongodb://127.0.0.1/?" + query).WriteConcern)
		if got := fmt.Sprint(concern.W, " ", *concern.Journal); got != want {
			t.Errorf("%q: got %s, want %s", query, got, want)
		}
	}
}

// TestAway: a server that isn't there is an outage.
func TestAway(t *testing.T) {
	sink, err := open(t, map[string]string{"url": "mongodb://127.0.0.1:1/a?serverSelectionTimeoutMS=50", "collection": "c"}, record.Schema{{Name: "n", Type: record.BigInt}})
	if err != nil {
		t.Fatal(err)
	}
	if err := sink.Check(t.Context()); !connect.IsOutage(err) {
		t.Error(err)
	}
}

func TestTruncatedKeysAreReported(t *testing.T) {
	for _, c := range []struct {
		exact  string
		micros int64
		warns  bool
	}{{"false", 1001, true}, {"false", 1000, false}, {"true", 1001, false}} {
		o, err := connect.ParseOptions(Connector().Sink, map[string]string{"collection": "a", "exact_keys": c.exact})
		if err != nil {
			t.Fatal(err)
		}
		warned := false
		s := &sink{spec: connect.SinkSpec{Options: o, Columns: record.Schema{{Name: "at", Type: record.TimestampTZ}}, Key: []int{0}, Tell: func(string) { warned = true }}}
		if _, err := s.id(&connect.Change{Row: []record.Value{{Type: record.TimestampTZ, Int: c.micros}}}); err != nil || warned != c.warns {
			t.Errorf("%+v: %v, warning: %t", c, err, warned)
		}
	}
}
