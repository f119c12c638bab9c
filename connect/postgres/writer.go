package postgres

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/upsert"
	"github.com/millrace/millrace/internal/fault"
)

// writer applies a commit within a transaction. It implements upsert.Table.
type writer struct {
	conn    *conn
	to      *statements
	replace bool // the sink's rows that the commit lacks are deleted
	text    []byte
	filled  bool // the temporary table has the rows of an earlier batch
}

func (w *writer) write(ctx context.Context, c *connect.Commit) error {
	if !w.replace {
		return upsert.Write(ctx, w, c)
	}
	if err := w.conn.run(ctx, w.to.createSeen()); err != nil {
		return err
	}
	if err := upsert.Write(ctx, w, c); err != nil {
		return err
	}
	return w.removeUnseen(ctx, c.Resync)
}

// removeUnseen deletes the rows that the sink has written and the commit lacks. In a table that was empty at first, RESYNC also deletes rows of
// unknown origin.
func (w *writer) removeUnseen(ctx context.Context, resync bool) error {
	claims, unseen := w.to.claims, w.to.unseen()
	sql := "ANALYZE " + seenTable
	switch {
	case claims == nil:
	case resync:
		sql += "; " + claims.remove(fmt.Sprintf("%s AND (%s OR %s AND %s)", unseen, claims.own(), claims.exclusive(), claims.notForeign()))
	default:
		sql += "; " + claims.remove(unseen+" AND "+claims.own())
	}
	if err := w.conn.run(ctx, sql); err != nil {
		return err
	}
	if !resync {
		if claims != nil {
			unseen = claims.incomplete() + " AND " + unseen + " AND " + claims.notForeign()
		}
		row, err := w.conn.row(ctx, fmt.Sprintf("SELECT %s FROM %s t WHERE %s LIMIT 1", w.to.keyText(), w.to.target.rows(), unseen))
		if err != nil {
			return err
		}
		if row != nil {
			return fault.Wrap(fault.Invalid, connect.ErrCantReplace, "table %s has rows that the sink may or may not have written, such as %.200s; delete those that are stale, and run ALTER SINK ... RESYNC", w.to.table, row[0])
		}
	}
	if claims == nil {
		return nil
	}
	return w.conn.run(ctx, claims.markComplete())
}

// Refused implements upsert.Table.
func (w *writer) Refused(err error) (reason error, others bool) {
	var p *pgconn.PgError
	if !errors.As(err, &p) || !refusesRow(err) {
		return nil, false
	}
	return errors.New(text(p)), p.Code == "23505" || p.Code == "23503" || p.Code == "23P01" // unique, foreign key, exclusion
}

// Try applies changes behind a savepoint.
func (w *writer) Try(ctx context.Context, changes []connect.Change) error {
	if w.to.target.createdKey != "" && slices.ContainsFunc(changes, w.hasNullKey) {
		if err := w.conn.allowNullKeys(ctx, w.to); err != nil {
			return err
		}
	}
	keyed, mark := len(w.to.key) > 0, "SAVEPOINT batch"
	if w.filled {
		mark = "TRUNCATE " + w.to.changes + "; " + mark
	}
	if err := w.conn.run(ctx, mark); err != nil {
		return err
	}
	w.filled = false
	w.text = appendCopy(w.text[:0], changes, w.to.columns, w.to.asJSON, keyed)
	_, err := w.conn.CopyFrom(ctx, bytes.NewReader(w.text), w.to.copy)
	if err == nil {
		err = w.conn.run(ctx, strings.Join(w.apply(changes), "; "))
	}
	if err == nil {
		w.filled = keyed
		return nil
	}
	if refusesRow(err) {
		if back := w.conn.run(ctx, "ROLLBACK TO SAVEPOINT batch; RELEASE SAVEPOINT batch"); back != nil {
			return back
		}
	}
	return err
}

// apply returns the statements that bring copied changes into the target.
func (w *writer) apply(changes []connect.Change) (sql []string) {
	if len(w.to.key) > 0 {
		if slices.ContainsFunc(changes, func(c connect.Change) bool { return c.Delete }) {
			if sql = append(sql, w.to.remove...); w.to.claims != nil {
				sql = append(sql, w.to.claims.release())
			}
		}
		if slices.ContainsFunc(changes, w.hasNullKey) {
			sql = append(sql, w.to.removeNulls)
		}
		if sql = append(sql, w.to.upsert...); w.to.claims != nil {
			sql = append(sql, w.to.claims.add())
		}
		if w.replace {
			sql = append(sql, w.to.see())
		}
	}
	// Constraints that may wait are checked here, where the rows can still be told apart.
	return append(sql, "SET CONSTRAINTS ALL IMMEDIATE", "SET CONSTRAINTS ALL DEFERRED", "RELEASE SAVEPOINT batch")
}

func (w *writer) hasNullKey(c connect.Change) bool {
	return slices.ContainsFunc(w.to.key, func(k int) bool { return c.Row[k].Null })
}
