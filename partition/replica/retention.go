package replica

import (
	"cmp"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/storage"
)

// ErrLogChanged means that a log changed while it was read without the replica's lock. The work can be repeated.
var ErrLogChanged = fault.New(fault.Unavailable, "the log has changed")

// Retention removes the oldest batches of the streams, and the index entries and producers that are no longer needed. It also replicates the
// resulting start offsets: a primary announces them, and a follower confirms them once it has applied them.
type Retention struct {
	member *membership
	log    *entryLog
	peers  *PeerTracker
	fx     *Effects

	applied appliedStarts
}

// appliedStarts is the newest announcement that a follower has applied. Its trims are on disk once write number op is.
type appliedStarts struct {
	term        logformat.Term
	version, op uint64
}

// Trim makes a stream's log begin at start and removes the batches below `at`: the committed batch that holds start, or the committed end.
// No object whose id is since or higher has needed them.
func (rt *Retention) Trim(s ids.StreamID, start ids.Offset, at logformat.Position, since ids.StreamID) {
	st := rt.log.streams[s]
	if st == nil || rt.member.role == RoleFailed || start <= st.start || start > st.committed {
		return
	}
	deletes := append(st.deleteBelow(rt.log.id, s, at.Base), rt.log.garbage.add(rt.log.id, st.firstLSN, cmp.Or(at.LSN, rt.log.commit+1))...)
	if at.LSN == 0 && at.Base < st.committed { // batches were committed after the search; the index must keep them
		at.LSN = st.firstLSN
	}
	st.start, st.startBytes, st.firstLSN, st.since = start, at.Bytes, at.LSN, since
	if at.LSN == 0 && st.next > st.committed { // the first batch is an uncommitted one
		for lsn := rt.log.commit + 1; lsn <= rt.log.end; lsn++ {
			if e := rt.log.tail.at(lsn); e.Stream == s && !e.Gone {
				st.firstLSN = lsn
				break
			}
		}
	}
	st.dropRecent(func(e *entry) bool { return e.End() <= start })
	fact := logformat.StreamState{Start: start, StartBytes: at.Bytes, Next: st.committed, NextBytes: st.committedBytes, LastTick: st.lastTick, LastTime: st.lastTime}
	rt.log.write(append(deletes, logformat.Mutation{Key: logformat.StreamKey(rt.log.id, s), Value: fact.Append(nil)}, rt.trimmedMut(s, st))...)
	rt.peers.announceStarts()
}

func (rt *Retention) trimmedMut(s ids.StreamID, st *streamLog) logformat.Mutation {
	fact := logformat.TrimState{Start: st.start, Since: st.since}
	return logformat.Mutation{Key: logformat.TrimmedKey(rt.log.id, s), Value: fact.Append(nil)}
}

// NoteSince sets the value of LogSince for a log's current start.
func (rt *Retention) NoteSince(s, since ids.StreamID) {
	st := rt.log.streams[s]
	if st == nil || rt.member.role == RoleFailed || st.since == since {
		return
	}
	st.since = since
	rt.log.write(rt.trimmedMut(s, st))
	rt.peers.announceStarts()
}

// DateStarts sets LogSince to next, the ID of the next object, for the trimmed logs where it is unknown.
func (rt *Retention) DateStarts(next ids.StreamID) {
	for s, st := range rt.log.streams {
		if st.start > 0 && st.since == 0 {
			rt.NoteSince(s, next)
		}
	}
}

// TrimIndex removes the part of the index below which no stream has a batch. The entry at the commit LSN stays: the log's
// end is known by it.
func (rt *Retention) TrimIndex() {
	first := min(rt.log.commit, rt.log.durable)
	for _, st := range rt.log.streams {
		if st.firstLSN != 0 {
			first = min(first, st.firstLSN)
		}
	}
	if first <= rt.log.hard.First || rt.member.role == RoleFailed {
		return
	}
	deletes := []logformat.Mutation{{Key: logformat.IndexKey(rt.log.id, rt.log.hard.First), End: logformat.IndexKey(rt.log.id, first)}} // not from 0: see deleteBelow
	if rt.log.garbage.stored {
		deletes = append(deletes, logformat.Mutation{Key: logformat.PinKey(rt.log.id, rt.log.hard.First), End: logformat.PinKey(rt.log.id, first)})
	}
	rt.log.hard.First = first
	terms := len(rt.log.hist.Starts)
	if epoch := rt.log.hist.Trim(first); len(rt.log.hist.Starts) < terms {
		deletes = append(deletes, logformat.Mutation{Key: storage.EpochKey(rt.log.id, 0), End: storage.EpochKey(rt.log.id, epoch)})
	}
	rt.log.write(append(deletes, rt.log.stateMut())...)
}

// StartsApplied reports that a follower has trimmed its logs as announced. The primary is notified once that is durable.
func (rt *Retention) StartsApplied(t StartOffsets) {
	if t.term != rt.log.hard.Term || t.version == 0 {
		return
	}
	for _, s := range t.Starts {
		if log := rt.log.streams[ids.StreamID(s.Stream)]; log != nil && log.start < ids.Offset(s.Start) {
			return // this replica's commit LSN has not reached the new start yet
		}
	}
	rt.applied, rt.fx.Ack = appliedStarts{t.term, t.version, rt.log.writes.last}, true
}

// AnnounceStarts makes the primary send its start offsets to all followers again, and returns the version for StartsConfirmed.
func (rt *Retention) AnnounceStarts() (version uint64) {
	rt.peers.announceStarts()
	return rt.peers.startsVersion
}

// StartsConfirmed reports whether all in-sync replicas have a version of the start offsets on disk. Errors: NotPrimary, and those of Readable.
func (rt *Retention) StartsConfirmed(version uint64) (bool, error) {
	err, done := rt.member.readable(), true
	if err == nil && (rt.member.role != RolePrimary || rt.peers.startsVersion < version) {
		err = rt.member.movedError()
	}
	for _, peer := range rt.peers.all {
		done = done && (!peer.counts() || peer.trimmed >= version)
	}
	return done, err
}

// durableStarts returns the version of the current primary's start offsets that this follower has on disk, or 0.
func (rt *Retention) durableStarts() uint64 {
	if rt.applied.term != rt.log.hard.Term || rt.log.writes.done < rt.applied.op {
		return 0
	}
	return rt.applied.version
}

// Cleaning is how far a topic's log is to be compacted.
type Cleaning struct {
	To         ids.Offset // below it, only the last record of each key stays
	Tombstones ids.Offset // below it, tombstones are removed
}

// SetCleaning records how far a topic is to be compacted. A primary sends that to its followers. It returns false if the log does not exist.
func (rt *Retention) SetCleaning(s ids.StreamID, c Cleaning) bool {
	st := rt.log.streams[s]
	if st == nil {
		return false
	}
	st.clean = c
	rt.peers.announceStarts()
	return true
}

// ExpireProducer forgets a producer, unless it has appended since cutoff, or has an open transaction or an uncommitted batch.
func (rt *Retention) ExpireProducer(k logformat.ProducerKey, cutoff ids.Tick) {
	rec, err := rt.log.producers.get(k)
	if err != nil || rec == nil || rec.Tick >= cutoff || rec.Session().Open || rec.Len > 0 && rec.Results[rec.Len-1].LSN > rt.log.commit {
		return
	}
	delete(rt.log.producers.entries, k)
	rt.log.garbage.examinePins()
	rt.log.write(logformat.Mutation{Key: logformat.ProducerStoreKey(rt.log.id, k)})
}
