package sorting

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/record"
)

// pushFirst takes rows of a top-N of which only the first row of a group counts, and none is taken back. Those that a row of the same tick goes before are
// let go at once: a join in front may make any number of them, each as wide as both of its sides.
func (t *topN) pushFirst(in *record.Delta) error {
	if t.chosen {
		t.chosen = false
		return t.delta.Push(in)
	}
	pick, err := t.foremost(in)
	if err != nil {
		return err
	}
	return t.delta.PushRows(in, pick)
}

// FilterColumns implements operator.Chooser.
func (t *topN) FilterColumns() []int {
	if !t.early {
		return nil
	}
	cols := slices.Clone(t.keys)
	for _, k := range t.codec.Order {
		cols = append(cols, k.Col)
	}
	return cols
}

// Filter implements operator.Chooser.
func (t *topN) Filter(in *record.Delta) ([]int32, error) {
	pick, err := t.foremost(in)
	t.chosen = len(pick) > 0
	return pick, err
}

// foremost returns the rows of in that may be the first of their groups: the caller adds just these to delta.
func (t *topN) foremost(in *record.Delta) ([]int32, error) {
	slots, err := t.slotsOf(in)
	if err != nil {
		return nil, err
	}
	t.best = buffer.Extend(t.best, t.table.Len())
	pick, base := t.pick[:0], t.delta.Rows.N
	for i, slot := range slots {
		if in.Weight(i) <= 0 {
			continue
		}
		order := -1
		if at := int(t.best[slot]) - 1; at >= base {
			order = t.compareOrder(in, i, in, int(pick[at-base]))
		} else if at >= 0 {
			order = t.compareOrder(in, i, &t.delta.Rows, at)
		}
		if order > 0 {
			continue
		}
		pick = append(pick, int32(i)) // with others that tie, of which addFirst chooses
		t.slots.Append(slot)
		if order < 0 {
			t.best[slot] = int32(base + len(pick))
		}
	}
	t.pick = pick
	return pick, nil
}

// slotsOf gives the rows of a chunk the slots of their groups.
func (t *topN) slotsOf(in *record.Delta) ([]int32, error) {
	if len(t.keys) > 0 {
		return t.table.Assign(in, t.keys)
	}
	return t.table.AssignSingleGroup(in.N), nil
}

// compareOrder compares row i of a with row j of b as the bytes of sortkey.Codec.AppendOrder do.
func (t *topN) compareOrder(a *record.Delta, i int, b *record.Delta, j int) int {
	if k := t.codec.Order; len(k) == 1 {
		x, y := &a.Cols[k[0].Col], &b.Cols[k[0].Col]
		if x.Type.Layout() == record.LayoutInts && x.Validity == nil && y.Validity == nil {
			order := cmp.Compare(x.Ints[i], y.Ints[j])
			if k[0].Desc {
				return -order
			}
			return order
		}
	}
	t.orders[0] = t.codec.AppendOrder(t.orders[0][:0], a, i)
	t.orders[1] = t.codec.AppendOrder(t.orders[1][:0], b, j)
	return bytes.Compare(t.orders[0], t.orders[1])
}
