package replica

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/storage"
)

// Init starts a new replica with an empty log, instead of Load. It deletes whatever the store has of the partition.
func (r *Replica) Init() {
	r.wipe(0, logformat.Term{}, 0)
}

// InitFailed starts a new replica in RoleFailed, in place of one whose Load found corruption. It takes the term of that replica, so that an
// old configuration cannot remove it.
func (r *Replica) InitFailed(term logformat.Term, err error) {
	r.role, r.cause, r.hard.Term = RoleFailed, err, term
}

// StoreIter is the part of storage.Iter that recovery and sweeps use.
type StoreIter interface {
	SeekGE(key []byte) bool
	SeekLT(key []byte) bool
	Next() bool
	Key() []byte
	Value() []byte
	Error() error
}

// Load recovers the replica from the store. It moves the iterator. After Corrupted, use InitFailed on a new replica.
func (r *Replica) Load(it StoreIter) error {
	key := logformat.StateKey(r.id)
	if it.SeekGE(key) && string(it.Key()) == string(key) {
		r.startup.loaded = true
		if err := r.hard.Decode(it.Value()); err != nil {
			return err
		}
	} else if err := it.Error(); err != nil {
		return err
	} else {
		return fault.New(fault.Corrupted, "partition %d has no state on disk", r.id)
	}
	if r.hard.Failed {
		// Without a reason, an earlier release has set the flag for a damaged batch, which is now repaired in place.
		tail := logformat.PutFailure(r.id, logformat.LacksTail)
		if r.hard.Failed = it.SeekGE(tail.Key) && string(it.Key()) == string(tail.Key); r.hard.Failed {
			r.role, r.cause, r.comeback = RoleFailed, r.corrupt("the disk has lost acknowledged writes"), keepsLog
			if string(it.Value()) != string(tail.Value) {
				return r.cause
			}
		}
	}
	// The index says where the log ends and what is committed, by which the streams' ends are found.
	if err := r.loadTerms(it); err != nil {
		return err
	}
	if err := r.loadIndex(it); err != nil {
		return err
	}
	if err := r.loadStreams(it); err != nil {
		return err
	}
	if err := r.loadGarbage(it); err != nil {
		return err
	}
	if err := r.loadEarlyFiles(it); err != nil {
		return err
	}
	if r.hard.Held { // loaded all the same: if an operator chooses this copy, it goes on with what it has
		r.role, r.cause = RoleFailed, fault.New(fault.Conflict, "partition %d: this replica has acknowledged batches that are missing from its primary's log; it keeps them and has stopped replicating", r.id)
	}
	return nil
}

func (r *Replica) loadTerms(it StoreIter) error {
	r.hist = logformat.History{Base: r.hard.Base, BaseTerm: r.hard.BaseTerm}
	lo, hi := storage.EpochRange(r.id)
	for ok := it.SeekGE(lo); ok && string(it.Key()) < string(hi); ok = it.Next() {
		_, e, isEpoch := storage.ParseEpochKey(it.Key())
		if !isEpoch {
			return r.corrupt("unexpected key %x among the epochs", it.Key())
		}
		terms, err := logformat.DecodeTerms(e, it.Value())
		if err != nil {
			return err
		}
		r.hist.Starts = append(r.hist.Starts, terms...)
	}
	return it.Error()
}

// loadIndex finds the log's end, and reads the entries behind the commit LSN that was known last.
func (r *Replica) loadIndex(it StoreIter) error {
	r.end, r.endBytes, r.commit = r.hard.Base, r.hard.BaseBytes, r.hard.Base
	last, err := r.lastIndex(it)
	if err != nil {
		return err
	}
	if last.LSN != 0 {
		r.end, r.endBytes = last.LSN, last.TotalBytes+uint64(last.PayloadLen)
		r.lastTick, r.lastTime = last.Tick, last.TimeMicros
		r.commit = max(r.commit, min(max(r.commitAtLast, r.hard.Commit), r.end))
	}
	r.durable, r.memFirst = r.end, r.end+1
	r.commitPos = commitPos{bytes: r.hard.BaseBytes}
	// From the last committed entry on, which tells where the committed part ends.
	for ok := it.SeekGE(logformat.IndexKey(r.id, max(r.commit, 1))); ok; ok = it.Next() {
		lsn, isIndex := logformat.ParseIndexKey(it.Key())
		if p, _ := logformat.PartitionOf(it.Key()); !isIndex || p != r.id {
			break
		}
		h, _, err := logformat.DecodeIndex(it.Value())
		if err != nil {
			return err
		}
		if h.LSN != lsn || h.Partition != r.id {
			return r.corrupt("the index has batch %d at %d", h.LSN, lsn)
		}
		if lsn <= r.commit {
			r.commitPos = commitPos{h.Tick, h.TimeMicros, h.TotalBytes + uint64(h.PayloadLen)}
			continue
		}
		if lsn != r.commit+1+logformat.LSN(r.tail.len()) {
			return r.corrupt("the index has a gap before batch %d", lsn)
		}
		e := &entry{Entry: logformat.Entry{Header: h}}
		e.Encode(e.Encoded[:])
		r.tail.push(e)
	}
	if err := it.Error(); err != nil {
		return err
	}
	if logformat.LSN(r.tail.len()) != r.end-r.commit {
		return r.corrupt("the index ends at %d, not %d", r.commit+logformat.LSN(r.tail.len()), r.end)
	}
	return nil
}

