package replica

import (
	"cmp"
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// Request is an append. The caller sets the header's fields that describe the batch, and the primary assigns its position.
type Request struct {
	logformat.Header
	Payload        []byte
	Lease          *buffer.Lease             // of Payload, which the caller holds until Done; may be nil
	RecordBytes    int64                     // uncompressed
	SeenTick       ids.Tick                  // the batch is stamped no lower
	UnchangedSince ids.Tick                  // if not 0, the append fails when its keys have changed after this tick
	ReadTick       ids.Tick                  // see partition.AppendRequest
	Keys           []uint64                  // hashes of the changed keys; none means any key
	Claims         *Claims                   // of a cluster transaction, instead of Keys
	Ends           []ids.StreamID            // the logs in which a Kafka transaction ends together with this cluster transaction
	Locks          []ids.StreamID            // the tables that the first batch of a bulk transaction locks
	Prepares       bool                      // the last batch of its transaction in the log
	Urgent         bool                      // it overtakes appends that wait for a tick
	FixedBase      bool                      // the append fails unless the batch begins at Base
	ArrivalMicros  int64                     // Unix time
	Done           func(AppendResult, error) // returned in Effects.Done
	deadline       time.Duration             // while it is held
	sure           bool                      // the in-sync replicas have confirmed this primary since it arrived
	WriterSchema   *uint32                   // nil: the stream's newest
	Width          uint32                    // the number of partitions by which the keys were placed
	IsCopy         bool                      // see Sequencer.AppendCopies
	ExpectedEnd    ids.Offset                // see Sequencer.AppendCopies
	OriginalsFrom  *ids.Offset               // if not nil, the copies equal records of this log at or after that offset
}

// maxHeld bounds the appends that wait for their partition to open; their bytes are bounded with all that is in flight.
const maxHeld = 1024

// Append submits a batch. Its outcome appears in Effects.Done, and its payload counts as in flight until Effects.Freed includes it.
func (sq *Sequencer) Append(now time.Duration, q *Request) {
	if err := sq.Refusal(); err != nil {
		sq.refuse(q, err)
		return
	}
	if len(q.Ends) > 0 {
		q.Ends = sq.log.cat.tables(q.Ends)
	}
	if sq.mustWait(q) {
		sq.block(now, q)
		return
	}
	// An append queues behind the held ones, so that a producer's batches stay in order. A transaction overtakes them,
	// because they may be waiting for a tick that it delays.
	passes := q.Urgent || q.InClusterTxn()
	if q.InClusterTxn() && sq.givesWay(q) {
		sq.refuse(q, fault.New(fault.Exhausted, "partition %d: a Kafka transaction on the same table is finishing; retry", sq.log.id).WithRetryAfter(5*time.Millisecond))
		return
	}
	if (len(sq.held) == 0 || passes) && sq.openFor(q) {
		sq.admit(now, q)
		return
	}
	if passes {
		sq.refuse(q, sq.notOpen(q))
		return
	}
	if len(sq.held) >= maxHeld {
		sq.refuse(q, fault.New(fault.Exhausted, "partition %d: %d appends are already waiting for the partition to open; retry", sq.log.id, len(sq.held)).
			WithRetryAfter(20*time.Millisecond))
		return
	}
	q.deadline = now + sq.opt.HoldWait
	sq.held = append(sq.held, q)
	sq.fx.WantTick = true
}

// Refusal returns the reason why the replica rejects all appends now, or nil.
func (sq *Sequencer) Refusal() error {
	switch {
	case sq.member.role == RoleFailed:
		return fault.New(fault.Unavailable, "partition %d: this replica is corrupt; retry", sq.log.id).WithRetryAfter(100 * time.Millisecond)
	case sq.member.role != RolePrimary:
		return sq.member.movedError()
	case len(sq.member.cfg.InSync) < sq.MinInSync():
		return fault.New(fault.Unavailable, "partition %d has %d in-sync replicas, but requires %d to accept appends; retry when more nodes are available",
			sq.log.id, len(sq.member.cfg.InSync), sq.MinInSync()).WithReason("MIN_IN_SYNC").WithRetryAfter(200 * time.Millisecond)
	case sq.peers.stalled:
		return fault.New(fault.Unavailable, "partition %d: an in-sync replica is not responding; retry, and run millrace cluster status if this persists", sq.log.id).
			WithRetryAfter(100 * time.Millisecond)
	}
	return nil
}

// MinInSync returns how many in-sync replicas appends require.
func (sq *Sequencer) MinInSync() int {
	if sq.opt.MinInSync > 0 {
		return sq.opt.MinInSync
	}
	return min(len(sq.log.hard.Members), max(1, sq.log.cat.target))/2 + 1
}

// openFor reports whether an append can be stamped with the open tick.
func (sq *Sequencer) openFor(q *Request) bool {
	if sq.paused != 0 && sq.paused == q.Stream && !q.IsCopy && !q.InClusterTxn() {
		return false
	}
	if sq.widths.precedesWidening(q.Stream, sq.ticks.open) {
		return false
	}
	return sq.ticks.open != 0 && q.SeenTick <= sq.ticks.open && !sq.member.handingOver() && !sq.peers.superseded && sq.log.writes.done >= sq.log.loadOp
}

// notOpen returns the error for an append that openFor has refused.
func (sq *Sequencer) notOpen(q *Request) error {
	switch {
	case sq.peers.superseded:
		return sq.member.movedError()
	case sq.member.handingOver():
		return fault.New(fault.NotPrimary, "partition %d is moving to a new primary; retry", sq.log.id).WithRetryAfter(20 * time.Millisecond)
	case sq.ticks.open == 0, sq.widths.precedesWidening(q.Stream, sq.ticks.open):
		return fault.New(fault.Unavailable, "partition %d is waiting for its first tick; retry", sq.log.id).WithReason(ReasonNotOpen).WithRetryAfter(50 * time.Millisecond)
	}
	return fault.New(fault.Unavailable, "partition %d is at tick %d, but the append requires tick %d; retry", sq.log.id, sq.ticks.open, q.SeenTick).
		WithReason(ReasonNotOpen).WithRetryAfter(50 * time.Millisecond)
}

// admitHeld admits the held appends in order, up to the first that must still wait.
func (sq *Sequencer) admitHeld(now time.Duration) {
	for len(sq.held) > 0 && sq.openFor(sq.held[0]) {
		q := sq.held[0]
		sq.held[0] = nil
		sq.held = sq.held[1:]
		sq.admit(now, q)
	}
	if len(sq.held) == 0 {
		sq.held = nil
	}
}

// admit checks a batch and appends it, unless it is a duplicate.
func (sq *Sequencer) admit(now time.Duration, q *Request) {
	def := sq.log.cat.Streams[q.Stream]
	if def == nil {
		sq.refuse(q, unknownStream(sq.log.cat, q.Stream))
		return
	}
	e := &entry{Entry: logformat.Entry{Header: q.Header, Payload: q.Payload}, lease: q.Lease.Hold(), at: now, charged: true}
	switch newest := def.Stream.GetSchema(); {
	case q.IsCopy, q.Flags.Has(logformat.FlagControl): // a copy keeps its original's schema, and a marker has none
	case q.WriterSchema == nil:
		e.Schema = newest
	case *q.WriterSchema > newest: // readers would wait for it
		sq.refuse(q, fault.New(fault.Unavailable, "partition %d: stream %d has no schema %d yet; retry", sq.log.id, q.Stream, *q.WriterSchema).WithRetryAfter(20*time.Millisecond))
		return
	default:
		e.Schema = *q.WriterSchema
	}
	st := sq.log.streams[q.Stream]
	if e.Base = 0; st != nil {
		e.Base, e.StreamBytes, e.HighestTimestamp = st.next, st.nextBytes, max(st.highest, q.HighestTimestamp)
	}
	if q.Idempotent() && !sq.admitSequence(now, q, e) {
		return
	}
	// A duplicate has been answered by now, so its writer does not place the records a second time.
	if err := sq.widths.checkWidth(q, def); err != nil {
		sq.refuse(q, err)
		return
	}
	if err := sq.txns.checkBulk(q); err != nil {
		sq.refuse(q, err)
		return
	}
	if sq.conflicts.changed(q) && q.UnchangedSince == 0 {
		sq.refuse(q, fault.New(fault.Exhausted, "partition %d: another transaction that changes the same rows is in progress; retry", sq.log.id).WithRetryAfter(5*time.Millisecond))
		return
	}
	if sq.conflicts.changed(q) {
		sq.refuse(q, fault.New(fault.Conflict, "partition %d: stream %d has records newer than tick %d", sq.log.id, q.Stream, q.UnchangedSince).WithReason(ReasonChanged))
		return
	}
	if err := sq.conflicts.checkLocks(q); err != nil {
		sq.refuse(q, err)
		return
	}
	if err := sq.conflicts.checkReservations(q); err != nil {
		sq.refuse(q, err)
		return
	}
	if err := sq.conflicts.checkClaims(q); err != nil {
		sq.refuse(q, err)
		return
	}
	if q.FixedBase && e.Base != q.Base {
		sq.refuse(q, fault.New(fault.Conflict, "partition %d: the next offset of stream %d is %d, not %d", sq.log.id, q.Stream, e.Base, q.Base).WithReason(ReasonChanged))
		return
	}
	if e.End() < e.Base {
		sq.refuse(q, fault.New(fault.Exhausted, "partition %d: stream %d has reached the maximum offset", sq.log.id, q.Stream))
		return
	}
	// This check is the last, because it registers the batch with its transaction if it succeeds.
	if q.InClusterTxn() {
		x, err := sq.txns.join(now, q, e, max(sq.ticks.newest, sq.ticks.open))
		if err != nil {
			sq.refuse(q, err)
			return
		}
		sq.conflicts.lockTables(x, q.Locks)
	}
	e.wait(waiter{done: q.Done})
	sq.enter(now, e, q.ArrivalMicros)
	if q.OriginalsFrom != nil && st != nil {
		st.copies.add(&e.Header, *q.OriginalsFrom)
	}
	sq.conflicts.notePending(q, e)
	sq.conflicts.noteChange(q, e.Tick)
}

// enter stamps an entry with its position and the open tick, and appends it to the log.
func (sq *Sequencer) enter(now time.Duration, e *entry, wall int64) {
	e.Partition, e.Term, e.LSN = sq.log.id, sq.log.hard.Term, sq.log.end+1
	e.Tick, e.TimeMicros, e.TotalBytes = sq.ticks.open, max(wall, sq.log.lastTime), sq.log.endBytes
	if !e.Kafka { // the arrival is its records' timestamp
		e.HighestTimestamp = max(e.HighestTimestamp, e.TimeMicros/1000)
	}
	if e.Idempotent() {
		e.ProducerRecord.Note(&e.Header)
	}
	e.Encode(e.Encoded[:])
	sq.peers.announceEntry(now)
	sq.log.push(e, sq.member.role != RolePrimary)
	sq.fx.WantTick = true
}

func unknownStream(c *Catalog, s ids.StreamID) error {
	if !c.Dropped(s) {
		return fault.New(fault.Unavailable, "stream %d is not known on this node yet; retry", s).WithRetryAfter(20 * time.Millisecond)
	}
	return fault.New(fault.NotFound, "stream %d does not exist; it was dropped", s).WithReason("UNKNOWN_STREAM")
}

// AppendResult is the position of a committed batch.
type AppendResult struct {
	BaseOffset ids.Offset
	Count      uint32
	Tick       ids.Tick
	Duplicate  bool // the batch was appended before, and the other fields describe that append

	// Bound is set if the batch prepares a transaction. It is the lowest tick at which the transaction may commit, and does not close before the
	// transaction ends. Epoch is then the partition's epoch.
	Bound ids.Tick
	Epoch ids.Epoch
}

// AppendCopies appends compaction's copies of rows, if the log still ends at q.ExpectedEnd. That condition makes each copy the last record of its key.
// q.IsCopy must be set.
func (sq *Sequencer) AppendCopies(now time.Duration, q *Request) {
	switch st := cmp.Or(sq.log.streams[q.Stream], &streamLog{}); {
	case sq.Refusal() != nil:
		sq.refuse(q, sq.Refusal())
	case !sq.openFor(q):
		sq.refuse(q, sq.notOpen(q))
	case st.next != q.ExpectedEnd || sq.txns.lockedByBulk(q.Stream): // a copy must not follow an uncommitted change of its row
		sq.refuse(q, fault.New(fault.Conflict, "partition %d: stream %d has new records starting at offset %d", sq.log.id, q.Stream, q.ExpectedEnd).WithReason(ReasonChanged))
	default:
		sq.admit(now, q)
	}
}

// mustWait reports whether an append has to wait for open cluster transactions. An unconditional append waits for those that change the same
// rows of a table, which would otherwise overwrite a change that they have not seen.
func (sq *Sequencer) mustWait(q *Request) bool {
	if len(q.Ends) > 0 {
		return slices.ContainsFunc(sq.txns.open, func(x *clusterTxn) bool {
			return x.id != q.Producer && slices.ContainsFunc(x.streams, func(s ids.StreamID) bool { return slices.Contains(q.Ends, s) })
		})
	}
	if len(sq.txns.open) == 0 && len(sq.blocked) == 0 || q.UnchangedSince != 0 || q.IsCopy || q.InClusterTxn() {
		return false
	}
	if def := sq.log.cat.Streams[q.Stream]; def == nil || len(def.Stream.GetPrimaryKey()) == 0 {
		return false
	}
	if slices.ContainsFunc(sq.blocked, func(o *Request) bool { return o.Stream == q.Stream }) {
		return true // its producer's batches must stay in order
	}
	return sq.conflicts.locked(q)
}

// givesWay reports whether a transaction would begin in a table where a Kafka transaction's commit is blocked. New transactions would starve that commit.
func (sq *Sequencer) givesWay(q *Request) bool {
	if len(sq.blocked) == 0 || len(q.Ends) > 0 {
		return false
	}
	if x := sq.txns.find(q.Producer); x != nil && slices.Contains(x.streams, q.Stream) {
		return false
	}
	return slices.ContainsFunc(sq.blocked, func(o *Request) bool { return slices.Contains(o.Ends, q.Stream) })
}

// block queues an append for which mustWait is true.
func (sq *Sequencer) block(now time.Duration, q *Request) {
	if len(sq.blocked) >= maxHeld {
		sq.refuse(q, fault.New(fault.Exhausted, "partition %d: %d appends are waiting for transactions to end; retry", sq.log.id, len(sq.blocked)).
			WithRetryAfter(20*time.Millisecond))
		return
	}
	if q.deadline == 0 {
		q.deadline = now + sq.opt.HoldWait
	}
	sq.blocked = append(sq.blocked, q)
}

// unblock submits the blocked appends again, in order.
func (sq *Sequencer) unblock(now time.Duration) {
	all := sq.blocked
	sq.blocked = nil
	for _, q := range all {
		sq.Append(now, q)
	}
}

// Unchanged reports whether the row with a key hash is certain not to have changed after tick since. width is the number of partitions by which the
// caller placed the key. heard is the newest tick that the caller has seen, which a deposed primary has not received.
func (sq *Sequencer) Unchanged(log ids.StreamID, width int, key uint64, since, heard ids.Tick) bool {
	def := sq.log.cat.Streams[log]
	if catalog.IsFenced(def) || wasWidened(def) && uint32(width) != sq.log.cat.WidthOf(def) { // the key may already be written elsewhere
		return false
	}
	return !sq.member.removed && sq.member.role == RolePrimary && !sq.peers.superseded && sq.ticks.newest >= heard && sq.peers.established &&
		!sq.conflicts.changed(&Request{Header: logformat.Header{Stream: log}, UnchangedSince: since, Keys: []uint64{key}})
}
