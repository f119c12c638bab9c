package postgres

import (
	"context"

	"github.com/millrace/millrace/connect"
)

// Scan implements connect.Capture.
func (c *capture) Scan(ctx context.Context, each func(connect.Record) error) (func(position string) bool, error) {
	u, err := c.findOnlyTable(ctx)
	if err != nil {
		return nil, err
	}
	t := c.spec.Tables[0]
	t.Columns, _ = t.Columns.Shown()
	if err := u.checkDeclared(t.Columns); err != nil {
		return nil, err
	}
	if err := c.checkReadable(u, t); err != nil {
		return nil, err
	}
	// The lock precedes the snapshot, in which a table that is rewritten later would appear empty.
	if err := c.conn.run(ctx, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; LOCK TABLE "+u.from()+" IN ACCESS SHARE MODE"); err != nil {
		return nil, explain(err, "cannot read table %s", u.sql())
	}
	end, err := c.snapshotEnd(ctx)
	if err != nil {
		return nil, err
	}
	var batch records
	var rejected error
	e := newEncoder(t.Columns, t.Key, &u.layout)
	err = c.conn.each(ctx, "SELECT "+e.selectList()+" FROM "+u.from(), nil, func(row [][]byte) error {
		batch.reset()
		rejected = each(*e.put(&batch, row, nil))
		return rejected
	})
	if rejected != nil {
		return nil, rejected
	}
	if err == nil {
		err = c.conn.run(ctx, "COMMIT")
	}
	if err == nil {
		// The server sends only flushed WAL, and an idle server may not flush for many seconds. Committing a transaction ID makes it do so.
		_, err = c.conn.query(ctx, `SELECT CASE WHEN pg_is_in_recovery() THEN NULL WHEN pg_current_wal_flush_lsn() < $1::pg_lsn THEN pg_current_xact_id() END`, end.String())
	}
	if err != nil {
		return nil, explain(err, "cannot read table %s", u.sql())
	}
	return func(position string) bool {
		p, err := parsePosition(position)
		return err == nil && !p.partial && p.At >= end
	}, nil
}

// snapshotEnd takes the transaction's snapshot, and returns a position after all transactions that are visible in it.
func (c *capture) snapshotEnd(ctx context.Context) (lsn, error) {
	row, err := c.conn.row(ctx, "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_insert_lsn() END")
	if err != nil {
		return 0, explain(err, "cannot read the server's WAL position")
	}
	return parseLSN(row[0])
}
