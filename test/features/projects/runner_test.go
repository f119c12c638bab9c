package projects

import (
	"encoding/xml"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"unicode/utf16"
)

func TestJUnit(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	u.run("init")
	u.write("wrong.test", "sql\nSELECT '<a>]]>&' || chr(1)\n----\nother\n")
	u.write("invalid.test", "# a comment\n\nadvance soon\n")
	contains(t, u.fails("test", "--junit", "out/junit.xml"), "2 of 3 tests failed", `invalid.test:3: invalid interval "soon"`)
	var report struct {
		Suite struct {
			Tests    int      `xml:"tests,attr"`
			Failed   int      `xml:"failures,attr"`
			Errors   int      `xml:"errors,attr"`
			Failures []string `xml:"testcase>failure"`
		} `xml:"testsuite"`
	}
	must(t, xml.Unmarshal([]byte(u.read("out/junit.xml")), &report))
	contains(t, fmt.Sprint(report.Suite), "{3 1 1 [wrong.test:1: sql", "<a>]]>&")

	before := u.read("invalid.test")
	if contains(t, u.fails("test", "--rewrite"), "rewrote wrong.test", "1 of 3"); u.read("invalid.test") != before {
		t.Error("a test that did not run to its end was rewritten")
	}
	u.run("test", "--run", "wrong")
	contains(t, u.fails("test", "--run", "missing"), "no .test file")
}

func TestFilesFromWindows(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	u.run("init")
	saved := func(name string) string { return "\ufeff" + strings.ReplaceAll(u.read(name), "\n", "\r\n") }
	var wide []byte
	for _, unit := range utf16.Encode([]rune(saved("orders.sql"))) {
		wide = append(wide, byte(unit), byte(unit>>8))
	}
	u.write("orders.sql", string(wide))
	u.write("orders.test", saved("orders.test"))
	u.write("._orders.sql", "\x00\x05\x16\x07")
	u.run("test")
	u.write("legacy.sql", "-- caf\xe9\n")
	contains(t, u.fails("test"), "legacy.sql", "UTF-8")
}

func TestMistakesInTests(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	u.run("init")
	for text, want := range map[string]string{
		"":                                        "a.test: the test has no command",
		"sql\nSELECT 1;\n\nSELECT 2":              `a.test:4: unknown command "SELECT"`,
		"advance 1 day\nclock 2026-01-01":         "a.test:2: the clock is at 2026-01-02 00:00:00, and cannot go back",
		"advance 1000 years":                      "in the years 1971 to 2199",
		"watermark orders":                        "write watermark STREAM TIME",
		"alerts missing":                          `alert "missing" does not exist`,
		"send orders\n{\"amount\": \"much\"}":     "invalid record: ",
		"follow missing":                          "42P01",
		strings.Repeat("advance 1 second\n", 200): "divide it into several files",
	} {
		u.write("a.test", text)
		contains(t, u.fails("test", "--run", "a.test"), want)
	}
}

// A test feeds a source itself, and needs neither the other systems nor their credentials.
func TestTestsContactNothing(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	var contacted atomic.Bool
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			contacted.Store(true)
			conn.Close()
		}
	}()
	u := newUser(t)
	u.write("a.sql", strings.ReplaceAll(`CREATE SECRET token FROM ENV 'MILLRACE_UNSET';
		CREATE CONNECTION web WITH (type = 'webhook', url = 'http://ADDR', token = SECRET token);
		CREATE STREAM s (v BIGINT) WITH (connector = 'kafka', brokers = 'ADDR', topic = 's');
		CREATE SINK copy FROM s WITH (connection = web);
		CREATE RECEIVER pager WITH (type = 'webhook', url = 'http://ADDR', secret = :'MILLRACE_UNSET');
		CREATE ALERT high WITH (notify = 'pager') AS SELECT count(*) FROM s HAVING count(*) > 0`, "ADDR", l.Addr().String()))
	u.write("a.test", "send s\n{\"v\": 1}\n\nadvance 1 hour\n\nalerts\n----\n2026-01-01 00:00:00 high firing: 1\n")
	if u.run("test"); contacted.Load() {
		t.Error("the test has contacted another system")
	}
}
