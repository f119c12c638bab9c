package mysql_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

const (
	dead     = "<dead letter>"
	asServer = "<the server's text>"
)

// typeCase has pairs of an upstream literal and its text in Millrace.
type typeCase struct {
	only, typ string
	values    []string
}

func identical(literals ...string) (pairs []string) {
	for _, l := range literals {
		pairs = append(pairs, l, asServer)
	}
	return pairs
}

var typeCases = []typeCase{
	{"", "TINYINT", identical("-128", "127")}, {"", "TINYINT UNSIGNED", identical("255")}, {"", "SMALLINT UNSIGNED", identical("65535")},
	{"", "MEDIUMINT", identical("-8388608")}, {"", "MEDIUMINT UNSIGNED", identical("16777215")}, {"", "INT UNSIGNED ZEROFILL", []string{"4294967295", "4294967295", "7", "7"}},
	{"", "BIGINT", identical("-9223372036854775808")}, {"", "BIGINT UNSIGNED", identical("18446744073709551615", "0")},
	{"", "DECIMAL(65,30)", identical("-99999999999999999999999999999999999.999999999999999999999999999999", "0.000000000000000000000000000001", "0")},
	{"", "DECIMAL(6,2) ZEROFILL", []string{"0.5", "0.50"}},
	{"", "FLOAT", []string{"0.1", "0.1", "3.4028234e38", "3.4028235e+38", "16777216", "1.6777216e+07", "1e-45", "1e-45"}},
	{"", "DOUBLE", []string{"1.7976931348623157e308", "1.7976931348623157e+308", "5e-324", "5e-324", "0.30000000000000004", "0.30000000000000004"}},
	{"", "DOUBLE(8,3)", []string{"1.25", "1.25"}}, {"", "FLOAT(8,3)", []string{"1.1", "1.1"}},
	{"", "BIT", []string{"1", "t", "0", "f"}}, {"", "BIT(9)", []string{"257", "257"}}, {"", "BIT(64)", []string{"18446744073709551615", "18446744073709551615"}},
	{"", "YEAR", []string{"2155", "2155", "0", "0"}},
	{"", "DATE", []string{"'9999-12-31'", asServer, "'0001-01-01'", asServer, "'0000-00-00'", process.Null, "'2021-02-30'", dead, "'2026-00-10'", dead, "'0000-01-01'", dead}},
	{"", "DATETIME(6)", []string{"'9999-12-31 23:59:59.999999'", asServer, "'0999-01-01 00:00:00.000001'", asServer, "0", process.Null, "'2021-02-30'", dead}},
	{"", "TIMESTAMP(3) NULL", []string{"'1970-01-01 00:00:01.5'", "1970-01-01 00:00:01.5+00", "'2038-01-19 03:14:07.999'", "2038-01-19 03:14:07.999+00", "0", process.Null}},
	{"", "TIME", identical("'838:59:59'", "'-838:59:59'", "0")}, {"", "TIME(2)", []string{"'-00:00:01.25'", asServer, "'-00:00:00.01'", asServer, "0", "00:00:00"}},
	{"", "TIME(6)", identical("'-838:59:58.999999'")}, {"", "TIME(3)", identical("'-01:00:00.001'")},
	{"", "CHAR(255)", identical("'a '", "''", "REPEAT('🙂', 255)")},
	{"", "LONGTEXT", append(identical(`'tab\t "q" \\ é🙂 '`, "REPEAT('x', 70000)", `'\Z'`), `'a\0b'`, dead, "REPEAT('x', 9000000)", dead)},
	{"", "VARCHAR(9) CHARSET latin1", identical("'€é'", "X'8190'")}, {"", "VARCHAR(9) CHARSET koi8r", identical("'Привет'")}, {"", "VARCHAR(9) CHARSET swe7", identical("'åäö'")},
	{"", "VARCHAR(9) CHARSET cp1250", []string{"'ž'", asServer, "X'81'", dead}},
	{"", "VARCHAR(9) CHARSET sjis", append(identical(`'\\'`, "'〜−'", "X'5C7E'", "'表ｱ'"), "X'8740'", dead)}, {"", "VARCHAR(9) CHARSET ujis", identical(`'\\'`, "'〜−'", "X'8FB0A1'", "'ｱ'")},
	{"", "VARCHAR(9) CHARSET cp932", identical("X'8740'", "X'ED40'")}, {"", "VARCHAR(9) CHARSET gbk", identical("'汉字'")}, {"", "VARCHAR(9) CHARSET big5", identical("'功a'")},
	{"", "VARCHAR(9) CHARSET euckr", identical("'한글'")}, {"mysql", "VARCHAR(9) CHARSET gb18030", identical("'汉🙂a'")},
	{"", "CHAR(9) CHARSET ucs2", append(identical("'Привет '", "X'0420'", "X'2000'"), "X'D800'", dead)}, {"", "TEXT CHARSET utf16", identical("'a🙂'", "X'FEFF0041'")},
	{"", "CHAR(3) CHARSET utf16le", identical("'a🙂'")}, {"", "CHAR(3) CHARSET utf32", identical("'a🙂'")},
	{"", "BINARY(4)", []string{"X'0100'", `\x01000000`, "X'20202020'", `\x20202020`}}, {"", "VARBINARY(4)", []string{"X'00FF00'", `\x00ff00`, "''", `\x`}}, {"", "TINYBLOB", []string{"X'00'", `\x00`}},
	{"", `ENUM('a\nb', 'it''s', 'é', '', '\\n') CHARSET latin1`, identical("1", "2", "3", "4", "5", "'invalid'")}, {"", "SET('', 'a', 'ж') CHARSET ucs2", identical("0", "6", "7")},
	{"", "POINT", []string{"POINT(1, 2)", `\x000000000101000000000000000000f03f0000000000000040`}},
	{"", "JSON", []string{`'{"a": "é\\n", "b": [1, 2.5, null, true]}'`, asServer, `'"x"'`, asServer, `'[]'`, asServer, `'1e300'`, "1" + strings.Repeat("0", 300),
		`'18446744073709551615'`, asServer, `'["\\u0000"]'`, dead, `'null'`, "null", `'{"$json_null":true}'`, `{"$json_null": true}`}},
	{"mysql", "JSON", identical("JSON_ARRAY(1.50, -0.05, 12345678901234567890.123456789012, -70000, 70000, -5000000000, 1e0)", "JSON_OBJECT('k', REPEAT('x', 70000), 'n', -70000)",
		"JSON_ARRAY(TIME '00:00:00', TIME '-838:00:00.5', DATE '2026-01-02', TIMESTAMP '2026-01-02 03:04:05.6', CAST(REPEAT('b', 200) AS BINARY))")},
	{"mariadb", "UUID", identical("'123e4567-e89b-12d3-a456-426655440000'", "'123e4567-e89b-42d3-a456-426655440000'", "'123e4567-e89b-72d3-a456-426655440000'",
		"'ffffffff-ffff-ffff-ffff-ffffffffffff'", "'123e4567-e89b-82d3-a456-426655440000'", "'123e4567-e89b-12d3-2456-426655440000'", "'00000000-0000-0000-0000-000000000000'")},
	{"mariadb", "INET6", identical("'2001:db8::1'", "'::ffff:1.2.3.4'", "'::1.2.3.4'", "'::'", "'::1'", "'1:0:2:3:4:5:6:7'", "'1::'", "'1:0:0:2:0:0:3:4'", "'1:2:3:4:5:6:7:8'")},
	{"mariadb", "INET4", identical("'10.0.0.0'", "'0.0.0.0'")},
}

