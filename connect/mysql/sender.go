package mysql

import (
	"context"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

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

// rowKey makes the key of the stream's records for a row; nil: its key has a NULL, and so it isn't there.
func (s *source) rowKey(row [][]byte) ([]byte, error) {
	key := make([]record.Value, len(s.key))
	for i, k := range s.key {
		if row[k] == nil {
			return nil, nil
		}
		var err error
		if key[i], err = s.columns[k].Parse(string(row[k])); err != nil {
			return nil, fault.Wrap(fault.Invalid, err, "the key %q of a row can't be read", row[k])
		}
	}
	return connect.RowKey(key), nil
}
