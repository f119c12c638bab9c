package partition

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/invariants"
	"github.com/millrace/millrace/record/formats"
)

// A transaction of this cluster's own has batches in any logs, and counts in all of them at one tick. Its last batch in a log prepares it there: the
// primary's answer has a bound, and no tick from that bound on closes in the partition before the transaction has ended there. So whoever decides
// may take any tick from the highest bound on: nobody has read it yet. DESIGN.md says why that is enough.

// ownTransaction is one that hasn't ended, as the primary of a partition knows it.
type ownTransaction struct {
	id        uint64
	streams   []ids.StreamID // with batches of it
	bound     ids.Tick       // the least of its batches'; 0: it isn't prepared
	inherited bool           // begun under another primary, or before a restart: which keys it changes isn't known
	decided   bool
	tick      ids.Tick // from which on it counts; 0: it is aborted
	keys      []lockedKey
	claims    []heldClaim
	ends      []ids.StreamID // tables in which a Kafka producer's transaction ends with it; see AppendRequest.Ends
	markers   []*appendReq   // of that one, as the decision brings them
	since     time.Duration  // when it was last heard of
	asked     time.Duration  // when it was last asked how it ends; 0: never
	done      []func(AppendResult, error)
}

const (
	// askAfter is how long a prepared transaction may be undecided before it is asked how it ends: whoever commits it may be gone, and ticks
	// wait.
	askAfter = 500 * time.Millisecond
	// idleAfter is the same for one that isn't prepared, and makes nobody wait but retention.
	idleAfter = 30 * time.Second
)

// isOwn tells the ids of this cluster's own transactions from Kafka's producers.
func isOwn(producer uint64) bool { return producer&kafkaProducer == 0 }

// ownOf finds a transaction.
func (ps *primaryState) ownOf(id uint64) *ownTransaction {
	if i := slices.IndexFunc(ps.own, func(x *ownTransaction) bool { return x.id == id }); i >= 0 {
		return ps.own[i]
	}
	return nil
}

// inherit finds the transactions that an earlier primary, or process, has left open.
func (r *replica) inherit(now time.Duration) {
	ps := &r.primary
	for s, st := range r.streams {
		for _, t := range st.open {
			if !isOwn(t.producer) || t.end != 0 {
				continue
			}
			x := ps.ownOf(t.producer)
			if x == nil {
				x = &ownTransaction{id: t.producer, inherited: true, since: now}
				ps.own = append(ps.own, x)
			}
			x.streams = append(x.streams, s)
			x.prepare(t.bound)
		}
	}
	for _, x := range ps.own {
		slices.Sort(x.streams)
	}
	slices.SortFunc(ps.own, func(a, b *ownTransaction) int { return compareIDs(a.id, b.id) })
}

func compareIDs(a, b uint64) int {
	switch {
	case a < b:
		return -1
	case a > b:
		return 1
	}
	return 0
}

func (x *ownTransaction) prepare(bound ids.Tick) {
	if bound != 0 && (x.bound == 0 || bound < x.bound) {
		x.bound = bound
	}
}

// admitOwn notes in e what a batch is to its transaction. False: it was refused.
func (r *replica) admitOwn(now time.Duration, q *appendReq, e *entry) bool {
	ps, st := &r.primary, r.streams[q.stream]
	e.flags |= flagTransactional
	if st == nil || st.openOf(q.producer) < 0 {
		e.flags |= flagBegins
		if st != nil && len(st.open) >= maxOpenTransactions {
			r.refuse(q, fault.New(fault.Exhausted, "partition %d: %d transactions are open in stream %d; retry when some have ended", r.id, len(st.open), q.stream).
				WithRetryAfter(100*time.Millisecond))
			return false
		}
	}
	x := ps.ownOf(q.producer)
	if x != nil && x.decided {
		r.refuse(q, fault.New(fault.Conflict, "partition %d: the transaction has ended", r.id).WithReason(ReasonEnded))
		return false
	}
	if x == nil {
		x = &ownTransaction{id: q.producer}
		ps.own = append(ps.own, x)
	}
	x.since, x.ends = now, append(x.ends, q.ends...)
	if !slices.Contains(x.streams, q.stream) {
		x.streams = append(x.streams, q.stream)
	}
	r.lockTables(x, q.locks)
	if q.prepares {
		e.bound = max(ps.newest, ps.open)
		x.prepare(e.bound)
	}
	return true
}

