package postgres_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// extremes has values of each type in text format. A value that starts with "!" must become a dead letter; all others must arrive exactly.
var extremes = []struct {
	typ    string
	values []string
}{
	{"boolean", []string{"t", "f"}},
	{"smallint", []string{"-32768", "32767"}},
	{"integer", []string{"-2147483648", "2147483647"}},
	{"bigint", []string{"-9223372036854775808", "9223372036854775807"}},
	{"real", []string{"1.1", "-0", "1e-45", "3.4028235e38", "NaN", "-Infinity", "16777216"}},
	{"double precision", []string{"0.1", "-0", "5e-324", "1.7976931348623157e308", "1e23", "NaN", "Infinity"}},
	{"numeric", []string{"1.10", "-0.000", "NaN", "1e999", "1e-1000", "!1e131071", "!1e-16383"}},
	{"numeric(10,2)", []string{"99999999.99", "NaN"}},
	{"money", []string{"-92233720368547758.08"}},
	{"text", []string{"", " ", "null", "\"\\\t\r\n\x01\x7f", "é🙂\u2028\ufffd\uffff", `\u0000`}},
	{"varchar(3)", []string{"🙂🙂🙂", "a  "}},
	{"character(3)", []string{"abc", "  a"}}, // Millrace omits the padding of shorter values
	{"name", []string{"a name"}},
	{`"char"`, []string{"", "x"}},
	{"bytea", []string{`\x`, `\x00ff5c22`}},
	{"uuid", []string{"ffffffff-ffff-ffff-ffff-ffffffffffff"}},
	{"date", []string{"4713-01-01 BC", "0001-01-01", "0099-12-31", "200000-12-31", "!5874897-12-31", "infinity", "-infinity"}},
	{"time", []string{"24:00", "23:59:59.999999"}},
	{"timetz", []string{"24:00-15:59"}},
	{"timestamp", []string{"4713-01-01 00:00 BC", "0001-01-01", "0031-01-02 03:04:05", "200000-01-01", "infinity", "!294276-12-31 23:59:59.999999"}},
	{"timestamptz", []string{"4713-01-01 00:00 BC", "1883-11-18 12:00 America/New_York", "2026-03-29 01:00:00.000001+14", "-infinity", "!294276-12-31 23:59:59.999999"}},
	{"interval", []string{"178000000 years", "-178000000 years", "1 mon -1 day +00:00:00.000001", "2147483647 days", "2000000000 hours"}},
	{"interval day to second(2)", []string{"1 day 00:00:00.25"}},
	{"json", []string{`{"a": 1}`, `"text"`, "null", `!"\u0000"`, `!"\ud800"`, `!1e200000`}},
	{"jsonb", []string{`{"": [null, 1.10, "\"\n"], "id": 0}`, `true`, `1e300`, `"null"`, "null", `{"$json_null":true}`, "[]"}},
	{"xml", []string{"<a>&amp;</a>"}},
	{"inet", []string{"::ffff:1.2.3.4/100", "10.0.0.1"}},
	{"macaddr8", []string{"08:00:2b:01:02:03:04:05"}},
	{"bit varying", []string{"", "0101"}},
	{"point", []string{"(NaN,1e300)"}},
	{"tsvector", []string{"a:1A 'b c'"}},
	{"tstzrange", []string{"empty", "[2026-01-01,infinity)"}},
	{"oid", []string{"4294967295"}},
	{"regclass", []string{"pg_class"}},
	{"int2vector", []string{"1 2", ""}},
	{"pg_lsn", []string{"FFFFFFFF/FFFFFFFF"}},
	{"mood", []string{"it's \"odd\""}},
	{"positive", []string{"1"}},
	{"pair", []string{`(1,"a,""b")`, "(,)"}},
	{"integer[]", []string{"{}", "{NULL}", "{{1,2},{3,4}}", "![0:1]={1,2}"}},
	{"text[]", []string{`{"",NULL,"NULL"," a","\"\\","{}"}`, "![2:2]={a}"}},
	{"boolean[]", []string{"{t,f,NULL}"}},
	{"real[]", []string{"{1.1,NaN}"}},
	{"bytea[]", []string{`{"\\x00"}`}},
	{"timestamptz[]", []string{`{infinity,"0044-03-15 12:00+00 BC"}`}},
	{"jsonb[]", []string{`{"{\"a\": 1}",NULL,"null","[1]"}`}},
	{"mood[]", []string{"{plain}"}},
	{"pair[]", []string{`{"(1,a)"}`}},
	{"box[]", []string{"{(1,1),(0,0);(2,2),(1,1)}"}},
}

