package replica

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// IndexState describes the entries of all streams in a replica's log.
type IndexState struct {
	First, Last logformat.LSN     // inclusive; Last is below First if there are none
	LastTick    ids.Tick          // of the last entry
	Terms       logformat.History // valid until the replica's next event
	Bytes       uint64            // of all payloads ever appended
	LiveBytes   uint64            // an upper bound for the retained batches, with their headers
}

// Index returns the state of the whole log, including uncommitted entries.
func (r *Replica) Index() IndexState {
	x := IndexState{First: r.log.hard.First, Last: r.log.end, LastTick: r.log.lastTick, Terms: r.log.hist, Bytes: r.log.endBytes}
	for _, st := range r.log.streams {
		if st.firstLSN != 0 {
			batches := min(uint64(r.log.end-st.firstLSN)+1, uint64(st.next-st.start)) // an upper bound
			x.LiveBytes += st.nextBytes - st.startBytes + batches*logformat.HeaderLen
		}
	}
	return x
}

// Replay appends an entry to a replica that was loaded from a snapshot and has no driver. It returns what the entry changes in the store, apart
// from the batch and its index entry.
func (r *Replica) Replay(stored logformat.Entry) (changes []logformat.Mutation, err error) {
	if !r.take(&entry{Entry: stored}) {
		return nil, r.member.cause
	}
	for _, w := range r.fx.Writes {
		changes = append(changes, w.Mutations...)
		if e := w.Entry; e != nil && e.ProducerRecord.Len > 0 {
			changes = append(changes, logformat.Mutation{Key: logformat.ProducerStoreKey(r.log.id, logformat.ProducerKey{Stream: e.Stream, ID: e.Producer}), Value: e.ProducerRecord.Append(nil)})
		}
	}
	r.fx.Writes = r.fx.Writes[:0]
	return changes, nil
}

// StreamExtent is the range of a stream's offsets in a partition.
type StreamExtent struct {
	Stream     ids.StreamID
	Start, End ids.Offset
	Since      ids.StreamID // see Replica.LogSince
	Evicted    bool         // some of the offsets are only in tiered storage
	// Incomplete is set by a backup if batches up to its tick were removed before it could hold them.
	Incomplete bool
}

// StreamExtents returns the offsets of all streams, including uncommitted ones, ordered by stream.
func (r *Replica) StreamExtents() []StreamExtent {
	out := make([]StreamExtent, 0, len(r.log.streams))
	for _, s := range slices.Sorted(maps.Keys(r.log.streams)) {
		if logformat.IsSegmentLog(s) {
			continue
		}
		st, start := r.log.streams[s], r.LogStart(s)
		out = append(out, StreamExtent{Stream: s, Start: start, End: st.next, Since: r.LogSince(s), Evicted: start < st.start})
	}
	return out
}
