package graph

import (
	"slices"

	"github.com/millrace/millrace/internal/ids"
)

// Slots has the cluster's partition for each slot of a view or a source. It is immutable. It is empty for a source of a view that has failed
// to compile.
type Slots []ids.PartitionID

// Find returns the slot that a partition of the cluster has.
func (s Slots) Find(p ids.PartitionID) (slot ids.Slot, ok bool) {
	if len(s) == 0 {
		return 0, false
	}
	if at := int(p) - int(s[0]); at >= 0 && at < len(s) && s[at] == p { // most lists are consecutive
		return ids.Slot(at), true
	}
	at := slices.Index(s, p)
	return ids.Slot(at), at >= 0
}

// Of is Find for a partition that is known to have a slot.
func (s Slots) Of(p ids.PartitionID) ids.Slot {
	slot, _ := s.Find(p)
	return slot
}

// Among returns those of some partitions that have a slot. The argument and the result are sorted, and may share their memory.
func (s Slots) Among(sorted []ids.PartitionID) []ids.PartitionID {
	if len(s) == 0 {
		return nil
	}
	if first, last := s[0], s[len(s)-1]; int(last)-int(first) == len(s)-1 && slices.IsSorted(s) {
		from, _ := slices.BinarySearch(sorted, first)
		to, _ := slices.BinarySearch(sorted, last+1)
		return sorted[from:to]
	}
	return slices.DeleteFunc(slices.Clone(sorted), func(p ids.PartitionID) bool { return !slices.Contains(s, p) })
}

// lowestPartitions returns the partitions below n.
func lowestPartitions(n int) Slots {
	s := make(Slots, n)
	for i := range s {
		s[i] = ids.PartitionID(i)
	}
	return s
}
