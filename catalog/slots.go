package catalog

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/ring"
)

// A table or view hashes its rows to slots, and ViewDef.Slots has the cluster's partition for each. An object that is narrower than the cluster is
// created where the fewest of its kind are. A slot never moves: a replacement keeps the list, and a widening appends to it.

// SlotPartition returns the cluster's partition for a slot of a view. v may be nil.
func SlotPartition(v *internalv1.ViewDef, slot ids.Slot) ids.PartitionID {
	if slots := v.GetSlots(); len(slots) > 0 {
		return ids.PartitionID(slots[slot])
	}
	return ids.PartitionID(slot)
}

// ViewPartitions returns the cluster's partition for each slot of a view, or of a table's rows.
func ViewPartitions(st *internalv1.ClusterState, v *internalv1.ViewDef) []ids.PartitionID {
	parts := make([]ids.PartitionID, ViewWidth(st, v))
	for slot := range parts {
		parts[slot] = SlotPartition(v, ids.Slot(slot))
	}
	return parts
}

// LockedWidth returns a number that grows whenever some tables come to occupy another partition of the cluster. Those that begin at partition 0
// overlap, so only the widest of them counts. original is the width of a log without a Topic.
func LockedWidth(tables []*internalv1.StreamDef, original uint32) uint32 {
	var lowest, others uint32
	for _, def := range tables {
		if t := def.GetStream().GetTopic(); t.GetShift() == 0 {
			lowest = max(lowest, cmp.Or(t.GetPartitions(), original))
		} else {
			others += t.Partitions
		}
	}
	return lowest + others
}

// placeTable returns the Topic of a new table's log.
func placeTable(st *internalv1.ClusterState, cmd header, def *internalv1.StreamDef, width int) *millracev1.Topic {
	if def.Internal && def.Temporary == nil || !isSpread(st, cmd, width) {
		return DirectTopic(st, width)
	}
	first := leastUsed(st, width, 0, func(v *internalv1.ViewDef) bool { return v.Table != 0 })
	if first == 0 {
		return DirectTopic(st, width)
	}
	return &millracev1.Topic{Partitions: uint32(width), ClusterPartitions: st.PartitionCount, Shift: uint32(first)}
}

// rowSlots returns the slots of a table's rows, which are stored beside its log.
func rowSlots(st *internalv1.ClusterState, log *streamv1.Stream) []uint32 {
	if layout := Layout(st, log); !layout.Direct() {
		return slotsOf(layout)
	}
	return nil
}

// placeView returns the slots of a view that has no state yet. Where the choice makes no difference, it begins with its first input, so that
// rows need not cross the network.
func placeView(st *internalv1.ClusterState, cmd header, def *internalv1.ViewDef) []uint32 {
	width := ViewWidth(st, def)
	if !isSpread(st, cmd, width) {
		return nil
	}
	var input ids.PartitionID
	if inputs := depgraph.InputsOf(def); len(inputs) > 0 {
		if s := StreamByID(st, inputs[0]); s != nil {
			input, _ = Layout(st, s.Stream).Place(0)
		} else {
			input = SlotPartition(ViewByID(st, inputs[0]), 0)
		}
	}
	first := leastUsed(st, width, int(input), func(v *internalv1.ViewDef) bool { return v.Table == 0 })
	return slotsOf(ring.Topic{Partitions: width, Cluster: CurrentPartitions(st), Shift: first})
}

// replacementSlots returns the slots of a view that replaces another one.
func replacementSlots(st *internalv1.ClusterState, cmd header, def, old *internalv1.ViewDef) []uint32 {
	width := ViewWidth(st, def)
	switch {
	case width == ViewWidth(st, old):
		return old.Slots
	case def.Widening.GetFrom() != old.Id:
		return placeView(st, cmd, def)
	case len(old.Slots) == 0:
		return nil
	}
	slots, used := slices.Clone(old.Slots), make([]bool, CurrentPartitions(st))
	for _, p := range slots {
		used[p] = true
	}
	for p := slots[len(slots)-1]; len(slots) < width; p = (p + 1) % st.PartitionCount {
		if !used[p] {
			slots = append(slots, p)
		}
	}
	return slots
}

// changelogTopic returns the Topic of a view's changelog, which is stored beside the rows.
func changelogTopic(st *internalv1.ClusterState, v *internalv1.ViewDef) *millracev1.Topic {
	width := uint32(ViewWidth(st, v))
	t := &millracev1.Topic{Partitions: width, ClusterPartitions: width, LaneOf: v.Id}
	if len(v.Slots) == 0 {
		return t
	}
	t.ClusterPartitions, t.Shift = st.PartitionCount, v.Slots[0]
	for i, p := range v.Slots { // a view that was widened after a growth has gaps
		switch n := len(t.Extents); {
		case n == 0 && p == (t.Shift+uint32(i))%t.ClusterPartitions:
		case n > 0 && p == v.Slots[i-1]+1:
			t.Extents[n-1].Count++
		default:
			t.Extents = append(t.Extents, &millracev1.Extent{First: p, Count: 1})
		}
	}
	return t
}

func isSpread(st *internalv1.ClusterState, cmd header, width int) bool {
	return width < CurrentPartitions(st) && cmd.has(narrowObjectsSpread)
}

// leastUsed returns the first of width consecutive partitions, which may wrap around, with the fewest slots of the narrow views that count. Among
// equal ones, it takes the first from a partition on.
func leastUsed(st *internalv1.ClusterState, width, from int, counts func(*internalv1.ViewDef) bool) int {
	n := CurrentPartitions(st)
	used := make([]int, n)
	for _, v := range st.Views {
		if slots := ViewWidth(st, v); slots < n && v.ReplacedBy == 0 && counts(v) {
			for slot := range ids.Slot(slots) {
				used[SlotPartition(v, slot)]++
			}
		}
	}
	// The sums are relative to that of the first candidate.
	best, least, sum := from, 0, 0
	for first := from + 1; first < from+n; first++ {
		if sum += used[(first+width-1)%n] - used[(first-1)%n]; sum < least {
			best, least = first%n, sum
		}
	}
	return best
}

func slotsOf(layout ring.Topic) []uint32 {
	slots := make([]uint32, layout.Partitions)
	for i := range slots {
		p, _ := layout.Place(i)
		slots[i] = uint32(p)
	}
	return slots
}
