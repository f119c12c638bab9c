package replica

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/invariants"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// Replica is the state machine of one replica of one partition. Its methods are events or queries, and must not run concurrently. The parameter
// now is a monotonic time since the driver started.
type Replica struct {
	id   ids.PartitionID
	self ids.NodeID
	boot uint64 // of this process
	opt  *Options

	cat     *Catalog
	cfg     *internalv1.PartitionConfig // the newest given to configure; hard.term may be ahead of it
	role    Role
	removed bool       // see Remove
	leader  ids.NodeID // of a follower or learner: the primary of hard.term
	cause   error      // RoleFailed: why

	comeback   comeback      // RoleFailed, unless the replica is held
	outAskedAt time.Duration // RoleFailed: when the coordinator was last asked to take it out

	hard         logformat.HardState
	hist         logformat.History
	garbage      indexGarbage
	end          logformat.LSN // of the log, in memory
	endBytes     uint64
	lastTick     ids.Tick // of the entry at end
	lastTime     int64
	commit       logformat.LSN
	commitPos    commitPos
	commitAtLast logformat.LSN // while it is recovered: as the last entry tells
	streams      map[ids.StreamID]*streamLog
	early        map[ids.StreamID]earlyFile // see earlyfiles.go
	tail         tail
	memFirst     logformat.LSN // entries from here on have their payload in memory
	producers    producerTable
	missed       map[logformat.ProducerKey]missedBatch // see there

	// Writes are numbered; those up to opDone are on disk. pending are the writes since, with the LSN that is durable
	// once each is done.
	op, opDone uint64
	pending    []pendingOp
	durable    logformat.LSN
	termOp     uint64 // the write of hard.term: nothing is acknowledged or committed before it is on disk
	loadOp     uint64 // a wipe or reset: before it is on disk, what is there of producers isn't this log's

	agreed logformat.LSN // follower: the log is the primary's up to here
	known  logformat.LSN // follower: what the primary says is committed
	probe  uint64        // follower: the probe to answer

	readersReported bool // follower: the last acknowledgement said that readers wait here

	resetting uint64 // learner: the reset under way
	resetPart uint32 // and its next part

	startup  startupCheck
	primary  primaryState
	watchers map[ids.StreamID][]*Watcher
	syncing  []synced
	trimmed  obeyedStarts // of a follower
	fx       Effects
}

// Options are the settings that the replicas of a node share. The atomic fields may change at any time.
type Options struct {
	HoldWait, AckTimeout, StartGrace, CommitTimeout time.Duration // see partition.Config
	MinInSync                                       int           // in-sync replicas that appends require; 0: a majority
	CopyWindow                                      int64         // bounds the unacknowledged bytes sent to a learner
	RecentBytes                                     atomic.Int64  // bounds the cached batches of each log
	CatalogCurrent                                  atomic.Bool   // the node has caught up with the catalog, so new primaries call DateStarts
}

type pendingOp struct {
	op  uint64
	lsn logformat.LSN
}

// commitPos is what a truncation down to the commit LSN goes back to.
type commitPos struct {
	tick  ids.Tick
	time  int64
	bytes uint64
}

// streamLog is one stream's log in the partition. start <= committed <= next. With tiered storage, start is the local start; see Replica.LogStart.
type streamLog struct {
	start, committed, next                ids.Offset
	startBytes, committedBytes, nextBytes uint64
	lastTick                              ids.Tick // of the last committed batch
	lastTime                              int64
	highest, committedHighest             int64              // timestamps of the records up to next, and up to committed, in milliseconds
	open                                  []transaction      // those that haven't ended, or whose end isn't committed, by first offset
	clean                                 Cleaning           // of a compacted topic, as the primary says
	deletedTo                             ids.Offset         // this process has deleted the batches below; see deleteBelow
	rewriteOp                             uint64             // the last write that compacted batches in place
	sealOp                                uint64             // the last write of Reseal
	erasedIndex                           uint64             // see NoteErased
	firstLSN                              logformat.LSN      // of the first batch that is there; 0: none is
	since                                 ids.StreamID       // objects from this id on were made after start last moved; 0: not known
	floor                                 logformat.LogFloor // of a segment log
	recent                                []*entry           // the last committed batches, for readers
	recentBytes                           int64
}