// endOwn takes how a transaction ends: committed at a tick, or aborted (0). since is the partition's epoch in which it was prepared: this node may have led
// in an earlier one, and know nothing of the transaction. markers end transactions of Kafka's producers at the same tick. done is called once the end is
// committed here.
func (r *replica) endOwn(now time.Duration, id uint64, tick ids.Tick, since ids.Epoch, markers []*appendReq, done func(AppendResult, error)) {
	ps := &r.primary
	if r.role != RolePrimary || r.epoch() < since || ps.superseded {
		for _, q := range markers {
			r.refuse(q, r.moved())
		}
		r.fx.done = append(r.fx.done, completion{done: done, err: r.moved()})
		return
	}
	x := ps.ownOf(id)
	if x == nil {
		r.unblockEnds(id)
		// Mostly the markers are there already, and others change nothing.
		for _, q := range markers {
			r.append(now, q)
		}
		r.awaitEnd(id, done)
		return
	}
	if invariants.Enabled && x.decided && x.tick != tick {
		invariants.Failed("partition %d: transaction %d ends at tick %d, then at %d", r.id, id, x.tick, tick)
	}
	r.refuseMarkers(x, fault.New(fault.Unavailable, "partition %d: the transaction's outcome was submitted again", r.id))
	x.decided, x.tick, x.markers, x.done = true, tick, markers, append(x.done, done)
	r.moveOn(now)
}

// unblockEnds refuses what waits of a transaction that has ended.
func (r *replica) unblockEnds(id uint64) {
	ps := &r.primary
	ps.blocked = slices.DeleteFunc(ps.blocked, func(q *appendReq) bool {
		over := q.own() && q.producer == id
		if over {
			r.refuse(q, fault.New(fault.Conflict, "partition %d: the transaction has ended", r.id).WithReason(ReasonEnded))
		}
		return over
	})
}

func (r *replica) refuseMarkers(x *ownTransaction, err error) {
	for _, q := range x.markers {
		r.refuse(q, err)
	}
	x.markers = nil
}

// takesMarkers tells whether the producers' records can take the markers now: see the bound in admitKafka. Their clients have heard of all that they wrote
// before they commit, so this is for batches that come late.
func (r *replica) takesMarkers(x *ownTransaction) bool {
	return !slices.ContainsFunc(x.markers, func(q *appendReq) bool {
		rec, err := r.producers.get(producerKey{q.stream, q.producer}, r.opDone)
		return err == nil && rec.full(r.commit)
	})
}

// awaitEnd answers for a transaction that has ended here, or was never here, once its marker is committed.
func (r *replica) awaitEnd(id uint64, done func(AppendResult, error)) {
	last := LSN(0)
	for _, st := range r.streams {
		for _, t := range st.open {
			if t.producer == id {
				last = max(last, t.end)
			}
		}
	}
	if e := r.tail.at(last); last > r.commit && e != nil {
		e.wait(waiter{done: done})
		return
	}
	r.fx.done = append(r.fx.done, completion{done: done})
}

