package replica

import (
	"time"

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
	sure           bool                      // this node was the primary after it came
	WriterSchema   *uint32                   // nil: the stream's newest
	Width          uint32                    // the number of partitions by which the keys were placed
	IsCopy         bool                      // see Replica.AppendCopies
	ExpectedEnd    ids.Offset                // see Replica.AppendCopies
}

// maxHeld bounds the appends that wait for their partition to open; their bytes are bounded with all that is in flight.
const maxHeld = 1024

// Append submits a batch. Its outcome appears in Effects.Done, and its payload counts as in flight until Effects.Freed includes it.
func (r *Replica) Append(now time.Duration, q *Request) {
	if err := r.Refusal(); err != nil {
		r.refuse(q, err)
		return
	}
	ps := &r.primary
	if len(q.Ends) > 0 {
		q.Ends = r.tables(q.Ends)
	}
	if r.mustWait(q) {
		r.block(now, q)
		return
	}
	// Those that wait keep their order, and whoever comes later waits behind them: a producer's batches must not pass
	// each other. But they may wait for a tick that a transaction holds back, which must not wait for them.
	passes := q.Urgent || q.InClusterTxn()
	if q.InClusterTxn() && r.givesWay(q) {
		r.refuse(q, fault.New(fault.Exhausted, "partition %d: a Kafka transaction on the same table is finishing; retry", r.id).WithRetryAfter(5*time.Millisecond))
		return
	}
	if (len(ps.held) == 0 || passes) && r.openFor(q) {
		r.admit(now, q)
		return
	}
	if passes {
		r.refuse(q, r.notOpen(q))
		return
	}
	if len(ps.held) >= maxHeld {
		r.refuse(q, fault.New(fault.Exhausted, "partition %d: %d appends are already waiting for the partition to open; retry", r.id, len(ps.held)).
			WithRetryAfter(20*time.Millisecond))
		return
	}
	q.deadline = now + r.opt.HoldWait
	ps.held = append(ps.held, q)
	r.fx.WantTick = true
}

// Refusal returns the reason why the replica rejects all appends now, or nil.
func (r *Replica) Refusal() error {
	ps := &r.primary
	switch {
	case r.role == RoleFailed:
		return fault.New(fault.Unavailable, "partition %d: this replica is corrupt; retry", r.id).WithRetryAfter(100 * time.Millisecond)
	case r.role != RolePrimary:
		return r.MovedError()
	case len(r.cfg.InSync) < r.MinInSync():
		return fault.New(fault.Unavailable, "partition %d has %d in-sync replicas, but requires %d to accept appends; retry when more nodes are available",
			r.id, len(r.cfg.InSync), r.MinInSync()).WithReason("MIN_IN_SYNC").WithRetryAfter(200 * time.Millisecond)
	case ps.stalled:
		return fault.New(fault.Unavailable, "partition %d: an in-sync replica is not responding; retry, and run millrace cluster status if this persists", r.id).
			WithRetryAfter(100 * time.Millisecond)
	}
	return nil
}

// MinInSync returns how many in-sync replicas appends require.
func (r *Replica) MinInSync() int {
	if r.opt.MinInSync > 0 {
		return r.opt.MinInSync
	}
	return min(len(r.hard.Members), max(1, r.cat.target))/2 + 1
}

// openFor tells whether the append can be stamped now.
func (r *Replica) openFor(q *Request) bool {
	if r.primary.hushed != 0 && r.primary.hushed == q.Stream && !q.IsCopy && !q.InClusterTxn() {
		return false
	}
	if r.precedesWidening(q.Stream) {
		return false
	}
	return r.primary.open != 0 && q.SeenTick <= r.primary.open && !r.handingOver() && !r.primary.superseded && r.opDone >= r.loadOp
}

func (r *Replica) notOpen(q *Request) error {
	switch {
	case r.primary.superseded:
		return r.MovedError()
	case r.handingOver():
		return fault.New(fault.NotPrimary, "partition %d is moving to a new primary; retry", r.id).WithRetryAfter(20 * time.Millisecond)
	case r.primary.open == 0, r.precedesWidening(q.Stream):
		return fault.New(fault.Unavailable, "partition %d is waiting for its first tick; retry", r.id).WithReason(ReasonNotOpen).WithRetryAfter(50 * time.Millisecond)
	}
	return fault.New(fault.Unavailable, "partition %d is at tick %d, but the append requires tick %d; retry", r.id, r.primary.open, q.SeenTick).
		WithReason(ReasonNotOpen).WithRetryAfter(50 * time.Millisecond)
}

