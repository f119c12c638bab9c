package aggregate

import (
	"math"
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// sortedKeys lets the partial phase of a scan emit its groups early while their only key ascends. The groups are then runs of rows, and
// need no hash table. A group gets several partials if its run continues after it was emitted, or if the key descends after all. The final
// phase adds them like those of several partitions.
type sortedKeys struct {
	ascending bool // the aggregate qualifies, and its keys have not descended so far
	runs      bool // the slots are runs, whose keys are in keyCols
	last      int64
}

func newSortedKeys(b *operator.Builder) sortedKeys {
	p := b.Op.Aggregate
	qualifies := b.Env.CombineBytes > 0 && p.Phase == plan.AggPartial && p.Session == nil && p.Panes == nil &&
		len(p.Keys) == 1 && b.In.Schema[p.Keys[0]].Type.Layout() == record.LayoutInts && !slices.ContainsFunc(p.Aggs, plan.Agg.KeepsValues)
	return sortedKeys{ascending: qualifies, last: math.MinInt64}
}

// followOrder chooses how the next rows are grouped, and emits the groups so far if it can or must.
func (a *Operator) followOrder(in *record.Delta) error {
	s, key := &a.sorted, &in.Cols[a.keys[0]]
	if in.N == 0 {
		return nil
	}
	keys := key.Ints[:in.N]
	s.ascending, s.last = key.Validity == nil && keys[0] >= s.last && slices.IsSorted(keys), keys[in.N-1]
	if s.ascending && a.table.Len() < batch.ChunkRows || !s.ascending && !s.runs {
		return nil
	}
	a.apart.can = false
	err := a.endGroups(a.table.Len())
	s.runs = s.ascending
	return err
}

// assignRuns gives each run of equal keys a slot.
func (a *Operator) assignRuns(in *record.Delta) []int32 {
	known, slots := &a.keyCols.Cols[0], buffer.Resize(a.apart.slots, in.N)
	n := known.N
	keys := slices.Grow(known.Ints, in.N)[:n+in.N]
	for i, key := range in.Cols[a.keys[0]].Ints[:in.N] {
		if n == 0 || key != keys[n-1] {
			keys[n] = key
			n++
		}
		slots[i] = int32(n - 1)
	}
	known.Ints, known.N, a.apart.slots = keys[:n], n, slots
	a.table.SetLen(n)
	return slots
}
