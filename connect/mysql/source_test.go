package mysql

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-mysql-org/go-mysql/replication"
	"github.com/klauspost/compress/zstd"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/test/sourcecheck"
)

// follows is a table that a source fills, and the one upstream.
type follows struct {
	*sourcecheck.Table
	t    *testing.T
	conn *conn
}

func newFollows(t *testing.T, given map[string]string, c *conn, table string, columns record.Schema, key ...string) *follows {
	t.Helper()
	all := maps.Clone(given)
	all["table"] = table
	return &follows{sourcecheck.New(t, Connector(), all, columns, key...), t, c}
}

func (x *follows) start() { x.t.Helper(); x.Start(Connector()) }

// is waits until the rows are those that a query gives upstream.
func (x *follows) is(query string) {
	x.t.Helper()
	x.Is(ask(x.t, x.conn, query))
}

func do(t *testing.T, c *conn, statements ...string) {
	t.Helper()
	for _, s := range statements {
		if _, err := c.run(t.Context(), s); err != nil {
			t.Fatalf("%s: %v", s, err)
		}
	}
}

func TestSourceTypes(t *testing.T) {
	given, c := connected(t)
	do(t, c, "SET sql_mode = ''", "DROP TABLE IF EXISTS kinds", `CREATE TABLE kinds (Id INT PRIMARY KEY, t TINYINT, tu TINYINT UNSIGNED, b BOOLEAN, s SMALLINT, su SMALLINT UNSIGNED, m MEDIUMINT, mu MEDIUMINT UNSIGNED, iu INT UNSIGNED ZEROFILL,
  l BIGINT, lu BIGINT UNSIGNED, n DECIMAL(10,2), n2 DECIMAL(65,30), f FLOAT, d DOUBLE, b1 BIT, b9 BIT(9), b64 BIT(64), y YEAR,
  da DATE, dt DATETIME, dt6 DATETIME(6), ts TIMESTAMP NULL, ts3 TIMESTAMP(3) NULL, ti TIME, ti2 TIME(2),
  c CHAR(5), v VARCHAR(300), tx MEDIUMTEXT, l1 VARCHAR(20) CHARACTER SET latin1, u3 TEXT CHARACTER SET utf8mb3, kr VARCHAR(10) CHARACTER SET koi8r, u2 VARCHAR(10) CHARACTER SET ucs2, sj VARCHAR(10) CHARACTER SET sjis,
  bi BINARY(4), vb VARBINARY(10), bl BLOB, e ENUM('one', 'it''s', 'é') CHARACTER SET latin1, se SET('a', 'b', 'c'), j JSON, g POINT,
  made INT AS (t + 1) STORED, seen INT AS (t + 1) VIRTUAL) DEFAULT CHARSET utf8mb4`)
	names := "Id, t, tu, b, s, su, m, mu, iu, l, lu, n, n2, f, d, b1, b9, b64, y, da, dt, dt6, ts, ts3, ti, ti2, c, v, tx, l1, u3, kr, u2, sj, bi, vb, bl, e, se, j, g"
	values := []string{
		`0` + strings.Repeat(", NULL", 36) + `, 'é', 'b', '"x"', NULL`,
		`1, -128, 255, TRUE, -32768, 65535, -8388608, 16777215, 4294967295, -9223372036854775808, 18446744073709551615, -12345678.90, 12345678901234567890.000000000000000000000000000001, 0.1, 1e-300,
 1, 257, 18446744073709551615, 2026, '2026-02-28', '2026-12-20 23:30:00', '0999-01-01 00:00:00.000001', '2026-12-20 23:30:00', '1970-01-01 00:00:01.5', '838:59:59', '-00:00:01.25',
 'a ', 'tab\t "q" \\ é🙂', 'text', '€é', 'ж', 'Привет', 'Привет', '漢字', X'0100', X'00FF00', X'00', 'it''s', 'a,c', '{"b": [1, 2.50, null], "a": "é"}', POINT(1, 2)`,
		`2, 127, 0, FALSE, 0, 0, 0, 0, 0, 0, 0, 0, 0, -1.5e10, 0, 0, 0, 0, 0, '0000-00-00', '0000-00-00 00:00:00', '2026-00-10 00:00:00', '0000-00-00 00:00:00', '0000-00-00 00:00:00', '-838:59:59', 0,
 '', '', '', '', '', '', '', '', '', '', '', 'none', '', '[]', NULL`,
		"3" + strings.Repeat(", NULL", 40)}
	insert := func(add int) {
		for _, v := range values {
			id, rest, _ := strings.Cut(v, ",")
			do(t, c, fmt.Sprintf("INSERT INTO kinds (%s) VALUES (%s + %d, %s)", names, id, add, rest))
		}
	}
	insert(0)
	x := newFollows(t, given, c, "kinds", nil)
	if !strings.Contains(x.Notice, "`seen`") || x.Spec.Columns.Index("seen") >= 0 || x.Spec.Columns.Index("made") < 0 || x.Spec.Key[0] != "id" {
		t.Errorf("columns %v, key %v, %s", x.Spec.Columns, x.Spec.Key, x.Notice)
	}
	x.start()
	x.Until("the first rows", func() bool { n, _ := x.Count(); return n == 4 })
	read := x.Rows()
	t.Log(read)
	insert(10)
	x.Until("the next rows", func() bool { n, _ := x.Count(); return n == 8 })
	for line := range strings.SplitSeq(read, "\n") { // the log has to tell the same
		if !strings.Contains(x.Rows(), "1"+line) {
			t.Errorf("the log tells other values than a SELECT\n%s\nall:\n%s", line, x.Rows())
		}
	}
}