// release admits what was held, as far as it can be stamped now.
func (r *Replica) release(now time.Duration) {
	ps := &r.primary
	for len(ps.held) > 0 && r.openFor(ps.held[0]) {
		q := ps.held[0]
		ps.held[0] = nil
		ps.held = ps.held[1:]
		r.admit(now, q)
	}
	if len(ps.held) == 0 {
		ps.held = nil
	}
}

// admit gives the batch its place in the log, unless it has one.
func (r *Replica) admit(now time.Duration, q *Request) {
	def := r.cat.Streams[q.Stream]
	if def == nil {
		r.refuse(q, unknownStream(r.cat, q.Stream))
		return
	}
	e := &entry{Entry: logformat.Entry{Header: q.Header, Payload: q.Payload}, lease: q.Lease.Hold(), at: now, charged: true}
	switch newest := def.Stream.GetSchema(); {
	case q.IsCopy, q.Flags.Has(logformat.FlagControl): // it is read as what it was copied from; it isn't read
	case q.WriterSchema == nil:
		e.Schema = newest
	case *q.WriterSchema > newest: // readers would wait for it
		r.refuse(q, fault.New(fault.Unavailable, "partition %d: stream %d has no schema %d yet; retry", r.id, q.Stream, *q.WriterSchema).WithRetryAfter(20*time.Millisecond))
		return
	default:
		e.Schema = *q.WriterSchema
	}
	st := r.streams[q.Stream]
	if e.Base = 0; st != nil {
		e.Base, e.StreamBytes, e.HighestTimestamp = st.next, st.nextBytes, max(st.highest, q.HighestTimestamp)
	}
	if q.Idempotent() && !r.admitSequence(now, q, e) {
		return
	}
	// A duplicate has been answered by now, so its writer does not place the records a second time.
	if err := r.checkWidth(q, def); err != nil {
		r.refuse(q, err)
		return
	}
	if err := r.checkBulk(q); err != nil {
		r.refuse(q, err)
		return
	}
	if r.changed(q) && q.UnchangedSince == 0 {
		r.refuse(q, fault.New(fault.Exhausted, "partition %d: another transaction that changes the same rows is in progress; retry", r.id).WithRetryAfter(5*time.Millisecond))
		return
	}
	if r.changed(q) {
		r.refuse(q, fault.New(fault.Conflict, "partition %d: stream %d has records newer than tick %d", r.id, q.Stream, q.UnchangedSince).WithReason(ReasonChanged))
		return
	}
	if err := r.checkReservations(q); err != nil {
		r.refuse(q, err)
		return
	}
	if err := r.contest(q); err != nil {
		r.refuse(q, err)
		return
	}
	if q.FixedBase && e.Base != q.Base {
		r.refuse(q, fault.New(fault.Conflict, "partition %d: the next offset of stream %d is %d, not %d", r.id, q.Stream, e.Base, q.Base).WithReason(ReasonChanged))
		return
	}
	if e.End() < e.Base {
		r.refuse(q, fault.New(fault.Exhausted, "partition %d: stream %d has reached the maximum offset", r.id, q.Stream))
		return
	}
	if q.InClusterTxn() && !r.admitOwn(now, q, e) {
		return
	}
	e.wait(waiter{done: q.Done})
	r.enter(now, e, q.ArrivalMicros)
	r.notePending(q, e)
	r.noteChange(q, e.Tick)
}

// enter gives an entry its place at the end of the log.
func (r *Replica) enter(now time.Duration, e *entry, wall int64) {
	e.Partition, e.Term, e.LSN = r.id, r.hard.Term, r.end+1
	e.Tick, e.TimeMicros, e.TotalBytes = r.primary.open, max(wall, r.lastTime), r.endBytes
	if !e.Kafka { // the arrival is its records' timestamp
		e.HighestTimestamp = max(e.HighestTimestamp, e.TimeMicros/1000)
	}
	if e.Idempotent() {
		e.ProducerRecord.Note(&e.Header)
	}
	e.Encode(e.Encoded[:])
	for _, p := range r.primary.peers {
		if p.counts() && p.match == r.end {
			p.waitSince = now
		}
		if p.mode == modeStreaming {
			r.fx.Send = append(r.fx.Send, p)
		}
	}
	r.push(e)
	r.fx.WantTick = true
}

