package mysql

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/test/kit/sinkcheck"
	"github.com/millrace/millrace/test/kit/systems"
)

// connected returns the options for a database of the test's own, and a session there.
func connected(t *testing.T, system string) (map[string]string, *conn) {
	u, err := url.Parse(systems.Shared(t, system).Get("MYSQL_URL"))
	if err != nil {
		t.Fatal(err)
	}
	given := map[string]string{"url": "mysql://root@" + u.Host + "/test", "password": "root"}
	o, err := connect.ParseOptions(Connector().Connection, given)
	if err != nil {
		t.Fatal(err)
	}
	c, err := dial(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.close() })
	given["database"] = fmt.Sprint("sink", time.Now().UnixNano())
	ask(t, c, "CREATE DATABASE "+given["database"]+" CHARACTER SET utf8mb4")
	ask(t, c, "USE "+given["database"])
	return given, c
}

// onBoth runs a test on MariaDB and on MySQL.
func onBoth(t *testing.T, test func(t *testing.T, given map[string]string, c *conn)) {
	for _, system := range []string{"mariadb", "mysql"} {
		t.Run(system, func(t *testing.T) {
			given, c := connected(t, system)
			test(t, given, c)
		})
	}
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
	x.Sink, err = connector.OpenSink(t.Context(), connect.SinkSpec{ID: fmt.Sprint("cluster/", time.Now().UnixNano()), Name: "out", Epoch: time.Now().UnixNano(), Options: o, Columns: x.columns, Key: key, Log: slog.Default()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = x.Close() })
	return x
}

// write writes rows, of texts by the columns: "-" before a deletion, NULL for one.
func (x *target) write(whole bool, rows ...[]string) {
	x.t.Helper()
	if err := x.try(&connect.Commit{Whole: whole}, rows...); err != nil {
		x.t.Fatal(err)
	}
}

func (x *target) try(c *connect.Commit, rows ...[]string) error {
	c.Tick, c.Previous = x.tick+10, x.tick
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
		return err
	}
	x.tick = c.Tick
	return nil
}

