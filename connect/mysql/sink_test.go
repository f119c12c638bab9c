package mysql

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/test/sinkcheck"
)

// connected returns the options of a connection to the server that the tests use, and a session there.
func connected(t *testing.T) (map[string]string, *conn) {
	address := os.Getenv("MILLRACE_TEST_MYSQL")
	if address == "" {
		t.Skip("MILLRACE_TEST_MYSQL names no MySQL, as mysql://root:root@127.0.0.1:3306/test would")
	}
	given := map[string]string{"url": address}
	if u, err := url.Parse(address); err != nil {
		t.Fatal(err)
	} else if password, ok := u.User.Password(); ok {
		given["password"], u.User = password, url.User(u.User.Username())
		given["url"] = u.String()
	}
	o, err := connect.ParseOptions(Connector().Connection, given)
	if err != nil {
		t.Fatal(err)
	}
	c, err := dial(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.close() })
	return given, c
}

func ask(t *testing.T, c *conn, sql string) string {
	t.Helper()
	rows, err := c.query(t.Context(), sql)
	if err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
	lines := make([]string, len(rows))
	for i, r := range rows {
		lines[i] = strings.Join(r, "|")
	}
	return strings.Join(lines, "\n")
}

// target is a sink with what it refused.
type target struct {
	connect.Sink
	t       *testing.T
	columns record.Schema
	key     []int
	tick    uint64
	refused []string
}

func newTarget(t *testing.T, given map[string]string, c *conn, table, columns string, key ...int) *target {
	t.Helper()
	all := map[string]string{"table": table}
	maps.Copy(all, given)
	connector := Connector()
	o, err := connect.ParseOptions(slices.Concat(connector.Connection, connector.Sink, connect.SinkOptions), all)
	if err != nil {
		t.Fatal(err)
	}
	x := &target{t: t, key: key}
	for part := range strings.SplitSeq(columns, ", ") {
		name, typ, _ := strings.Cut(part, " ")
		f := record.Field{Name: name}
		var ok bool
		if f.Type, ok = record.ParseType(typ); !ok {
			t.Fatalf("no type %q", typ)
		}
		x.columns = append(x.columns, f)
	}
	x.Sink, err = connector.OpenSink(t.Context(), connect.SinkSpec{ID: "cluster/" + table, Name: "out", Epoch: time.Now().UnixNano(), Options: o, Columns: x.columns, Key: key, Log: slog.Default()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = x.Close() })
	return x
}

// write writes rows, of texts by the columns: "-" before a deletion, NULL for one.
func (x *target) write(whole bool, rows ...[]string) {
	x.t.Helper()
	c := &connect.Commit{Tick: x.tick + 10, Previous: x.tick, Whole: whole}
	c.Refuse = func(c *connect.Change, reason error) error {
		x.refused = append(x.refused, fmt.Sprintf("%s: %v", record.AppendTextValue(nil, c.Row[0]), reason))
		return nil
	}
	c.Changes = func(yield func(*connect.Change, error) bool) {
		for _, texts := range rows {
			ch := &connect.Change{Row: make([]record.Value, len(x.columns))}
			if ch.Delete = texts[0] == "-"; ch.Delete {
				texts = texts[1:]
			}
			for i, f := range x.columns {
				if ch.Row[i] = (record.Value{Type: f.Type, Null: true}); i < len(texts) && texts[i] != "NULL" {
					var err error
					if ch.Row[i], err = f.Parse(texts[i]); err != nil {
						x.t.Fatal(err)
					}
				}
			}
			if !yield(ch, nil) {
				return
			}
		}
	}
	if err := x.Write(x.t.Context(), c); err != nil {
		x.t.Fatal(err)
	}
	x.tick = c.Tick
}

