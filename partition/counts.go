package partition

import (
	"sync/atomic"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/replica"
)

// Taken is what came into a stream in the partitions whose primary is here, since the process began: each acknowledged batch once,
// those that a producer sent again and those that a compaction copied not.
type Taken struct {
	Records uint64
	Bytes   uint64 // of payloads, as they are stored
}

// Log identifies a stream's log in one partition.
type Log struct {
	Partition ids.PartitionID
	Stream    ids.StreamID
}

type taken struct{ records, bytes atomic.Uint64 }

// counted is done with the batch counted, if it was taken.
func (c *counts) counted(log Log, bytes int, done func(replica.AppendResult, error)) func(replica.AppendResult, error) {
	return func(res replica.AppendResult, err error) {
		if err == nil && !res.Duplicate {
			t, ok := c.taken.Load(log)
			if !ok {
				t, _ = c.taken.LoadOrStore(log, &taken{})
			}
			t.(*taken).records.Add(uint64(res.Count))
			t.(*taken).bytes.Add(uint64(bytes))
		}
		done(res, err)
	}
}

// forget drops the counts of streams that are gone.
func (c *counts) forget(cat *replica.Catalog) {
	c.taken.Range(func(id, _ any) bool {
		if cat.Dropped(id.(Log).Stream) {
			c.taken.Delete(id)
		}
		return true
	})
}

// Taken returns what came into each stream. A stream without records may be missing.
func (h *Host) Taken() map[ids.StreamID]Taken {
	out := map[ids.StreamID]Taken{}
	h.counts.taken.Range(func(id, t any) bool {
		sum := out[id.(Log).Stream]
		out[id.(Log).Stream] = Taken{sum.Records + t.(*taken).records.Load(), sum.Bytes + t.(*taken).bytes.Load()}
		return true
	})
	return out
}

// TakenByLog returns the records of Taken for each partition.
func (h *Host) TakenByLog() map[Log]uint64 {
	out := map[Log]uint64{}
	h.counts.taken.Range(func(id, t any) bool {
		out[id.(Log)] = t.(*taken).records.Load()
		return true
	})
	return out
}

// Refusals returns how many appends were refused since the process began, by reason; see fault.Error.GetReason.
func (h *Host) Refusals() map[string]uint64 { return h.counts.refusals.All() }