// moveOn opens the newest tick, or the highest that the transactions allow: one that is undecided may yet count from its bound on, and the markers
// of the decided ones are stamped with their ticks.
func (r *replica) moveOn(now time.Duration) {
	ps := &r.primary
	if ps.newest == 0 {
		return
	}
	if ps.open == 0 {
		ps.open = r.firstOpen()
	}
	for {
		limit, next := ps.newest, (*ownTransaction)(nil)
		ps.crowded = false
		for _, x := range ps.own {
			switch {
			case !x.decided && x.bound != 0:
				limit = min(limit, x.bound)
			case x.decided && !r.takesMarkers(x):
				limit, ps.crowded = min(limit, x.bound), true
			case x.decided && (next == nil || x.tick < next.tick):
				next = x
			}
		}
		if next == nil || next.tick > limit {
			r.openTick(limit)
			break
		}
		r.openTick(next.tick)
		r.mark(now, next)
	}
	r.release(now)
	r.closeTicks()
}

// firstOpen is the tick that a new primary opens first. The one before may have closed all that were issued before the epoch; but not
// from the bound of a transaction on that hasn't ended in this log.
func (r *replica) firstOpen() ids.Tick {
	first := r.primary.newest
	for _, x := range r.primary.own {
		if x.bound != 0 {
			first = min(first, x.bound)
		}
	}
	return max(first, r.lastTick)
}

// openTick closes the open tick once all that is in the log now is committed, and opens t, if that is later.
func (r *replica) openTick(t ids.Tick) {
	ps := &r.primary
	if t <= ps.open {
		return
	}
	if n := len(ps.closing); n > 0 && (ps.closing[n-1].end == r.end || n >= maxClosing) {
		ps.closing[n-1] = pendingClose{ps.open, r.end}
	} else {
		ps.closing = append(ps.closing, pendingClose{ps.open, r.end})
	}
	ps.open = t
}

// mark ends a decided transaction in all its logs here, at the open tick.
func (r *replica) mark(now time.Duration, x *ownTransaction) {
	ps := &r.primary
	if invariants.Enabled && x.tick != 0 && (x.tick != ps.open || x.tick < x.bound) {
		invariants.Failed("partition %d: transaction %d with bound %d commits at tick %d, but tick %d is open", r.id, x.id, x.bound, x.tick, ps.open)
	}
	ps.own = slices.DeleteFunc(ps.own, func(o *ownTransaction) bool { return o == x })
	// The producers' markers come first: a primary that finds only some of them finds the transaction open as well, and asks.
	for _, q := range x.markers {
		r.admit(now, q)
	}
	var last *entry
	for _, s := range x.streams {
		st := r.streams[s]
		if st == nil {
			continue // dropped
		}
		if i := st.openOf(x.id); i >= 0 {
			last = r.marker(now, s, st, &st.open[i], x.tick != 0)
		}
	}
	r.unlock(x)
	for _, done := range x.done {
		if last != nil {
			last.wait(waiter{done: done})
		} else {
			r.fx.done = append(r.fx.done, completion{done: done})
		}
	}
	// What was held back for its sake must not close before everybody in sync knows the end: the next primary goes by its log.
	for i := range ps.closing {
		if x.bound != 0 && ps.closing[i].tick >= x.bound {
			ps.closing[i].end = r.end
		}
	}
	if len(ps.blocked) > 0 {
		r.unblock(now)
	}
}

// markerPayload is a record, so that a marker is a batch as any other to who reads logs raw.
var markerPayload = func() []byte {
	var b formats.BatchBuilder
	b.Add(nil, false, []byte("end"))
	return slices.Clone(b.Payload())
}()

// marker appends the end of a transaction to a log.
func (r *replica) marker(now time.Duration, s ids.StreamID, st *streamLog, t *transaction, commits bool) *entry {
	e := &entry{payload: markerPayload, at: now, header: header{
		stream: s, base: st.next, count: 1, producer: t.producer, sequence: uint64(st.next - t.first), bound: t.bound, flags: flagTransactional | flagControl,
		streamBytes: st.nextBytes, highest: st.highest, uncompressed: uint32(len(markerPayload)), payloadLen: uint32(len(markerPayload)), payloadCRC: formats.Checksum(markerPayload),
	}}
	if commits {
		e.flags |= flagCommits
	}
	r.enter(now, e, 0)
	return e
}

