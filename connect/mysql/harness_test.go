package mysql_test

import (
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// flavor is a server version with its settings.
type flavor struct {
	name, script string
	env          []string
	standard     bool
}

const withGTIDs = "--gtid-mode=ON --enforce-gtid-consistency=ON"

var flavors = []flavor{
	{"mariadb", "mariadb", nil, true},
	{"mysql-8.4", "mysql", nil, true},
	{"mariadb-full", "mariadb", []string{"OPTIONS=--binlog-row-metadata=FULL --log-bin-compress=ON --log-bin-compress-min-len=10"}, false},
	{"mysql-8.4-full", "mysql", []string{"OPTIONS=--binlog-row-metadata=FULL --binlog-transaction-compression=ON " + withGTIDs}, false},
	{"mysql-8.0", "mysql", []string{"VERSION=8.0"}, false},
	{"mysql-9", "mysql", []string{"VERSION=9"}, false},
}

func eachFlavor(t *testing.T, test func(t *testing.T, f flavor)) { mainlyOn(t, "", test) }

// mainlyOn is like eachFlavor, but the standard set runs the test only on the server with the given script, to save time.
func mainlyOn(t *testing.T, script string, test func(t *testing.T, f flavor)) {
	systems.Require(t)
	t.Parallel()
	// The tests mostly wait, so each runs on two servers at once without counting against -parallel.
	var running sync.WaitGroup
	slots := make(chan struct{}, 2)
	for _, f := range flavors {
		running.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			t.Run(f.name, func(t *testing.T) {
				if !f.standard || script != "" && script != f.script {
					systems.RequireAll(t)
				}
				test(t, f)
			})
		})
	}
	running.Wait()
}

func (f flavor) shared(t testing.TB) *systems.Server { return systems.Shared(t, f.script, f.env...) }
func (f flavor) start(t testing.TB) *systems.Server  { return systems.Start(t, f.script, f.env...) }

// upstream is a session in a database of its own.
type upstream struct {
	t                 testing.TB
	db                *sql.DB
	address, database string
}

var databases atomic.Int64

func newUpstream(t testing.TB, s *systems.Server) *upstream {
	t.Helper()
	address, err := url.Parse(s.Get("MYSQL_URL"))
	if err != nil {
		t.Fatal(err)
	}
	admin, database := (&upstream{t: t, address: address.Host}).session(), fmt.Sprint("db", databases.Add(1))
	admin.run("CREATE DATABASE " + database + " CHARACTER SET utf8mb4")
	admin.db.Close()
	return (&upstream{t: t, address: address.Host, database: database}).session()
}

// session opens another session in the same database.
func (u *upstream) session() *upstream {
	cfg := mysql.NewConfig()
	cfg.Net, cfg.Addr, cfg.User, cfg.Passwd, cfg.DBName, cfg.Logger = "tcp", u.address, "root", "root", u.database, &mysql.NopLogger{}
	cfg.MultiStatements, cfg.Params = true, map[string]string{"time_zone": "'+00:00'"}
	connector, err := mysql.NewConnector(cfg)
	if err != nil {
		u.t.Fatal(err)
	}
	db := sql.OpenDB(connector)
	db.SetMaxOpenConns(1)
	u.t.Cleanup(func() { db.Close() })
	return &upstream{u.t, db, u.address, u.database}
}

func (u *upstream) run(format string, args ...any) {
	u.t.Helper()
	if len(args) > 0 {
		format = fmt.Sprintf(format, args...)
	}
	if _, err := u.db.Exec(format); err != nil {
		u.t.Fatalf("%.300s: %v", format, err)
	}
}

func (u *upstream) try(query string) (out [][]string, err error) {
	rows, err := u.db.Query(query)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	names, _ := rows.Columns() // fails only after Close
	for rows.Next() {
		values, targets, row := make([]sql.NullString, len(names)), make([]any, len(names)), make([]string, len(names))
		for i := range targets {
			targets[i] = &values[i]
		}
		if err = rows.Scan(targets...); err != nil {
			return nil, err
		}
		for i, v := range values {
			if row[i] = v.String; !v.Valid {
				row[i] = process.Null
			}
		}
		out = append(out, row)
	}
	return out, rows.Err()
}

func (u *upstream) query(query string) [][]string {
	u.t.Helper()
	rows, err := u.try(query)
	if err != nil {
		u.t.Fatalf("%s: %v", query, err)
	}
	return rows
}

// numbers returns a subquery with the numbers from 0 to count-1 in the column n.
func numbers(count int) string {
	const digit = "(SELECT 0 d UNION SELECT 1 UNION SELECT 2 UNION SELECT 3 UNION SELECT 4 UNION SELECT 5 UNION SELECT 6 UNION SELECT 7 UNION SELECT 8 UNION SELECT 9)"
	var tables, terms []string
	for unit := 1; unit < count; unit *= 10 {
		tables, terms = append(tables, fmt.Sprintf("%s d%d", digit, unit)), append(terms, fmt.Sprintf("%d * d%[1]d.d", unit))
	}
	return fmt.Sprintf("(SELECT %s n FROM %s WHERE %[1]s < %[3]d) numbers", strings.Join(terms, " + "), strings.Join(tables, ", "), count)
}

// cluster is a node with the connection "db" to an upstream server.
type cluster struct {
	*process.Node
	t testing.TB
}

func newCluster(t testing.TB, address, database string) cluster {
	c := cluster{process.Start(t), t}
	c.connect(address, database)
	return c
}

