package replica

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/storage"
)

// Init starts a new replica with an empty log, instead of Load. It deletes whatever the store has of the partition.
func (r *Replica) Init() {
	r.wipe()
}

// InitFailed starts a new replica in RoleFailed, in place of one whose Load found corruption. It takes the term of that replica, so that an
// old configuration cannot remove it.
func (r *Replica) InitFailed(term logformat.Term, err error) {
	r.member.role, r.member.cause, r.log.hard.Term = RoleFailed, err, term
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
	key := logformat.StateKey(r.log.id)
	if it.SeekGE(key) && string(it.Key()) == string(key) {
		r.startup.loaded = true
		if err := r.log.hard.Decode(it.Value()); err != nil {
			return err
		}
	} else if err := it.Error(); err != nil {
		return err
	} else {
		return fault.New(fault.Corrupted, "partition %d has no state on disk", r.log.id)
	}
	if r.log.hard.Failed {
		// Without a reason, an earlier release has set the flag for a damaged batch, which is now repaired in place.
		tail := logformat.PutFailure(r.log.id, logformat.LacksTail)
		if r.log.hard.Failed = it.SeekGE(tail.Key) && string(it.Key()) == string(tail.Key); r.log.hard.Failed {
			r.member.role, r.member.cause, r.member.comeback = RoleFailed, r.member.corrupt("the disk has lost acknowledged writes"), keepsLog
			if string(it.Value()) != string(tail.Value) {
				return r.member.cause
			}
		}
	}
	if err := (&loader{log: &r.log, member: &r.member}).load(it); err != nil {
		return err
	}
	if err := r.files.loadEarlyFiles(it); err != nil {
		return err
	}
	if r.log.hard.Held { // the log is loaded first, because an operator may choose this copy
		r.member.role, r.member.cause = RoleFailed, fault.New(fault.Conflict, "partition %d: this replica has acknowledged batches that are missing from its primary's log; it keeps them and has stopped replicating", r.log.id)
	}
	return nil
}

// loader rebuilds a log from the store.
type loader struct {
	log          *entryLog
	member       *membership   // names the replica in errors
	commitAtLast logformat.LSN // the commit LSN that was stored with the last entry
}

// load reads everything but the hard state, which the log must have already.
func (ld *loader) load(it StoreIter) error {
	// The index says where the log ends and what is committed, by which the streams' ends are found.
	if err := ld.loadTerms(it); err != nil {
		return err
	}
	if err := ld.loadIndex(it); err != nil {
		return err
	}
	if err := ld.loadStreams(it); err != nil {
		return err
	}
	return ld.loadGarbage(it)
}

func (ld *loader) loadTerms(it StoreIter) error {
	ld.log.hist = logformat.History{Base: ld.log.hard.Base, BaseTerm: ld.log.hard.BaseTerm}
	lo, hi := storage.EpochRange(ld.log.id)
	for ok := it.SeekGE(lo); ok && string(it.Key()) < string(hi); ok = it.Next() {
		_, e, isEpoch := storage.ParseEpochKey(it.Key())
		if !isEpoch {
			return ld.member.corrupt("unexpected key %x among the epochs", it.Key())
		}
		terms, err := logformat.DecodeTerms(e, it.Value())
		if err != nil {
			return err
		}
		ld.log.hist.Starts = append(ld.log.hist.Starts, terms...)
	}
	return it.Error()
}

