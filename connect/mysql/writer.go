package mysql

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
)

// How much one statement writes, at most. The server has a limit of its own, max_allowed_packet.
const (
	statementRows  = 1000
	statementBytes = 1 << 20
)

// writer applies a commit within a transaction. It implements upsert.Table.
type writer struct {
	*sink
	replace bool // rows that the commit lacks have gone
	insert  string
	update  string // behind the values; empty without a key
	// single is how a row is updated where the table has other unique indexes: there ON DUPLICATE KEY UPDATE would change the row that has the same value in
	// one of those.
	single string
	raw    []bool // the column takes bytes
}

const seenTable = "_millrace_seen"

func newWriter(s *sink, replace bool) *writer {
	w := &writer{sink: s, replace: replace}
	var names, set, assign []string
	for _, f := range s.spec.Columns {
		names = append(names, f.Name)
		w.raw = append(w.raw, slices.Contains(binaries, s.to.column(f.Name).typ))
		if !slices.Contains(s.key, f.Name) {
			set, assign = append(set, quote(f.Name)+" = VALUES("+quote(f.Name)+")"), append(assign, quote(f.Name)+" = ?")
		}
	}
	w.insert = "INSERT INTO " + s.to.sql() + " (" + quoteAll(names) + ") VALUES "
	if len(s.key) == 0 {
		return w
	}
	if first := quote(s.key[0]); len(set) == 0 { // nothing to change
		set, assign = []string{first + " = VALUES(" + first + ")"}, nil
	}
	w.update = " ON DUPLICATE KEY UPDATE " + strings.Join(set, ", ")
	if s.to.others {
		w.single = "UPDATE " + s.to.sql() + " SET " + strings.Join(assign, ", ") + " WHERE "
	}
	return w
}

// Refused implements upsert.Table.
func (w *writer) Refused(err error) (reason error, others bool) {
	if errors.Is(err, mysql.ErrPktTooLarge) {
		return errors.New("the row is larger than the server's max_allowed_packet"), false
	}
	var e *mysql.MySQLError
	if !errors.As(err, &e) {
		return nil, false
	}
	others = e.Number == 1062 || e.Number == 1451 || e.Number == 1452 // unique, foreign keys
	switch string(e.SQLState[:2]) {
	case "21", "22", "23", "45":
		return e, others
	}
	switch e.Number {
	case 1265, 1364, 1366, 1526, 3819, 3140, 1118, 1690, 4025: // values, partitions, checks, JSON
		return e, others
	}
	return nil, false
}

// Try implements upsert.Table.
func (w *writer) Try(ctx context.Context, changes []connect.Change) error {
	if _, err := w.conn.run(ctx, "SAVEPOINT batch"); err != nil {
		return err
	}
	err := w.try(ctx, changes)
	if reason, _ := w.Refused(err); reason != nil {
		if _, back := w.conn.run(ctx, "ROLLBACK TO SAVEPOINT batch"); back != nil {
			return back
		}
	}
	return err
}

func (w *writer) try(ctx context.Context, changes []connect.Change) error {
	var gone, there []connect.Change
	for _, c := range changes {
		// No unique index finds a NULL: such a row is deleted first.
		if c.Delete || w.update != "" && slices.ContainsFunc(w.spec.Key, func(k int) bool { return c.Row[k].Null }) {
			gone = append(gone, c)
		}
		if !c.Delete {
			there = append(there, c)
		}
	}
	if err := w.remove(ctx, gone); err != nil {
		return err
	}
	if w.replace {
		if err := w.see(ctx, there); err != nil {
			return err
		}
	}
	if w.single != "" {
		return w.oneByOne(ctx, there)
	}
	return w.values(ctx, there, w.insert, w.update, w.row)
}

