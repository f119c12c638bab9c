package replica

import (
	"cmp"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/invariants"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// entryLog is the partition's log on this replica, with everything that is derived from its entries and must be rolled back with them.
// It turns each change into a write. It does not know the replica's role, and does not decide what is committed.
type entryLog struct {
	id  ids.PartitionID
	fx  *Effects
	cat *Catalog // of the last Apply; the entries of dropped streams have no records

	hard logformat.HardState
	hist logformat.History

	end      logformat.LSN // of the last entry, which may not be on disk yet
	endBytes uint64
	lastTick ids.Tick // of the entry at end
	lastTime int64

	commit    logformat.LSN
	commitPos commitPos

	tail     tail
	memFirst logformat.LSN // the entries from here on have their payloads in memory

	writes  writeQueue
	durable logformat.LSN // the log is on disk through this entry
	termOp  uint64        // the write of hard.Term, before which nothing is acknowledged or committed
	loadOp  uint64        // the write of the last wipe or reset, before which the store has another log's producers

	streams   streamLogs
	producers producerTable
	garbage   indexGarbage
}

// commitPos is the position of the entry at the commit LSN, to which a truncation may return.
type commitPos struct {
	tick  ids.Tick
	time  int64
	bytes uint64
}

// epoch returns the newest epoch that the replica has seen.
func (l *entryLog) epoch() ids.Epoch { return l.hard.Term.Epoch }

// write issues one atomic write, and returns its number.
func (l *entryLog) write(muts ...logformat.Mutation) uint64 {
	op := l.writes.add(l.end)
	l.fx.Writes = append(l.fx.Writes, logformat.Write{Op: op, Mutations: muts})
	return op
}

// lastWrite returns the write that the current event has issued last. The driver has not seen it yet, so it can be amended.
func (l *entryLog) lastWrite() *logformat.Write { return &l.fx.Writes[len(l.fx.Writes)-1] }

// stateMut returns the mutation that stores the hard state, with the current commit LSN.
func (l *entryLog) stateMut() logformat.Mutation {
	l.hard.Commit = l.commit
	return logformat.Mutation{Key: logformat.StateKey(l.id), Value: l.hard.Append(nil)}
}

// termMut returns the mutation that stores the terms of an epoch, or deletes them if none is left.
func (l *entryLog) termMut(e ids.Epoch) logformat.Mutation {
	key := storage.EpochKey(l.id, e)
	terms := l.hist.Of(e)
	if len(terms) == 0 {
		return logformat.Mutation{Key: key}
	}
	return logformat.Mutation{Key: key, Value: logformat.AppendTerms(nil, terms)}
}

// has reports whether the log matches one that has term t at lsn. Committed entries match every primary's log.
func (l *entryLog) has(lsn logformat.LSN, t logformat.Term) bool {
	if lsn > l.end {
		return false
	}
	if lsn <= l.commit && (lsn < l.hard.First || lsn <= l.hist.Base) {
		return true
	}
	return lsn == 0 || l.hist.At(lsn) == t
}

// posAt returns the log's payload bytes through the entry at lsn, which is in the tail or is the last one.
func (l *entryLog) posAt(lsn logformat.LSN) uint64 {
	if e := l.tail.at(lsn); e != nil {
		return e.pos()
	}
	return l.endBytes
}

// push appends an entry to the log and writes it.
func (l *entryLog) push(e *entry, onFollower bool) {
	if invariants.Enabled {
		l.checkNext(e)
	}
	var muts []logformat.Mutation
	if l.hist.Append(e.Term, e.LSN) {
		muts = []logformat.Mutation{l.termMut(e.Term.Epoch)} // in the entry's own write, so that a crash cannot separate them
	}
	l.end, l.endBytes = e.LSN, e.pos()
	l.lastTick, l.lastTime = e.Tick, e.TimeMicros
	l.tail.push(e)
	// A reset has reported that the stream starts later. The entry's transaction has ended, but its marker may be in a gap.
	obsolete := e.Gone && l.streams[e.Stream] != nil && e.End() <= l.streams[e.Stream].start
	muts = append(muts, l.noteEntry(e)...)
	if st := l.streams[e.Stream]; e.Flags != 0 && !obsolete && st != nil {
		muts = append(muts, st.open.add(l.id, e)...)
	}
	op := l.writes.add(e.LSN)
	if e.Idempotent() && !l.cat.Dropped(e.Stream) {
		l.producers.put(logformat.ProducerKey{Stream: e.Stream, ID: e.Producer}, e.ProducerRecord, op)
	}
	l.fx.Writes = append(l.fx.Writes, logformat.Write{Op: op, Entry: &e.Entry, Payload: e.Payload, OnFollower: onFollower, Commit: l.commit, Mutations: muts})
}

// checkNext asserts that an entry continues the log, and that neither ticks nor times decrease.
func (l *entryLog) checkNext(e *entry) {
	st, before := l.streams[e.Stream], l.tail.at(l.end) // nil if that entry is only on disk
	switch {
	case e.LSN != l.end+1:
		invariants.Failed("partition %d: entry %d cannot follow entry %d", l.id, e.LSN, l.end)
	case before != nil && (e.Tick < before.Tick || e.TimeMicros < before.TimeMicros):
		invariants.Failed("partition %d: entry %d of tick %d and time %d after tick %d and time %d",
			l.id, e.LSN, e.Tick, e.TimeMicros, before.Tick, before.TimeMicros)
	case st != nil && !e.Gone && e.Base != st.next:
		invariants.Failed("partition %d, stream %d: got offset %d, expected %d", l.id, e.Stream, e.Base, st.next)
	}
}

// noteEntry adds a new entry to its stream's log, and returns what must be stored with it.
func (l *entryLog) noteEntry(e *entry) []logformat.Mutation {
	if l.cat.Dropped(e.Stream) {
		return l.garbage.add(l.id, e.LSN, e.LSN+1)
	}
	st := l.streams[e.Stream]
	// A copy of a log may begin after removed batches. Only the first batch of a segment log can begin above 0 and still be truncated.
	copied := st == nil && e.Base > 0 && !logformat.IsSegmentLog(e.Stream)
	if st == nil {
		st = &streamLog{start: e.Base, committed: e.Base, startBytes: e.StreamBytes, committedBytes: e.StreamBytes}
		l.streams[e.Stream] = st
	}
	if e.Gone && e.End() <= st.start {
		return l.garbage.add(l.id, e.LSN, e.LSN+1) // a reset has reported that the stream starts later
	}
	empty := st.start >= st.next
	st.floor = e.Floor()
	st.next, st.nextBytes, st.highest = e.End(), e.StreamBytes+uint64(e.PayloadLen), max(st.highest, e.HighestTimestamp)
	if !e.Gone {
		if st.firstLSN == 0 {
			st.firstLSN = e.LSN
		}
		if !copied {
			return nil
		}
		// An incremental backup may still have earlier batches, which only the stored start excludes.
		fact := logformat.StreamState{Start: st.start, StartBytes: st.startBytes, Next: st.start, NextBytes: st.startBytes, LastTick: e.Tick, LastTime: e.TimeMicros}
		return []logformat.Mutation{{Key: logformat.StreamKey(l.id, e.Stream), Value: fact.Append(nil)}}
	}
	// The primary's retention has removed it, so it was committed, and with it everything before it in the stream.
	muts := l.garbage.add(l.id, cmp.Or(st.firstLSN, e.LSN), e.LSN+1)
	st.start, st.startBytes, st.firstLSN, st.since = st.next, st.nextBytes, 0, 0
	st.committed, st.committedBytes = st.next, st.nextBytes
	fact := logformat.StreamState{Start: st.start, StartBytes: st.startBytes, Next: st.next, NextBytes: st.nextBytes, LastTick: e.Tick, LastTime: e.TimeMicros}
	muts = append(muts, logformat.Mutation{Key: logformat.StreamKey(l.id, e.Stream), Value: fact.Append(nil)})
	if empty { // as for all but the first of them: n ranges within each other cost every reader of the store n² until they are flushed
		return muts
	}
	return append(muts,
		logformat.Mutation{Key: storage.LogKey(l.id, e.Stream, 0), End: storage.LogKey(l.id, e.Stream, st.start)},
		logformat.Mutation{Key: logformat.EndedKey(l.id, e.Stream, 0), End: logformat.EndedKey(l.id, e.Stream, st.start)})
}

// skipRemoved makes a stream's log continue at an entry whose predecessors were in gaps. Retention has removed them, and therefore
// all earlier batches.
func (l *entryLog) skipRemoved(st *streamLog, e *entry) {
	s := e.Stream
	muts := append(l.garbage.add(l.id, st.firstLSN, e.LSN), st.deleteBelow(l.id, s, e.Base)...)
	// The markers of these transactions may have been in a gap. A sweep keeps every entry of a transaction that has records left.
	for _, t := range st.open {
		muts = append(muts, logformat.Mutation{Key: logformat.OpenKey(l.id, s, t.producer)})
	}
	st.open, st.firstLSN, st.since = nil, 0, 0
	st.start, st.committed, st.next = e.Base, e.Base, e.Base
	st.startBytes, st.committedBytes, st.nextBytes = e.StreamBytes, e.StreamBytes, e.StreamBytes
	fact := logformat.StreamState{Start: st.start, StartBytes: st.startBytes, Next: st.next, NextBytes: st.nextBytes, LastTick: st.lastTick, LastTime: st.lastTime}
	l.write(append(muts, logformat.Mutation{Key: logformat.StreamKey(l.id, s), Value: fact.Append(nil)})...)
}

// dropPayloads frees the payloads that a follower has on disk.
func (l *entryLog) dropPayloads() {
	for lsn := max(l.tail.first, l.memFirst); lsn <= l.durable; lsn++ {
		if e := l.tail.at(lsn); e != nil {
			e.Payload = nil
		}
	}
	l.memFirst = max(l.memFirst, l.durable+1)
}

// dropTail removes the entries below keep from memory.
func (l *entryLog) dropTail(keep logformat.LSN) {
	l.tail.drop(keep)
	if l.tail.len() == 0 {
		l.memFirst = max(l.memFirst, l.end+1)
	} else {
		l.memFirst = max(l.memFirst, l.tail.first)
	}
}

// truncate removes the entries after end, which must not be below the commit LSN. If it cannot read a producer's record, it completes the
// truncation and returns that error. The replica must then stop.
func (l *entryLog) truncate(end logformat.LSN) (err error) {
	if end >= l.end {
		return nil
	}
	cut := l.tail.truncate(end)
	muts := []logformat.Mutation{{Key: logformat.IndexKey(l.id, end+1), End: logformat.IndexKey(l.id, ^logformat.LSN(0))}}
	// Entries are undone in reverse order, so that each finds the state that it has left.
	for i := len(cut) - 1; i >= 0; i-- {
		e := cut[i]
		muts = append(muts, logformat.Mutation{Key: storage.LogKey(l.id, e.Stream, e.Base)})
		if st := l.streams[e.Stream]; st != nil && !e.Gone {
			st.next, st.nextBytes, st.floor = e.Base, e.StreamBytes, logformat.LogFloor{}
			if st.firstLSN == e.LSN {
				st.firstLSN = 0
			}
			if st.highest = st.committedHighest; e.Flags != 0 {
				muts = append(muts, st.open.undo(l.id, e)...)
			}
		}
		muts = append(muts, l.forgetSegmentLog(e)...)
		if e.Idempotent() {
			undo, readErr := l.producers.truncate(l.id, logformat.ProducerKey{Stream: e.Stream, ID: e.Producer}, end)
			muts, err = append(muts, undo...), cmp.Or(err, readErr)
		}
		l.fx.free(e)
	}
	clear(cut)
	l.restoreHighest(end)
	for _, epoch := range l.hist.Truncate(end) {
		muts = append(muts, l.termMut(epoch))
	}
	l.end, l.endBytes, l.lastTick, l.lastTime = end, l.commitPos.bytes, l.commitPos.tick, l.commitPos.time
	if e := l.tail.at(end); e != nil {
		l.endBytes, l.lastTick, l.lastTime = e.pos(), e.Tick, e.TimeMicros
	}
	l.durable, l.memFirst = min(l.durable, end), min(l.memFirst, end+1)
	l.writes.truncate(end)
	l.producers.keepUntil(l.write(muts...), muts)
	return err
}

// restoreHighest recomputes the highest timestamps of the streams from the uncommitted entries that a truncation has left.
func (l *entryLog) restoreHighest(end logformat.LSN) {
	for lsn := l.commit + 1; lsn <= end; lsn++ {
		if e := l.tail.at(lsn); e != nil && l.streams[e.Stream] != nil {
			st := l.streams[e.Stream]
			st.highest = max(st.highest, e.HighestTimestamp)
		}
	}
}

// wipe deletes all entries, and everything that is stored for the partition except its hard state.
func (l *entryLog) wipe() {
	lo, hi := storage.PartitionRange(l.id)
	l.tail.reset()
	l.producers.forget(0)
	l.streams, l.hist, l.garbage = streamLogs{}, logformat.History{}, indexGarbage{}
	l.hard.Base, l.hard.BaseTerm, l.hard.BaseBytes, l.hard.First = 0, logformat.Term{}, 0, 1
	l.end, l.commit, l.durable, l.memFirst = 0, 0, 0, 1
	l.endBytes, l.lastTick, l.lastTime, l.commitPos = 0, 0, 0, commitPos{}
	l.writes.truncate(0)
	l.loadOp = l.write(logformat.Mutation{Key: lo, End: hi}, l.stateMut())
}

// startAt makes a wiped log begin where a reset says. muts are stored in the same write.
func (l *entryLog) startAt(m *internalv1.LogReset, muts []logformat.Mutation) {
	base := logformat.LSN(m.Base)
	l.hist = logformat.History{Base: base, BaseTerm: logformat.TermOf(m.BaseTerm)}
	l.hard.Base, l.hard.BaseTerm, l.hard.BaseBytes, l.hard.First = base, l.hist.BaseTerm, m.BaseBytes, base+1
	l.end, l.endBytes, l.commit, l.memFirst = base, m.BaseBytes, base, base+1
	l.commitPos = commitPos{bytes: m.BaseBytes}
	for _, s := range m.Streams {
		fact := logformat.StreamState{Start: ids.Offset(s.Next), StartBytes: s.Bytes, Next: ids.Offset(s.Next), NextBytes: s.Bytes, LastTick: ids.Tick(s.LastTick), LastTime: s.LastTimeUs}
		l.streams[ids.StreamID(s.Stream)] = newStreamLog(&fact)
		l.lastTick, l.lastTime = max(l.lastTick, fact.LastTick), max(l.lastTime, fact.LastTime)
		muts = append(muts, logformat.Mutation{Key: logformat.StreamKey(l.id, ids.StreamID(s.Stream)), Value: fact.Append(nil)})
	}
	l.commitPos.tick, l.commitPos.time = l.lastTick, l.lastTime
	l.loadOp = l.write(append(muts, l.stateMut())...)
}

// dropStream deletes the log of a stream that is no longer in the catalog.
func (l *entryLog) dropStream(s ids.StreamID) {
	lo, hi := storage.LogRange(l.id, s)
	plo, phi := storage.ProducerRange(l.id, s)
	muts := l.garbage.add(l.id, l.streams[s].firstLSN, l.end+1)
	l.garbage.examinePins()
	delete(l.streams, s)
	l.producers.forget(s)
	l.write(append(muts, logformat.Mutation{Key: lo, End: hi}, logformat.Mutation{Key: plo, End: phi}, logformat.Mutation{Key: logformat.StreamKey(l.id, s)}, logformat.Mutation{Key: logformat.TrimmedKey(l.id, s)},
		logformat.Mutation{Key: logformat.OpenKey(l.id, s, 0), End: logformat.OpenKey(l.id, s+1, 0)}, logformat.Mutation{Key: logformat.EndedKey(l.id, s, 0), End: logformat.EndedKey(l.id, s+1, 0)})...)
}

// failUncommitted fails the appends that wait for uncommitted entries. The entries stay in the log.
func (l *entryLog) failUncommitted(err error) {
	for lsn := l.commit + 1; lsn <= l.end; lsn++ {
		if e := l.tail.at(lsn); e != nil {
			l.fx.refuseWaiters(e, err)
			l.fx.free(e)
		}
	}
}