func expect(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func TestSinkWithKilledWriters(t *testing.T) {
	given, c := connected(t)
	ask(t, c, "DROP TABLE IF EXISTS checked, "+progressTable) // whose epochs are those of an earlier run
	given["table"], given["create"] = "checked", "true"
	var one sync.Mutex
	sinkcheck.Run(t, sinkcheck.Target{Connector: Connector(), Options: given, Rule: sinkcheck.Atomic, Rows: func(ctx context.Context) ([]sinkcheck.Row, error) {
		one.Lock()
		defer one.Unlock()
		rows, err := c.query(ctx, "SELECT id, name, amount, CAST(ROUND(UNIX_TIMESTAMP(at) * 1000) AS SIGNED) FROM checked")
		out := make([]sinkcheck.Row, len(rows))
		for i, r := range rows {
			id, _ := strconv.ParseInt(r[0], 10, 64)
			amount, _ := strconv.ParseFloat(r[2], 64)
			at, _ := strconv.ParseInt(r[3], 10, 64)
			out[i] = sinkcheck.Row{ID: id, Name: r[1], Amount: amount, At: time.UnixMilli(at).UTC()}
		}
		return out, err
	}})
}

func TestSinkTypes(t *testing.T) {
	given, c := connected(t)
	ask(t, c, "DROP TABLE IF EXISTS types")
	given["create"] = "true"
	x := newTarget(t, given, c, "types", "id text, b boolean, n numeric, d double precision, at timestamptz, da date, ti time, iv interval, y bytea, u uuid, j jsonb, a text[]", 0)
	row := []string{"A", "t", "1.5", "0.1", "2026-12-20 23:30:00.123456+00", "2026-02-28", "12:00:00", "1 day", `\x00ff`, "00112233-4455-6677-8899-aabbccddeeff", `{"a": "é🙂\\"}`, `{a,NULL}`}
	x.write(true, row, append([]string{"a"}, row[1:]...), []string{"it's \\", "NULL", "2"})
	x.write(false, []string{"-", "a"}, []string{"bad", "t", "1", "NaN"}, []string{"later", "t", "1", "1", "infinity"})
	expect(t, ask(t, c, "SELECT id, b, n, d, at, da, ti, iv, hex(y), u, j, a FROM types ORDER BY id"),
		`A|1|1.500000000000000000000000000000|0.1|2026-12-20 23:30:00.123456|2026-02-28|12:00:00.000000|1 day|00FF|00112233-4455-6677-8899-aabbccddeeff|{"a": "é🙂\\"}|["a",null]`+
			"\nit's \\||2.000000000000000000000000000000|||||||||")
	if len(x.refused) != 2 || !strings.HasPrefix(x.refused[0], "bad: ") || !strings.HasPrefix(x.refused[1], "later: ") {
		t.Errorf("refused: %q", x.refused)
	}
	x.write(true, []string{"A"})
	expect(t, ask(t, c, "SELECT id FROM types"), "A")
}

// An upsert of MySQL changes the row that has the same value in any unique index; here only the key's counts.
func TestSinkOtherUniqueIndex(t *testing.T) {
	given, c := connected(t)
	ask(t, c, "DROP TABLE IF EXISTS seats")
	ask(t, c, "CREATE TABLE seats (id INT, part INT, seat INT UNIQUE, note TEXT DEFAULT ('mine'), UNIQUE (part, id))")
	x := newTarget(t, given, c, "seats", "id bigint, part bigint, seat bigint", 0, 1)
	x.write(true, []string{"1", "1", "1"}, []string{"2", "1", "2"}, []string{"3", "NULL", "3"}, []string{"4", "1", "1"})
	if len(x.refused) != 1 || !strings.HasPrefix(x.refused[0], "4: ") {
		t.Errorf("refused: %q", x.refused)
	}
	ask(t, c, "UPDATE seats SET note = 'yours'")
	x.write(false, []string{"2", "1", "1"}, []string{"1", "1", "7"}, []string{"3", "NULL", "4"}) // in an order in which 2 has to wait for 1
	expect(t, ask(t, c, "SELECT * FROM seats ORDER BY id"), "1|1|7|yours\n2|1|1|yours\n3||4|mine")
}

func TestSinkCheck(t *testing.T) {
	given, c := connected(t)
	for _, sql := range []string{"DROP TABLE IF EXISTS plain, old, must, made", "CREATE TABLE plain (id INT, at DATETIME)", "CREATE TABLE old (id INT PRIMARY KEY) ENGINE = MyISAM",
		"CREATE TABLE must (id INT PRIMARY KEY, v INT NOT NULL)", "CREATE TABLE made (id INT PRIMARY KEY, v INT AS (id + 1) STORED)", "CREATE OR REPLACE VIEW seen AS SELECT 1 AS id"} {
		ask(t, c, sql)
	}
	for _, test := range []struct{ table, columns, want string }{
		{"none", "id bigint", "there is no table `none`"}, {"plain", "id bigint", "ADD UNIQUE (`id`)"}, {"plain", "id bigint, w text", "ADD `w` LONGTEXT"},
		{"plain", "id bigint, at bigint", "which can't take bigint"}, {"old", "id bigint", "ENGINE = InnoDB"}, {"must", "id bigint", "must not be NULL"},
		{"made", "id bigint, v bigint", "is generated"}, {"seen", "id bigint", "is a view"}, {"must", "id bigint, v bigint", ""},
	} {
		err := newTarget(t, given, c, test.table, test.columns, 0).Check(t.Context())
		var at *connect.OptionError
		if test.want == "" && err != nil || test.want != "" && (!errors.As(err, &at) || !strings.Contains(err.Error(), test.want)) {
			t.Errorf("%s (%s): %v; want %s", test.table, test.columns, err, test.want)
		}
	}
}

func TestConfig(t *testing.T) {
	for options, want := range map[string]string{
		"url=mysql://app@db/shop": "app@db:3306/shop", "jdbc.url=jdbc:mysql://db:7/shop user=app": "app@db:7/shop", "host=db port=7 user=app database=x": "app@db:7/x",
		"url=postgres://app@db/x": "url", "url=mysql://db/x": "user", "url=mysql://app@db/x ca=x": "ca",
	} {
		given := map[string]string{}
		for o := range strings.FieldsSeq(options) {
			name, value, _ := strings.Cut(o, "=")
			given[name] = value
		}
		o, err := connect.ParseOptions(Connector().Connection, given)
		if err != nil {
			t.Fatal(err)
		}
		cfg, err := config(o)
		got := ""
		var at *connect.OptionError
		if errors.As(err, &at) {
			got = at.Option
		} else if err == nil {
			got = cfg.User + "@" + cfg.Addr + "/" + cfg.DBName
		}
		if got != want {
			t.Errorf("%s: got %q (%v), want %q", options, got, err, want)
		}
	}
}

func TestParseTable(t *testing.T) {
	for text, want := range map[string]string{"orders": "|orders", "shop.Orders": "shop|Orders", "`a.b`.`c d`": "a.b|c d", "": "", "a.b.c": "", "`a": "", "a.": "", "``": ""} {
		schema, name, err := parseTable(text)
		if got := schema + "|" + name; (err != nil) != (want == "") || err == nil && got != cmp.Or(want, got) {
			t.Errorf("%s: got %s, %v; want %s", text, got, err, want)
		}
	}
}