// New returns a replica on which Load, Init or InitFailed must be called first. boot must increase with each start of the process. load
// reads a producer's record from the store, and up to cacheLimit of them stay in memory.
func New(id ids.PartitionID, self ids.NodeID, boot uint64, opt *Options, load func(logformat.ProducerKey) (logformat.ProducerRecord, bool, error), cacheLimit int) *Replica {
	return &Replica{
		id: id, self: self, boot: boot, opt: opt, cat: &Catalog{},
		cfg: &internalv1.PartitionConfig{Id: uint32(id)}, streams: map[ids.StreamID]*streamLog{},
		producers: producerTable{limit: cacheLimit, load: load, entries: map[logformat.ProducerKey]*cachedProducer{}},
		memFirst:  1, hard: logformat.HardState{First: 1},
	}
}

// Epoch returns the newest epoch that the replica has seen.
func (r *Replica) Epoch() ids.Epoch { return r.hard.Term.Epoch }

// write adds mutations to what goes to disk, and returns their number.
func (r *Replica) write(muts ...logformat.Mutation) uint64 {
	r.op++
	r.pending = append(r.pending, pendingOp{r.op, r.end})
	r.fx.Writes = append(r.fx.Writes, logformat.Write{Op: r.op, Mutations: muts})
	return r.op
}

// Written reports that all writes through number op are durable.
func (r *Replica) Written(now time.Duration, op uint64) {
	if op <= r.opDone {
		return
	}
	r.opDone = op
	if len(r.syncing) > 0 {
		r.wakeSynced()
	}
	// Writes end in the order in which they were given to the log writer.
	n := 0
	for n < len(r.pending) && r.pending[n].op <= op {
		r.timeWrite(now, r.pending[n].lsn)
		r.durable = max(r.durable, r.pending[n].lsn)
		n++
	}
	if n == len(r.pending) {
		r.pending = r.pending[:0]
	} else {
		r.pending = r.pending[n:]
	}
	switch r.role {
	case RolePrimary:
		r.maybeCommit(now)
		if len(r.hard.Joining) > 0 {
			r.askJoins(now)
		}
		if len(r.primary.held) > 0 {
			r.release(now)
		}
		if r.primary.copying > 0 {
			r.wakeCopies()
		}
	case RoleFollower, RoleLearner, RoleNone:
		r.dropPayloads()
		r.advance(now, r.commitKnown())
		r.fx.Ack = r.fx.Ack || r.leader != ""
	}
}

// dropPayloads frees the payloads that a follower has on disk; r.durable never rises over what was pending.
func (r *Replica) dropPayloads() {
	for lsn := max(r.tail.first, r.memFirst); lsn <= r.durable; lsn++ {
		if e := r.tail.at(lsn); e != nil {
			e.Payload = nil
		}
	}
	r.memFirst = max(r.memFirst, r.durable+1)
}

// termMut puts the terms of an epoch on disk, or deletes them where none is left.
func (r *Replica) termMut(e ids.Epoch) logformat.Mutation {
	key := storage.EpochKey(r.id, e)
	terms := r.hist.Of(e)
	if len(terms) == 0 {
		return logformat.Mutation{Key: key}
	}
	return logformat.Mutation{Key: key, Value: logformat.AppendTerms(nil, terms)}
}

func (r *Replica) stateMut() logformat.Mutation {
	r.hard.Commit = r.commit
	return logformat.Mutation{Key: logformat.StateKey(r.id), Value: r.hard.Append(nil)}
}