// lastIndex returns the header of the last entry and sets commitAtLast; a header without LSN when there is none.
func (r *Replica) lastIndex(it StoreIter) (logformat.Header, error) {
	if !it.SeekLT(logformat.IndexKey(r.id, ^logformat.LSN(0))) {
		return logformat.Header{}, it.Error()
	}
	lsn, isIndex := logformat.ParseIndexKey(it.Key())
	if p, _ := logformat.PartitionOf(it.Key()); !isIndex || p != r.id {
		return logformat.Header{}, nil
	}
	h, commit, err := logformat.DecodeIndex(it.Value())
	if err == nil && h.LSN != lsn {
		err = r.corrupt("the index has batch %d at %d", h.LSN, lsn)
	}
	r.commitAtLast = commit
	return h, err
}

// LastEntry returns the header of the last entry in a partition's stored index. Its LSN is 0 if the index is empty.
func LastEntry(it StoreIter, p ids.PartitionID) (logformat.Header, error) {
	return (&Replica{id: p}).lastIndex(it)
}

// loadStreams finds where each stream's log begins and ends.
func (r *Replica) loadStreams(it StoreIter) error {
	prefix := logformat.StreamKey(r.id, 0)
	for ok := it.SeekGE(prefix); ok; ok = it.Next() {
		s, isStream := logformat.ParseStreamKey(it.Key())
		if p, _ := logformat.PartitionOf(it.Key()); !isStream || p != r.id {
			break
		}
		var f logformat.StreamState
		if err := f.Decode(it.Value()); err != nil {
			return err
		}
		r.streams[s] = newStreamLog(&f)
	}
	if err := it.Error(); err != nil {
		return err
	}
	if err := r.loadLogs(it); err != nil {
		return err
	}
	for ok := it.SeekGE(logformat.TrimmedKey(r.id, 0)); ok; ok = it.Next() {
		s, isTrimmed := logformat.ParseTrimmedKey(it.Key())
		if p, _ := logformat.PartitionOf(it.Key()); !isTrimmed || p != r.id {
			break
		}
		var f logformat.TrimState
		if err := f.Decode(it.Value()); err != nil {
			return err
		}
		// An older version moves the start and leaves this fact as it was.
		if st := r.streams[s]; st != nil && st.start == f.Start {
			st.since = f.Since
		}
	}
	if err := it.Error(); err != nil {
		return err
	}
	return r.loadTransactions(it)
}

// loadLogs finds the first and the last batch of each stream.
func (r *Replica) loadLogs(it StoreIter) error {
	lo, hi := storage.LogPartitionRange(r.id)
	for ok := it.SeekGE(lo); ok && string(it.Key()) < string(hi); {
		_, s, _, isLog := storage.ParseLogKey(it.Key())
		if !isLog {
			return r.corrupt("unexpected key %x in the log", it.Key())
		}
		first, err := r.loadBatch(it)
		if err != nil {
			return err
		}
		_, end := storage.LogRange(r.id, s)
		if !it.SeekLT(end) {
			return it.Error()
		}
		last, err := r.loadBatch(it)
		if err != nil {
			return err
		}
		r.loadStream(s, first, last)
		ok = it.SeekGE(end)
	}
	if err := it.Error(); err != nil {
		return err
	}
	r.uncommit()
	return nil
}

// loadBatch decodes the header of the batch at which it stands. The payload is checked when it is read.
func (r *Replica) loadBatch(it StoreIter) (h logformat.Header, err error) {
	p, s, base, _ := storage.ParseLogKey(it.Key())
	value := it.Value()
	if err := it.Error(); err != nil {
		return h, err
	}
	if err = h.Decode(value); err == nil && (h.Partition != p || h.Stream != s || h.Base != base) {
		err = r.corrupt("found the batch of stream %d at offset %d, expected stream %d at offset %d", h.Stream, h.Base, s, base)
	}
	return h, err
}

func (r *Replica) loadStream(s ids.StreamID, first, last logformat.Header) {
	st := r.streams[s]
	if st == nil {
		st = &streamLog{start: first.Base, startBytes: first.StreamBytes}
		r.streams[s] = st
	}
	st.firstLSN, st.floor = first.LSN, last.Floor()
	st.next, st.nextBytes = last.End(), last.StreamBytes+uint64(last.PayloadLen)
	st.committed, st.committedBytes = st.next, st.nextBytes
	st.lastTick, st.lastTime = last.Tick, last.TimeMicros
	st.highest, st.committedHighest = last.HighestTimestamp, last.HighestTimestamp
}

// uncommit takes what isn't known to be committed out of the streams' committed parts.
func (r *Replica) uncommit() {
	seen := map[ids.StreamID]bool{}
	for lsn := r.commit + 1; lsn <= r.end; lsn++ {
		e := r.tail.at(lsn)
		if st := r.streams[e.Stream]; st != nil && !seen[e.Stream] {
			seen[e.Stream] = true
			st.committed, st.committedBytes = min(st.committed, e.Base), min(st.committedBytes, e.StreamBytes)
			// The tick of the batch before isn't at hand; an upper bound of it is, and the batches say it exactly.
			st.lastTick, st.lastTime = min(st.lastTick, e.Tick), min(st.lastTime, e.TimeMicros)
			st.committedHighest = min(st.committedHighest, e.HighestTimestamp)
		}
	}
}
