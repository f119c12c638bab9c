package replica

import (
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/invariants"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Replica is the state machine of one replica of one partition. Its methods, and those of its parts, are events or queries, and must not run
// concurrently. The parameter now is a monotonic time since the driver started.
//
// Replica itself changes roles, receives messages and commits entries. No part refers back to it; see "Parts of a replica" in ../DESIGN.md.
type Replica struct {
	boot uint64 // of this process
	opt  *Options
	fx   Effects

	member   membership
	log      entryLog
	startup  startupCheck
	watchers watcherSet

	// The state of a primary, which stepDown clears.
	peers         PeerTracker
	seq           Sequencer
	primarySince  ids.Epoch     // the replica has been the primary without a break since this epoch
	handoverAsked time.Duration // when the coordinator was asked for the handover; 0: it was not

	follower followerState

	retention Retention
	rewriter  Rewriter
	files     DerivedFiles
}

// Options are the settings that the replicas of a node share. The atomic fields may change at any time.
type Options struct {
	HoldWait, AckTimeout, StartGrace, CommitTimeout time.Duration // see partition.Config
	MinInSync                                       int           // in-sync replicas that appends require; 0: a majority
	CopyWindow                                      int64         // bounds the unacknowledged bytes sent to a learner
	RecentBytes                                     atomic.Int64  // bounds the cached batches of each log
	CatalogCurrent                                  atomic.Bool   // the node has caught up with the catalog, so new primaries call DateStarts
}

// New returns a replica on which Load, Init or InitFailed must be called first. boot must increase with each start of the process. load
// reads a producer's record from the store, and up to cacheLimit of them stay in memory.
func New(id ids.PartitionID, self ids.NodeID, boot uint64, opt *Options, load func(logformat.ProducerKey) (logformat.ProducerRecord, bool, error), cacheLimit int) *Replica {
	r := &Replica{boot: boot, opt: opt}
	member, log, fx := &r.member, &r.log, &r.fx
	r.member = membership{id: id, self: self, cfg: &internalv1.PartitionConfig{Id: uint32(id)}}
	r.log = entryLog{
		id: id, fx: fx, cat: &Catalog{}, hard: logformat.HardState{First: 1}, memFirst: 1, streams: streamLogs{},
		producers: producerTable{limit: cacheLimit, load: load, writes: &log.writes, entries: map[logformat.ProducerKey]*cachedProducer{}},
	}
	r.peers = PeerTracker{member: member, log: log, startup: &r.startup, opt: opt, fx: fx}
	r.seq = Sequencer{member: member, log: log, peers: &r.peers, startup: &r.startup, opt: opt, fx: fx}
	r.seq.reset()
	r.retention = Retention{member: member, log: log, peers: &r.peers, fx: fx}
	r.rewriter = Rewriter{member: member, log: log}
	r.files = DerivedFiles{member: member, log: log, rewriter: &r.rewriter}
	return r
}

// Sequencer returns the part that accepts appends, ticks and the outcomes of transactions.
func (r *Replica) Sequencer() *Sequencer { return &r.seq }

// Peers returns the part that sends the log to the other replicas.
func (r *Replica) Peers() *PeerTracker { return &r.peers }

// Retention returns the part that removes old batches.
func (r *Replica) Retention() *Retention { return &r.retention }

// Rewriter returns the part that replaces committed batches in place.
func (r *Replica) Rewriter() *Rewriter { return &r.rewriter }

// Files returns the part that manages summaries and column files.
func (r *Replica) Files() *DerivedFiles { return &r.files }

// Written reports that all writes through number op are durable.
func (r *Replica) Written(now time.Duration, op uint64) {
	if op <= r.log.writes.done {
		return
	}
	for _, w := range r.log.writes.complete(op) {
		r.peers.timeWrite(now, w.lsn)
		r.log.durable = max(r.log.durable, w.lsn)
	}
	r.watchers.wakeDurable(&r.fx, op)
	switch r.member.role {
	case RolePrimary:
		r.maybeCommit(now)
		if len(r.log.hard.Joining) > 0 {
			r.peers.askJoins(now)
		}
		if len(r.seq.held) > 0 { // they may have waited for the write that emptied the log
			r.seq.admitHeld(now)
		}
		if r.peers.copying > 0 {
			r.peers.wakeCopies()
		}
	case RoleFollower, RoleLearner, RoleNone:
		r.log.dropPayloads()
		r.advance(now, r.commitKnown())
		r.fx.Ack = r.fx.Ack || r.member.leader != ""
	}
}

// advance raises the commit LSN to an entry that is on disk, and completes the appends that waited for it.
func (r *Replica) advance(now time.Duration, to logformat.LSN) {
	if to <= r.log.commit {
		return
	}
	if invariants.Enabled && (to > r.log.end || to > r.log.durable) {
		invariants.Failed("partition %d: cannot commit up to %d; the log ends at %d and is durable up to %d", r.log.id, to, r.log.end, r.log.durable)
	}
	r.commitThrough(now, to)
}

// commitThrough is advance without regard to the disk.
func (r *Replica) commitThrough(now time.Duration, to logformat.LSN) {
	for lsn := r.log.commit + 1; lsn <= to; lsn++ {
		e := r.log.tail.at(lsn)
		r.log.commitPos = commitPos{e.Tick, e.TimeMicros, e.pos()}
		if st := r.log.streams[e.Stream]; st != nil {
			// The last stable offset moves before the watchers are woken, because they read up to it.
			st.commit(e)
			r.cache(st, e)
			r.watchers.wake(&r.fx, e.Stream)
		}
		r.fx.answerWaiters(e)
		r.fx.free(e)
		if r.member.role == RolePrimary && !logformat.IsSegmentLog(e.Stream) {
			r.seq.ticks.noteData(now, e.Stream, e.Tick)
			if e.Flags.Has(logformat.FlagTransactional) && !logformat.IsClusterTxn(e.Producer) {
				r.seq.noKafkaTxns = false
			}
		}
	}
	r.log.commit = to
	r.peers.trimTail()
}