// loadIndex finds the log's end, and reads the entries after the last known commit LSN into the tail.
func (ld *loader) loadIndex(it StoreIter) error {
	ld.log.end, ld.log.endBytes, ld.log.commit = ld.log.hard.Base, ld.log.hard.BaseBytes, ld.log.hard.Base
	last, err := ld.lastIndex(it)
	if err != nil {
		return err
	}
	if last.LSN != 0 {
		ld.log.end, ld.log.endBytes = last.LSN, last.TotalBytes+uint64(last.PayloadLen)
		ld.log.lastTick, ld.log.lastTime = last.Tick, last.TimeMicros
		ld.log.commit = max(ld.log.commit, min(max(ld.commitAtLast, ld.log.hard.Commit), ld.log.end))
	}
	ld.log.durable, ld.log.memFirst = ld.log.end, ld.log.end+1
	ld.log.commitPos = commitPos{bytes: ld.log.hard.BaseBytes}
	// The scan includes the last committed entry, which has the position for commitPos.
	for ok := it.SeekGE(logformat.IndexKey(ld.log.id, max(ld.log.commit, 1))); ok; ok = it.Next() {
		lsn, isIndex := logformat.ParseIndexKey(it.Key())
		if p, _ := logformat.PartitionOf(it.Key()); !isIndex || p != ld.log.id {
			break
		}
		h, _, err := logformat.DecodeIndex(it.Value())
		if err != nil {
			return err
		}
		if h.LSN != lsn || h.Partition != ld.log.id {
			return ld.member.corrupt("the index has batch %d at %d", h.LSN, lsn)
		}
		if lsn <= ld.log.commit {
			ld.log.commitPos = commitPos{h.Tick, h.TimeMicros, h.TotalBytes + uint64(h.PayloadLen)}
			continue
		}
		if lsn != ld.log.commit+1+logformat.LSN(ld.log.tail.len()) {
			return ld.member.corrupt("the index has a gap before batch %d", lsn)
		}
		e := &entry{Entry: logformat.Entry{Header: h}}
		e.Encode(e.Encoded[:])
		ld.log.tail.push(e)
	}
	if err := it.Error(); err != nil {
		return err
	}
	if logformat.LSN(ld.log.tail.len()) != ld.log.end-ld.log.commit {
		return ld.member.corrupt("the index ends at %d, not %d", ld.log.commit+logformat.LSN(ld.log.tail.len()), ld.log.end)
	}
	return nil
}

// lastIndex returns the header of the last entry and sets commitAtLast; a header without LSN when there is none.
func (ld *loader) lastIndex(it StoreIter) (logformat.Header, error) {
	if !it.SeekLT(logformat.IndexKey(ld.log.id, ^logformat.LSN(0))) {
		return logformat.Header{}, it.Error()
	}
	lsn, isIndex := logformat.ParseIndexKey(it.Key())
	if p, _ := logformat.PartitionOf(it.Key()); !isIndex || p != ld.log.id {
		return logformat.Header{}, nil
	}
	h, commit, err := logformat.DecodeIndex(it.Value())
	if err == nil && h.LSN != lsn {
		err = ld.member.corrupt("the index has batch %d at %d", h.LSN, lsn)
	}
	ld.commitAtLast = commit
	return h, err
}

// LastEntry returns the header of the last entry in a partition's stored index. Its LSN is 0 if the index is empty.
func LastEntry(it StoreIter, p ids.PartitionID) (logformat.Header, error) {
	return (&loader{log: &entryLog{id: p}, member: &membership{id: p}}).lastIndex(it)
}

// loadStreams finds where each stream's log begins and ends.
func (ld *loader) loadStreams(it StoreIter) error {
	prefix := logformat.StreamKey(ld.log.id, 0)
	for ok := it.SeekGE(prefix); ok; ok = it.Next() {
		s, isStream := logformat.ParseStreamKey(it.Key())
		if p, _ := logformat.PartitionOf(it.Key()); !isStream || p != ld.log.id {
			break
		}
		var f logformat.StreamState
		if err := f.Decode(it.Value()); err != nil {
			return err
		}
		ld.log.streams[s] = newStreamLog(&f)
	}
	if err := it.Error(); err != nil {
		return err
	}
	if err := ld.loadLogs(it); err != nil {
		return err
	}
	for ok := it.SeekGE(logformat.TrimmedKey(ld.log.id, 0)); ok; ok = it.Next() {
		s, isTrimmed := logformat.ParseTrimmedKey(it.Key())
		if p, _ := logformat.PartitionOf(it.Key()); !isTrimmed || p != ld.log.id {
			break
		}
		var f logformat.TrimState
		if err := f.Decode(it.Value()); err != nil {
			return err
		}
		// An older version moves the start and leaves this fact as it was.
		if st := ld.log.streams[s]; st != nil && st.start == f.Start {
			st.since = f.Since
		}
	}
	if err := it.Error(); err != nil {
		return err
	}
	return ld.loadTransactions(it)
}