const valueTypes = `CREATE TYPE mood AS ENUM ('plain', 'it''s "odd"'); CREATE DOMAIN positive AS int CHECK (VALUE > 0); CREATE TYPE pair AS (n int, t text)`

func literal(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }

func valueColumns() string {
	var columns []string
	for i, e := range extremes {
		columns = append(columns, fmt.Sprintf("c%d %s", i, e.typ))
	}
	return strings.Join(columns, ", ")
}

// testValues writes each value before the snapshot and after it, under session defaults that print values differently.
func testValues(t *testing.T, p *pair) {
	p.up("%s; CREATE TABLE t (id int PRIMARY KEY, %s)", valueTypes, valueColumns())
	p.up(`CREATE ROLE odd LOGIN SUPERUSER; ALTER ROLE odd SET DateStyle = 'SQL, DMY'; ALTER ROLE odd SET TimeZone = 'Asia/Kolkata'; ALTER ROLE odd SET IntervalStyle = 'sql_standard';
ALTER ROLE odd SET extra_float_digits = -5; ALTER ROLE odd SET bytea_output = 'escape'; ALTER ROLE odd SET quote_all_identifiers = on; ALTER ROLE odd SET client_encoding = 'LATIN1'`)
	p.connection("odd", strings.Replace(p.url, "postgres@", "odd@", 1))
	dead, id := []string{"0"}, 0
	insertAll := func() {
		var statements []string
		for i, e := range extremes {
			for _, value := range e.values {
				id++
				value, rejected := strings.CutPrefix(value, "!")
				if statements = append(statements, fmt.Sprintf("INSERT INTO t (id, c%d) VALUES (%d, %s)", i, id, literal(value))); rejected {
					dead = append(dead, fmt.Sprint(id))
				}
			}
		}
		p.up("%s", strings.Join(statements, "; "))
	}
	arrives := func() {
		process.Eventually(t, func() error { return p.differs("SELECT max(id) FROM t") })
	}
	insertAll()
	p.here("CREATE TABLE t WITH (connection = odd, table = 't')")
	arrives()
	insertAll()
	arrives()
	for i, e := range extremes {
		if err := p.differs(fmt.Sprintf("SELECT id, c%d FROM t WHERE c%[1]d::text IS NOT NULL AND id NOT IN (%s)", i, strings.Join(dead, ", "))); err != nil {
			t.Errorf("%s: %v", e.typ, err)
		}
	}
	if rows := p.here("SELECT id FROM t WHERE id IN (%s)", strings.Join(dead, ", ")); len(rows) > 0 {
		t.Errorf("rows %v should be dead letters", rows)
	}
	p.hasDeadLetters("t", len(dead)-1, "dead_letters")

	testDeclaredTypes(p)
	testKeys(p)
	testEncodings(p)
	testDuplicateKeys(p)
}

func (p *pair) hasDeadLetters(table string, n int, message string) {
	p.Helper()
	process.Eventually(p, func() error {
		if rows, s := p.here("SELECT * FROM dead_letters('%s')", table), p.status(table); len(rows) != n || !strings.Contains(s["last_error"], message) {
			return fmt.Errorf("want %d dead letters and %q, got %d and %v", n, message, len(rows), s)
		}
		return nil
	})
}

// A column that is declared with less precision never rounds silently.
func testDeclaredTypes(p *pair) {
	p.up(`CREATE TABLE declared (id numeric PRIMARY KEY, n numeric, f numeric, r float8, at timestamp, omitted int);
INSERT INTO declared VALUES (1, 1.5, 0.1, 1.5, '2026-01-01'), (2, 0.0049, 0, 0, NULL), (3, 0, 0.12345678901234567890, 0, NULL), (4, 0, 0, 0.123456789012, NULL),
  (5, 0, 0, 0, '2026-01-01 00:00:00.5'), (1.001, 0, 0, 0, NULL)`)
	p.here("CREATE TABLE declared (id numeric(5,1) PRIMARY KEY, n numeric(10,2), f double precision, r real, at timestamp(0)) WITH (connection = pg, table = 'declared')")
	p.hasDeadLetters("declared", 5, "would round")
	p.here("ALTER TABLE declared ALTER n TYPE numeric")
	process.Eventually(p, func() error { return p.differs("SELECT n FROM declared WHERE id = 2") })
	p.up("DELETE FROM declared WHERE id > 1; ALTER TABLE declared DROP omitted, ADD other int; INSERT INTO declared (id) VALUES (6)")
	process.Eventually(p, func() error { return p.differs("SELECT id::int FROM declared") })
}

