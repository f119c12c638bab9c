package mysql

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/millrace/millrace/connect"
)

// One statement has at most this many rows, and exceeds statementBytes by at most one row.
const (
	statementRows  = 1000
	statementBytes = 1 << 20
)

// overflowGuard starts an expression that fails with error 1690 if 1 is added to it. SQL has no other way to raise an error within a statement.
const overflowGuard = "18446744073709551615"

// writer applies a commit within a transaction. It implements upsert.Table.
type writer struct {
	*sink
	insert      string
	onDuplicate string // empty without a key
}

func newWriter(s *sink) *writer {
	w := &writer{sink: s, insert: "INSERT INTO " + s.to.sql() + " (" + quoteAll(columnNames(s.spec.Columns)) + ") VALUES "}
	if len(s.key) == 0 {
		return w
	}
	var same, assignments []string
	for _, b := range s.bindings {
		name := quote(b.Name)
		if b.key {
			same = append(same, b.exactly(name)+" <=> "+b.exactly("VALUES("+name+")"))
		} else {
			assignments = append(assignments, name+" = VALUES("+name+")")
		}
	}
	// The duplicate may be a row with another key that the collation considers equal. Overwriting it would merge two rows, so the statement fails instead.
	guard := fmt.Sprintf("%s = IF(%s + (NOT (%s)), %[1]s, NULL)", quote(s.key[0]), overflowGuard, strings.Join(same, " AND "))
	w.onDuplicate = " ON DUPLICATE KEY UPDATE " + strings.Join(append([]string{guard}, assignments...), ", ")
	return w
}

// isValueError reports whether the server rejected a value as such, regardless of other rows and constraints.
func isValueError(err error) bool {
	var e *mysql.MySQLError
	if !errors.As(err, &e) {
		return errors.As(err, new(invalidValue)) || errors.Is(err, mysql.ErrPktTooLarge)
	}
	switch e.Number {
	case 1265, 1366, 1525, // truncated or incorrect values
		1267, 1270, 1271, 3854, 3988: // characters that the column's character set lacks
		return true
	}
	return string(e.SQLState[:2]) == "22"
}

// Refused implements upsert.Table.
func (w *writer) Refused(err error) (reason error, others bool) {
	var e *mysql.MySQLError
	switch {
	case errors.Is(err, mysql.ErrPktTooLarge):
		return errors.New("the row is larger than the server's max_allowed_packet"), false
	case codeOf(err) == 1690 && strings.Contains(err.Error(), overflowGuard):
		return fmt.Errorf("the collation of table %s makes the key equal to the key of another row; give the key's columns the collation utf8mb4_0900_bin "+
			"(MariaDB: utf8mb4_nopad_bin), and run ALTER SINK %s RESYNC", w.to.sql(), w.spec.Name), true
	case isValueError(err):
		return err, false
	case !errors.As(err, &e):
		return nil, false
	}
	others = e.Number == 1062 || e.Number == 1451 || e.Number == 1452 // unique and foreign keys
	switch string(e.SQLState[:2]) {
	case "21", "23", "45":
		return e, others
	}
	switch e.Number {
	case 1364, 1526, 3819, 1118, 4025: // defaults, partitions, checks, the row size
		return e, others
	}
	return nil, false
}

// Try implements upsert.Table.
func (w *writer) Try(ctx context.Context, changes []connect.Change) error {
	var removed, rows []string
	var written []*connect.Change
	for i := range changes {
		c := &changes[i]
		// No unique index finds a NULL, so such a row is deleted first.
		if c.Delete || slices.ContainsFunc(w.spec.Key, func(k int) bool { return c.Row[k].Null }) {
			if condition, ok := w.where(c); ok {
				removed = append(removed, condition)
			}
		}
		if !c.Delete {
			literals, err := w.literals(c)
			if err != nil {
				return err
			}
			rows, written = append(rows, "("+strings.Join(literals, ",")+")"), append(written, c)
		}
	}
	if _, err := w.conn.run(ctx, "SAVEPOINT batch"); err != nil {
		return err
	}
	err := w.withKeys(removed, func(condition string) error {
		_, err := w.conn.run(ctx, "DELETE FROM "+w.to.sql()+" WHERE "+condition)
		return err
	})
	if err == nil && w.to.others {
		err = w.oneByOne(ctx, written)
	} else if err == nil {
		err = inStatements(rows, func(some []string) error {
			_, err := w.conn.run(ctx, w.insert+strings.Join(some, ",")+w.onDuplicate)
			return err
		})
	}
	if reason, _ := w.Refused(err); reason != nil {
		if _, rollbackErr := w.conn.run(ctx, "ROLLBACK TO SAVEPOINT batch"); rollbackErr != nil {
			return rollbackErr
		}
	}
	return err
}

// oneByOne is for a table with further unique indexes, where ON DUPLICATE KEY UPDATE may choose the wrong row.
func (w *writer) oneByOne(ctx context.Context, changes []*connect.Change) error {
	for _, c := range changes {
		literals, err := w.literals(c)
		if err != nil {
			return err
		}
		assignments := make([]string, len(literals))
		for i, literal := range literals {
			assignments[i] = quote(w.bindings[i].Name) + " = " + literal
		}
		condition, _ := w.where(c) // literals has checked the key
		n, err := w.conn.run(ctx, "UPDATE "+w.to.sql()+" SET "+strings.Join(assignments, ", ")+" WHERE "+condition)
		if err == nil && n == 0 {
			_, err = w.conn.run(ctx, w.insert+"("+strings.Join(literals, ",")+")")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (w *writer) literals(c *connect.Change) ([]string, error) {
	literals := make([]string, len(c.Row))
	for i, b := range w.bindings {
		v, err := b.convert(c.Row[i])
		if err != nil {
			return nil, err
		}
		literals[i] = b.literal(v)
	}
	return literals, nil
}

// where returns the condition for the row of a change. It returns false if the table cannot have a row with that key.
func (s *sink) where(c *connect.Change) (string, bool) {
	terms := make([]string, len(s.spec.Key))
	for i, k := range s.spec.Key {
		v, err := s.bindings[k].convert(c.Row[k])
		if err != nil {
			return "", false
		}
		terms[i] = s.bindings[k].matches(v)
	}
	return "(" + strings.Join(terms, " AND ") + ")", true
}

// withKeys calls run with disjunctions of the given conditions. It omits keys that the server rejects as values, because no row has them.
func (s *sink) withKeys(conditions []string, run func(condition string) error) error {
	var attempt func(some []string) error
	attempt = func(some []string) error {
		err := run(strings.Join(some, " OR "))
		switch {
		case !isValueError(err):
			return err
		case len(some) == 1:
			return nil
		}
		if err = attempt(some[:len(some)/2]); err != nil {
			return err
		}
		return attempt(some[len(some)/2:])
	}
	for some := range slices.Chunk(conditions, statementRows/2) {
		if err := inStatements(some, attempt); err != nil {
			return err
		}
	}
	return nil
}

// inStatements calls run with consecutive parts that fit into one statement.
func inStatements(parts []string, run func(some []string) error) error {
	start, size := 0, 0
	for i, part := range parts {
		if size += len(part); i+1-start == statementRows || size >= statementBytes || i+1 == len(parts) {
			if err := run(parts[start : i+1]); err != nil {
				return err
			}
			start, size = i+1, 0
		}
	}
	return nil
}
