package bind

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
)

// inLabelOrder lets rows that are sorted by enums be sorted by the places of their labels.
func (a *Analyzer) inLabelOrder(r *tree.Rel, order []tree.SortColumn) (*tree.Rel, []tree.SortColumn, error) {
	b := &Binder{a: a, src: a.Src}
	var items []tree.Item
	out := slices.Clone(order)
	for i, k := range order {
		n := a.ColumnNode(k.ID, 0)
		by, err := b.Typer().SortKey(n)
		if err != nil {
			return nil, nil, err
		}
		if by != n {
			out[i].ID = a.NewColumn("", by.Type)
			items = append(items, tree.Item{ID: out[i].ID, Node: by})
		}
	}
	return tree.Extend(r, items...), out, nil
}

// leastLabel makes min() and max() of an enum those of its labels' places, and returns the enum; nil: it is another aggregate.
func (b *Binder) leastLabel(agg *tree.Aggregate) (*record.Enum, error) {
	if agg.Func != plan.AggMin && agg.Func != plan.AggMax || agg.Arg == nil || agg.Arg.Type != record.Text {
		return nil, nil
	}
	e := b.Typer().EnumOf(agg.Arg)
	if e == nil {
		return nil, nil
	}
	var err error
	agg.Arg, err = b.Typer().EnumPosition(agg.Arg, e)
	agg.Type = record.BigInt
	return e, err
}