// loadLogs finds the first and the last batch of each stream.
func (ld *loader) loadLogs(it StoreIter) error {
	lo, hi := storage.LogPartitionRange(ld.log.id)
	for ok := it.SeekGE(lo); ok && string(it.Key()) < string(hi); {
		_, s, _, isLog := storage.ParseLogKey(it.Key())
		if !isLog {
			return ld.member.corrupt("unexpected key %x in the log", it.Key())
		}
		first, err := ld.loadBatch(it)
		if err != nil {
			return err
		}
		_, end := storage.LogRange(ld.log.id, s)
		if !it.SeekLT(end) {
			return it.Error()
		}
		last, err := ld.loadBatch(it)
		if err != nil {
			return err
		}
		ld.loadStream(s, first, last)
		ok = it.SeekGE(end)
	}
	if err := it.Error(); err != nil {
		return err
	}
	ld.uncommit()
	return nil
}

// loadBatch decodes the header of the iterator's batch. The payload is checked when it is read.
func (ld *loader) loadBatch(it StoreIter) (h logformat.Header, err error) {
	p, s, base, _ := storage.ParseLogKey(it.Key())
	value := it.Value()
	if err := it.Error(); err != nil {
		return h, err
	}
	if err = h.Decode(value); err == nil && (h.Partition != p || h.Stream != s || h.Base != base) {
		err = ld.member.corrupt("found the batch of stream %d at offset %d, expected stream %d at offset %d", h.Stream, h.Base, s, base)
	}
	return h, err
}

func (ld *loader) loadStream(s ids.StreamID, first, last logformat.Header) {
	st := ld.log.streams[s]
	if st == nil {
		st = &streamLog{start: first.Base, startBytes: first.StreamBytes}
		ld.log.streams[s] = st
	}
	st.firstLSN, st.floor = first.LSN, last.Floor()
	st.next, st.nextBytes = last.End(), last.StreamBytes+uint64(last.PayloadLen)
	st.committed, st.committedBytes = st.next, st.nextBytes
	st.lastTick, st.lastTime = last.Tick, last.TimeMicros
	st.highest, st.committedHighest = last.HighestTimestamp, last.HighestTimestamp
}

// uncommit excludes the entries after the commit LSN from the streams' committed offsets.
func (ld *loader) uncommit() {
	seen := map[ids.StreamID]bool{}
	for lsn := ld.log.commit + 1; lsn <= ld.log.end; lsn++ {
		e := ld.log.tail.at(lsn)
		if st := ld.log.streams[e.Stream]; st != nil && !seen[e.Stream] {
			seen[e.Stream] = true
			st.committed, st.committedBytes = min(st.committed, e.Base), min(st.committedBytes, e.StreamBytes)
			// An upper bound stands for the previous batch's tick. Readers get the exact one from the batches.
			st.lastTick, st.lastTime = min(st.lastTick, e.Tick), min(st.lastTime, e.TimeMicros)
			st.committedHighest = min(st.committedHighest, e.HighestTimestamp)
		}
	}
}

// loadTransactions finds the transactions that are open where the log ends, and those whose marker isn't known to be committed.
func (ld *loader) loadTransactions(it StoreIter) error {
	for ok := it.SeekGE(logformat.OpenKey(ld.log.id, 0, 0)); ok; ok = it.Next() {
		s, producer, isOpen := logformat.ParsePairKey(it.Key(), logformat.KeyOpen)
		if p, _ := logformat.PartitionOf(it.Key()); !isOpen || p != ld.log.id {
			break
		}
		var t transaction
		if err := t.decodeOpen(producer, it.Value()); err != nil {
			return err
		}
		if st := ld.log.streams[s]; st != nil {
			st.open = append(st.open, t)
		}
	}
	for lsn := ld.log.commit + 1; lsn <= ld.log.end; lsn++ {
		e := ld.log.tail.at(lsn)
		if st := ld.log.streams[e.Stream]; st != nil && e.Flags.Has(logformat.FlagControl) && e.TransactionStart() < e.Base {
			st.open = append(st.open, transaction{e.Producer, e.TransactionStart(), lsn, e.Bound})
		}
	}
	for _, st := range ld.log.streams {
		slices.SortFunc(st.open, func(a, b transaction) int { return cmp.Compare(a.first, b.first) })
	}
	return it.Error()
}

// loadGarbage reads the record of index garbage. An index that was never swept may have garbage anywhere.
func (ld *loader) loadGarbage(it StoreIter) error {
	if key := logformat.GarbageKey(ld.log.id); it.SeekGE(key) && string(it.Key()) == string(key) {
		return ld.log.garbage.decode(it.Value())
	}
	ld.log.garbage = indexGarbage{pending: lsnRanges{}.with(lsnRange{ld.log.hard.First, ld.log.end + 1})}
	return it.Error()
}
