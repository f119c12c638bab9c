package postgres_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/proxy"
	"github.com/millrace/millrace/test/kit/sinkcheck"
	"github.com/millrace/millrace/test/kit/systems"
)

func TestSystemSinkOracle(t *testing.T) { testSinkOracle(t, "") }

func TestSystemSinkOracleOtherVersions(t *testing.T) {
	systems.RequireAll(t)
	for _, version := range []string{"13", "18"} {
		t.Run(version, func(t *testing.T) { testSinkOracle(t, version) })
	}
}

func testSinkOracle(t *testing.T, version string) {
	t.Parallel()
	p := &pair{TB: t, server: startServer(t, version, "")}
	p.url = p.server.Get("POSTGRESQL_URL")
	p.up("CREATE PUBLICATION everything FOR ALL TABLES")
	faulty := proxy.Start(t, p.address())
	run := func(format string, args ...any) error {
		_, err := process.Query(p.url, fmt.Sprintf(format, args...))
		return err
	}
	sinkcheck.Oracle{
		Options: func(table *sinkcheck.Table) string {
			return fmt.Sprintf("connector = 'postgres', url = '%s', table = '%s', create = true", strings.Replace(p.url, p.address(), faulty.Addr, 1), table.Name)
		},
		Read: func(table *sinkcheck.Table) ([]map[string]any, error) {
			texts, err := process.Query(p.url, "SELECT * FROM "+table.Name)
			rows := make([]map[string]any, len(texts))
			for i, row := range texts {
				rows[i] = map[string]any{}
				for j, c := range table.Columns {
					if row[j] != process.Null {
						rows[i][c.Name] = row[j]
					}
				}
			}
			return rows, err
		},
		Keys: [][]string{{"bigint", "text"}, {"numeric"}, {"bytea"}, {"timestamptz"}}, NullKeys: true,
		Proxy: faulty, Restart: p.server.Restart,
		AddColumn: func(table *sinkcheck.Table, c sinkcheck.Column) error {
			return run("ALTER TABLE %s ADD %s %s", table.Name, c.Name, c.Type)
		},
		Fill: func(full bool) error {
			if !full {
				return run("DROP FUNCTION no_space CASCADE")
			}
			return run(`CREATE FUNCTION no_space() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END';
				CREATE TRIGGER no_space BEFORE INSERT ON t0 EXECUTE FUNCTION no_space()`)
		},
		Tamper: func(table *sinkcheck.Table) error {
			return run("DELETE FROM %s WHERE k0 = 'a'; UPDATE %[1]s SET version = -1 WHERE k0 = 'b'; INSERT INTO %[1]s (id, k0) VALUES (-1, 'extra')", table.Name)
		},
	}.Run(t)
}

// A crash empties an unlogged table, but not the sink's row of progress.
func TestSystemSinkRefillsUnloggedTable(t *testing.T) {
	t.Parallel()
	p := newPair(t, "")
	p.up("CREATE UNLOGGED TABLE t (id int PRIMARY KEY)")
	p.here("CREATE TABLE t (id int PRIMARY KEY)")
	p.here("INSERT INTO t VALUES (1)")
	p.here("CREATE SINK s FROM t WITH (connection = pg, table = 't', commit = '100ms')")
	sinkcheck.CatchUp(t, p.node)
	if err := p.server.Restart(); err != nil {
		t.Fatal(err)
	}
	p.here("INSERT INTO t VALUES (2)")
	process.Eventually(t, func() error { return p.differs("SELECT * FROM t") })
}
