package postgres_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/process"
	"github.com/millrace/millrace/test/proxy"
	"github.com/millrace/millrace/test/sinkcheck"
)

func TestSystemSinkOracle(t *testing.T) {
	t.Parallel()
	p := &pair{TB: t, server: startServer(t, "", "")}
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
		Tamper: func(table *sinkcheck.Table) error {
			return run("DELETE FROM %s WHERE k0 = 'a'; UPDATE %[1]s SET version = -1 WHERE k0 = 'b'; INSERT INTO %[1]s (id, k0) VALUES (-1, 'extra')", table.Name)
		},
	}.Run(t)
}
