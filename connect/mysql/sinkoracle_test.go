package mysql_test

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/proxy"
	"github.com/millrace/millrace/test/kit/sinkcheck"
)

func TestSystemSinkOracle(t *testing.T) {
	mainlyOn(t, "mysql", func(t *testing.T, f flavor) {
		server := f.start(t)
		u := newUpstream(t, server)
		p := proxy.Start(t, u.address)
		requirePrimaryKeys := map[string]string{"mariadb": "SET GLOBAL innodb_force_primary_key = ON", "mysql": "SET GLOBAL sql_require_primary_key = ON"}[f.script]
		u.run(requirePrimaryKeys)
		exec := func(format string, args ...any) error {
			_, err := u.db.Exec(fmt.Sprintf(format, args...))
			return err
		}
		sinkcheck.Oracle{
			Setup: func(n *process.Node) { cluster{n, t}.connect(p.Addr, u.database) },
			Options: func(table *sinkcheck.Table) string {
				if table.Name == "t1" { // a table of the user's, whose collation merges keys
					u.run("CREATE TABLE t1 (id BIGINT, k0 VARCHAR(50) CHARSET utf8mb3, version BIGINT, c_boolean BOOLEAN, serial_number SERIAL PRIMARY KEY, UNIQUE (k0))")
					u.run("ALTER TABLE t1 ADD CHECK (k0 NOT IN ('a', 'b', 'c', 'd') OR CAST(k0 AS BINARY) IN ('a', 'b', 'c', 'd'))") // reserves the keys that must arrive
				}
				return fmt.Sprintf("connection = db, table = '%s', create = true", table.Name)
			},
			Read: func(table *sinkcheck.Table) ([]map[string]any, error) { return readTarget(u, table) },
			Keys: [][]string{{"text"}, {"text", "text"}, {"numeric"}, {"bytea"}, {"timestamptz"}, {"bigint"}}, NullKeys: true, Proxy: p,
			Restart: func() error {
				if err := server.Restart(); err != nil {
					return err
				}
				u = u.session()
				return exec("%s", requirePrimaryKeys)
			},
			AddColumn: func(table *sinkcheck.Table, c sinkcheck.Column) error {
				return exec("ALTER TABLE %s ADD %s BIGINT", table.Name, c.Name)
			},
			Tamper: func(table *sinkcheck.Table) error {
				return exec("DELETE FROM %s WHERE k0 = 'a'; UPDATE %[1]s SET version = -1 WHERE k0 = 'b'; INSERT INTO %[1]s (k0, id) VALUES ('extra', -1)", table.Name)
			},
		}.Run(t)
	})
}

func readTarget(u *upstream, table *sinkcheck.Table) ([]map[string]any, error) {
	list := "1"
	for _, c := range table.Columns {
		list += ", " + c.Name
	}
	rows, err := u.try("SELECT " + list + " FROM " + table.Name)
	out := make([]map[string]any, len(rows))
	for i, row := range rows {
		out[i] = map[string]any{}
		for n, c := range table.Columns {
			if row[n+1] != process.Null {
				out[i][c.Name] = []byte(row[n+1])
			}
		}
	}
	return out, err
}
