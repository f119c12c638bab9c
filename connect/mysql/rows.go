package mysql

import (
	"context"
	"database/sql"
	"fmt"
	"strconv"
	"strings"
	"time"

	logged "github.com/go-mysql-org/go-mysql/mysql"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

// The first reading takes the table's rows in the order of their key, a part at a time, each by a short SELECT: no lock is held for long, and no transaction. A
// part is as of a moment, whose place in the log isn't known exactly, but between two that are:
//
//   - all that the log has told before the SELECT is in the part: snapshot sees to that;
//   - what is in the part stands before the place where the log ended after the SELECT.
//
// So the part is held until the log was followed up to there. A row of it that the log changes meanwhile is left to the log. After that the stream is as of that
// place, for all keys up to the part's last.

const (
	// partRows and partBytes are how much of the table is read and held at a time, at most.
	partRows  = 10_000
	partBytes = 8 << 20
	// settleWait is between two looks whether what the log has told can be seen.
	settleWait = 5 * time.Millisecond
)

// part is a piece of the table that is held.
type part struct {
	rows  [][][]byte     // nil: the log has told something newer
	keys  map[string]int // which row a key is
	after []string       // the last key, as bounds takes it
	end   bool           // there are no rows behind it
	until spot
}

// overtake leaves a row to the log.
func (p *part) overtake(key []byte) {
	if p == nil {
		return
	}
	if i, ok := p.keys[string(key)]; ok {
		p.rows[i] = nil
		delete(p.keys, string(key))
	}
}

// begin returns the position of a source that begins.
func (s *source) begin(ctx context.Context, to connect.Intake) (p position, err error) {
	if start := s.spec.Options.Text("start"); start == "latest" || start == "never" {
		p.Whole = true
	} else if c, ok := to.(connect.Clearer); ok { // rows of an earlier round
		if err = c.Clear(ctx); err != nil {
			return p, err
		}
	}
	switch {
	case s.server.mariadb:
		_, p.At, err = s.snapshotSpot(ctx)
		_, _ = s.conn.run(ctx, "COMMIT")
	case s.server.gtids:
		p.At, err = s.executed(ctx)
	}
	if err == nil && (!s.server.gtids || len(p.At) > positionBytes) {
		var end spot
		end, err = s.logEnd(ctx)
		p.At = end.on(s.server.name())
	}
	if err == nil && p.Whole {
		to.Reached(split, p.String())
	}
	return p, err
}

// executed returns the ids of MySQL's transactions that can be seen.
func (s *source) executed(ctx context.Context) (string, error) {
	rows, err := s.conn.query(ctx, "SELECT @@GLOBAL.gtid_executed")
	if err != nil {
		return "", explain(err, "the server's transactions can't be looked up")
	}
	return strings.ReplaceAll(rows[0][0], "\n", ""), nil
}

// snapshotSpot begins a transaction of MariaDB's that sees all up to a place in the log, and nothing behind it.
func (s *source) snapshotSpot(ctx context.Context) (at spot, ids string, err error) {
	for _, statement := range []string{"SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ", "START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY"} {
		if _, err = s.conn.run(ctx, statement); err != nil {
			return at, "", err
		}
	}
	rows, err := s.conn.query(ctx, "SHOW STATUS LIKE 'binlog_snapshot_%'")
	if err != nil {
		return at, "", err
	}
	for _, r := range rows {
		switch strings.ToLower(r[0]) {
		case "binlog_snapshot_file":
			at.file = r[1]
		case "binlog_snapshot_position":
			at.offset, err = strconv.ParseUint(r[1], 10, 64)
		}
	}
	if err != nil || at.file == "" {
		return at, "", fault.New(fault.Unsupported, "the server doesn't say where in its log a snapshot is; MariaDB 10.5 and later do")
	}
	rows, err = s.conn.query(ctx, "SELECT BINLOG_GTID_POS(?, ?)", at.file, at.offset)
	if err != nil {
		return at, "", err
	}
	return at, rows[0][0], nil
}

// hasRead refuses a server that lacks transactions that were read: a replica that has taken over, and hasn't got or never gets the last ones.
func (s *source) hasRead(ctx context.Context, ids logged.GTIDSet) error {
	var has string
	var err error
	if s.server.mariadb {
		_, has, err = s.snapshotSpot(ctx)
		_, _ = s.conn.run(ctx, "COMMIT")
	} else {
		has, err = s.executed(ctx)
	}
	if err != nil {
		return explain(err, "the server's transactions can't be looked up")
	}
	set, err := logged.ParseGTIDSet(s.flavor(), has)
	if err != nil {
		return fault.Wrap(fault.Internal, err, "the server's transactions can't be read")
	}
	if set.Contain(ids) {
		return nil
	}
	return fault.New(fault.Unavailable, "the server hasn't got all transactions that were read, up to %s, but those up to %s; if it never gets them, run ALTER TABLE %s RESUME WITH (start = 'earliest')", ids, has, s.spec.Name)
}

// snapshot begins what a part is read in, so that all is in it that the log has told. lock stands behind the SELECT.
func (f *follower) snapshot(ctx context.Context) (lock string, until spot, err error) {
	if f.ids == nil { // rows that the log has, and that can't be seen yet, are locked
		_, err = f.conn.run(ctx, "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
		return " LOCK IN SHARE MODE", until, err
	}
	for {
		var has string
		if f.server.mariadb {
			until, has, err = f.snapshotSpot(ctx)
		} else {
			has, err = f.executed(ctx)
		}
		if err != nil {
			return "", until, err
		}
		set, err := logged.ParseGTIDSet(f.flavor(), has)
		if err != nil || set.Contain(f.ids) {
			return "", until, err
		}
		if _, err = f.conn.run(ctx, "COMMIT"); err != nil {
			return "", until, err
		}
		select {
		case <-ctx.Done():
			return "", until, ctx.Err()
		case <-time.After(settleWait):
		}
	}
}

// readRows reads the rows that are there, from where an earlier reading ended.
func (f *follower) readRows(ctx context.Context) error {
	if f.p.Whole {
		return nil
	}
	order, err := f.order(f.spec.Key)
	if err != nil {
		return err
	}
	key := make([]*cell, len(order))
	for i, name := range order {
		key[i] = &cell{origin: *f.table.column(name)}
	}
	for limit := partRows; !f.p.Whole; {
		for len(f.p.Prepared) > 0 { // their changes are in, and can't be seen there before they are committed
			if err = f.step(ctx); err != nil {
				return err
			}
		}
		if f.part, err = f.readPart(ctx, key, limit); err != nil {
			return err
		}
		limit = min(partRows, max(1, 2*len(f.part.rows)))
		for f.inside || f.at.before(f.part.until) {
			if err = f.step(ctx); err != nil {
				return err
			}
		}
		p := f.part
		f.part = nil
		for _, row := range p.rows {
			if row == nil {
				continue
			}
			if err = f.out.put(ctx, row); err != nil {
				return err
			}
		}
		if err = f.out.Flush(ctx); err != nil {
			return err
		}
		if f.p.Whole = p.end; p.end {
			f.p.After = nil
		} else {
			f.p.After = p.after
		}
		f.reached()
	}
	return nil
}

// readPart reads the rows behind the last key.
func (f *follower) readPart(ctx context.Context, key []*cell, limit int) (*part, error) {
	lock, until, err := f.snapshot(ctx)
	if err != nil {
		return nil, err
	}
	cells := make([]*cell, len(f.columns))
	var list []string
	for i, c := range f.columns {
		list = append(list, "NULL")
		if o := f.table.column(c.Name); o != nil { // it may have been dropped
			cells[i] = &cell{origin: *o, to: c.Type}
			list[i] = cells[i].expression()
		}
	}
	var order []string
	for _, k := range key {
		list, order = append(list, k.bound()), append(order, quote(k.name))
	}
	where, args := behind(key, f.p.After)
	query := fmt.Sprintf("SELECT %s FROM %s%s ORDER BY %s LIMIT %d%s", strings.Join(list, ", "), f.table.sql(), where, strings.Join(order, ", "), limit, lock)
	rows, err := f.conn.QueryContext(ctx, query, args...)
	switch codeOf(err) {
	case 0:
	case 1054, 1412: // the log hasn't told yet that the table was altered
		return nil, connect.Outage(err, "table %s was altered while its rows were read", f.table.sql())
	}
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	p := &part{keys: map[string]int{}, until: until}
	if err = f.fill(p, rows, cells, limit); err != nil {
		return nil, err
	}
	if err = rows.Close(); err != nil {
		return nil, err
	}
	if until.file != "" { // the snapshot's own
		_, err = f.conn.run(ctx, "COMMIT")
		return p, err
	}
	p.until, err = f.logEnd(ctx)
	return p, err
}

// fill takes the rows of a part.
func (f *follower) fill(p *part, rows *sql.Rows, cells []*cell, limit int) error {
	names, err := rows.Columns()
	if err != nil {
		return err
	}
	values, to := make([]sql.RawBytes, len(names)), make([]any, len(names))
	for i := range to {
		to[i] = &values[i]
	}
	size := 0
	for rows.Next() {
		if err = rows.Scan(to...); err != nil {
			return err
		}
		row := make([][]byte, len(cells))
		for i, c := range cells {
			if c != nil && values[i] != nil {
				row[i] = c.text(values[i])
				size += len(row[i])
			}
		}
		key, err := f.rowKey(row)
		if err != nil {
			return err
		}
		p.keys[string(key)] = len(p.rows)
		if p.rows = append(p.rows, row); size >= partBytes || len(p.rows) == limit {
			for _, v := range values[len(cells):] {
				p.after = append(p.after, string(v))
			}
			return nil
		}
	}
	p.end = true
	return rows.Err()
}

// bound is how a SELECT tells a key's value so that literal says the same again.
func (c *cell) bound() string {
	switch c.typ {
	case "enum", "set", "bit":
		return quote(c.name) + " + 0"
	case "binary", "varbinary", "blob":
		return "HEX(" + quote(c.name) + ")"
	}
	return c.expression()
}

// compare writes a comparison with a bound. Enums are in the order of their numbers, and compared by their texts unless one asks for those.
func (c *cell) compare(operator, bound string) (sql string, args []any) {
	switch c.typ {
	case "enum", "set", "bit", "float":
		return c.bound() + operator + bound, nil
	case "tinyint", "smallint", "mediumint", "int", "bigint", "decimal", "double", "year":
		return quote(c.name) + operator + bound, nil
	case "binary", "varbinary", "blob":
		return quote(c.name) + operator + "X'" + bound + "'", nil
	}
	return quote(c.name) + operator + "?", []any{bound}
}

// behind is the condition for rows after a key. Servers find them by the index if the first column has a bound of its own, and not by (a, b) > (1, 2).
func behind(key []*cell, after []string) (where string, args []any) {
	if len(after) != len(key) {
		return "", nil
	}
	var cases []string
	add := func(c *cell, operator, bound string) string {
		sql, more := c.compare(operator, bound)
		args = append(args, more...)
		return sql
	}
	where = " WHERE " + add(key[0], " >= ", after[0])
	for i := range key {
		var all []string
		for j := range i {
			all = append(all, add(key[j], " = ", after[j]))
		}
		cases = append(cases, strings.Join(append(all, add(key[i], " > ", after[i])), " AND "))
	}
	return where + " AND (" + strings.Join(cases, " OR ") + ")", args
}