// TestSystemTypes inserts each value before and after the capture starts, so that it arrives both by snapshot and from the binary log.
func TestSystemTypes(t *testing.T) {
	eachFlavor(t, func(t *testing.T, f flavor) {
		u := newUpstream(t, f.shared(t))
		var columns, asText []string
		var cases []typeCase
		for _, c := range typeCases {
			if c.only == "" || c.only == f.script {
				columns, asText = append(columns, fmt.Sprintf("c%d %s", len(cases), c.typ)), append(asText, fmt.Sprintf("c%d text", len(cases)))
				cases = append(cases, c)
			}
		}
		u.run("SET sql_mode = 'ALLOW_INVALID_DATES'; CREATE TABLE t (id INT PRIMARY KEY, %s)", strings.Join(columns, ", "))
		const logged = 100000
		insert := func(base int) {
			for i, c := range cases {
				for n := 0; n < len(c.values); n += 2 {
					u.run("INSERT INTO t (id, c%d) VALUES (%d, %s)", i, base+100*i+n, c.values[n])
				}
			}
		}
		insert(0)
		c := newCluster(t, u.address, u.database)
		c.capture("t")
		c.SQL("CREATE TABLE texts (id integer PRIMARY KEY, %s) WITH (connection = db, table = 't')", strings.Join(asText, ", "))
		c.catchUp(u, "t")
		c.catchUp(u, "texts")
		insert(logged)
		c.catchUp(u, "t")
		c.catchUp(u, "texts")
		byID := func(table string) map[string]map[string]string {
			rows := map[string]map[string]string{}
			for _, row := range c.Show("SELECT * FROM " + table) {
				rows[row["id"]] = row
			}
			return rows
		}
		typed, texts, wantDead := byID("t"), byID("texts"), 0
		for i, tc := range cases {
			column := fmt.Sprint("c", i)
			for n := 0; n < len(tc.values); n += 2 {
				want, ids := tc.values[n+1], []string{fmt.Sprint(100*i + n), fmt.Sprint(logged + 100*i + n)}
				if want == asServer {
					want = u.query("SELECT " + column + " FROM t WHERE id = " + ids[0])[0][0]
				}
				for _, id := range ids {
					got, found := typed[id][column]
					if !found {
						got = dead
						wantDead++
					}
					if got != want {
						t.Errorf("%s %.80s in row %s is %.300q, want %.300q", tc.typ, tc.values[n], id, got, want)
					}
				}
				if a, b := texts[ids[0]][column], texts[ids[1]][column]; a != b {
					t.Errorf("as TEXT, %s %.80s is %.300q in the snapshot and %.300q in the log", tc.typ, tc.values[n], a, b)
				}
			}
		}
		if got := c.SQL("SELECT count(*) FROM dead_letters('t')")[0][0]; got == "0" || len(c.SQL("SELECT 1 FROM dead_letters('t')")) < wantDead {
			t.Errorf("%d rows are missing, but there are %s dead letters", wantDead, got)
		}
		if status := c.status("t"); !strings.Contains(status["last_error"], "dead_letters") {
			t.Errorf("the status does not mention the dead letters: %v", status)
		}
		checkJSONDoubles(t, c, u)
	})
}