func TestSourceOwnTypesOfMariaDB(t *testing.T) {
	given, c := connected(t)
	if !strings.Contains(ask(t, c, "SELECT version()"), "MariaDB") {
		t.Skip("the server is MySQL")
	}
	do(t, c, "DROP TABLE IF EXISTS own", "CREATE TABLE own (id UUID PRIMARY KEY, a INET6, b INET4)")
	x := newFollows(t, given, c, "own", nil)
	insert := func(first string) {
		for _, rest := range []string{"1f3e4-1111-1222-8333-444444444444", "1f3e4-1111-4222-b333-444444440000", "1f3e4-1111-7222-a333-444444444444", "00000-0000-0000-0000-000000000000"} {
			do(t, c, "INSERT INTO own VALUES ('"+first+rest+"', '2001:db8::1', '10.0.0.0'), ('"+first+"a"+rest[1:]+"', '::ffff:1.2.3.4', NULL)")
		}
	}
	insert("aaa")
	x.start()
	x.is("SELECT id, a, COALESCE(CAST(b AS CHAR), 'NULL') FROM own")
	insert("bbb")
	x.is("SELECT id, a, COALESCE(CAST(b AS CHAR), 'NULL') FROM own")
	do(t, c, "DELETE FROM own WHERE id LIKE 'aaa%'")
	x.is("SELECT id, a, COALESCE(CAST(b AS CHAR), 'NULL') FROM own")
}

