package replica

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/invariants"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/record/formats"
)

// A cluster transaction has batches in any number of logs, and takes effect in all of them at one tick. Its last batch in a log prepares it there.
// The primary replies with a bound, and closes no tick from that bound on until the transaction has ended. Any tick from the highest bound on
// can therefore be the commit tick, because no reader has seen it. See "Cluster transactions" in ../DESIGN.md.

// EndTransaction commits a cluster transaction at a tick, or aborts it if tick is 0. since is the epoch in which it was prepared; a primary of an earlier
// epoch rejects the call. markers end Kafka transactions at the same tick. done is called once the outcome is committed here.
func (sq *Sequencer) EndTransaction(now time.Duration, id uint64, tick ids.Tick, since ids.Epoch, markers []*Request, done func(AppendResult, error)) {
	if sq.member.role != RolePrimary || sq.log.epoch() < since || sq.peers.superseded {
		for _, q := range markers {
			sq.refuse(q, sq.member.movedError())
		}
		sq.fx.Done = append(sq.fx.Done, Completion{Done: done, Err: sq.member.movedError()})
		return
	}
	x := sq.txns.find(id)
	if x == nil {
		sq.refuseBlocked(id)
		// The log usually has these markers already, and a repeated marker has no effect.
		for _, q := range markers {
			sq.Append(now, q)
		}
		sq.awaitEnd(id, done)
		return
	}
	if invariants.Enabled && x.decided && x.tick != tick {
		invariants.Failed("partition %d: transaction %d ends at tick %d, then at %d", sq.log.id, id, x.tick, tick)
	}
	sq.refuseMarkers(x, fault.New(fault.Unavailable, "partition %d: the transaction's outcome was submitted again", sq.log.id))
	x.decided, x.tick, x.markers, x.done = true, tick, markers, append(x.done, done)
	sq.advanceTicks(now)
}

// refuseBlocked fails the blocked batches of a transaction that has ended.
func (sq *Sequencer) refuseBlocked(id uint64) {
	sq.blocked = slices.DeleteFunc(sq.blocked, func(q *Request) bool {
		over := q.InClusterTxn() && q.Producer == id
		if over {
			sq.refuse(q, fault.New(fault.Conflict, "partition %d: the transaction has ended", sq.log.id).WithReason(ReasonEnded))
		}
		return over
	})
}

func (sq *Sequencer) refuseMarkers(x *clusterTxn, err error) {
	for _, q := range x.markers {
		sq.refuse(q, err)
	}
	x.markers = nil
}

// hasRoomForMarkers reports whether the producers' records can accept a transaction's Kafka markers; see admitKafka. A client commits only after
// all its batches are acknowledged, so only a late batch can fill a record.
func (sq *Sequencer) hasRoomForMarkers(x *clusterTxn) bool {
	return !slices.ContainsFunc(x.markers, func(q *Request) bool {
		rec, err := sq.log.producers.get(logformat.ProducerKey{Stream: q.Stream, ID: q.Producer})
		return err == nil && rec.Full(sq.log.commit)
	})
}

// awaitEnd calls done for a transaction that is not open here, once its markers, if any, are committed.
func (sq *Sequencer) awaitEnd(id uint64, done func(AppendResult, error)) {
	last := logformat.LSN(0)
	for _, st := range sq.log.streams {
		for _, t := range st.open {
			if t.producer == id {
				last = max(last, t.end)
			}
		}
	}
	if e := sq.log.tail.at(last); last > sq.log.commit && e != nil {
		e.wait(waiter{done: done})
		return
	}
	sq.fx.Done = append(sq.fx.Done, Completion{Done: done})
}

// appendMarkers ends a decided transaction in all its logs here, at the open tick.
func (sq *Sequencer) appendMarkers(now time.Duration, x *clusterTxn) {
	if invariants.Enabled && x.tick != 0 && (x.tick != sq.ticks.open || x.tick < x.bound) {
		invariants.Failed("partition %d: transaction %d with bound %d commits at tick %d, but tick %d is open", sq.log.id, x.id, x.bound, x.tick, sq.ticks.open)
	}
	sq.txns.remove(x)
	// The Kafka markers come first. A new primary that finds only some of them then finds the transaction open, and asks for its outcome.
	for _, q := range x.markers {
		sq.admit(now, q)
	}
	var last *entry
	for _, s := range x.streams {
		st := sq.log.streams[s]
		if st == nil {
			continue // dropped
		}
		if i := st.open.find(x.id); i >= 0 {
			last = sq.appendMarker(now, s, st, &st.open[i], x.tick != 0)
		}
	}
	sq.conflicts.unlock(x)
	for _, done := range x.done {
		if last != nil {
			last.wait(waiter{done: done})
		} else {
			sq.fx.Done = append(sq.fx.Done, Completion{Done: done})
		}
	}
	// The ticks that the transaction has delayed close only after its markers are committed, because the next primary relies on its own log.
	if x.bound != 0 {
		sq.ticks.delayFrom(x.bound, sq.log.end)
	}
	if len(sq.blocked) > 0 {
		sq.unblock(now)
	}
}

var markerPayload = logformat.MarkerPayload()

// appendMarker appends the end of a transaction to one log.
func (sq *Sequencer) appendMarker(now time.Duration, s ids.StreamID, st *streamLog, t *transaction, commits bool) *entry {
	e := &entry{at: now, Entry: logformat.Entry{Payload: markerPayload, Header: logformat.Header{
		Stream: s, Base: st.next, Count: 1, Producer: t.producer, Sequence: uint64(st.next - t.first), Bound: t.bound, Flags: logformat.FlagTransactional | logformat.FlagControl,
		StreamBytes: st.nextBytes, HighestTimestamp: st.highest, Uncompressed: uint32(len(markerPayload)), PayloadLen: uint32(len(markerPayload)), PayloadCRC: formats.Checksum(markerPayload),
	}}}
	if commits {
		e.Flags |= logformat.FlagCommits
	}
	sq.enter(now, e, 0)
	return e
}
