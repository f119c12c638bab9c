package postgres

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pglogrepl"

	"github.com/millrace/millrace/connect"
)

// rowsPerPart is after how many rows of the first reading a position is told.
const rowsPerPart = 5000

// readRows reads the rows that are there, from where an earlier reading ended. It returns the position from which changes are followed.
func (s *source) readRows(ctx context.Context, p position, to connect.Intake) (position, error) {
	if err := s.publish(ctx); err != nil {
		return p, err
	}
	if c, ok := to.(connect.Clearer); ok && len(p.Parts) == 0 && s.rowsFirst() { // of an earlier round
		if err := c.Clear(ctx); err != nil {
			return p, err
		}
	}
	holder, err := s.openLog(ctx)
	if err != nil {
		return p, err
	}
	defer func() { _ = holder.close() }()
	at, snapshot, err := s.snapshot(ctx, holder)
	if err != nil {
		return p, err
	}
	if p.At == 0 {
		p.At = at
	}
	if !s.rowsFirst() {
		p.Whole = true
		to.Reached(split, p.String())
		return p, nil
	}
	if err := s.conn.run(ctx, fmt.Sprintf("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET TRANSACTION SNAPSHOT %s; SET LOCAL enable_sort = off", literal(snapshot))); err != nil {
		return p, err
	}
	_ = holder.close() // a temporary slot goes with it
	if p, err = s.copyRows(ctx, p, at, to); err != nil {
		return p, err
	}
	return p, s.conn.run(ctx, "COMMIT")
}

func (s *source) rowsFirst() bool {
	start := s.spec.Options.Text("start")
	return start != "latest" && start != "never"
}

// copyRows sends the rows behind the last part, as of a place in the log.
func (s *source) copyRows(ctx context.Context, p position, at pglogrepl.LSN, to connect.Intake) (position, error) {
	var after []string
	if n := len(p.Parts); n > 0 {
		after = p.Parts[n-1].To
	}
	sql, args := s.selectRows(after)
	result := s.conn.ExecParams(ctx, sql, args, nil, nil, nil)
	defer func() { _, _ = result.Close() }()
	out := newSender(s, to)
	for n := 1; result.NextRow(); n++ {
		row := result.Values()
		if err := out.put(ctx, row); err != nil {
			return p, err
		}
		if n%rowsPerPart != 0 {
			continue
		}
		if err := out.Flush(ctx); err != nil {
			return p, err
		}
		key := make([]string, len(s.key))
		for i, k := range s.key {
			key[i] = string(row[k])
		}
		if next, ok := p.read(key, at); ok { // else it is told behind a shorter key
			p = next
			to.Reached(split, p.String())
		}
	}
	if _, err := result.Close(); err != nil {
		return p, err
	}
	if err := out.Flush(ctx); err != nil {
		return p, err
	}
	p, _ = p.read(nil, at)
	if len(p.Parts) == 1 {
		p = position{At: at, Whole: true}
	}
	to.Reached(split, p.String())
	return p, nil
}

// selectRows reads the columns that there are, in order of the key.
func (s *source) selectRows(after []string) (sql string, args [][]byte) {
	columns := make([]string, len(s.columns))
	for i, f := range s.columns {
		if columns[i] = "NULL"; s.table.column(f.Name) != nil { // it may have been dropped
			columns[i] = quote(f.Name)
		}
	}
	key, bounds := make([]string, len(s.key)), make([]string, len(s.key))
	for i, k := range s.key {
		c := s.table.column(s.columns[k].Name)
		key[i], bounds[i] = quote(c.name), fmt.Sprintf("$%d::text::%s", i+1, c.typ)
	}
	where := ""
	if after != nil {
		where = fmt.Sprintf(" WHERE (%s) > (%s)", strings.Join(key, ", "), strings.Join(bounds, ", "))
		for _, text := range after {
			args = append(args, []byte(text))
		}
	}
	return fmt.Sprintf("SELECT %s FROM %s%s ORDER BY %s", strings.Join(columns, ", "), s.table.sql(), where, strings.Join(key, ", ")), args
}

// sender makes records of rows, and sends them some at once.
type sender struct {
	*source
	connect.RowSender
}

func newSender(s *source, to connect.Intake) *sender {
	return &sender{source: s, RowSender: connect.RowSender{To: to}}
}

// put adds a row, whose texts it copies.
func (o *sender) put(ctx context.Context, row [][]byte) error {
	return o.Put(ctx, func(dst []byte) []byte { return appendRow(dst, o.names, o.columns, row) })
}
