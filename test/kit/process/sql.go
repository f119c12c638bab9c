package process

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"
)

// URL returns the address for PostgreSQL clients.
func (n *Node) URL() string { return "postgres://admin@" + n.PG + "/millrace?sslmode=disable" }

// Null is the text by which Query represents NULL.
const Null = "<NULL>"

// Try runs statements on a new connection and returns the rows of the last one, in PostgreSQL's text format.
func (n *Node) Try(sql string) ([][]string, error) { return Query(n.URL(), sql) }

// SQL is like Try, but an error fails the test.
func (n *Node) SQL(format string, args ...any) [][]string {
	n.t.Helper()
	if len(args) > 0 {
		format = fmt.Sprintf(format, args...)
	}
	rows, err := n.Try(format)
	if err != nil {
		n.t.Fatalf("%s: %v", format, err)
	}
	return rows
}

// Expect fails the test unless a query returns the given rows, in the form "[[1 a] [2 b]]".
func (n *Node) Expect(query, want string) {
	n.t.Helper()
	if err := n.compare(query, want); err != nil {
		n.t.Fatal(err)
	}
}

// Await is like Expect, but repeats the query until it returns the rows.
func (n *Node) Await(query, want string) {
	n.t.Helper()
	Eventually(n.t, func() error { return n.compare(query, want) })
}

func (n *Node) compare(query, want string) error {
	rows, err := n.Try(query)
	if err != nil {
		return fmt.Errorf("%s: %w", query, err)
	}
	if got := fmt.Sprint(rows); got != want {
		return fmt.Errorf("%s\nreturns %.2000s\nwant    %.2000s", query, got, want)
	}
	return nil
}

// SQLState returns the code of an error from a server that speaks PostgreSQL's protocol, and "" for any other error.
func SQLState(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	return ""
}

// Show runs a statement, such as SHOW SOURCES, and returns each row as a map from column names to values.
func (n *Node) Show(sql string) []map[string]string {
	n.t.Helper()
	result, err := query(n.URL(), sql)
	if err != nil {
		n.t.Fatalf("%s: %v", sql, err)
	}
	var rows []map[string]string
	for _, row := range texts(result) {
		named := map[string]string{}
		for i, value := range row {
			named[result.FieldDescriptions[i].Name] = value
		}
		rows = append(rows, named)
	}
	return rows
}

// Query runs statements on any server that speaks PostgreSQL's protocol, and returns the rows of the last one.
func Query(url, sql string) ([][]string, error) {
	result, err := query(url, sql)
	if err != nil {
		return nil, err
	}
	return texts(result), nil
}

func query(url, sql string) (*pgconn.Result, error) {
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	conn, err := pgconn.Connect(ctx, url)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	results, err := conn.Exec(ctx, sql).ReadAll()
	if err != nil || len(results) == 0 {
		return &pgconn.Result{}, err
	}
	return results[len(results)-1], nil
}

func texts(result *pgconn.Result) [][]string {
	rows := make([][]string, len(result.Rows))
	for i, row := range result.Rows {
		for _, value := range row {
			if value == nil {
				value = []byte(Null)
			}
			rows[i] = append(rows[i], string(value))
		}
	}
	return rows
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