func TestSourceFollowsChanges(t *testing.T) {
	given, c := connected(t)
	do(t, c, "DROP TABLE IF EXISTS Orders, orders", "CREATE TABLE Orders (id INT, Part VARCHAR(10), n INT, PRIMARY KEY (Part, id))", "CREATE TABLE orders (id INT PRIMARY KEY)", "INSERT INTO orders VALUES (1)",
		"INSERT INTO Orders VALUES (1, 'a', 1), (2, 'a', 2), (1, 'B', 3)")
	x := newFollows(t, given, c, "Orders", nil)
	all := "SELECT id, part, n FROM Orders"
	x.start()
	x.is(all)
	do(t, c, "INSERT INTO Orders VALUES (3, 'c', 4), (4, 'c', 5)", "UPDATE Orders SET n = n + 1", "UPDATE Orders SET id = id + 10 WHERE Part = 'a'", "UPDATE Orders SET Part = 'A' WHERE id = 11", "DELETE FROM Orders WHERE id = 3", "INSERT INTO orders VALUES (2)")
	x.is(all)
	do(t, c, "TRUNCATE Orders", "INSERT INTO Orders VALUES (1, 'after', 1)")
	x.is(all)
	_ = x.Stop()
	do(t, c, "DELETE FROM Orders", "FLUSH BINARY LOGS", "INSERT INTO Orders VALUES (1, 'later', 1)", "BEGIN", "INSERT INTO Orders VALUES (2, 'no', 1)", "ROLLBACK")
	x.start()
	x.is(all)
	if x.Positions = nil; x.Stop() != nil { // as RESUME does
		do(t, c, "DELETE FROM Orders WHERE Part = 'later'", "INSERT INTO Orders VALUES (1, 'anew', 1)")
	}
	x.start()
	x.is(all)
}

// Columns that come and go upstream never put a value into another's place, whether the log names them or not.
func TestSourceAlteredUpstream(t *testing.T) {
	given, c := connected(t)
	t.Cleanup(func() { _, _ = c.run(context.Background(), "SET GLOBAL binlog_row_metadata = 'FULL'") })
	for _, names := range []string{"FULL", "MINIMAL"} {
		t.Run(names, func(t *testing.T) {
			do(t, c, "SET GLOBAL binlog_row_metadata = '"+names+"'", "DROP TABLE IF EXISTS alt, _alt_gho, _alt_del", "CREATE TABLE alt (a INT, id INT PRIMARY KEY, b INT, c INT, e ENUM('x', 'y'), u INT UNSIGNED)", "INSERT INTO alt VALUES (1, 1, 2, 3, 'x', 4000000000)")
			x := newFollows(t, given, c, "alt", nil)
			x.start()
			x.is("SELECT a, id, b, c, e, u FROM alt")
			do(t, c, "INSERT INTO alt VALUES (2, 2, 2, 2, 'y', 4000000001)")
			x.is("SELECT a, id, b, c, e, u FROM alt")
			do(t, c, "ALTER TABLE alt DROP b, ADD d INT FIRST", "INSERT INTO alt VALUES (9, 3, 3, 3, 'x', 3)")
			x.is("SELECT a, id, IF(id < 3, 2, 'NULL'), c, e, u FROM alt")
			do(t, c, "ALTER TABLE alt RENAME COLUMN a TO b, RENAME COLUMN d TO a", "UPDATE alt SET c = 4 WHERE id = 3")
			x.Until("other names", func() bool { return strings.Contains(x.Rows(), "9|3|3|4|x|3") })
			// As gh-ost and pt-online-schema-change do it.
			do(t, c, "CREATE TABLE _alt_gho LIKE alt", "ALTER TABLE _alt_gho ADD z INT FIRST", "INSERT INTO _alt_gho (id, a, b, c, e, u) SELECT id, a, b, c, e, u FROM alt", "RENAME TABLE alt TO _alt_del, _alt_gho TO alt", "INSERT INTO alt (id, c) VALUES (4, 4)")
			x.Until("the row of the new table", func() bool { return strings.Contains(x.Rows(), "NULL|4|NULL|4|NULL|NULL") })
			// While nobody reads: only names tell what the rows before the last change were.
			_ = x.Stop()
			do(t, c, "INSERT INTO alt (id, a, b) VALUES (5, 5, 6)", "ALTER TABLE alt RENAME COLUMN a TO a1, RENAME COLUMN b TO a")
			x.start()
			if names == "FULL" {
				x.Until("the rows of before", func() bool { return strings.Contains(x.Rows(), "5|5|6|NULL|NULL|NULL") })
				do(t, c, "ALTER TABLE alt MODIFY a TEXT", "INSERT INTO alt (id, a) VALUES (6, 'x')")
			}
			want := map[string]string{"FULL": "column `a` of `test`.`alt` holds text by now", "MINIMAL": "SET GLOBAL binlog_row_metadata = 'FULL'"}[names]
			if err := x.End(); err == nil || !strings.Contains(err.Error(), want) || connect.IsOutage(err) {
				t.Errorf("got %v, want %s", err, want)
			}
		})
	}
}

