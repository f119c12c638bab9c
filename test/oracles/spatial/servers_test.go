package spatial

import (
	"context"
	"errors"
	"math"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// database is a connection to Millrace or PostGIS.
type database struct {
	t    testing.TB
	conn *pgconn.PgConn
}

func connect(t testing.TB, url string) *database {
	t.Helper()
	conn := process.Connect(t, url).PgConn
	return &database{t, conn}
}

func startMillrace(t testing.TB) *database { return connect(t, process.Start(t).URL()) }

// postGISURL returns the address of the shared server, on which the extension is installed.
func postGISURL(t testing.TB) string {
	t.Helper()
	systems.Install(t, "postgis")
	url := systems.Shared(t, "postgresql", "SETTINGS=-c fsync=off -c jit=off").Get("POSTGRESQL_URL")
	connect(t, url).rows("CREATE EXTENSION IF NOT EXISTS postgis")
	return url
}

// startPostGIS returns a connection whose tables are temporary.
func startPostGIS(t testing.TB) *database {
	db := connect(t, postGISURL(t))
	db.rows("SET search_path = pg_temp, public")
	return db
}

// try returns the rows of the last statement, with | between columns.
func (db *database) try(sql string) (rows []string, err error) {
	ctx, cancel := context.WithTimeout(db.t.Context(), process.Timeout)
	defer cancel()
	results, err := db.conn.Exec(ctx, sql).ReadAll()
	if err != nil || len(results) == 0 {
		return nil, err
	}
	for _, row := range results[len(results)-1].Rows {
		values := make([]string, len(row))
		for i, v := range row {
			if values[i] = string(v); v == nil {
				values[i] = "NULL"
			}
		}
		rows = append(rows, strings.Join(values, "|"))
	}
	return rows, nil
}

func (db *database) rows(sql string) []string {
	db.t.Helper()
	rows, err := db.try(sql)
	if err != nil {
		db.t.Fatalf("%.500s: %v", sql, err)
	}
	return rows
}

// answer returns the rows of a statement separated by semicolons, or ERROR and the SQLSTATE.
func (db *database) answer(sql string) string {
	db.t.Helper()
	rows, err := db.try(sql)
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return "ERROR " + e.Code
	} else if err != nil {
		db.t.Fatalf("%.500s: %v", sql, err)
	}
	return strings.Join(rows, "; ")
}

func (db *database) expect(sql, want string) {
	db.t.Helper()
	if got := db.answer(sql); got != want {
		_, err := db.try(sql)
		db.t.Errorf("%.500s\n got %.500s (%v)\nwant %s", sql, got, err, want)
	}
}

// agrees compares an answer of Millrace with that of PostGIS. PostGIS reports most invalid input as an internal error, which Millrace must not. Distances
// may differ by rounding.
func agrees(got, want string) bool {
	if want == "ERROR XX000" {
		return strings.HasPrefix(got, "ERROR 22")
	}
	a, b := strings.Split(got, "|"), strings.Split(want, "|")
	for i := range min(len(a), len(b)) {
		x, errX := strconv.ParseFloat(a[i], 64)
		y, errY := strconv.ParseFloat(b[i], 64)
		if a[i] != b[i] && (errX != nil || errY != nil || !strings.Contains(a[i]+b[i], ".") || !(math.Abs(x-y) <= 3e-8+1e-14*math.Abs(y))) {
			return false
		}
	}
	return len(a) == len(b)
}