func (c cluster) connect(address, database string) {
	file := filepath.Join(c.t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("root"), 0o600); err != nil {
		c.t.Fatal(err)
	}
	c.SQL("CREATE SECRET pw FROM FILE '%s'", file)
	c.SQL("CREATE CONNECTION db WITH (type = 'mysql', url = 'mysql://root@%s/%s', password = SECRET pw)", address, database)
}

// run executes a statement. It waits while the table is in use by an ALTER TABLE, which may be the connector's.
func (c cluster) run(statement string) {
	c.t.Helper()
	process.Eventually(c.t, func() error {
		_, err := c.Try(statement)
		var refused *pgconn.PgError
		if err != nil && (!errors.As(err, &refused) || refused.Code != "55006") {
			c.t.Fatalf("%s: %v", statement, err)
		}
		return err
	})
}

// refusal returns the message and the hint with which a statement fails.
func (c cluster) refusal(statement string) string {
	var refused *pgconn.PgError
	if _, err := c.Try(statement); !errors.As(err, &refused) {
		return fmt.Sprint(err)
	}
	return refused.Message + "; " + refused.Hint
}

func (c cluster) capture(names ...string) {
	c.t.Helper()
	for _, name := range names {
		c.run(fmt.Sprintf("CREATE TABLE %s WITH (connection = db, table = '%[1]s')", name))
	}
}

func (c cluster) status(table string) map[string]string {
	for _, source := range c.Show("SHOW SOURCES") {
		if source["name"] == table {
			return source
		}
	}
	return nil
}

// awaitFailure waits until a table has failed with the given text, and returns its error.
func (c cluster) awaitFailure(table, text string) (message string) {
	c.t.Helper()
	process.Eventually(c.t, func() error {
		status := c.status(table)
		if message = status["last_error"]; status["state"] != "failed" || !strings.Contains(message, text) {
			return fmt.Errorf("table %s has not failed with %q: %v", table, text, status)
		}
		return nil
	})
	return message
}

// place returns a number that orders the binary log's coordinates.
func place(file, offset string) uint64 {
	sequence, _ := strconv.ParseUint(file[strings.LastIndexByte(file, '.')+1:], 10, 64)
	bytes, _ := strconv.ParseUint(offset, 10, 64)
	return sequence<<32 + bytes
}

// catchUp waits until a table is running and has applied the log up to its present end.
func (c cluster) catchUp(u *upstream, table string) {
	c.t.Helper()
	files := u.query("SHOW BINARY LOGS")
	end := place(files[len(files)-1][0], files[len(files)-1][1])
	process.Eventually(c.t, func() error {
		status := c.status(table)
		coordinates, _, _ := strings.Cut(status["position"], "@")
		if file, offset, _ := strings.Cut(coordinates, ":"); status["state"] == "running" && place(file, offset) >= end {
			// The changes are committed, but a query does not wait for a table that lags.
			_, err := c.Try(fmt.Sprintf("SET min_tick = %d; SELECT count(*) FROM %s", time.Now().UnixMicro(), table))
			return err
		}
		if status["state"] == "away" {
			c.run("ALTER TABLE " + table + " RESUME") // ends the backoff
		}
		return fmt.Errorf("table %s has not caught up: %v", table, status)
	})
}

func lines(rows [][]string) []string {
	out := make([]string, len(rows))
	for i, row := range rows {
		out[i] = strings.Join(row, "|")
	}
	slices.Sort(out)
	return out
}

// difference describes the rows that only one side has, or returns nil.
func difference(got, want [][]string) error {
	a, b := lines(got), lines(want)
	if slices.Equal(a, b) {
		return nil
	}
	only := func(rows, others []string) (out []string) {
		for _, row := range rows {
			if _, found := slices.BinarySearch(others, row); !found && len(out) < 5 {
				out = append(out, row)
			}
		}
		return out
	}
	return fmt.Errorf("got %d rows, want %d; unexpected %.300q; missing %.300q", len(a), len(b), only(a, b), only(b, a))
}

// awaitRows waits until a table has caught up and a query returns the given rows.
func (c cluster) awaitRows(u *upstream, table, query string, want [][]string) {
	c.t.Helper()
	c.catchUp(u, table)
	process.Eventually(c.t, func() error {
		got, err := c.Try(query)
		if err != nil {
			return err
		}
		if err = difference(got, want); err != nil {
			return fmt.Errorf("%s: %w; status %v", query, err, c.status(table))
		}
		return nil
	})
}

// awaitSame waits until tables equal the upstream tables of the same names.
func (c cluster) awaitSame(u *upstream, tables ...string) {
	c.t.Helper()
	for _, table := range tables {
		c.awaitRows(u, table, "SELECT * FROM "+table, u.query("SELECT * FROM "+table))
	}
}

// snapshots returns the number of snapshots that the connector has started on its own for a table.
func (c cluster) snapshots(table string) (n int) {
	for line := range strings.Lines(c.Log()) {
		if strings.Contains(line, "taking a new snapshot") && strings.Contains(line, "table="+table+" ") {
			n++
		}
	}
	return n
}

// verify returns the counts of VERIFY TABLE: missing, extra and different.
func (c cluster) verify(table string) string {
	c.t.Helper()
	r := c.Show("VERIFY TABLE " + table)[0]
	return r["missing"] + " " + r["extra"] + " " + r["different"]
}