// The reader is ended again and again while it reads the table for the first time, and rows change all the time.
func TestSourceCrashesInFirstReading(t *testing.T) {
	given, c := connected(t)
	const n = 45_000
	for _, as := range []string{"MariaDB", "MySQL", "without ids"} {
		t.Run(as, func(t *testing.T) {
			do(t, c, "DROP TABLE IF EXISTS big", "CREATE TABLE big (name VARCHAR(30) COLLATE utf8mb4_general_ci, id INT, n INT, e ENUM('z', 'a') NOT NULL DEFAULT 'a', PRIMARY KEY (e, name, id)) DEFAULT CHARSET utf8mb4",
				fmt.Sprintf("INSERT INTO big SELECT CONCAT('Name ', seq %% 100), seq, 0, 1 + seq %% 2 FROM seq_1_to_%d", n))
			to := given
			if as == "MySQL" {
				to = asMySQLServer(t, given)
			}
			x := newFollows(t, to, c, "big", nil)
			if as == "without ids" {
				end := strings.Split(ask(t, c, "SHOW MASTER STATUS"), "|")
				x.Positions = connect.Positions{split: position{At: end[0] + ":" + end[1] + "@" + ask(t, c, "SELECT @@server_uid")}.String()}
			}
			changing, stop := context.WithCancel(t.Context())
			changed := make(chan error)
			go func() {
				_, other := connected(t)
				var err error
				for i := n + 1; changing.Err() == nil && err == nil; i++ {
					for _, sql := range []string{"UPDATE big SET n = n + 1 WHERE id %% 500 = %d %% 500", "DELETE FROM big WHERE id = %d * 7 %% 45000", "UPDATE big SET id = -id, e = 3 - e WHERE id = %d * 11 %% 45000", "INSERT INTO big VALUES ('Name 5', %d, 0, 'a')"} {
						if _, e := other.run(context.Background(), fmt.Sprintf(sql, i)); e != nil {
							err = e
						}
					}
				}
				changed <- err
			}()
			for range 6 {
				x.StartFor(Connector(), 3)
			}
			x.start()
			x.Until("a position without a key", func() bool { return !strings.Contains(x.Position(), "{") })
			stop()
			if err := <-changed; err != nil {
				t.Error(err)
			}
			x.is("SELECT name, id, n, e FROM big")
		})
	}
}

