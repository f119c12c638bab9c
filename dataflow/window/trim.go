package window

import (
	"bytes"
	"slices"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/rowtree"
	"github.com/millrace/millrace/dataflow/sortkey"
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

func newWindowTrim(b *operator.Builder) (*windowTrim, error) {
	p := b.Op.Window
	micros, rows, ok := p.Lookback()
	if !ok || p.Trim.Delay < 0 || len(p.Order) == 0 || p.Order[0] != (plan.SortKey{Col: p.Trim.Col}) {
		return nil, operator.Defect("operator %d cannot discard rows by column %d", b.Index, p.Trim.Col)
	}
	t := &windowTrim{order: p.Order[0], delay: operator.Later(p.Trim.Delay, micros), keep: int(rows), time: record.NewColumn(b.In.Schema[p.Trim.Col].Type, 1)}
	return t, b.CheckTimeColumn(p.Trim.Col)
}

// apply trims a partition in which so many rows have changed. It discards at most backlogRows more than that, which bounds its
// memory after a backfill.
func (t *windowTrim) apply(tree *rowtree.Tree, partition []byte, horizon int64, changed int) error {
	cutoff := operator.Earlier(horizon, t.delay)
	if cutoff == operator.NoWatermark {
		return nil
	}
	t.time.Reset()
	t.time.AppendInt(cutoff)
	t.upTo = sortkey.AppendValue(t.upTo[:0], &t.time, 0, &t.order)
	if err := tree.Open(partition); err != nil {
		return err
	}
	var final []rowtree.Change
	cursor := tree.Cursor()
	err := cursor.Above(rowtree.Key{}, func(r rowtree.Entry) (bool, error) {
		if bytes.Compare(r.Order[:min(len(r.Order), len(t.upTo))], t.upTo) > 0 {
			return false, nil
		}
		final = append(final, rowtree.Change{Bytes: slices.Concat(r.Order, r.Row), OrderEnd: len(r.Order), Weight: -r.Weight})
		return len(final) < t.keep+changed+backlogRows, nil
	})
	if err != nil || len(final) <= t.keep {
		return err
	}
	return tree.Apply(final[:len(final)-t.keep])
}
