package dataflow

import (
	"bytes"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// windowTrim implements plan.Window's Trim. Whenever a partition changes, it discards the first rows, which no later change can reach.
type windowTrim struct {
	order plan.SortKey
	delay int64 // microseconds behind the horizon
	keep  int   // rows at or below that time
	time  record.Column
	upTo  []byte
}

func newWindowTrim(b *builder) (*windowTrim, error) {
	p := b.op.Window
	micros, rows, ok := p.Lookback()
	if !ok || p.Trim.Delay < 0 || len(p.Order) == 0 || p.Order[0] != (plan.SortKey{Col: p.Trim.Col}) {
		return nil, defect("operator %d cannot discard rows by column %d", b.index, p.Trim.Col)
	}
	t := &windowTrim{order: p.Order[0], delay: later(p.Trim.Delay, micros), keep: int(rows), time: record.NewColumn(b.in.schema[p.Trim.Col].Type, 1)}
	return t, b.timeColumn(p.Trim.Col)
}

// apply trims a partition in which so many rows have changed. It discards at most backlogRows more than that, which bounds its
// memory after a backfill.
func (t *windowTrim) apply(tree *rowTree, partition []byte, horizon int64, changed int) error {
	cutoff := earlier(horizon, t.delay)
	if cutoff == NoWatermark {
		return nil
	}
	t.time.Reset()
	t.time.AppendInt(cutoff)
	t.upTo = appendSorted(t.upTo[:0], &t.time, 0, &t.order)
	if err := tree.open(partition); err != nil {
		return err
	}
	var final []windowChange
	cursor := treeCursor{tree: tree}
	err := cursor.above(rowKey{}, func(r storedRow) (bool, error) {
		if bytes.Compare(r.sorted[:min(len(r.sorted), len(t.upTo))], t.upTo) > 0 {
			return false, nil
		}
		final = append(final, windowChange{key: slices.Concat(r.sorted, r.row), sorted: len(r.sorted), weight: -r.weight})
		return len(final) < t.keep+changed+backlogRows, nil
	})
	if err != nil || len(final) <= t.keep {
		return err
	}
	return tree.change(final[:len(final)-t.keep])
}
