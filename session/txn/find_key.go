package txn

import (
	"context"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/dml"
)

// FindKey looks up primary keys in a table, and returns the tick of the read and one key that exists, or nil.
func (wr *Writer) FindKey(ctx context.Context, log *millracev1.Stream, keys *record.Delta) (ids.Tick, []byte, error) {
	var tick ids.Tick
	key, err := retry.Call(ctx, retry.Promptly, func(int) (key []byte, again bool, err error) {
		tick, key, err = wr.findKeyOnce(ctx, log, keys)
		return key, reading.IsReplaced(err), err
	})
	return tick, key, err
}

func (wr *Writer) findKeyOnce(ctx context.Context, log *millracev1.Stream, keys *record.Delta) (ids.Tick, []byte, error) {
	table, err := wr.catalog.Snapshot().CurrentTable(log.Id)
	if err != nil {
		return 0, nil, err
	}
	c := newChanger(wr, &dml.Change{Table: table})
	rows := &record.Delta{N: keys.N, Cols: make([]record.Column, len(table.Columns))}
	for k, name := range table.Stream.PrimaryKey {
		c.key = append(c.key, table.Columns.Index(name))
		rows.Cols[c.key[k]] = keys.Cols[k]
	}
	texts := make([][]byte, rows.N)
	for i := range texts {
		texts[i] = c.keyOf(rows, i)
	}
	l, err := wr.reader.layoutSince(ctx, c.tablePlan(), 0)
	if err != nil {
		return 0, nil, err
	}
	existing, err := c.existing(ctx, l, rows, texts, false)
	if err != nil {
		return 0, nil, err
	}
	for _, text := range texts {
		if _, there := existing.at[string(text)]; there {
			return l.Tick, append([]byte{}, text...), nil // not nil, even for the empty key
		}
	}
	return l.Tick, nil, nil
}
