package replica

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/storage"
)

// ErrLogChanged means that a log changed while it was read without the replica's lock. The work can be repeated.
var ErrLogChanged = fault.New(fault.Unavailable, "the log has changed")

// Trim makes a stream's log begin at start and removes the batches below `at`: the committed batch that holds start, or the committed end.
// No object whose id is since or higher has needed them.
func (r *Replica) Trim(s ids.StreamID, start ids.Offset, at logformat.Position, since ids.StreamID) {
	st := r.streams[s]
	if st == nil || r.role == RoleFailed || start <= st.start || start > st.committed {
		return
	}
	deletes := append(r.deleteBelow(s, st, at.Base), r.indexGarbage(st.firstLSN, cmp.Or(at.LSN, r.commit+1))...)
	if at.LSN == 0 && at.Base < st.committed { // batches were committed after the search; the index must keep them
		at.LSN = st.firstLSN
	}
	st.start, st.startBytes, st.firstLSN, st.since = start, at.Bytes, at.LSN, since
	if at.LSN == 0 && st.next > st.committed { // what isn't committed yet comes first now
		for lsn := r.commit + 1; lsn <= r.end; lsn++ {
			if e := r.tail.at(lsn); e.Stream == s && !e.Gone {
				st.firstLSN = lsn
				break
			}
		}
	}
	n := 0
	for n < len(st.recent) && st.recent[n].End() <= start {
		st.recentBytes -= st.recent[n].inMemory()
		n++
	}
	st.recent = slices.Delete(st.recent, 0, n)
	fact := logformat.StreamState{Start: start, StartBytes: at.Bytes, Next: st.committed, NextBytes: st.committedBytes, LastTick: st.lastTick, LastTime: st.lastTime}
	r.write(append(deletes, logformat.Mutation{Key: logformat.StreamKey(r.id, s), Value: fact.Append(nil)}, r.trimmedMut(s, st))...)
	r.startsChanged()
}

// startsChanged makes a primary tell the others where logs start.
func (r *Replica) startsChanged() {
	if r.role == RolePrimary {
		r.primary.startsVersion++
		r.wakeStreaming()
	}
}

func (r *Replica) trimmedMut(s ids.StreamID, st *streamLog) logformat.Mutation {
	fact := logformat.TrimState{Start: st.start, Since: st.since}
	return logformat.Mutation{Key: logformat.TrimmedKey(r.id, s), Value: fact.Append(nil)}
}

// NoteSince sets the value of LogSince for a log's current start.
func (r *Replica) NoteSince(s, since ids.StreamID) {
	st := r.streams[s]
	if st == nil || r.role == RoleFailed || st.since == since {
		return
	}
	st.since = since
	r.write(r.trimmedMut(s, st))
	r.startsChanged()
}

// DateStarts sets LogSince to next, the ID of the next object, for the trimmed logs where it is unknown.
func (r *Replica) DateStarts(next ids.StreamID) {
	for s, st := range r.streams {
		if st.start > 0 && st.since == 0 {
			r.NoteSince(s, next)
		}
	}
}

// TrimIndex removes the part of the index below which no stream has a batch. The entry at the commit LSN stays: the log's
// end is known by it.
func (r *Replica) TrimIndex() {
	first := min(r.commit, r.durable)
	for _, st := range r.streams {
		if st.firstLSN != 0 {
			first = min(first, st.firstLSN)
		}
	}
	if first <= r.hard.First || r.role == RoleFailed {
		return
	}
	deletes := []logformat.Mutation{{Key: logformat.IndexKey(r.id, r.hard.First), End: logformat.IndexKey(r.id, first)}} // not from 0: see deleteBelow
	if r.garbage.stored {
		deletes = append(deletes, logformat.Mutation{Key: logformat.PinKey(r.id, r.hard.First), End: logformat.PinKey(r.id, first)})
	}
	r.hard.First = first
	terms := len(r.hist.Starts)
	if epoch := r.hist.Trim(first); len(r.hist.Starts) < terms {
		deletes = append(deletes, logformat.Mutation{Key: storage.EpochKey(r.id, 0), End: storage.EpochKey(r.id, epoch)})
	}
	r.write(append(deletes, r.stateMut())...)
}

// obeyedStarts is the newest of them that is obeyed, on disk once write op is.
type obeyedStarts struct {
	term        logformat.Term
	version, op uint64
}

// StartsApplied reports that a follower has trimmed its logs as announced. The primary is notified once that is durable.
func (r *Replica) StartsApplied(t StartOffsets) {
	if t.term != r.hard.Term || t.version == 0 {
		return
	}
	for _, s := range t.Starts {
		if log := r.streams[ids.StreamID(s.Stream)]; log != nil && log.start < ids.Offset(s.Start) {
			return // it isn't known here yet that so much is committed
		}
	}
	r.trimmed, r.fx.Ack = obeyedStarts{t.term, t.version, r.op}, true
}

// AnnounceStarts makes the primary send its start offsets to all followers again, and returns the version for StartsConfirmed.
func (r *Replica) AnnounceStarts() (version uint64) {
	r.startsChanged()
	return r.primary.startsVersion
}

// StartsConfirmed reports whether all in-sync replicas have a version of the start offsets on disk. Errors: NotPrimary, and those of Readable.
func (r *Replica) StartsConfirmed(version uint64) (bool, error) {
	err, done := r.Readable(), true
	if err == nil && (r.role != RolePrimary || r.primary.startsVersion < version) {
		err = r.MovedError()
	}
	for _, peer := range r.primary.peers {
		done = done && (!peer.counts() || peer.trimmed >= version)
	}
	return done, err
}