func expect(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func TestSystemSinkWithKilledWriters(t *testing.T) { onBoth(t, testSinkWithKilledWriters) }

func testSinkWithKilledWriters(t *testing.T, given map[string]string, c *conn) {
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

func TestSystemSinkTypes(t *testing.T) { onBoth(t, testSinkTypes) }

func testSinkTypes(t *testing.T, given map[string]string, c *conn) {
	given["create"] = "true"
	x := newTarget(t, given, c, "types", "id text, b boolean, n numeric, d double precision, at timestamptz, da date, ti time, iv interval, y bytea, u uuid, j jsonb, a text[]", 0)
	row := []string{"A", "t", "1.5", "0.1", "2026-12-20 23:30:00.123456+00", "2026-02-28", "12:00:00", "1 day", `\x00ff`, "00112233-4455-6677-8899-aabbccddeeff", `{"a": "é🙂\\"}`, `{a}`}
	x.write(true, row, append([]string{"a"}, row[1:]...), []string{"it's \\", "NULL", "2"})
	x.write(false, []string{"-", "a"}, []string{"bad", "t", "1", "NaN"}, []string{"later", "t", "1", "1", "infinity"})
	expect(t, ask(t, c, "SELECT id, b, n, d, at, da, ti, iv, hex(y), u, j, a FROM types ORDER BY id"),
		`A|1|1.500000000000000000000000000000|0.1|2026-12-20 23:30:00.123456|2026-02-28|12:00:00.000000|1 day|00FF|00112233-4455-6677-8899-aabbccddeeff|{"a": "é🙂\\"}|["a"]`+
			"\nit's \\||2.000000000000000000000000000000|||||||||")
	if len(x.refused) != 2 || !strings.HasPrefix(x.refused[0], "bad: ") || !strings.HasPrefix(x.refused[1], "later: ") {
		t.Errorf("refused: %q", x.refused)
	}
	x.write(true, []string{"A"})
	expect(t, ask(t, c, "SELECT id FROM types"), "A")
}

// An upsert of MySQL changes the row that has the same value in any unique index; here only the key's counts.
func TestSystemSinkOtherUniqueIndex(t *testing.T) { onBoth(t, testSinkOtherUniqueIndex) }

func testSinkOtherUniqueIndex(t *testing.T, given map[string]string, c *conn) {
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

func TestSystemSinkCheck(t *testing.T) { onBoth(t, testSinkCheck) }

func testSinkCheck(t *testing.T, given map[string]string, c *conn) {
	for _, sql := range []string{"CREATE TABLE plain (id INT, at DATETIME)", "CREATE TABLE old (id INT PRIMARY KEY) ENGINE = MyISAM",
		"CREATE TABLE must (id INT PRIMARY KEY, v INT NOT NULL)", "CREATE TABLE made (id INT PRIMARY KEY, v INT AS (id + 1) STORED)", "CREATE OR REPLACE VIEW seen AS SELECT 1 AS id"} {
		ask(t, c, sql)
	}
	for _, test := range []struct{ table, columns, want string }{
		{"none", "id bigint", "table `none` does not exist"}, {"plain", "id bigint", "ADD UNIQUE (`id`)"}, {"plain", "id bigint, w text", "ADD `w` LONGTEXT"},
		{"plain", "id bigint, at bigint", "which cannot store bigint"}, {"old", "id bigint", "ENGINE = InnoDB"}, {"must", "id bigint", "is NOT NULL and has no default"},
		{"made", "id bigint, v bigint", "is generated"}, {"seen", "id bigint", "is a view"}, {"must", "id bigint, v bigint", ""},
	} {
		err := newTarget(t, given, c, test.table, test.columns, 0).Check(t.Context())
		var at *connect.OptionError
		if test.want == "" && err != nil || test.want != "" && (!errors.As(err, &at) || !strings.Contains(err.Error(), test.want)) {
			t.Errorf("%s (%s): %v; want %s", test.table, test.columns, err, test.want)
		}
	}
}

func TestSystemSinkKeys(t *testing.T) { onBoth(t, testSinkKeys) }

func testSinkKeys(t *testing.T, given map[string]string, c *conn) {
	given["create"] = "true"
	x := newTarget(t, given, c, "made", "a text, b text, c text, d text, e uuid", 0, 1, 2, 3, 4)
	x.write(true, []string{"a"}, []string{"a "}, []string{"A"})
	x.write(false, []string{"-", "a "})
	expect(t, ask(t, c, "SELECT * FROM made ORDER BY a"), "A||||\na||||")
	expect(t, ask(t, c, "SELECT count(*) FROM information_schema.STATISTICS WHERE TABLE_SCHEMA = DATABASE() AND TABLE_NAME = 'made' AND INDEX_NAME = 'PRIMARY'"), "1")

	for name, definition := range map[string]string{"batched": "n INT", "single": "n INT UNIQUE"} {
		ask(t, c, "CREATE TABLE "+name+" (k VARCHAR(9) CHARSET latin1 PRIMARY KEY, "+definition+")")
		x = newTarget(t, given, c, name, "k text, n bigint", 0)
		x.write(true, []string{"a", "1"}, []string{"A", "2"}, []string{"a ", "3"}, []string{"🙂", "4"}, []string{"é", "5"})
		x.write(false, []string{"-", "A"}, []string{"-", "🙂"}, []string{"é", "6"})
		expect(t, ask(t, c, "SELECT * FROM "+name+" ORDER BY n"), "a|1\né|6")
		if len(x.refused) != 3 || name == "batched" && !strings.Contains(x.refused[2], "utf8mb4_0900_bin") {
			t.Errorf("refused: %q", x.refused)
		}
	}

	ask(t, c, "CREATE TABLE serial (id INT AUTO_INCREMENT, f FLOAT, n INT, PRIMARY KEY (id, f))")
	x = newTarget(t, given, c, "serial", "id bigint, f double precision, n bigint", 0, 1)
	x.write(true, []string{"0", "0.1", "1"}, []string{"1", "0.1", "1"}, []string{"NULL", "1", "1"})
	x.write(false, []string{"0", "0.1", "2"}, []string{"-", "1", "0.1"})
	expect(t, ask(t, c, "SELECT * FROM serial"), "0|0.1|2")
}

// The servers would store each of the refused values in an altered form without an error.
func TestSystemSinkInexactValues(t *testing.T) { onBoth(t, testSinkInexactValues) }

func testSinkInexactValues(t *testing.T, given map[string]string, c *conn) {
	for i, test := range [][4]string{
		{"DECIMAL(10,2)", "numeric", "1.250", "0.0049"}, {"INT", "double precision", "1e3", "1.5"}, {"FLOAT", "double precision", "0.1", "0.123456789"},
		{"DOUBLE", "bigint", "9007199254740992", "9007199254740993"}, {"DOUBLE(5,1)", "double precision", "1.5", "1.55"}, {"YEAR", "bigint", "2026", "26"},
		{"DATETIME", "timestamptz", "2026-01-01 00:00:01+00", "2026-01-01 00:00:00.5+00"}, {"DATE", "timestamp", "2026-01-01", "2026-01-01 10:00"},
		{"TIME(1)", "time", "01:00:00.5", "01:00:00.55"}, {"CHAR(5)", "text", "a", "a "}, {"VARCHAR(2)", "text", "é ", "é  "}, {"BINARY(2)", "bytea", `\x0100`, `\x01`},
		{"ENUM('a', 'b')", "text", "b", "B"}, {"SET('a', 'b')", "text", "a,b", "b,a"}, {"BIT(3)", "numeric", "5", "1.5"},
	} {
		name := fmt.Sprint("t", i)
		ask(t, c, "CREATE TABLE "+name+" (id INT PRIMARY KEY, v "+test[0]+")")
		x := newTarget(t, given, c, name, "id bigint, v "+test[1], 0)
		x.write(true, []string{"1", test[2]}, []string{"2", test[3]})
		if len(x.refused) != 1 || !strings.HasPrefix(x.refused[0], "2: ") {
			t.Errorf("%v: refused %q", test, x.refused)
		}
		v, err := x.columns[1].Parse(test[2])
		if err != nil {
			t.Fatal(err)
		}
		got, err := x.Sink.(connect.Comparer).Compare(t.Context(), []connect.Change{{Row: []record.Value{{Type: record.BigInt, Int: 1}, v}}})
		if err != nil || got[0] != (connect.Comparison{Found: true, Equal: true, Key: "1"}) {
			t.Errorf("%v: compared as %v, %v", test, got, err)
		}
	}
}

func TestSystemSinkKeepsOthersRows(t *testing.T) { onBoth(t, testSinkKeepsOthersRows) }

func testSinkKeepsOthersRows(t *testing.T, given map[string]string, c *conn) {
	ask(t, c, "CREATE TABLE t (id INT PRIMARY KEY)")
	ask(t, c, "INSERT INTO t VALUES (100)")
	x := newTarget(t, given, c, "t", "id bigint", 0)
	x.write(true, []string{"1"}, []string{"2"})
	if err := x.try(&connect.Commit{Whole: true}, []string{"1"}); !errors.Is(err, connect.ErrCantReplace) {
		t.Errorf("replacing the rows of a table that was not empty: %v", err)
	}
	expect(t, ask(t, c, "SELECT * FROM t"), "1\n2\n100")
	if err := x.try(&connect.Commit{Whole: true, Resync: true}, []string{"1"}, []string{"2"}); err != nil {
		t.Fatal(err)
	}
	expect(t, ask(t, c, "SELECT * FROM t"), "1\n2\n100")

	ask(t, c, "DELETE FROM t WHERE id > 1")

	newTarget(t, given, c, "t", "id bigint", 0).write(true, []string{"7"})
	if err := x.try(&connect.Commit{Whole: true}, []string{"1"}); !errors.Is(err, connect.ErrCantReplace) {
		t.Errorf("replacing the rows of a table with two sinks: %v", err)
	}
	if err := x.try(&connect.Commit{Whole: true, Resync: true}, []string{"1"}); err != nil {
		t.Fatal(err)
	}
	expect(t, ask(t, c, "SELECT * FROM t"), "1\n7")
}

func TestSystemSinkWithFewPrivileges(t *testing.T) { onBoth(t, testSinkWithFewPrivileges) }

// The grants that sufficed before the table of owners existed still suffice.
func testSinkWithFewPrivileges(t *testing.T, given map[string]string, c *conn) {
	ask(t, c, "CREATE TABLE t (id INT)")
	newTarget(t, given, c, "t", "id bigint").write(true, []string{"1"})
	user := given["database"] + "@'127.0.0.1'"
	given["user"] = given["database"]
	ask(t, c, "CREATE USER "+user+" IDENTIFIED BY 'root'")
	ask(t, c, "GRANT INSERT ON t TO "+user)
	for _, table := range []string{progressTable, ownersTable} {
		ask(t, c, "GRANT SELECT, INSERT, UPDATE, DELETE ON "+table+" TO "+user)
		newTarget(t, given, c, "t", "id bigint").write(true, []string{"2"})
	}
	expect(t, ask(t, c, "SELECT * FROM t"), "1\n2\n2")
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