// values runs a statement for the changes, some rows at a time.
func (w *writer) values(ctx context.Context, changes []connect.Change, before, behind string, of func(*connect.Change) []any) error {
	var args []any
	n, size := 0, 0
	flush := func() error {
		if n == 0 {
			return nil
		}
		row := "(" + strings.TrimSuffix(strings.Repeat("?,", len(args)/n), ",") + ")"
		_, err := w.conn.run(ctx, before+strings.TrimSuffix(strings.Repeat(row+",", n), ",")+behind, args...)
		args, n, size = args[:0], 0, 0
		return err
	}
	for i := range changes {
		row := of(&changes[i])
		for _, v := range row {
			switch v := v.(type) {
			case string:
				size += len(v)
			case []byte:
				size += len(v)
			}
		}
		args = append(args, row...)
		if n++; n == statementRows || size >= statementBytes {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	return flush()
}

// oneByOne updates each row, or inserts it where there was none.
func (w *writer) oneByOne(ctx context.Context, changes []connect.Change) error {
	for i := range changes {
		c := &changes[i]
		var args []any
		for k, v := range w.row(c) {
			if !slices.Contains(w.spec.Key, k) {
				args = append(args, v)
			}
		}
		where, key := w.where(c)
		sql := w.single + where
		if len(args) == 0 { // all is key
			sql = "UPDATE " + w.to.sql() + " SET " + quote(w.key[0]) + " = " + quote(w.key[0]) + " WHERE " + where
		}
		n, err := w.conn.run(ctx, sql, append(args, key...)...)
		if err == nil && n == 0 {
			err = w.values(ctx, changes[i:i+1], w.insert, "", w.row)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// where finds a change's row.
func (w *writer) where(c *connect.Change) (sql string, args []any) {
	all := w.row(c)
	parts := make([]string, len(w.key))
	for i, k := range w.spec.Key {
		parts[i] = quote(w.key[i]) + " <=> ?"
		args = append(args, all[k])
	}
	return "(" + strings.Join(parts, " AND ") + ")", args
}

// remove deletes the rows of changes.
func (w *writer) remove(ctx context.Context, changes []connect.Change) error {
	for some := range slices.Chunk(changes, statementRows/2) {
		var conditions []string
		var args []any
		for i := range some {
			where, key := w.where(&some[i])
			conditions, args = append(conditions, where), append(args, key...)
		}
		if _, err := w.conn.run(ctx, "DELETE FROM "+w.to.sql()+" WHERE "+strings.Join(conditions, " OR "), args...); err != nil {
			return err
		}
	}
	return nil
}

// keepSeen makes an empty table for the keys that a whole view has.
func (w *writer) keepSeen(ctx context.Context) error {
	columns := quoteAll(w.key)
	for _, sql := range []string{"DROP TEMPORARY TABLE IF EXISTS " + seenTable,
		"CREATE TEMPORARY TABLE " + seenTable + " (KEY (" + columns + ")) AS SELECT " + columns + ", 1 AS _there FROM " + w.to.sql() + " LIMIT 0"} {
		if _, err := w.conn.run(ctx, sql); err != nil {
			return err
		}
	}
	return nil
}

func (w *writer) see(ctx context.Context, changes []connect.Change) error {
	return w.values(ctx, changes, "INSERT INTO "+seenTable+" ("+quoteAll(w.key)+", _there) VALUES ", "", func(c *connect.Change) []any {
		_, key := w.where(c)
		return append(key, 1)
	})
}

// removeUnseen deletes the rows whose keys weren't among them.
func (w *writer) removeUnseen(ctx context.Context) error {
	on := make([]string, len(w.key))
	for i, k := range w.key {
		on[i] = "t." + quote(k) + " <=> s." + quote(k)
	}
	_, err := w.conn.run(ctx, "DELETE t FROM "+w.to.sql()+" t LEFT JOIN "+seenTable+" s ON "+strings.Join(on, " AND ")+" WHERE s._there IS NULL")
	return err
}

// row returns a change's values as MySQL reads them.
func (w *writer) row(c *connect.Change) []any {
	out := make([]any, len(c.Row))
	for i, v := range c.Row {
		if !v.Null {
			out[i] = w.value(i, v)
		}
	}
	return out
}

func (w *writer) value(i int, v record.Value) any {
	f := w.spec.Columns[i]
	switch {
	case v.Type.IsArray() || v.Type == record.Row:
		return string(f.AppendJSON(nil, v))
	case v.Type == record.Boolean, v.Type == record.BigInt:
		return v.Int
	case v.Type == record.Bytea, v.Type == record.UUID && w.raw[i]:
		return v.Bytes
	case v.Type == record.TimestampTZ:
		v.Type = record.Timestamp // the session is in UTC, and offsets aren't read everywhere
	}
	return string(record.AppendTextValue(nil, v))
}