// checkJSONDoubles compares the text of random doubles in JSON documents with the server's.
func checkJSONDoubles(t *testing.T, c cluster, u *upstream) {
	u.run("CREATE TABLE doubles (id INT PRIMARY KEY, j JSON)")
	c.SQL("CREATE TABLE doubles (id integer PRIMARY KEY, j text) WITH (connection = db, table = 'doubles')")
	c.catchUp(u, "doubles")
	rng := rand.New(rand.NewPCG(systems.Seed(t), 0))
	var rows []string
	for id := range 400 {
		f := math.Round(rng.NormFloat64()*math.Pow10(rng.IntN(18))) * math.Pow10(rng.IntN(50)-35)
		rows = append(rows, fmt.Sprintf("(%d, JSON_ARRAY(%.17e))", id, f))
	}
	u.run("INSERT INTO doubles VALUES " + strings.Join(rows, ", "))
	c.awaitRows(u, "doubles", "SELECT * FROM doubles", u.query("SELECT * FROM doubles"))
}

// TestSystemSnapshotKeys reads tables of several chunks whose keys are ordered differently from their texts.
func TestSystemSnapshotKeys(t *testing.T) {
	mainlyOn(t, "mysql", func(t *testing.T, f flavor) {
		u := newUpstream(t, f.shared(t))
		c := newCluster(t, u.address, u.database)
		keys := map[string]string{
			"ENUM('z', 'a', 'm')": "1 + n % 3", "SET('z', 'a')": "n % 4", "BIT(64)": "18446744073709551615 - n % 5", "FLOAT": "0.1 * (n % 7)", "DOUBLE": "1e-20 * (n % 7)",
			"BIGINT UNSIGNED": "18446744073709551615 - n % 5", "DECIMAL(40,30)": "1 + 0.000000000000000000000000000001 * (n % 5)", "YEAR": "n % 3",
			"VARCHAR(9)": `ELT(1 + n % 5, 'a', 'B', '🙂', '''\\', '')`, "VARCHAR(9) CHARSET sjis": `ELT(1 + n % 3, _sjis X'5C', _sjis X'955C', _sjis X'41')`,
			"CHAR(2) CHARSET utf16": "ELT(1 + n % 3, 'a', 'B', '🙂')", "BINARY(2)": "UNHEX(HEX(100 * (n % 3)))", "TIME(2)": "SEC_TO_TIME(n % 3 - 1.5)",
			"DATETIME(6)": "TIMESTAMP '2026-01-01 00:00:00' + INTERVAL n % 3 MICROSECOND", "TIMESTAMP": "FROM_UNIXTIME(1 + n % 3)",
		}
		if f.script == "mariadb" {
			keys["INET6"] = "CONCAT('::', 5 * (n % 4))"
			keys["UUID"] = "CONCAT(LEFT(MD5(n % 5), 12), '4', '000a', RIGHT(MD5(n % 5), 15))"
		}
		tables := map[string]string{}
		for typ, value := range keys {
			name := fmt.Sprint("k", len(tables))
			u.run("SET sql_mode = ''; CREATE TABLE %s (k %s NOT NULL, n INT, PRIMARY KEY (k, n)); INSERT INTO %[1]s SELECT %[3]s, n FROM %s", name, typ, value, numbers(1500))
			if strings.HasPrefix(typ, "TIME(") || typ == "FLOAT" || typ == "DOUBLE" { // Millrace has no keys of these types
				c.SQL("CREATE TABLE %s (k text, n integer, PRIMARY KEY (k, n)) WITH (connection = db, table = '%[1]s')", name)
			} else {
				c.capture(name)
			}
			tables[name] = typ
		}
		for name, typ := range tables {
			t.Log(name, typ)
			c.awaitRows(u, name, "SELECT n FROM "+name, u.query("SELECT n FROM "+name))
			u.run("DELETE FROM %s WHERE n %% 7 > 0", name)
		}
		for name := range tables {
			c.awaitRows(u, name, "SELECT n FROM "+name, u.query("SELECT n FROM "+name))
		}
	})
}
