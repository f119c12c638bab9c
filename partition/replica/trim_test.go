package replica

import (
	"bytes"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/storage"
)

// TestTrimsDontOverlap: who removes a log's front record by record has each key deleted once, and all below the batch that stays.
func TestTrimsDontOverlap(t *testing.T) {
	const batches, each = 10, 3
	r := New(0, "a", 1, &Options{}, nil, 16)
	r.log.commit, r.log.durable = batches, batches
	r.log.streams[1] = &streamLog{committed: batches * each, next: batches * each}
	for start := range ids.Offset(batches * each) {
		r.Retention().Trim(1, start, logformat.Position{Base: start / each * each, LSN: logformat.LSN(start/each + 1)}, 0)
		r.Retention().TrimIndex()
	}
	const last = (batches - 1) * each
	for _, want := range [][2][]byte{{storage.LogKey(0, 1, 0), storage.LogKey(0, 1, last)}, {logformat.EndedKey(0, 1, 0), logformat.EndedKey(0, 1, last)}, {logformat.IndexKey(0, 1), logformat.IndexKey(0, batches)}} {
		at := want[0]
		for _, w := range r.fx.Writes {
			for _, m := range w.Mutations {
				if m.End == nil || bytes.Compare(m.End, want[0]) <= 0 || bytes.Compare(m.Key, want[1]) >= 0 {
					continue
				}
				if !bytes.Equal(m.Key, at) {
					t.Fatalf("a range from %x is deleted after one up to %x", m.Key, at)
				}
				at = m.End
			}
		}
		if !bytes.Equal(at, want[1]) {
			t.Errorf("deleted up to %x, want %x", at, want[1])
		}
	}
}

// TestCopyOfRemovedBatches: a copy gets an entry for each batch that retention has removed from one stream while another still has older ones. Their log
// is deleted once, not once for each.
func TestCopyOfRemovedBatches(t *testing.T) {
	r := New(0, "a", 1, &Options{}, nil, 16)
	ranges := 0
	for i := range 100 {
		for _, m := range r.log.noteEntry(&entry{Entry: logformat.Entry{Header: logformat.Header{Stream: 1, Base: ids.Offset(i), Count: 1, LSN: logformat.LSN(i + 1)}, Gone: i >= 3}}) {
			if m.End != nil {
				ranges++
			}
		}
	}
	if st := r.log.streams[1]; ranges != 2 || st.start != 100 {
		t.Errorf("%d ranges are deleted, and the log starts at %d; want those of batches and of transactions, and 100", ranges, st.start)
	}
}
