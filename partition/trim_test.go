package partition

import (
	"bytes"
	"testing"

	"github.com/millrace/millrace/internal/ids"
)

// TestTrimsDontOverlap: who removes a log's front record by record has each key deleted once, and all below the batch that stays.
func TestTrimsDontOverlap(t *testing.T) {
	const batches, each = 10, 3
	r := &replica{cat: &catalog{}, commit: batches, durable: batches, hard: hardState{first: 1},
		streams: map[ids.StreamID]*streamLog{1: {committed: batches * each, next: batches * each}}}
	for start := range ids.Offset(batches * each) {
		r.trim(1, start, place{base: start / each * each, lsn: LSN(start/each + 1)}, 0)
		r.trimIndex()
	}
	const last = (batches - 1) * each
	for _, want := range [][2][]byte{{logKey(0, 1, 0), logKey(0, 1, last)}, {endedKey(0, 1, 0), endedKey(0, 1, last)}, {indexKey(0, 1), indexKey(0, batches)}} {
		at := want[0]
		for _, w := range r.fx.writes {
			for _, m := range w.muts {
				if m.hi == nil || bytes.Compare(m.hi, want[0]) <= 0 || bytes.Compare(m.key, want[1]) >= 0 {
					continue
				}
				if !bytes.Equal(m.key, at) {
					t.Fatalf("a range from %x is deleted after one up to %x", m.key, at)
				}
				at = m.hi
			}
		}
		if !bytes.Equal(at, want[1]) {
			t.Errorf("deleted up to %x, want %x", at, want[1])
		}
	}
}
