package replica

import (
	"time"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Message is a primary's message whose entries have been decoded and verified.
type Message struct {
	*internalv1.LogAppend
	entries []*entry
}

// EachBatch calls fn with the stream and the uncompressed size of each entry. Of a Kafka record batch, only the stored size is known.
func (m Message) EachBatch(fn func(stream ids.StreamID, bytes int64)) {
	for _, e := range m.entries {
		fn(e.Stream, int64(max(e.Uncompressed, e.PayloadLen)))
	}
}

// ReuseIn makes the payloads return to a pool once they are committed and on disk. Each must have memory of its own.
func (m Message) ReuseIn(pool *buffer.Pool) {
	for _, e := range m.entries {
		e.lease = pool.Adopt(e.Payload)
	}
}

// DecodeAppend verifies a message's entries. The driver calls it without the replica's lock. Errors: Corrupted.
func DecodeAppend(m *internalv1.LogAppend) (Message, error) {
	out := Message{LogAppend: m}
	if len(m.Entries) == 0 {
		return out, nil
	}
	out.entries = make([]*entry, 0, len(m.Entries))
	prev := logformat.LSN(m.Prev)
	for _, raw := range m.Entries {
		e := &entry{Entry: logformat.Entry{Payload: raw.Payload, Gone: raw.Gone}, skipped: logformat.LSN(raw.Skipped)}
		if len(raw.Header) != logformat.HeaderLen {
			return out, fault.New(fault.Corrupted, "batch header has %d bytes, expected %d", len(raw.Header), logformat.HeaderLen)
		}
		if err := e.Decode(raw.Header); err != nil {
			return out, err
		}
		copy(e.Encoded[:], raw.Header)
		if uint32(e.Partition) != m.Partition || e.LSN <= prev || e.LSN-prev-1 != e.skipped {
			return out, fault.New(fault.Corrupted, "found batch %d of partition %d, expected batch %d of partition %d",
				e.LSN, e.Partition, prev+1+e.skipped, m.Partition)
		}
		prev = e.LSN
		if e.Gone {
			e.Payload = nil
		} else if err := e.CheckPayload(raw.Payload); err != nil {
			return out, err
		}
		out.entries = append(out.entries, e)
	}
	return out, nil
}

// followerState is what a follower or learner knows about its primary's log.
type followerState struct {
	agreed logformat.LSN // this log matches the primary's through here
	known  logformat.LSN // the primary's commit LSN
	probe  uint64        // the probe to answer

	readersReported bool // the last acknowledgement said that readers wait here

	resetting uint64 // the probe of the reset that a learner is receiving; 0: none
	resetPart uint32 // the next part of that reset
}

func (r *Replica) reply(kind internalv1.LogReplyKind) *internalv1.LogReply {
	return &internalv1.LogReply{Partition: uint32(r.log.id), Kind: kind, Term: r.log.hard.Term.Proto()}
}

// hear reports whether a message from the primary of a term is accepted. If the term is new, the replica adopts it.
func (r *Replica) hear(from ids.NodeID, t logformat.Term, termStart logformat.LSN) bool {
	if cfg := r.member.cfg; r.member.role == RoleFailed && t.Epoch == ids.Epoch(cfg.Epoch) && r.restart(cfg) {
		r.member.cfg = cfg // a learner restarts without waiting for another configuration
		r.noteMembers()
		r.follow()
	}
	switch {
	case r.member.role == RoleFailed:
		m := r.reply(internalv1.LogReplyKind_LOG_REPLY_KIND_FAILED)
		m.Term = t.Proto() // the primary ignores replies of other terms
		r.fx.Replies = append(r.fx.Replies, m)
		return false
	case t.Epoch < r.Epoch():
		r.fx.Replies = append(r.fx.Replies, r.reply(internalv1.LogReplyKind_LOG_REPLY_KIND_STALE))
		return false
	case t.Less(r.log.hard.Term), t.Epoch == r.Epoch() && r.member.role == RolePrimary:
		return false // the sender has restarted since
	case t == r.log.hard.Term && r.member.leader != "":
		return true
	}
	if r.member.role == RolePrimary {
		r.stepDown(r.MovedError())
		r.member.role = RoleNone // the next configuration says whether it is in sync
	}
	if t != r.log.hard.Term && termStart-1 < r.log.commit && !r.ahead(t, termStart-1) {
		return false
	}
	r.member.leader = from
	if t == r.log.hard.Term { // this node restarted
		return true
	}
	r.adopt(t)
	// The entries from termStart on are uncommitted ones of an earlier primary. They are truncated before anything is
	// acknowledged, because they could otherwise reappear after their tick has closed.
	if r.log.end >= termStart {
		if !r.cutTo(termStart - 1) {
			return false
		}
		r.log.termOp = r.log.writes.last // the acknowledgement also waits for the truncation, which a crash must not undo
	}
	return true
}

// cutTo truncates the log after end. It returns false if that would discard committed entries, or if the replica has stopped.
func (r *Replica) cutTo(end logformat.LSN) bool {
	if end < r.log.commit {
		if r.givenUp() && !r.member.inSync(r.member.cfg) {
			r.wipe() // the reply to the primary's next message reports it
			return false
		}
		r.hold(r.heldBecause(end))
		return false
	}
	if err := r.log.truncate(end); err != nil {
		r.Fail(err)
	}
	r.follower.agreed = min(r.follower.agreed, r.log.end)
	return r.member.role != RoleFailed
}

// Receive delivers a primary's message.
func (r *Replica) Receive(now time.Duration, from ids.NodeID, m Message) {
	if r.refusesShorterLog(m.LogAppend) || !r.hear(from, logformat.TermOf(m.Term), logformat.LSN(m.TermStart)) {
		return
	}
	prev, prevTerm := logformat.LSN(m.Prev), logformat.TermOf(m.PrevTerm)
	loading := r.log.writes.done < r.log.loadOp
	if loading && m.Probe != 0 {
		return // the primary asks again
	}
	if loading || !r.log.has(prev, prevTerm) {
		if m.Probe == 0 && len(m.entries) == 0 {
			return
		}
		hint := r.log.hist.Floor(prevTerm, min(prev, r.log.end))
		hint = max(hint, r.log.hist.Base)
		reject := r.reply(internalv1.LogReplyKind_LOG_REPLY_KIND_REJECT)
		reject.Probe, reject.Hint, reject.HintTerm = m.Probe, uint64(hint), r.log.hist.At(hint).Proto()
		r.fx.Replies = append(r.fx.Replies, reject)
		return
	}
	r.follower.agreed = max(r.follower.agreed, prev)
	for _, e := range m.entries {
		if e.skipped == 0 && !r.take(e) || e.skipped > 0 && !r.takeAfterGap(now, e, prevTerm) {
			return
		}
		prevTerm = e.Term
	}
	r.agrees()
	r.startup = startupCheck{loaded: r.startup.loaded, passed: r.startup.passed || uint64(r.follower.agreed) >= max(m.Commit, m.TermStart-1)}
	r.follower.known = max(r.follower.known, logformat.LSN(m.Commit))
	r.advance(now, r.commitKnown())
	if m.Probe != 0 {
		r.follower.probe = max(r.follower.probe, m.Probe)
	}
	if m.Probe != 0 || len(m.entries) > 0 && r.follower.agreed <= r.log.durable { // new entries are acknowledged once they are on disk
		r.fx.Ack = true
	}
	if m.StartsVersion != 0 || len(m.Starts) > 0 {
		r.fx.Starts = append(r.fx.Starts, StartOffsets{m.Starts, r.log.hard.Term, m.StartsVersion})
	}
}

// take appends an entry that follows the matching part of the log, unless the log has it already.
func (r *Replica) take(e *entry) bool {
	switch {
	case e.LSN <= r.log.hist.Base || e.LSN <= r.log.end && r.log.hist.At(e.LSN) == e.Term:
		r.follower.agreed = max(r.follower.agreed, e.LSN)
		return true
	case e.LSN <= r.log.end:
		if !r.cutTo(e.LSN - 1) {
			return false
		}
	}
	if !r.accept(e) {
		return false
	}
	r.pushReceived(e)
	r.follower.agreed = max(r.follower.agreed, e.LSN)
	return true
}

// pushReceived appends an entry from the primary, which may be the last batch of an early file.
func (r *Replica) pushReceived(e *entry) {
	r.log.push(e, r.member.role != RolePrimary)
	r.files.completeFile(e)
}

// accept checks that an entry can be appended to the log, and prepares its stream and its producer's record.
func (r *Replica) accept(e *entry) bool {
	if e.Term.Less(r.log.hist.At(r.log.end)) || r.log.hard.Term.Less(e.Term) {
		r.Fail(r.member.corrupt("batch %d has term %v, after %v", e.LSN, e.Term, r.log.hist.At(r.log.end)))
		return false
	}
	st := r.log.streams[e.Stream]
	if r.log.cat.Dropped(e.Stream) || st != nil && e.End() <= st.start {
		e.Gone, e.Payload = true, nil // dropped; or retention was about to remove it when the primary read it from disk
	}
	if st != nil && e.Base > st.next && r.log.garbage.hasGaps {
		r.log.skipRemoved(st, e)
	}
	if st != nil && e.Base != st.next && !e.Gone {
		r.Fail(r.member.corrupt("batch %d begins at offset %d of stream %d, which ends at %d", e.LSN, e.Base, e.Stream, st.next))
		return false
	}
	if r.files.lacksFile(e) { // the primary probes again, and then sends the file
		r.fx.Replies = append(r.fx.Replies, r.reply(internalv1.LogReplyKind_LOG_REPLY_KIND_REJECT))
		return false
	}
	if e.Idempotent() && !r.log.cat.Dropped(e.Stream) {
		rec, err := r.log.producers.get(logformat.ProducerKey{Stream: e.Stream, ID: e.Producer})
		if err != nil {
			r.Fail(err)
			return false
		}
		if rec != nil {
			e.ProducerRecord = *rec
		}
		e.ProducerRecord.Note(&e.Header)
	}
	return true
}

// commitKnown returns the LSN through which the log is committed, matches the primary's, and is on disk here.
func (r *Replica) commitKnown() logformat.LSN {
	return min(r.follower.known, r.follower.agreed, r.log.durable)
}

// TakeAck returns the acknowledgement for the primary, or nil. The driver calls it as late as possible after Effects.Ack, because it covers all
// earlier ones.
func (r *Replica) TakeAck() *internalv1.LogReply {
	if r.member.leader == "" || r.log.writes.done < r.log.termOp || r.log.writes.done < r.log.loadOp || r.member.role == RoleFailed || r.member.role == RolePrimary || r.log.hard.Term.Boot == 0 {
		return nil
	}
	m := r.reply(internalv1.LogReplyKind_LOG_REPLY_KIND_ACK)
	m.Agreed, m.Durable, m.Probe = uint64(r.follower.agreed), uint64(min(r.follower.agreed, r.log.durable)), r.follower.probe
	m.ReadersWait = r.watchers.hasReaders()
	r.follower.readersReported = m.ReadersWait
	m.Trimmed = r.retention.durableStarts()
	return m
}

// ReceiveReset delivers one part of a reset, which restarts a learner's log where the primary's begins. The parts must arrive in order.
func (r *Replica) ReceiveReset(now time.Duration, from ids.NodeID, m *internalv1.LogReset) {
	if !r.hear(from, logformat.TermOf(m.Term), logformat.LSN(m.TermStart)) {
		return
	}
	if r.member.role != RoleLearner {
		return // only a member's copy may be needed; the configuration decides
	}
	if base := logformat.LSN(m.Base); base < r.log.commit && !r.givenUp() {
		r.spare(base, logformat.TermOf(m.BaseTerm), m)
		return
	}
	if m.Part == 0 {
		r.wipe()
		r.follower.resetting, r.follower.resetPart = m.Probe, 0
	}
	if r.follower.resetting != m.Probe || r.follower.resetPart != m.Part {
		return
	}
	r.follower.resetPart++
	var muts []logformat.Mutation
	for _, p := range m.Producers {
		var rec logformat.ProducerRecord
		if err := rec.Decode(p.Record); err != nil {
			return
		}
		rec.Truncate(logformat.LSN(m.Base))
		muts = append(muts, logformat.Mutation{Key: logformat.ProducerStoreKey(r.log.id, logformat.ProducerKey{Stream: ids.StreamID(p.Stream), ID: p.ProducerId}), Value: rec.Append(nil)})
	}
	if !m.Last {
		r.log.write(muts...)
		return
	}
	r.log.startAt(m, muts)
	r.follower.resetting, r.follower.agreed, r.follower.known = 0, logformat.LSN(m.Base), logformat.LSN(m.Base)
	r.follower.probe, r.fx.Ack = max(r.follower.probe, m.Probe), true
}