// push adds an entry at the end of the log and writes it.
func (r *Replica) push(e *entry) {
	if invariants.Enabled {
		r.checkNext(e)
	}
	var muts []logformat.Mutation
	if r.hist.Append(e.Term, e.LSN) {
		muts = []logformat.Mutation{r.termMut(e.Term.Epoch)} // in the entry's own write: neither is ever there without the other
	}
	r.end, r.endBytes = e.LSN, e.pos()
	r.lastTick, r.lastTime = e.Tick, e.TimeMicros
	r.tail.push(e)
	// A reset has reported that the stream starts later. The entry's transaction has ended, but its marker may be in a gap.
	obsolete := e.Gone && r.streams[e.Stream] != nil && e.End() <= r.streams[e.Stream].start
	muts = append(muts, r.noteEntry(e)...)
	if e.Flags != 0 && !obsolete {
		muts = append(muts, r.noteTransaction(e)...)
	}
	r.op++
	if e.Idempotent() && !r.cat.Dropped(e.Stream) {
		r.producers.put(logformat.ProducerKey{Stream: e.Stream, ID: e.Producer}, e.ProducerRecord, r.op, r.opDone)
	}
	r.pending = append(r.pending, pendingOp{r.op, e.LSN})
	r.fx.Writes = append(r.fx.Writes, logformat.Write{Op: r.op, Entry: &e.Entry, Payload: e.Payload, OnFollower: r.role != RolePrimary, Commit: r.commit, Mutations: muts})
	r.completeFile(e)
}

// checkNext checks that an entry goes on where the log ends, and that neither ticks nor times go back.
func (r *Replica) checkNext(e *entry) {
	st, before := r.streams[e.Stream], r.tail.at(r.end) // nil where that is on disk only
	switch {
	case e.LSN != r.end+1:
		invariants.Failed("partition %d: entry %d cannot follow entry %d", r.id, e.LSN, r.end)
	case before != nil && (e.Tick < before.Tick || e.TimeMicros < before.TimeMicros):
		invariants.Failed("partition %d: entry %d of tick %d and time %d after tick %d and time %d",
			r.id, e.LSN, e.Tick, e.TimeMicros, before.Tick, before.TimeMicros)
	case st != nil && !e.Gone && e.Base != st.next:
		invariants.Failed("partition %d, stream %d: got offset %d, expected %d", r.id, e.Stream, e.Base, st.next)
	}
}

// noteEntry counts a new entry in its stream's log.
func (r *Replica) noteEntry(e *entry) []logformat.Mutation {
	if r.cat.Dropped(e.Stream) {
		return r.indexGarbage(e.LSN, e.LSN+1)
	}
	st := r.streams[e.Stream]
	// A copy of a log may begin after removed batches. Only the first batch of a segment log can begin above 0 and still be truncated.
	copied := st == nil && e.Base > 0 && !logformat.IsSegmentLog(e.Stream)
	if st == nil {
		st = &streamLog{start: e.Base, committed: e.Base, startBytes: e.StreamBytes, committedBytes: e.StreamBytes}
		r.streams[e.Stream] = st
	}
	if e.Gone && e.End() <= st.start {
		return r.indexGarbage(e.LSN, e.LSN+1) // a reset has reported that the stream starts later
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
		return []logformat.Mutation{{Key: logformat.StreamKey(r.id, e.Stream), Value: fact.Append(nil)}}
	}
	// The primary's retention has removed it, so it was committed, and with it everything before it in the stream.
	muts := r.indexGarbage(cmp.Or(st.firstLSN, e.LSN), e.LSN+1)
	st.start, st.startBytes, st.firstLSN, st.since = st.next, st.nextBytes, 0, 0
	st.committed, st.committedBytes = st.next, st.nextBytes
	fact := logformat.StreamState{Start: st.start, StartBytes: st.startBytes, Next: st.next, NextBytes: st.nextBytes, LastTick: e.Tick, LastTime: e.TimeMicros}
	muts = append(muts, logformat.Mutation{Key: logformat.StreamKey(r.id, e.Stream), Value: fact.Append(nil)})
	if empty { // as for all but the first of them: n ranges within each other cost every reader of the store n² until they are flushed
		return muts
	}
	return append(muts,
		logformat.Mutation{Key: storage.LogKey(r.id, e.Stream, 0), End: storage.LogKey(r.id, e.Stream, st.start)},
		logformat.Mutation{Key: logformat.EndedKey(r.id, e.Stream, 0), End: logformat.EndedKey(r.id, e.Stream, st.start)})
}

