package core

import (
	"errors"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
)

// TestTransactionsOfOneNode is transactionsOverPartitions where no other node has a part in the partitions.
func TestTransactionsOfOneNode(t *testing.T) {
	t.Parallel()
	transactionsOverPartitions(t, []*process.Node{serve(t, "a")})
}

// oneRowStatements runs statements about one row, by its key, over several connections: each sees what was committed before it, and none fails but for who changes the same row at once.
func oneRowStatements(t *testing.T, s *process.Node) {
	one, other := pgConnect(t, s, ""), pgConnect(t, s, "")
	pgExec(t, one, "CREATE TABLE stock (id BIGINT PRIMARY KEY, n BIGINT, note TEXT)")
	pgExec(t, one, "INSERT INTO stock SELECT g, 0, 'new' FROM generate_series(1, 50) AS x(g)")
	number := func(c *pgx.Conn, query string, args ...any) (n int) {
		t.Helper()
		if err := c.QueryRow(t.Context(), query, args...).Scan(&n); err != nil {
			t.Fatalf("%s: %v", query, err)
		}
		return n
	}
	// The literals are in the texts, as some drivers have them, or beside them.
	for i := range 60 {
		c := []*pgx.Conn{one, other}[i%2]
		switch i % 3 {
		case 0:
			pgExec(t, c, fmt.Sprintf("UPDATE stock SET n = n + 1, note = 'now %d' WHERE id = 7", i))
		case 1:
			if _, err := c.Exec(t.Context(), "UPDATE stock SET n = n + $1 WHERE id = $2", 1, 7); err != nil {
				t.Fatal(err)
			}
		case 2:
			pgExec(t, c, "BEGIN")
			pgExec(t, c, "UPDATE stock SET n = n + 1 WHERE id = 7")
			pgExec(t, c, fmt.Sprintf("UPDATE stock SET n = n + 1 WHERE id = %d", 10+i%5))
			pgExec(t, c, "COMMIT")
		}
		if got := number([]*pgx.Conn{one, other}[(i+1)%2], "SELECT n FROM stock WHERE id = 7"); got != i+1 {
			t.Fatalf("after %d changes another connection reads %d", i+1, got)
		}
	}
	if got := number(one, "SELECT n FROM stock WHERE id = $1 AND note = $2", 7, "now 57"); got != 60 {
		t.Errorf("%d by two parameters", got)
	}

	// A transaction that goes on with other reads has one tick: that of the first row, if nobody has changed it since.
	pgExec(t, one, "UPDATE stock SET n = 100 WHERE id = 1")
	pgExec(t, one, "BEGIN")
	pgExec(t, one, "UPDATE stock SET n = n + 1 WHERE id = 2")
	if got := number(one, "SELECT sum(n)::bigint FROM stock WHERE id IN (1, 2)"); got != 101 {
		t.Errorf("a transaction that has begun with one row reads %d of the rows that were changed before it, and by itself", got)
	}
	pgExec(t, other, "UPDATE stock SET n = 0 WHERE id = 1")
	if got := number(one, "SELECT n FROM stock WHERE id = 1"); got != 100 {
		t.Errorf("it reads %d of what was changed since", got)
	}
	pgExec(t, one, "COMMIT")

	// What it has changed must not have been changed by others before the rest is read.
	pgExec(t, one, "BEGIN")
	pgExec(t, one, "UPDATE stock SET n = n + 1 WHERE id = 3")
	pgExec(t, other, "UPDATE stock SET n = 50 WHERE id = 3")
	_, err := one.Exec(t.Context(), "SELECT sum(n) FROM stock")
	if err == nil {
		_, err = one.Exec(t.Context(), "COMMIT")
	}
	if process.SQLState(err) != "40001" {
		t.Errorf("a row that others have changed since the transaction did: %v", err)
	}
	pgExec(t, one, "ROLLBACK")
	if got := number(other, "SELECT n FROM stock WHERE id = 3"); got != 50 {
		t.Errorf("%d after a transaction that has failed", got)
	}

	// FOR UPDATE reads the row as it is, and nobody else changes it meanwhile.
	for i := range 10 {
		pgExec(t, other, "UPDATE stock SET n = n + 1 WHERE id = 4")
		pgExec(t, one, "BEGIN")
		if got := number(one, "SELECT n FROM stock WHERE id = 4 FOR UPDATE"); got != 2*i+1 {
			t.Fatalf("FOR UPDATE reads %d, not %d", got, 2*i+1)
		}
		if tag := pgExec(t, one, "SELECT n FROM stock WHERE id = 999 FOR UPDATE"); tag != "SELECT 0" {
			t.Fatalf("FOR UPDATE of a row that isn't there: %s", tag)
		}
		pgExec(t, one, fmt.Sprintf("UPDATE stock SET n = %d WHERE id = 4", 2*i+2))
		pgExec(t, one, "COMMIT")
	}
	pgExec(t, one, "BEGIN")
	number(one, "SELECT n FROM stock WHERE id = 4 FOR UPDATE")
	pgExec(t, other, "UPDATE stock SET n = 0 WHERE id = 4")
	pgExec(t, one, "UPDATE stock SET n = 1 WHERE id = 5")
	if _, err := one.Exec(t.Context(), "COMMIT"); process.SQLState(err) != "40001" {
		t.Errorf("a row that was locked, and changed by others: %v", err)
	}

	// A row that isn't there yet is found once it is, and one that is there isn't inserted twice.
	for i := range 20 {
		id := 1000 + i
		if tag := pgExec(t, other, fmt.Sprintf("UPDATE stock SET n = 1 WHERE id = %d", id)); tag != "UPDATE 0" {
			t.Fatalf("of a row that isn't there: %s", tag)
		}
		pgExec(t, one, fmt.Sprintf("INSERT INTO stock VALUES (%d, %d, 'it''s')", id, i))
		if _, err := other.Exec(t.Context(), fmt.Sprintf("INSERT INTO stock VALUES (%d, %d, 'again')", id, i)); process.SQLState(err) != "23505" {
			t.Fatalf("the same key once more: %v", err)
		}
		pgExec(t, other, "BEGIN")
		if tag := pgExec(t, other, fmt.Sprintf("DELETE FROM stock WHERE id = %d", id)); tag != "DELETE 1" {
			t.Fatalf("of a row that was inserted a moment ago: %s", tag)
		}
		pgExec(t, other, "COMMIT")
		if got := number(one, fmt.Sprintf("SELECT count(*) FROM stock WHERE id = %d", id)); got != 0 {
			t.Fatalf("a row that was deleted is there")
		}
	}
	// An error tells the place in the text that the client has written.
	for range 3 {
		if _, err := one.Exec(t.Context(), "UPDATE stock SET n = 123456789 WHERE ident = 1"); err == nil || process.SQLState(err) != "42703" || pgPosition(err) != 38 {
			t.Errorf("an unknown column: %v at %d", err, pgPosition(err))
		}
	}
}

// pgPosition returns where in the text an error is, in characters from 1.
func pgPosition(err error) int32 {
	var e *pgconn.PgError
	if errors.As(err, &e) {
		return e.Position
	}
	return 0
}

// TestOneRow is oneRowStatements on one node.
func TestOneRow(t *testing.T) {
	t.Parallel()
	oneRowStatements(t, serve(t, "a"))
}
