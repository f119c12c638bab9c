package cassandra

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"math/big"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	gocql "github.com/apache/cassandra-gocql-driver/v2"
	"gopkg.in/inf.v0"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/test/kit/sinkcheck"
	"github.com/millrace/millrace/test/kit/systems"
)

// keyspace creates a keyspace in the shared server.
func keyspace(t testing.TB) (url, name string, session *gocql.Session) {
	t.Helper()
	systems.RequireAll(t)
	url = systems.Shared(t, "cassandra").Get("CASSANDRA_HOSTS")
	o, err := connect.ParseOptions(Connector().Connection, map[string]string{"url": url})
	if err != nil {
		t.Fatal(err)
	}
	if session, err = dial(t.Context(), o, "quorum"); err != nil {
		t.Fatal(err)
	}
	name = fmt.Sprintf("t%d", time.Now().UnixNano())
	run(t, session, "CREATE KEYSPACE "+name+" WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
	t.Cleanup(func() {
		run(t, session, "DROP KEYSPACE "+name)
		session.Close()
	})
	return url, name, session
}

func run(t testing.TB, session *gocql.Session, statement string) {
	t.Helper()
	if err := session.Query(statement).Exec(); err != nil {
		t.Fatalf("%s: %v", statement, err)
	}
}

func TestSystemSink(t *testing.T) {
	url, ks, session := keyspace(t)
	run(t, session, "CREATE TABLE "+ks+".t (id bigint PRIMARY KEY, name text, amount double, at timestamp)")
	sinkcheck.Run(t, sinkcheck.Target{
		Connector: Connector(), Options: map[string]string{"url": url, "keyspace": ks, "table": "t"}, Rule: sinkcheck.Repeatable,
		Rows: func(ctx context.Context) ([]sinkcheck.Row, error) {
			var out []sinkcheck.Row
			var r sinkcheck.Row
			rows := session.Query("SELECT id, name, amount, at FROM " + ks + ".t").IterContext(ctx)
			for rows.Scan(&r.ID, &r.Name, &r.Amount, &r.At) {
				out = append(out, r)
			}
			return out, rows.Close()
		},
	})
}

// open opens a sink of the columns and checks it.
func open(t testing.TB, options map[string]string, columns record.Schema, key ...int) (connect.Sink, error) {
	t.Helper()
	c := Connector()
	o, err := connect.ParseOptions(slices.Concat(c.Connection, c.Sink, connect.SinkOptions), options)
	if err != nil {
		t.Fatal(err)
	}
	sink, err := c.OpenSink(t.Context(), connect.SinkSpec{ID: "a/1", Name: "s", Epoch: 1, Options: o, Columns: columns, Key: key, Log: slog.Default()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = sink.Close() })
	return sink, sink.Check(t.Context())
}

func changes(all ...connect.Change) iter.Seq2[*connect.Change, error] {
	return func(yield func(*connect.Change, error) bool) {
		for i := range all {
			if !yield(&all[i], nil) {
				return
			}
		}
	}
}

func integer(n int64) record.Value { return record.Value{Type: record.BigInt, Int: n} }
func words(s string) record.Value  { return record.Value{Type: record.Text, Bytes: []byte(s)} }

// TestSystemWide: rows of one partition, of which Cassandra refuses one; NULLs; rows that have gone when all come again.
func TestSystemWide(t *testing.T) {
	url, ks, session := keyspace(t)
	run(t, session, "CREATE TABLE "+ks+`.wide (device text, "At" bigint, small tinyint, note text, PRIMARY KEY (device, "At"))`)
	columns := record.Schema{{Name: "device", Type: record.Text}, {Name: "At", Type: record.BigInt}, {Name: "small", Type: record.BigInt}, {Name: "note", Type: record.Text}}
	sink, err := open(t, map[string]string{"url": url, "table": ks + ".wide"}, columns, 0, 1)
	if err != nil {
		t.Fatal(err)
	}
	var refused []string
	write := func(c connect.Commit) {
		t.Helper()
		refused = nil
		c.Refuse = func(ch *connect.Change, reason error) error {
			refused = append(refused, fmt.Sprintf("%s %d: %v", ch.Row[0].Bytes, ch.Row[1].Int, reason))
			return nil
		}
		if err := sink.Write(t.Context(), &c); err != nil {
			t.Fatal(err)
		}
	}
	look := func() (out []string) {
		rows := session.Query("SELECT device, \"At\", small, note FROM " + ks + ".wide").Iter()
		var device string
		var at int64
		var small *int64
		var note *string
		for rows.Scan(&device, &at, &small, &note) {
			line := fmt.Sprint(device, " ", at)
			if small != nil {
				line += fmt.Sprint(" ", *small)
			}
			if note != nil {
				line += " " + *note
			}
			out = append(out, line)
			small, note = nil, nil
		}
		if err := rows.Close(); err != nil {
			t.Fatal(err)
		}
		slices.Sort(out)
		return out
	}
	null := record.Value{Null: true}
	rows := []connect.Change{
		{Row: []record.Value{words("a"), integer(1), integer(10), words("x")}, Tick: 5, Number: 1},
		{Row: []record.Value{words("a"), integer(2), integer(1000), words("too large")}, Tick: 5, Number: 2},
		{Row: []record.Value{words("a"), integer(3), integer(30), null}, Tick: 5, Number: 3},
		{Row: []record.Value{words("b"), integer(1), null, words("y")}, Tick: 5, Number: 4},
		{Row: []record.Value{words(""), integer(1), null, words("no key")}, Tick: 5, Number: 5},
		{Row: []record.Value{null, integer(1), null, words("no key")}, Tick: 5, Number: 6},
	}
	write(connect.Commit{Tick: 100, Whole: true, Changes: changes(rows...)})
	if got, want := look(), []string{"a 1 10 x", "a 3 30", "b 1 y"}; !slices.Equal(got, want) || len(refused) != 3 {
		t.Errorf("the table has %q, refused are %q", got, refused)
	}
	write(connect.Commit{Tick: 110, Previous: 100, Changes: changes(
		connect.Change{Row: []record.Value{words("a"), integer(1), null, words("z")}, Tick: 105, Number: 1},
		connect.Change{Delete: true, Row: []record.Value{words("a"), integer(3), null, null}, Tick: 105, Number: 2},
	)})
	if got, want := look(), []string{"a 1 z", "b 1 y"}; !slices.Equal(got, want) || len(refused) != 0 {
		t.Errorf("the table has %q, refused are %q", got, refused)
	}
	write(connect.Commit{Tick: 120, Previous: 110, Whole: true, Changes: changes(connect.Change{Row: []record.Value{words("a"), integer(7), integer(7), words("new")}, Tick: 120, Number: 1})})
	if got, want := look(), []string{"a 7 7 new"}; !slices.Equal(got, want) {
		t.Errorf("the table has %q", got)
	}
	// The column has gone: that isn't the rows' fault.
	run(t, session, "ALTER TABLE "+ks+".wide DROP note")
	err = sink.Write(t.Context(), &connect.Commit{Tick: 130, Previous: 120, Changes: changes(rows[0]), Refuse: func(*connect.Change, error) error { t.Error("refused"); return nil }})
	if err == nil || !strings.Contains(err.Error(), `no column "note"`) {
		t.Error(err)
	}
}

// TestSystemCheck: what is wrong is told by name.
func TestSystemCheck(t *testing.T) {
	url, ks, session := keyspace(t)
	run(t, session, "CREATE TABLE "+ks+".t (id bigint PRIMARY KEY, n int)")
	run(t, session, "CREATE TABLE "+ks+".used (id bigint PRIMARY KEY, n int)")
	run(t, session, "INSERT INTO "+ks+".used (id, n) VALUES (1, 1)")
	id, n := record.Field{Name: "id", Type: record.BigInt}, record.Field{Name: "n", Type: record.BigInt}
	for _, test := range []struct {
		table   string
		columns record.Schema
		key     []int
		wrong   string
	}{
		{"t", record.Schema{id, n}, []int{0}, ""},
		{"none", record.Schema{id, n}, []int{0}, ks + `.none does not exist; create it in Cassandra: CREATE TABLE "` + ks + `"."none" ("id" bigint, "n" bigint, PRIMARY KEY ("id"))`},
		{"t", record.Schema{id, {Name: "x", Type: record.Text}}, []int{0}, `has no column "x"; add it in Cassandra: ALTER TABLE "` + ks + `"."t" ADD "x" text`},
		{"t", record.Schema{id, {Name: "n", Type: record.Text}}, []int{0}, `which cannot store text`},
		{"t", record.Schema{id, n}, nil, `write key = 'id'`},
		{"t", record.Schema{id, n}, []int{1}, `the sink's key is n; if these columns identify a row, write key = 'id'`},
		{"t", record.Schema{n}, nil, `do not have all of these columns`},
		{"used", record.Schema{id, n}, []int{0}, `set replace = true`},
	} {
		_, err := open(t, map[string]string{"url": url, "table": ks + "." + test.table}, test.columns, test.key...)
		if test.wrong == "" && err != nil || test.wrong != "" && (err == nil || !strings.Contains(err.Error(), test.wrong)) {
			t.Errorf("%s %v: %v", test.table, test.columns, err)
		}
	}
}

// TestSystemIdentity: a table that was dropped and made again is another one.
func TestSystemIdentity(t *testing.T) {
	url, ks, session := keyspace(t)
	create := "CREATE TABLE " + ks + ".t (id bigint PRIMARY KEY)"
	run(t, session, create)
	sink, err := open(t, map[string]string{"url": url, "table": ks + ".t"}, record.Schema{{Name: "id", Type: record.BigInt}}, 0)
	if err != nil {
		t.Fatal(err)
	}
	identity := func() string {
		id, err := sink.(connect.Identified).Identity(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return id
	}
	first := identity()
	run(t, session, "DROP TABLE "+ks+".t")
	gone := identity()
	run(t, session, create)
	if other := identity(); first == "" || gone != "" || other == "" || other == first {
		t.Errorf("%q, then %q, then %q", first, gone, other)
	}
}

// TestSystemCreate makes a keyspace and a table of all types.
func TestSystemCreate(t *testing.T) {
	url, ks, session := keyspace(t)
	var columns record.Schema
	for i, typ := range record.Types() {
		columns = append(columns, record.Field{Name: fmt.Sprint("Column ", i), Type: typ})
	}
	options := map[string]string{"url": url, "table": ks + "new.t", "create": "true"}
	defer run(t, session, "DROP KEYSPACE IF EXISTS "+ks+"new")
	for range 2 { // then it is there
		if _, err := open(t, options, columns, 1); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := open(t, options, columns); err == nil || !strings.Contains(err.Error(), "requires a primary key") {
		t.Error(err)
	}
}

func TestHosts(t *testing.T) {
	for url, want := range map[string]string{
		"db": "db:9042", "cassandra://a:1, b/": "a:1 b:9042", "[::1]:99": "[::1]:99", "::1": "[::1]:9042",
		"": "", "a:0": "", "a:x": "", "cassandra://a/shop": "", "user@a": "", "a,,b": "",
	} {
		got, err := hosts(url)
		var wrong *connect.OptionError
		if strings.Join(got, " ") != want || (want == "") != errors.As(err, &wrong) {
			t.Errorf("%q: %q, %v", url, got, err)
		}
	}
}

func TestValues(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	numbers := record.NewColumn(record.BigInt, 0)
	numbers.AppendValue(integer(1))
	numbers.AppendValue(integer(2))
	list := record.Value{Type: record.ArrayOf(record.BigInt), Bytes: record.AppendArray(nil, &numbers)}
	number := func(s string) record.Value { return record.Value{Type: record.Numeric, Bytes: []byte(s)} }
	for _, test := range []struct {
		cql   string
		value record.Value
		want  any // nil: the value is refused; noColumn: the type is
	}{
		{"text", words("é"), "é"},
		{"text", integer(7), "7"},
		{"bigint", integer(7), int64(7)},
		{"bigint", words("7"), noColumn},
		{"tinyint", integer(128), nil},
		{"int", integer(-1 << 31), int64(-1 << 31)},
		{"float", record.Value{Type: record.Double, Float: 1e39}, nil},
		{"counter", integer(7), noColumn},
		{"map<text, text>", words("7"), noColumn},
		{"decimal", number("1.50"), *inf.NewDec(150, 2)},
		{"decimal", number("NaN"), nil},
		{"varint", number("12345678901234567890"), *new(big.Int).SetUint64(12345678901234567890)},
		{"varint", number("1.5"), nil},
		{"float", record.Value{Type: record.Double, Float: 0.5}, float32(0.5)},
		{"timestamp", record.Value{Type: record.TimestampTZ, Int: at.UnixMicro()}, at.UnixMilli()},
		{"timestamp", record.Value{Type: record.TimestampTZ, Int: record.Infinity}, nil},
		{"date", record.Value{Type: record.Date, Int: at.Unix() / 86400}, at.Truncate(24 * time.Hour).UnixMilli()},
		{"time", record.Value{Type: record.Time, Int: 1}, time.Microsecond},
		{"time", record.Value{Type: record.Time, Int: 24 * 3600 * 1e6}, nil},
		{"duration", record.Value{Type: record.IntervalT, Interval: record.Interval{Months: 1, Days: 2, Micros: 3}}, gocql.Duration{Months: 1, Days: 2, Nanoseconds: 3000}},
		{"frozen<set<bigint>>", list, []any{int64(1), int64(2)}},
		{"list<text>", list, []any{"1", "2"}},
		{"list<uuid>", list, noColumn},
		{"bigint", list, noColumn},
	} {
		to := converter(record.Field{Name: "c", Type: test.value.Type}, test.cql)
		if to == nil {
			if test.want != noColumn {
				t.Errorf("%s into %s: refused", test.value.Type, test.cql)
			}
			continue
		}
		got, err := to(test.value)
		if (err != nil) != (test.want == nil) || err == nil && !reflect.DeepEqual(got, test.want) {
			t.Errorf("%s into %s: %#v, %v", test.value.Type, test.cql, got, err)
		}
	}
}

type marker string

const noColumn marker = "the column can't have the type"

func TestErrors(t *testing.T) {
	if err := explain(gocql.ErrNoConnections, "x"); !connect.IsOutage(err) {
		t.Error(err)
	}
	var f *fault.Error
	if err := explain(errors.New("gocql: unable to create session: Provided username app and/or password are incorrect"), "x"); connect.IsOutage(err) || !errors.As(err, &f) {
		t.Error(err)
	}
}

func TestSystemUnknownDatacenter(t *testing.T) {
	url, ks, _ := keyspace(t)
	for datacenter, want := range map[string]string{"nowhere": "only datacenter1", "datacenter1": "<nil>"} {
		options := map[string]string{"url": url, "keyspace": ks, "table": "t", "create": "true", "datacenter": datacenter}
		if _, err := open(t, options, record.Schema{{Name: "id", Type: record.BigInt}}, 0); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v", datacenter, err)
		}
	}
}

func TestRoundedKeysAreReported(t *testing.T) {
	for _, exact := range []bool{false, true} {
		warned, f := false, record.Field{Name: "at", Type: record.TimestampTZ}
		w := &writer{sink: &sink{spec: connect.SinkSpec{Columns: record.Schema{f}, Tell: func(string) { warned = true }}, table: &table{
			key: []int{0}, exactKeys: exact, columns: []column{{Field: f, rounds: func(record.Value) bool { return true }}},
		}}}
		if _, err := w.bind(&connect.Change{Row: []record.Value{{Type: f.Type, Int: 1}}}); (err != nil) != exact || warned == exact {
			t.Errorf("exact_keys = %t: %v, warning: %t", exact, err, warned)
		}
	}
}
