package replica

import (
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/storage"
)

// A gap is a run of committed entries that the primary has swept from its index. A replica copy reports it with the entry that
// follows. That entry is committed too, and the whole gap has the term of the entry before it.

// takeAfterGap is take for an entry that follows a gap, whose entries have the given term.
func (r *Replica) takeAfterGap(now time.Duration, e *entry, gapTerm logformat.Term) bool {
	last := e.LSN - 1
	if last <= r.commit && last < r.hard.First {
		return r.take(e) // the terms of these committed entries are forgotten
	}
	// This log may reach into the gap, with entries of the gap or with others that were never committed.
	overlap := min(r.end, last)
	if agrees := r.hist.Floor(gapTerm, overlap); agrees < overlap && !r.cutTo(agrees) {
		return false
	}
	if r.end >= last {
		return r.take(e)
	}
	if !r.garbage.hasGaps {
		r.garbage.hasGaps = true
		r.write(r.garbageMut())
	}
	if !r.accept(e) {
		return false
	}
	// Recovery needs an index without gaps from the commit LSN on, so the entry is written as committed. The commit LSN is ahead
	// of the disk until then, as after a reset. That is harmless, because a replica that lacks committed entries is a learner.
	r.commitThrough(now, r.end)
	r.tail.reset()
	r.end, r.commit = last, last
	r.push(e)
	r.fx.Writes[len(r.fx.Writes)-1].Commit = e.LSN
	r.commitThrough(now, e.LSN)
	r.agreed = e.LSN
	return true
}

// CommitIsStored reports whether all committed entries are on disk. They may not be after a gap or a reset.
func (r *Replica) CommitIsStored() bool { return r.commit <= r.durable && r.opDone >= r.loadOp }

// skipRemoved makes a stream's log continue at an entry whose predecessors were in gaps. Retention has removed them, and therefore
// all earlier batches.
func (r *Replica) skipRemoved(st *streamLog, e *entry) {
	s := e.Stream
	muts := append(r.indexGarbage(st.firstLSN, e.LSN), r.deleteBelow(s, st, e.Base)...)
	// The markers of these transactions may have been in a gap. A sweep keeps every entry of a transaction that has records left.
	for _, t := range st.open {
		muts = append(muts, logformat.Mutation{Key: logformat.OpenKey(r.id, s, t.producer)})
	}
	st.open, st.firstLSN, st.since = nil, 0, 0
	st.start, st.committed, st.next = e.Base, e.Base, e.Base
	st.startBytes, st.committedBytes, st.nextBytes = e.StreamBytes, e.StreamBytes, e.StreamBytes
	fact := logformat.StreamState{Start: st.start, StartBytes: st.startBytes, Next: st.next, NextBytes: st.nextBytes, LastTick: st.lastTick, LastTime: st.lastTime}
	r.write(append(muts, logformat.Mutation{Key: logformat.StreamKey(r.id, s), Value: fact.Append(nil)})...)
}

// deleteBelow returns the deletions of a stream's batches below an offset.
func (r *Replica) deleteBelow(s ids.StreamID, st *streamLog, to ids.Offset) []logformat.Mutation {
	// Each deletion begins where the last one ended: n nested ranges cost every reader of the store n² until they are flushed.
	from := st.deletedTo
	if to <= from {
		return nil
	}
	st.deletedTo = to
	return []logformat.Mutation{
		{Key: storage.LogKey(r.id, s, from), End: storage.LogKey(r.id, s, to)},
		{Key: logformat.EndedKey(r.id, s, from), End: logformat.EndedKey(r.id, s, to)},
	}
}
