package mysql

import (
	"context"
	"fmt"
	"strings"

	"github.com/millrace/millrace/connect"
)

// scanAll reads a table for VERIFY with one query that has no condition, order or limit. It must not page as the snapshot does, or it would skip the same rows.
// It has its own session, because the codec may need the other one while the result is open.
func (c *capture) scanAll(ctx context.Context, name tableName, codec *codec, each func(connect.Record) error) error {
	s, err := connectServer(ctx, c.spec.Options)
	if err != nil {
		return err
	}
	defer s.close()
	timeLimit := "max_execution_time"
	if s.mariadb {
		timeLimit = "max_statement_time"
	}
	if _, err = s.run(ctx, "SET SESSION lock_wait_timeout = 60, net_write_timeout = 600, "+timeLimit+" = 0"); err != nil {
		return err
	}
	rows, err := s.QueryContext(ctx, fmt.Sprintf("SELECT %s FROM %s", strings.Join(codec.selectList(), ", "), name))
	if err != nil {
		return err
	}
	defer rows.Close()
	values, targets := make([][]byte, len(codec.cells)), make([]any, len(codec.cells))
	for i := range targets {
		targets[i] = &values[i]
	}
	for rows.Next() {
		if err = rows.Scan(targets...); err != nil {
			return err
		}
		row, err := codec.selectedRow(ctx, values)
		if err == nil {
			err = each(row.record())
		}
		if err != nil {
			return err
		}
	}
	return rows.Err()
}
