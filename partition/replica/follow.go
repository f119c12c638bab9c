package replica

import (
	"slices"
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

func (r *Replica) reply(kind internalv1.LogReplyKind) *internalv1.LogReply {
	return &internalv1.LogReply{Partition: uint32(r.id), Kind: kind, Term: r.hard.Term.Proto()}
}

// hear decides whether a message of a primary's term is taken, and follows that primary when it is new.
func (r *Replica) hear(from ids.NodeID, t logformat.Term, termStart logformat.LSN) bool {
	if cfg := r.cfg; r.role == RoleFailed && t.Epoch == ids.Epoch(cfg.Epoch) && r.restart(cfg) {
		r.cfg = cfg // a learner begins anew at once
		r.noteMembers()
		r.follow()
	}
	switch {
	case r.role == RoleFailed:
		m := r.reply(internalv1.LogReplyKind_LOG_REPLY_KIND_FAILED)
		m.Term = t.Proto() // the primary's own, or it wouldn't listen
		r.fx.Replies = append(r.fx.Replies, m)
		return false
	case t.Epoch < r.Epoch():
		r.fx.Replies = append(r.fx.Replies, r.reply(internalv1.LogReplyKind_LOG_REPLY_KIND_STALE))
		return false
	case t.Less(r.hard.Term), t.Epoch == r.Epoch() && r.role == RolePrimary:
		return false // of a process that is no more
	case t == r.hard.Term && r.leader != "":
		return true
	}
	if r.role == RolePrimary {
		r.stepDown(r.MovedError())
		r.role = RoleNone // in sync or not: the configuration that says so is on its way
	}
	if t != r.hard.Term && termStart-1 < r.commit && !r.ahead(t, termStart-1) {
		return false
	}
	r.leader = from
	if t == r.hard.Term { // this node restarted
		return true
	}
	r.adopt(t)
	// The log as it was when that primary took over ends before termStart, and what it appended itself has its own
	// term: the rest is what an earlier primary didn't get committed. It must go before anything is acknowledged, or it
	// could come back after its tick was closed.
	if r.end >= termStart {
		if !r.cutTo(termStart - 1) {
			return false
		}
		r.termOp = r.op // the answer waits for this write too: it mustn't come back after a crash
	}
	return true
}

// cutTo truncates what isn't committed.
func (r *Replica) cutTo(end logformat.LSN) bool {
	if end < r.commit {
		if r.givenUp() && !slices.Contains(r.cfg.InSync, string(r.self)) {
			r.wipe(0, logformat.Term{}, 0) // the primary hears of it with the next message
			return false
		}
		r.hold(r.heldBecause(end))
		return false
	}
	r.truncate(end)
	return r.role != RoleFailed
}

// Receive delivers a primary's message.
func (r *Replica) Receive(now time.Duration, from ids.NodeID, m Message) {
	if r.refusesShorterLog(m.LogAppend) || !r.hear(from, logformat.TermOf(m.Term), logformat.LSN(m.TermStart)) {
		return
	}
	prev, prevTerm := logformat.LSN(m.Prev), logformat.TermOf(m.PrevTerm)
	loading := r.opDone < r.loadOp
	if loading && m.Probe != 0 {
		return // the primary asks again
	}
	if loading || !r.has(prev, prevTerm) {
		if m.Probe == 0 && len(m.entries) == 0 {
			return
		}
		hint := r.hist.Floor(prevTerm, min(prev, r.end))
		hint = max(hint, r.hist.Base)
		reject := r.reply(internalv1.LogReplyKind_LOG_REPLY_KIND_REJECT)
		reject.Probe, reject.Hint, reject.HintTerm = m.Probe, uint64(hint), r.hist.At(hint).Proto()
		r.fx.Replies = append(r.fx.Replies, reject)
		return
	}
	r.agreed = max(r.agreed, prev)
	for _, e := range m.entries {
		if e.skipped == 0 && !r.take(e) || e.skipped > 0 && !r.takeAfterGap(now, e, prevTerm) {
			return
		}
		prevTerm = e.Term
	}
	r.agrees()
	r.startup = startupCheck{loaded: r.startup.loaded, passed: r.startup.passed || uint64(r.agreed) >= max(m.Commit, m.TermStart-1)}
	r.known = max(r.known, logformat.LSN(m.Commit))
	r.advance(now, r.commitKnown())
	if m.Probe != 0 {
		r.probe = max(r.probe, m.Probe)
	}
	if m.Probe != 0 || len(m.entries) > 0 && r.agreed <= r.durable { // new entries are acknowledged once they are on disk
		r.fx.Ack = true
	}
	if m.StartsVersion != 0 || len(m.Starts) > 0 {
		r.fx.Starts = append(r.fx.Starts, StartOffsets{m.Starts, r.hard.Term, m.StartsVersion})
	}
}

// has tells whether the log agrees with one that has term t at lsn. What is committed agrees with every primary's.
func (r *Replica) has(lsn logformat.LSN, t logformat.Term) bool {
	if lsn > r.end {
		return false
	}
	if lsn <= r.commit && (lsn < r.hard.First || lsn <= r.hist.Base) {
		return true
	}
	return lsn == 0 || r.hist.At(lsn) == t
}

// take adds an entry that follows what agrees, unless it is there already.
func (r *Replica) take(e *entry) bool {
	switch {
	case e.LSN <= r.hist.Base || e.LSN <= r.end && r.hist.At(e.LSN) == e.Term:
		r.agreed = max(r.agreed, e.LSN)
		return true
	case e.LSN <= r.end:
		if !r.cutTo(e.LSN - 1) {
			return false
		}
	}
	if !r.accept(e) {
		return false
	}
	r.push(e)
	r.agreed = max(r.agreed, e.LSN)
	return true
}

// accept checks that an entry can be appended to the log, and prepares its stream and its producer's record.
func (r *Replica) accept(e *entry) bool {
	if e.Term.Less(r.hist.At(r.end)) || r.hard.Term.Less(e.Term) {
		r.Fail(r.corrupt("batch %d has term %v, after %v", e.LSN, e.Term, r.hist.At(r.end)))
		return false
	}
	st := r.streams[e.Stream]
	if r.cat.Dropped(e.Stream) || st != nil && e.End() <= st.start {
		e.Gone, e.Payload = true, nil // dropped; or retention was about to remove it when the primary read it from disk
	}
	if st != nil && e.Base > st.next && r.garbage.hasGaps {
		r.skipRemoved(st, e)
	}
	if st != nil && e.Base != st.next && !e.Gone {
		r.Fail(r.corrupt("batch %d begins at offset %d of stream %d, which ends at %d", e.LSN, e.Base, e.Stream, st.next))
		return false
	}
	if r.lacksFile(e) { // the primary probes again, and then sends the file
		r.fx.Replies = append(r.fx.Replies, r.reply(internalv1.LogReplyKind_LOG_REPLY_KIND_REJECT))
		return false
	}
	if e.Idempotent() && !r.cat.Dropped(e.Stream) {
		rec, err := r.producers.get(logformat.ProducerKey{Stream: e.Stream, ID: e.Producer}, r.opDone)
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

// commitKnown is how far the log is known to be committed and is on disk here.
func (r *Replica) commitKnown() logformat.LSN { return min(r.known, r.agreed, r.durable) }

// TakeAck returns the acknowledgement for the primary, or nil. The driver calls it as late as possible after Effects.Ack, because it covers all
// earlier ones.
func (r *Replica) TakeAck() *internalv1.LogReply {
	if r.leader == "" || r.opDone < r.termOp || r.opDone < r.loadOp || r.role == RoleFailed || r.role == RolePrimary || r.hard.Term.Boot == 0 {
		return nil
	}
	m := r.reply(internalv1.LogReplyKind_LOG_REPLY_KIND_ACK)
	m.Agreed, m.Durable, m.Probe = uint64(r.agreed), uint64(min(r.agreed, r.durable)), r.probe
	m.ReadersWait = len(r.watchers) > 0
	r.readersReported = m.ReadersWait
	if r.trimmed.term == r.hard.Term && r.opDone >= r.trimmed.op {
		m.Trimmed = r.trimmed.version
	}
	return m
}

// ReceiveReset delivers one part of a reset, which restarts a learner's log where the primary's begins. The parts must arrive in order.
func (r *Replica) ReceiveReset(now time.Duration, from ids.NodeID, m *internalv1.LogReset) {
	if !r.hear(from, logformat.TermOf(m.Term), logformat.LSN(m.TermStart)) {
		return
	}
	if r.role != RoleLearner {
		return // only a member's copy may be needed; the configuration decides
	}
	if base := logformat.LSN(m.Base); base < r.commit && !r.givenUp() {
		r.spare(base, logformat.TermOf(m.BaseTerm), m)
		return
	}
	if m.Part == 0 {
		r.wipe(0, logformat.Term{}, 0)
		r.resetting, r.resetPart = m.Probe, 0
	}
	if r.resetting != m.Probe || r.resetPart != m.Part {
		return
	}
	r.resetPart++
	var muts []logformat.Mutation
	for _, p := range m.Producers {
		var rec logformat.ProducerRecord
		if err := rec.Decode(p.Record); err != nil {
			return
		}
		rec.Truncate(logformat.LSN(m.Base))
		muts = append(muts, logformat.Mutation{Key: logformat.ProducerStoreKey(r.id, logformat.ProducerKey{Stream: ids.StreamID(p.Stream), ID: p.ProducerId}), Value: rec.Append(nil)})
	}
	if !m.Last {
		r.write(muts...)
		return
	}
	base := logformat.LSN(m.Base)
	r.resetting = 0
	r.hist = logformat.History{Base: base, BaseTerm: logformat.TermOf(m.BaseTerm)}
	r.hard.Base, r.hard.BaseTerm, r.hard.BaseBytes, r.hard.First = base, r.hist.BaseTerm, m.BaseBytes, base+1
	r.end, r.endBytes, r.commit, r.agreed, r.known, r.memFirst = base, m.BaseBytes, base, base, base, base+1
	r.commitPos = commitPos{bytes: m.BaseBytes}
	for _, s := range m.Streams {
		fact := logformat.StreamState{Start: ids.Offset(s.Next), StartBytes: s.Bytes, Next: ids.Offset(s.Next), NextBytes: s.Bytes, LastTick: ids.Tick(s.LastTick), LastTime: s.LastTimeUs}
		r.streams[ids.StreamID(s.Stream)] = newStreamLog(&fact)
		r.lastTick, r.lastTime = max(r.lastTick, fact.LastTick), max(r.lastTime, fact.LastTime)
		muts = append(muts, logformat.Mutation{Key: logformat.StreamKey(r.id, ids.StreamID(s.Stream)), Value: fact.Append(nil)})
	}
	r.commitPos.tick, r.commitPos.time = r.lastTick, r.lastTime
	r.probe, r.fx.Ack = max(r.probe, m.Probe), true
	r.loadOp = r.write(append(muts, r.stateMut())...)
}

func newStreamLog(f *logformat.StreamState) *streamLog {
	return &streamLog{
		start: f.Start, committed: f.Next, next: f.Next,
		startBytes: f.StartBytes, committedBytes: f.NextBytes, nextBytes: f.NextBytes,
		lastTick: f.LastTick, lastTime: f.LastTime,
	}
}