// askEnds asks how transactions end that have been open for too long. Whoever is asked decides, if nobody has.
func (r *replica) askEnds(now time.Duration) {
	for _, x := range r.primary.own {
		after := idleAfter
		switch {
		case x.inherited && (x.bound != 0 || IsBulk(x.id)): // an inherited bulk transaction cannot continue, and blocks its tables
			after = 0
		case x.bound != 0:
			after = askAfter
		}
		if !x.decided && now-x.since >= after && (x.asked == 0 || now-x.asked >= askAfter) {
			x.asked = max(now, 1)
			r.fx.asks = append(r.fx.asks, x.id)
		}
	}
}

// blockedBy returns the lowest bound of what hasn't ended; no tick from there on may close.
func (ps *primaryState) blockedBy() ids.Tick {
	least := ^ids.Tick(0)
	for _, x := range ps.own {
		if x.bound != 0 {
			least = min(least, x.bound)
		}
	}
	return least
}

// TransactionEnd is how a transaction ends.
type TransactionEnd struct {
	ID    uint64
	Tick  ids.Tick  // from which on its records count; 0: it is aborted
	Since ids.Epoch // the partition's, as it was prepared there; 0: this node has asked
	// Markers end transactions of Kafka's producers at the same tick. If the transaction isn't open here any more, they are appended as any others.
	Markers []Marker
}

// Marker ends the transaction of a Kafka producer in a log; Done is called as AppendRecords does.
type Marker struct {
	Stream ids.StreamID
	Body   []byte
	CRC    uint32
	Done   func(AppendResult, error)
}

// EndTransaction ends a transaction of this cluster's own in a partition whose primary is here, and calls done once, from any goroutine: with nil when
// that is committed, or if nothing of the transaction is here.
//
// Errors: NotPrimary, also when the primary changes meanwhile; Unavailable.
func (h *Host) EndTransaction(p ids.PartitionID, end TransactionEnd, done func(error)) {
	refuse := func(err error) {
		for _, m := range end.Markers {
			m.Done(AppendResult{}, err)
		}
		done(err)
	}
	markers, size, err := markersOf(end.Markers)
	hd := h.slot(p)
	switch {
	case err != nil:
		refuse(err)
		return
	case hd == nil:
		refuse(fault.New(fault.NotPrimary, "partition %d is not on this node; retry", p))
		return
	}
	var out outcome
	hd.mu.Lock()
	if hd.gone || h.stopped.Load() {
		hd.mu.Unlock()
		refuse(fault.New(fault.NotPrimary, "partition %d is not on this node any more; retry", p))
		return
	}
	h.counts.pending.Add(1 + int64(len(markers)))
	h.flight.force(hd, size) // ticks wait for them
	for _, q := range markers {
		q.wall = h.clock.stamp(h.cfg.Now().UnixMicro())
	}
	hd.r.endOwn(h.now(), end.ID, end.Tick, end.Since, markers, func(_ AppendResult, err error) { done(err) })
	h.settle(hd, &out)
	hd.mu.Unlock()
	h.finish(&out)
}

func markersOf(all []Marker) (out []*appendReq, size int64, err error) {
	for _, m := range all {
		head, err := recordHeader(m.Body)
		if err != nil {
			return nil, 0, err
		}
		head.stream, head.payloadLen, head.payloadCRC = m.Stream, uint32(len(m.Body)), m.CRC
		out, size = append(out, &appendReq{header: head, payload: m.Body, done: m.Done}), size+int64(len(m.Body))
	}
	return out, size, nil
}

// describeOwn fills in what only transactions' batches say.
func (h *header) describeOwn(b *Batch) {
	b.Transactional, b.Control, b.Committed = true, h.flags.has(flagControl), h.flags.has(flagCommits)
	if b.Sequence = 0; b.Control {
		b.First, b.Schema = h.began(), 0
	}
}