// What the log doesn't tell, or tells no more: the source says what to do, and doesn't go on as if nothing was.
func TestSourceLosesLog(t *testing.T) {
	given, c := connected(t)
	create := "CREATE TABLE gone (id INT PRIMARY KEY, n INT) PARTITION BY RANGE (id) (PARTITION p0 VALUES LESS THAN (10), PARTITION p1 VALUES LESS THAN (20))"
	for _, test := range []struct {
		what       string
		statements []string // while the source reads
		away       []string // before it reads again
		want       string
	}{
		{"drop", []string{"DROP TABLE gone"}, nil, "was dropped or renamed there"},
		{"rename", []string{"RENAME TABLE gone TO went"}, nil, "was dropped or renamed there"},
		{"partition", []string{"ALTER TABLE gone DROP PARTITION p0"}, nil, "exchanged as a whole or in part"},
		{"image", []string{"SET SESSION binlog_row_image = MINIMAL", "UPDATE gone SET n = 2"}, nil, "SET GLOBAL binlog_row_image = 'FULL'"},
		{"statement", []string{"SET SESSION binlog_format = STATEMENT", "UPDATE gone SET n = 2"}, nil, "SET GLOBAL binlog_format = 'ROW'"},
		{"distributed", []string{"XA START 'a', 'b'", "INSERT INTO gone VALUES (4, 4)", "XA END 'a', 'b'", "XA PREPARE 'a', 'b'", "XA ROLLBACK 'a', 'b'"}, nil, "was rolled back after it was prepared"},
		{"purged", nil, []string{"INSERT INTO gone VALUES (3, 3)", "FLUSH BINARY LOGS"}, "the server's log doesn't go on from "},
	} {
		t.Run(test.what, func(t *testing.T) {
			do(t, c, "DROP TABLE IF EXISTS gone, went", create, "INSERT INTO gone VALUES (1, 1)")
			x := newFollows(t, given, c, "gone", nil)
			x.start()
			x.is("SELECT * FROM gone")
			x.Until("a position without a key", func() bool { return !strings.Contains(x.Position(), "{") })
			if test.away != nil {
				_ = x.Stop()
			}
			do(t, c, append(test.statements, test.away...)...)
			do(t, c, "SET SESSION binlog_row_image = FULL", "SET SESSION binlog_format = ROW")
			if test.away != nil {
				for deadline := time.Now().Add(time.Minute); strings.Contains(ask(t, c, "SHOW BINARY LOGS"), "\n"); time.Sleep(50 * time.Millisecond) {
					do(t, c, "PURGE BINARY LOGS BEFORE NOW() + INTERVAL 1 DAY") // but for those that a session reads, until it hears that its reader has gone
					if time.Now().After(deadline) {
						t.Fatal("the server keeps its log")
					}
				}
				x.start()
			}
			if err := x.End(); err == nil || connect.IsOutage(err) || !strings.Contains(err.Error(), test.want) || !strings.Contains(err.Error(), "RESUME WITH (start = 'earliest')") {
				t.Errorf("got %v, want %s", err, test.want)
			}
		})
	}
}

// Two readers with one server_id end each other's sessions.
func TestSourceServerIDTwice(t *testing.T) {
	given, c := connected(t)
	do(t, c, "DROP TABLE IF EXISTS ids", "CREATE TABLE ids (id INT PRIMARY KEY)", "INSERT INTO ids VALUES (1)")
	given["server_id"] = "4711"
	first, second := newFollows(t, given, c, "ids", nil), newFollows(t, given, c, "ids", nil)
	for _, x := range []*follows{first, second} {
		x.start()
		x.is("SELECT * FROM ids")
	}
	if err := first.End(); err == nil || connect.IsOutage(err) || !strings.Contains(err.Error(), "has the server_id 4711 too") {
		t.Errorf("got %v", err)
	}
}

func TestSourceDistributedTransactions(t *testing.T) {
	given, c := connected(t)
	t.Cleanup(func() { _, _ = c.run(context.Background(), "XA ROLLBACK 'x'") }) // else it holds its locks for ever
	do(t, c, "DROP TABLE IF EXISTS xa", "CREATE TABLE xa (id INT PRIMARY KEY)")
	x := newFollows(t, given, c, "xa", nil)
	x.start()
	x.Until("a position", func() bool { return x.Position() != "" }) // what was prepared before isn't seen
	do(t, c, "XA START 'x'", "INSERT INTO xa VALUES (1)", "XA END 'x'", "XA PREPARE 'x'")
	x.Until("a prepared one", func() bool { return strings.Contains(x.Position(), "prepared") })
	_ = x.Stop()
	do(t, c, "XA COMMIT 'x'", "XA START 'y'", "INSERT INTO xa VALUES (2)", "XA END 'y'", "XA COMMIT 'y' ONE PHASE")
	x.start()
	x.is("SELECT id FROM xa")
	x.Until("none that is prepared", func() bool { return !strings.Contains(x.Position(), "prepared") })
}