// admitSequence checks an idempotent producer's sequence number and puts its record into e. It reports whether the
// batch is to be appended; if not it has been answered, or waits for the first copy to be committed.
func (r *Replica) admitSequence(now time.Duration, q *Request, e *entry) bool {
	rec, err := r.producers.get(logformat.ProducerKey{Stream: q.Stream, ID: q.Producer}, r.opDone)
	if err != nil {
		r.refuse(q, err)
		return false
	}
	switch {
	case q.Kafka:
		return r.admitKafka(now, q, e, rec)
	case rec == nil && q.Sequence != 1:
		r.doubt(now, q, fault.New(fault.Conflict, "partition %d: new producer %d started with sequence %d; start with sequence 1",
			r.id, q.Producer, q.Sequence).WithReason("UNKNOWN_PRODUCER"))
		return false
	case rec == nil:
		return true
	case q.Sequence > rec.Last+1 || q.Sequence == 0:
		r.doubt(now, q, fault.New(fault.Conflict, "partition %d expects sequence %d from producer %d, not %d; send the missing batches first",
			r.id, rec.Last+1, q.Producer, q.Sequence).WithReason("OUT_OF_SEQUENCE"))
		return false
	case q.Sequence <= rec.Last:
		r.repeat(now, q, rec)
		return false
	case rec.Full(r.commit):
		r.refuse(q, fault.New(fault.Exhausted, "partition %d: %d batches of producer %d are waiting to be committed; retry",
			r.id, rec.Len, q.Producer).WithRetryAfter(10*time.Millisecond))
		return false
	}
	e.ProducerRecord = *rec
	return true
}

// repeat answers a batch that is in the log already with what its first copy got, once that is committed.
func (r *Replica) repeat(now time.Duration, q *Request, rec *logformat.ProducerRecord) {
	res, ok := rec.Find(q.Sequence)
	if !ok {
		r.doubt(now, q, fault.New(fault.Conflict, "partition %d already appended sequence %d of producer %d, but keeps the results of only the last %d batches",
			r.id, q.Sequence, q.Producer, rec.Len).WithReason("DUPLICATE_SEQUENCE"))
		return
	}
	r.answerRepeat(q, res)
}

// answerRepeat gives a batch the answer of its first copy.
func (r *Replica) answerRepeat(q *Request, res logformat.ProducerResult) {
	r.fx.Freed += int64(len(q.Payload))
	if e := r.tail.at(res.LSN); res.LSN > r.commit && e != nil {
		e.wait(waiter{q.Done, true})
		return
	}
	r.fx.Done = append(r.fx.Done, Completion{Done: q.Done, Result: AppendResult{
		BaseOffset: res.Base, Count: res.Count, Tick: res.Tick, Duplicate: true,
	}})
}

func unknownStream(c *Catalog, s ids.StreamID) error {
	if !c.Dropped(s) {
		return fault.New(fault.Unavailable, "stream %d is not known on this node yet; retry", s).WithRetryAfter(20 * time.Millisecond)
	}
	return fault.New(fault.NotFound, "stream %d does not exist; it was dropped", s).WithReason("UNKNOWN_STREAM")
}

// verdict is an append that is to be refused for what the log says of its producer, once that is sure.
type verdict struct {
	q        *Request
	barrier  uint64
	deadline time.Duration
}

// doubt refuses a batch for what the log says of its producer. A primary that was replaced without knowing may lack
// what the producer was told by its successor; its word would make the producer begin anew, and append twice. So every
// in-sync member is asked first whether it still follows; then the batch is looked at again, since what it lacked may
// have come.
func (r *Replica) doubt(now time.Duration, q *Request, err error) {
	if q.sure {
		r.refuse(q, err)
		return
	}
	ps := &r.primary
	if len(ps.verdicts) >= maxHeld {
		r.refuse(q, fault.New(fault.Exhausted, "partition %d: %d rejected appends are waiting for a response; retry", r.id, len(ps.verdicts)).
			WithRetryAfter(20*time.Millisecond))
		return
	}
	ps.probes++
	ps.barrier = ps.probes
	ps.verdicts = append(ps.verdicts, verdict{q, ps.barrier, now + r.opt.HoldWait})
	r.wakeStreaming()
	r.judge(now)
}

// judge looks again at the appends that waited for the in-sync members' word.
func (r *Replica) judge(now time.Duration) {
	ps := &r.primary
	if len(ps.verdicts) == 0 || !ps.established {
		return
	}
	sure := ps.probes
	for _, p := range ps.peers {
		if p.counts() {
			sure = min(sure, p.echo)
		}
	}
	n := 0
	for n < len(ps.verdicts) && ps.verdicts[n].barrier <= sure {
		n++
	}
	ready := ps.verdicts[:n]
	if ps.verdicts = ps.verdicts[n:]; len(ps.verdicts) == 0 {
		ps.verdicts = nil
	}
	for _, v := range ready {
		v.q.sure = true
		r.Append(now, v.q)
	}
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
