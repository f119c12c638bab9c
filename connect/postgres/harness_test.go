package postgres_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// pair is a PostgreSQL server with default limits, and a Millrace node with the connection pg to it.
type pair struct {
	testing.TB
	server *systems.Server
	url    string
	node   *process.Node
}

// startServer starts a server of a major version; "" is Debian's. Its data survives a kill without fsync, because the machine keeps running.
func startServer(t testing.TB, version, settings string, env ...string) *systems.Server {
	return systems.Start(t, "postgresql", append(env, "VERSION="+version, "SETTINGS=-c fsync=off -c TimeZone=GMT "+settings)...)
}

func newPair(t testing.TB, version string) *pair {
	p := &pair{TB: t, server: startServer(t, version, ""), node: process.Start(t)}
	p.url = p.server.Get("POSTGRESQL_URL")
	p.connection("pg", p.url)
	return p
}

// with returns the pair for a subtest.
func (p pair) with(t testing.TB) *pair {
	p.TB = t
	return &p
}

func (p *pair) connection(name, url string) {
	p.Helper()
	p.here("CREATE CONNECTION %s WITH (type = 'postgres', url = '%s')", name, url)
}

func (p *pair) on(url, format string, args ...any) [][]string {
	p.Helper()
	if len(args) > 0 {
		format = fmt.Sprintf(format, args...)
	}
	rows, err := process.Query(url, format)
	if err != nil {
		p.Fatalf("%.500s: %v", format, err)
	}
	return rows
}

// up runs statements upstream, and here runs them in Millrace.
func (p *pair) up(format string, args ...any) [][]string {
	p.Helper()
	return p.on(p.url, format, args...)
}

func (p *pair) here(format string, args ...any) [][]string {
	p.Helper()
	return p.on(p.node.URL(), format, args...)
}

func (p *pair) capture(tables ...string) {
	p.Helper()
	for _, table := range tables {
		p.here("CREATE TABLE %s WITH (connection = pg, table = '%[1]s')", table)
	}
}

func (p *pair) status(table string) map[string]string {
	for _, source := range p.node.Show("SHOW SOURCES") {
		if source["name"] == table {
			return source
		}
	}
	return nil
}

func lines(rows [][]string) []string {
	out := make([]string, len(rows))
	for i, row := range rows {
		out[i] = strings.Join(row, "|")
	}
	slices.Sort(out)
	return out
}

// differs compares the results of a query on both sides.
func (p *pair) differs(query string) error {
	p.Helper()
	want := lines(p.up("%s", query))
	rows, err := p.node.Try(query)
	if err != nil {
		return err
	}
	got := lines(rows)
	for i := range max(len(got), len(want)) {
		if i >= len(got) || i >= len(want) || got[i] != want[i] {
			return fmt.Errorf("%s returns %d rows, and %d upstream; the first difference is %.200q instead of %.200q", query, len(got), len(want), got[i:min(i+1, len(got))], want[i:min(i+1, len(want))])
		}
	}
	return nil
}

// same waits until tables are running without dead letters, and have the upstream columns and rows.
func (p *pair) same(tables ...string) {
	p.Helper()
	for _, table := range tables {
		process.Eventually(p, func() error {
			if s := p.status(table); s["state"] != "running" || strings.Contains(s["last_error"], "dead_letters") {
				return fmt.Errorf("the status is %v", s)
			}
			return p.differs("SELECT * FROM " + table)
		})
	}
}

// fails waits until a table has failed with a message, and returns all of it.
func (p *pair) fails(table, message string) (text string) {
	p.Helper()
	process.Eventually(p, func() error {
		s := p.status(table)
		if text = s["last_error"]; s["state"] != "failed" || !strings.Contains(text, message) {
			return fmt.Errorf("the status is %v, want a failure with %q", s, message)
		}
		return nil
	})
	return text
}

// until waits until an upstream query returns true.
func (p *pair) until(format string, args ...any) {
	p.Helper()
	process.Eventually(p, func() error {
		if rows := p.up(format, args...); len(rows) == 0 || rows[0][0] != "t" {
			return fmt.Errorf("%s returns %v", format, rows)
		}
		return nil
	})
}

// verify returns the missing, extra and different rows of VERIFY TABLE.
func (p *pair) verify(table string) string {
	p.Helper()
	return strings.Join(p.here("VERIFY TABLE %s", table)[0][1:4], " ")
}

var remedyPattern = regexp.MustCompile(`run ((?:ALTER|GRANT) .*?)( in Millrace|; to take a new snapshot|$)`)

// applyRemedy runs the first statement that a message recommends, on the side that it names.
func (p *pair) applyRemedy(message string) {
	p.Helper()
	switch m := remedyPattern.FindStringSubmatch(message); {
	case m == nil:
		p.Fatalf("there is no statement in: %s", message)
	case m[2] == " in Millrace":
		p.here("%s", m[1])
	default:
		p.up("%s", m[1])
	}
}