// The server ends the session in the middle of a large transaction.
func TestSourceKilledInTransaction(t *testing.T) {
	given, c := connected(t)
	do(t, c, "DROP TABLE IF EXISTS large", "CREATE TABLE large (id INT PRIMARY KEY, n INT, t VARCHAR(200))")
	x := newFollows(t, given, c, "large", nil)
	x.start()
	x.Until("a position", func() bool { return x.Position() != "" })
	do(t, c, "BEGIN", "INSERT INTO large SELECT seq, 0, REPEAT('x', 200) FROM seq_1_to_90000", "DELETE FROM large WHERE id % 3 = 0", "COMMIT")
	ended := ""
	x.Until("a reader", func() bool {
		ended = ask(t, c, fmt.Sprintf("SELECT id FROM information_schema.PROCESSLIST WHERE COMMAND LIKE 'Binlog Dump%%'"))
		return ended != ""
	})
	do(t, c, "KILL "+ended)
	if err := x.End(); !connect.IsOutage(err) {
		t.Errorf("a killed session: %v", err)
	}
	x.start()
	x.Until("all rows", func() bool { n, _ := x.Count(); return n == 60_000 })
}

func TestSourceDescribe(t *testing.T) {
	given, c := connected(t)
	do(t, c, "DROP TABLE IF EXISTS d_of, d, nokey, uniq, hidden", "DROP USER IF EXISTS t_reader, t_plain", "CREATE USER t_reader, t_plain", "CREATE TABLE d (id INT PRIMARY KEY, v DECIMAL(10,2), made INT AS (id) VIRTUAL, w BIGINT UNSIGNED)",
		"CREATE TABLE nokey (id INT, v INT)", "CREATE TABLE uniq (id INT NOT NULL, v INT UNIQUE, UNIQUE (id))", "CREATE OR REPLACE VIEW seen AS SELECT 1 AS id", "GRANT SELECT ON test.* TO t_plain", "GRANT REPLICATION SLAVE, BINLOG MONITOR ON *.* TO t_reader", "GRANT INSERT ON test.d TO t_reader")
	t.Cleanup(func() { _, _ = c.run(context.Background(), "DROP USER t_reader, t_plain") })
	for _, test := range []struct{ table, columns, key, user, want string }{
		{"d", "", "", "", ""}, {"test.d", "id bigint, v text, w bigint", "id", "", ""}, {"uniq", "", "", "", ""}, {"uniq", "id text", "id", "", ""},
		{"d", "id bigint, v bigint", "id", "", "holds numeric(10,2), and not bigint"}, {"d", "id bigint, x bigint", "id", "", "has no column `x`"}, {"d", "id bigint, made bigint", "id", "", "is computed whenever it is read"},
		{"d", "id bigint, v numeric", "v", "", "ADD UNIQUE (`v`)"}, {"D", "", "", "", "did you mean `d`?"}, {"seen", "", "", "", "is a view"}, {"nokey", "", "", "", "has no primary key"},
		{"d", "", "", "t_plain", "run GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO 't_plain'@'%'"}, {"d", "", "", "t_reader", "run GRANT SELECT ON `test`.`d` TO 't_reader'@'%'"},
		{"nokey", "", "", "t_reader", "GRANT SELECT ON `nokey` TO 't_reader'@'%'"},
	} {
		o := maps.Clone(given)
		if o["table"] = test.table; test.user != "" {
			o["user"] = test.user
			delete(o, "password")
		}
		parsed, err := connect.ParseOptions(append(Connector().Connection, sourceOptions...), o)
		if err != nil {
			t.Fatal(err)
		}
		spec := connect.SourceSpec{ID: "cluster/new", Name: "here", Options: parsed, Table: true}
		if test.columns != "" {
			spec.Columns, spec.Key = columns(t, test.columns), []string{test.key}
		}
		s, err := Connector().OpenSource(t.Context(), spec)
		if err == nil {
			_, err = s.Describe(t.Context())
			err = errors.Join(err, s.Close())
		}
		if test.want == "" && err != nil || test.want != "" && (err == nil || !strings.Contains(err.Error(), test.want)) {
			t.Errorf("%v: %v", test, err)
		}
	}
	do(t, c, "CREATE TABLE d_of (id INT PRIMARY KEY, d INT, FOREIGN KEY (d) REFERENCES uniq (id) ON DELETE CASCADE)")
	if x := newFollows(t, given, c, "d_of", nil); !strings.Contains(x.Notice, "a foreign key deletes or changes") {
		t.Errorf("notice: %s", x.Notice)
	}
	for setting, value := range map[string]string{"binlog_format": "MIXED", "binlog_row_image": "NOBLOB"} {
		before := ask(t, c, "SELECT @@GLOBAL."+setting)
		do(t, c, "SET GLOBAL "+setting+" = "+value)
		got, err := c.settings(t.Context())
		if do(t, c, "SET GLOBAL "+setting+" = "+before); err == nil {
			err = got.logsRows()
		}
		if err == nil || !strings.Contains(err.Error(), "run SET GLOBAL "+setting+" = '"+before+"'") {
			t.Errorf("%s %s: %v", setting, value, err)
		}
	}
}