// Deletions and key changes find rows under any key.
func testKeys(p *pair) {
	keys := map[string][]string{
		"text": {"", " ", "a", "A", `["a","b"]`, "\\\n"}, "character(4)": {"a", "", "abcd"}, "numeric": {"1.0", "10", "NaN"},
		"bytea": {`\x`, `\x00`}, "timestamptz": {"infinity", "0044-03-15 BC"}, "boolean": {"t", "f"}, "date": {"-infinity", "0001-01-01"}, "integer[]": {"{}", "{1,NULL}"},
	}
	var tables []string
	for typ, values := range keys {
		for _, key := range []string{"k", "k, j"} {
			table := fmt.Sprint("key", len(tables))
			p.up("CREATE TABLE %s (k %s, j text DEFAULT '', v int, PRIMARY KEY (%s))", table, typ, key)
			for i, value := range values {
				p.up("INSERT INTO %s (k, v) VALUES (%s, %d)", table, literal(value), i)
			}
			tables = append(tables, table)
		}
	}
	p.capture(tables...)
	for _, change := range []string{"SELECT FROM %s", "UPDATE %s SET j = 'moved'", "DELETE FROM %s"} {
		for _, table := range tables {
			p.up(change, table)
		}
		for _, table := range tables {
			process.Eventually(p, func() error { return p.differs("SELECT k::text, j, v FROM " + table) })
		}
	}
	p.same(tables...)
}

func testEncodings(p *pair) {
	for _, encoding := range []string{"latin1", "sql_ascii"} {
		p.up("CREATE DATABASE %s ENCODING '%[1]s' TEMPLATE template0", encoding)
		url := strings.Replace(p.url, "/postgres?", "/"+encoding+"?", 1)
		p.on(url, `CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (1, chr(233)), (2, 'plain')`)
		p.connection(encoding, url)
		p.here("CREATE TABLE %s_t WITH (connection = %[1]s, table = 't')", encoding)
	}
	p.hasDeadLetters("sql_ascii_t", 1, "UTF-8")
	process.Eventually(p, func() error {
		if got := lines(p.here("SELECT v FROM latin1_t UNION ALL SELECT v FROM sql_ascii_t")); !slices.Equal(got, []string{"plain", "plain", "é"}) {
			return fmt.Errorf("got %q", got)
		}
		return nil
	})
}

// Without a unique index, rows can share a key for a moment or permanently.
func testDuplicateKeys(p *pair) {
	p.up("CREATE TABLE loose (id int, v int); ALTER TABLE loose REPLICA IDENTITY FULL; INSERT INTO loose VALUES (1, 1), (2, 2), (3, 3)")
	p.here("CREATE TABLE loose (id int PRIMARY KEY, v int) WITH (connection = pg, table = 'loose')")
	p.same("loose")
	p.up("UPDATE loose SET id = id + 1")
	p.same("loose")
	p.up("INSERT INTO loose VALUES (2, 0)")
	p.fails("loose", `several rows with the key ("id") = (2)`)
	p.up("DELETE FROM loose WHERE v = 0")
	p.here("ALTER TABLE loose RESUME")
	p.same("loose")
}

func TestSystemSinkOverridesArrayNulls(t *testing.T) {
	p := newPair(t, "")
	p.up("ALTER ROLE CURRENT_USER SET array_nulls = off; CREATE TABLE t (id INT PRIMARY KEY, a TEXT[])")
	p.here("CREATE TABLE t (id INT PRIMARY KEY, a TEXT[]); INSERT INTO t VALUES (1, ARRAY['a', NULL])")
	p.here("CREATE SINK s FROM t WITH (connection = pg, table = 't')")
	p.until("SELECT a[2] IS NULL FROM t")
}
