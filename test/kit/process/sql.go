package process

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

// URL returns the address for PostgreSQL clients.
func (n *Node) URL() string { return "postgres://admin@" + n.PG + "/millrace?sslmode=disable" }

// Null is the text by which rows represent NULL.
const Null = "<NULL>"

// Statements runs SQL over PostgreSQL's protocol, and checks the results. A text may have several statements, of which the last gives the result.
// Nodes and sessions have these methods too.
type Statements struct {
	t    testing.TB
	exec func(sql string) (*pgconn.Result, error)
}

// At runs each text on a new connection to any server that speaks PostgreSQL's protocol.
func At(t testing.TB, url string) Statements {
	return Statements{t, func(sql string) (*pgconn.Result, error) { return query(url, sql) }}
}

// Try returns the rows, in PostgreSQL's text format.
func (s Statements) Try(sql string) ([][]string, error) { return texts(s.exec(sql)) }

// Lines returns the rows as psql -At prints them: "|" separates the values, and NULL is empty.
func (s Statements) Lines(sql string) (lines []string, err error) {
	result, err := s.exec(sql)
	if err != nil {
		return nil, err
	}
	for _, row := range result.Rows {
		lines = append(lines, string(bytes.Join(row, []byte("|"))))
	}
	return lines, nil
}

// SQL is like Try, but an error fails the test.
func (s Statements) SQL(format string, args ...any) [][]string {
	s.t.Helper()
	if len(args) > 0 {
		format = fmt.Sprintf(format, args...)
	}
	rows, err := s.Try(format)
	if err != nil {
		s.t.Fatalf("%s: %v", format, err)
	}
	return rows
}

// Expect fails the test unless a query returns the given rows, in the form "[[1 a] [2 b]]".
func (s Statements) Expect(query, want string) {
	s.t.Helper()
	if err := s.compare(query, want); err != nil {
		s.t.Fatal(err)
	}
}

// Await is like Expect, but repeats the query until it returns the rows.
func (s Statements) Await(query, want string) {
	s.t.Helper()
	Eventually(s.t, func() error { return s.compare(query, want) })
}

func (s Statements) compare(query, want string) error {
	rows, err := s.Try(query)
	if err != nil {
		return fmt.Errorf("%s: %w", query, err)
	}
	if got := fmt.Sprint(rows); got != want {
		return fmt.Errorf("%s\nreturns %.2000s\nwant    %.2000s", query, got, want)
	}
	return nil
}

// AwaitRows is Await for rows whose values may contain spaces or brackets.
func (s Statements) AwaitRows(query string, want ...[]string) {
	s.t.Helper()
	Eventually(s.t, func() error {
		if got, err := s.Try(query); err != nil || !slices.EqualFunc(got, want, slices.Equal) {
			return fmt.Errorf("%s\nreturns %q, %v\nwant    %q", query, got, err, want)
		}
		return nil
	})
}

// Fails marks the test as failed unless a statement fails with a SQLSTATE, and with a message or hint that contains a text. An empty state accepts
// any error of the server. It returns the message.
func (s Statements) Fails(sql, state, text string) string {
	s.t.Helper()
	_, err := s.exec(sql)
	e, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || state != "" && e.Code != state || !strings.Contains(e.Error()+" "+e.Hint, text) {
		s.t.Errorf("%.300s: got %v, want an error %s with %q", sql, err, state, text)
	}
	return fmt.Sprint(err)
}

// SQLState returns the code of an error from a server that speaks PostgreSQL's protocol, and "" for any other error.
func SQLState(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	return ""
}

// Show runs a statement, such as SHOW SOURCES, and returns each row as a map from column names to values.
func (s Statements) Show(sql string) []map[string]string {
	s.t.Helper()
	result, err := s.exec(sql)
	values, err := texts(result, err)
	if err != nil {
		s.t.Fatalf("%s: %v", sql, err)
	}
	var rows []map[string]string
	for _, row := range values {
		named := map[string]string{}
		for i, value := range row {
			named[result.FieldDescriptions[i].Name] = value
		}
		rows = append(rows, named)
	}
	return rows
}

// Query is Try on a new connection, for callers without a test.
func Query(url, sql string) ([][]string, error) { return texts(query(url, sql)) }

func query(url, sql string) (*pgconn.Result, error) {
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	conn, err := pgconn.Connect(ctx, url)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	return lastResult(conn, sql)
}

func lastResult(conn *pgconn.PgConn, sql string) (*pgconn.Result, error) {
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	results, err := conn.Exec(ctx, sql).ReadAll()
	if err != nil || len(results) == 0 {
		return &pgconn.Result{}, err
	}
	return results[len(results)-1], nil
}

func texts(result *pgconn.Result, err error) ([][]string, error) {
	if err != nil {
		return nil, err
	}
	rows := make([][]string, len(result.Rows))
	for i, row := range result.Rows {
		for _, value := range row {
			if value == nil {
				value = []byte(Null)
			}
			rows[i] = append(rows[i], string(value))
		}
	}
	return rows, nil
}

// ViewBytes returns the stored size of a materialized view, as SHOW VIEWS reports it.
func (n *Node) ViewBytes(name string) float64 {
	n.t.Helper()
	for _, view := range n.Show("SHOW VIEWS") {
		if size, err := strconv.ParseFloat(view["state_bytes"], 64); view["name"] == name && err == nil {
			return size
		}
	}
	n.t.Fatalf("SHOW VIEWS has no size for %s", name)
	return 0
}