// advance moves the commit LSN up to `to` and completes what waited for it.
func (r *Replica) advance(now time.Duration, to logformat.LSN) {
	if to <= r.commit {
		return
	}
	if invariants.Enabled && (to > r.end || to > r.durable) {
		invariants.Failed("partition %d: cannot commit up to %d; the log ends at %d and is durable up to %d", r.id, to, r.end, r.durable)
	}
	r.commitThrough(now, to)
}

// commitThrough is advance without regard to the disk.
func (r *Replica) commitThrough(now time.Duration, to logformat.LSN) {
	for lsn := r.commit + 1; lsn <= to; lsn++ {
		e := r.tail.at(lsn)
		r.commitPos = commitPos{e.Tick, e.TimeMicros, e.pos()}
		if st := r.streams[e.Stream]; st != nil {
			st.committed = max(st.committed, e.End())
			st.committedBytes = max(st.committedBytes, e.StreamBytes+uint64(e.PayloadLen))
			st.lastTick, st.lastTime, st.committedHighest = e.Tick, e.TimeMicros, max(st.committedHighest, e.HighestTimestamp)
			// The last stable offset moves before watchers are woken, who read up to it.
			if e.Flags.Has(logformat.FlagControl) {
				st.ended(e.LSN)
			}
			r.remember(st, e)
			if len(r.watchers) > 0 {
				r.wake(r.watchers[e.Stream])
			}
		}
		for _, w := range e.waiters {
			res := AppendResult{BaseOffset: e.Base, Count: e.Count, Tick: e.Tick, Duplicate: w.duplicate}
			if e.InClusterTxn() {
				res.Bound, res.Epoch = e.Bound, e.Term.Epoch
			}
			r.fx.Done = append(r.fx.Done, Completion{Done: w.done, At: e.at, Result: res})
		}
		e.waiters, e.first = nil, [1]waiter{}
		r.free(e)
		if r.role == RolePrimary && !logformat.IsSegmentLog(e.Stream) {
			r.primary.noteData(now, e.Stream, e.Tick)
		}
	}
	r.commit = to
	r.trimTail()
}

// free takes an entry out of the bytes in flight.
func (r *Replica) free(e *entry) {
	if e.charged {
		e.charged = false
		r.fx.Freed += int64(e.PayloadLen)
	}
}

// remember keeps a committed batch in memory for readers, and drops the oldest ones beyond the bound.
func (r *Replica) remember(st *streamLog, e *entry) {
	if r.role != RolePrimary || e.Payload == nil || logformat.IsSegmentLog(e.Stream) || r.opt.RecentBytes.Load() == 0 {
		r.forget(st)
		return
	}
	st.recent = append(st.recent, e)
	e.lease.Hold()
	st.recentBytes += e.inMemory()
	n := 0
	for st.recentBytes > r.opt.RecentBytes.Load() {
		st.recentBytes -= st.recent[n].inMemory()
		st.recent[n].lease.Release()
		st.recent[n] = nil
		n++
	}
	if st.recent = st.recent[n:]; len(st.recent) == 0 {
		st.recent = nil
	}
}

func (r *Replica) forget(st *streamLog) { st.recent, st.recentBytes = nil, 0 }

// trimTail drops committed entries that no peer waits for. What a slow learner still needs is kept up to the copy
// window; beyond, it reads from disk.
func (r *Replica) trimTail() {
	keep := min(r.commit, r.durable) + 1
	if r.role == RolePrimary {
		floor := keep
		for _, p := range r.primary.peers {
			if p.mode == modeStreaming || p.mode == modeProbing {
				floor = min(floor, p.next)
			}
		}
		most := logformat.LSN(max(r.opt.CopyWindow/entryMemory, 1024))
		for floor < keep {
			first := r.tail.at(max(floor, r.tail.first))
			if first == nil || int64(r.endBytes-first.TotalBytes) <= r.opt.CopyWindow && r.end-first.LSN <= most {
				break
			}
			floor = first.LSN + 1
		}
		keep = min(keep, max(floor, r.tail.first))
	}
	for lsn := r.tail.first; lsn < min(keep, r.tail.first+logformat.LSN(r.tail.len())); lsn++ {
		r.releaseSent(r.tail.at(lsn))
	}
	r.tail.drop(keep)
	if r.tail.len() == 0 {
		r.memFirst = max(r.memFirst, r.end+1)
	} else {
		r.memFirst = max(r.memFirst, r.tail.first)
	}
}