func columns(t *testing.T, text string) (out record.Schema) {
	t.Helper()
	for part := range strings.SplitSeq(text, ", ") {
		name, typ, _ := strings.Cut(part, " ")
		f := record.Field{Name: name}
		var ok bool
		if f.Type, ok = record.ParseType(typ); !ok {
			t.Fatalf("no type %q", typ)
		}
		out = append(out, f)
	}
	return out
}

// A transaction that MySQL has compressed is the events of any other, packed together.
func TestSourceCompressedTransaction(t *testing.T) {
	given, c := connected(t)
	do(t, c, "DROP TABLE IF EXISTS packed", "CREATE TABLE packed (id INT PRIMARY KEY, t TEXT)")
	x := newFollows(t, given, c, "packed", nil)
	s := x.Reader.(*source)
	if err := s.connect(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.columns, s.names, s.key = x.Spec.Columns, jsonNames(x.Spec.Columns), []int{0}
	f, err := s.follow(t.Context(), "", x.Table)
	if err != nil {
		t.Fatal(err)
	}
	defer f.log.close()
	f.p.Whole = true
	do(t, c, "INSERT INTO packed SELECT seq, REPEAT('text ', 100) FROM seq_1_to_1000")
	var packed bytes.Buffer
	z, err := zstd.NewWriter(&packed)
	if err != nil {
		t.Fatal(err)
	}
	for last := replication.UNKNOWN_EVENT; last != replication.XID_EVENT; {
		h, raw, err := f.log.next(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		switch last = h.EventType; {
		case last == replication.TABLE_MAP_EVENT, last == replication.XID_EVENT, isRows(last):
			_, _ = z.Write(raw)
		default:
			if err = f.event(t.Context(), h, raw); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err = z.Close(); err != nil {
		t.Fatal(err)
	}
	fields := []byte{payloadCompression, 1, compressedByZstd, 3, 3, 0, 0, 0, payloadEnd}
	raw := slices.Concat(make([]byte, replication.EventHeaderSize), fields, packed.Bytes())
	if err = f.event(t.Context(), &replication.EventHeader{EventType: replication.TRANSACTION_PAYLOAD_EVENT, LogPos: 1}, raw); err != nil {
		t.Fatal(err)
	}
	if n, _ := x.Count(); n != 1000 {
		t.Errorf("%d rows", n)
	}
	if err = unpack(raw[:len(raw)-20], func(*replication.EventHeader, []byte) error { return nil }); err == nil {
		t.Error("a transaction without its end is read")
	}
}
