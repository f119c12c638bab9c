package join

import (
	"slices"

	"github.com/millrace/millrace/internal/buffer"
)

const (
	// prefetchSlots is the number of keys whose stored groups are prefetched together.
	prefetchSlots = 64
	// prefetchBytes bounds the encoded keys of one prefetch.
	prefetchBytes = 16 << 10
)

// prefetch loads the stored groups of the next slots into the CPU cache, so that their cache misses overlap.
func (j *Operator) prefetch(first int) {
	if j.warmer == nil || !j.keep || !j.warmer.NeedsWarming() {
		return
	}
	j.ahead, j.aheadBytes = j.ahead[:0], buffer.Resize(j.aheadBytes, prefetchBytes)[:0]
	for slot := first; slot < min(first+prefetchSlots, j.table.Len()); slot++ {
		if j.keyOf(slot, 0); len(j.aheadBytes)+len(j.sides)*len(j.key) > prefetchBytes {
			break
		}
		for s := range j.sides {
			if at := len(j.aheadBytes); !j.sides[s].transient {
				j.key[1] = byte(1 + s)
				j.aheadBytes = append(j.aheadBytes, j.key...)
				j.ahead = append(j.ahead, slices.Clip(j.aheadBytes[at:]))
			}
		}
	}
	j.warmer.Warm(j.ahead)
}