// releaseSent releases the payload of an entry that leaves the tail, unless a connection may still have to write it.
func (r *Replica) releaseSent(e *entry) {
	if e == nil || e.lease == nil {
		return
	}
	unanswered := e.sends
	if r.role == RolePrimary && e.Term == r.hard.Term { // a peer can have an older entry from another primary
		for _, p := range r.primary.peers {
			if p.match >= e.LSN {
				unanswered--
			}
		}
	}
	if unanswered <= 0 {
		e.lease.Release()
	}
}

// truncate removes everything behind end, which isn't below the commit LSN.
func (r *Replica) truncate(end logformat.LSN) {
	if end >= r.end {
		return
	}
	cut := r.tail.truncate(end)
	muts := []logformat.Mutation{{Key: logformat.IndexKey(r.id, end+1), End: logformat.IndexKey(r.id, ^logformat.LSN(0))}}
	for i := len(cut) - 1; i >= 0; i-- {
		e := cut[i]
		muts = append(muts, logformat.Mutation{Key: storage.LogKey(r.id, e.Stream, e.Base)})
		if st := r.streams[e.Stream]; st != nil && !e.Gone {
			st.next, st.nextBytes, st.floor = e.Base, e.StreamBytes, logformat.LogFloor{}
			if st.firstLSN == e.LSN {
				st.firstLSN = 0
			}
			if st.highest = st.committedHighest; e.Flags != 0 {
				muts = append(muts, r.truncateTransaction(st, e)...)
			}
		}
		muts = append(muts, r.forgetSegmentLog(e)...)
		if e.Idempotent() {
			muts = append(muts, r.truncateProducer(logformat.ProducerKey{Stream: e.Stream, ID: e.Producer}, end)...)
		}
		r.free(e)
	}
	clear(cut)
	r.noteHighest(end)
	for _, epoch := range r.hist.Truncate(end) {
		muts = append(muts, r.termMut(epoch))
	}
	r.end, r.endBytes, r.lastTick, r.lastTime = end, r.commitPos.bytes, r.commitPos.tick, r.commitPos.time
	if e := r.tail.at(end); e != nil {
		r.endBytes, r.lastTick, r.lastTime = e.pos(), e.Tick, e.TimeMicros
	}
	r.durable, r.agreed, r.memFirst = min(r.durable, end), min(r.agreed, end), min(r.memFirst, end+1)
	for i := range r.pending {
		r.pending[i].lsn = min(r.pending[i].lsn, end)
	}
	op := r.write(muts...)
	for i := range muts { // what was changed in memory is on disk with this write
		if k, ok := logformat.ParseProducerStoreKey(muts[i].Key); ok {
			if c := r.producers.entries[k]; c != nil {
				c.op = op
			}
		}
	}
}

// truncateProducer makes a producer forget what lies behind end.
func (r *Replica) truncateProducer(k logformat.ProducerKey, end logformat.LSN) []logformat.Mutation {
	rec, err := r.producers.get(k, r.opDone)
	if err != nil {
		r.Fail(err)
		return nil
	}
	if rec == nil || !rec.Truncate(end) {
		return nil
	}
	r.producers.entries[k].op = r.op + 1 // not evicted before truncate has written it
	return []logformat.Mutation{{Key: logformat.ProducerStoreKey(r.id, k), Value: rec.Append(nil)}}
}

// corrupt makes an error of kind Corrupted for this partition.
func (r *Replica) corrupt(format string, args ...any) error {
	return fault.Wrap(fault.Corrupted, fault.New(fault.Corrupted, format, args...), "the replica of partition %d on node %s is corrupt", r.id, r.self)
}
