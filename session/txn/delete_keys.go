package txn

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// DeleteKeys deletes rows of a table at one tick, which it returns. It checks neither privileges nor constraints. It runs the actions of
// foreign keys, unless one of them fails permanently.
func (wr *Writer) DeleteKeys(ctx context.Context, log *streamv1.Stream, keys [][]record.Value) (ids.Tick, error) {
	if len(wr.catalog.Snapshot().Referrers[ids.StreamID(log.Id)]) > 0 {
		if tick, err := wr.deleteWithActions(ctx, log, keys); err == nil || !failsOnRows(err) {
			return tick, err
		}
	}
	set, tombstones := wr.engine.newCommitSet(), make([]keyValue, len(keys))
	for i, key := range keys {
		tombstones[i].key = record.AppendKey(nil, key)
	}
	if err := set.addRows(log, 0, tombstones); err != nil {
		return 0, err
	}
	tick, err := wr.apply(ctx, set)
	wr.reader.Acknowledge(tick)
	return tick, err
}

// failsOnRows reports whether an error is about the values or the number of rows, so that a retry would meet it again.
func failsOnRows(err error) bool {
	f, ok := errors.AsType[*fault.Error](err)
	return ok && slices.ContainsFunc([]string{"22", "23", "53200", "54"}, func(class string) bool { return strings.HasPrefix(f.GetSQLState(), class) })
}

func (wr *Writer) deleteWithActions(ctx context.Context, log *streamv1.Stream, keys [][]record.Value) (ids.Tick, error) {
	table, err := wr.catalog.Snapshot().CurrentTable(log.Id)
	if err != nil {
		return 0, err
	}
	given, same := &syntax.Given{}, []string{}
	for i, name := range log.PrimaryKey {
		f := table.Columns[table.Columns.Index(name)]
		f.Name = fmt.Sprint("k", i)
		given.Columns, same = append(given.Columns, f), append(same, "t."+syntax.Quoted(name)+" = erased."+f.Name)
	}
	given.Rows = record.NewDelta(given.Columns, len(keys))
	for _, key := range keys {
		for i, v := range key {
			given.Rows.Cols[i].AppendValue(v)
		}
		given.Rows.N++
	}
	parsed, err := parser.Parse("DELETE FROM " + syntax.Quoted(table.Name) + " AS t USING (SELECT 1) AS erased WHERE " + strings.Join(same, " AND "))
	if err != nil {
		return 0, err
	}
	st := parsed[0].(*syntax.Delete)
	st.Rows.From[1].Sub = &syntax.Select{Base: st.Base, Given: given}
	wr.unchecked = true
	defer func() { wr.unchecked = false }()
	_, err = wr.Change(ctx, st, nil)
	return wr.reader.Seen, err
}
