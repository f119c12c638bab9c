package replica

import (
	"time"

	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A node cannot tell at its start whether its disk has everything that it has acknowledged. If it becomes primary and an in-sync follower has
// further entries, either the primary crashed before it wrote them, or they were committed and its disk is outdated. The follower cannot tell
// either, because it learns of a commit only later. So it keeps the entries, and the primary resigns, which is correct in both cases.

// startupCheck tracks whether the log that was loaded at the start is known to have all committed entries.
type startupCheck struct {
	loaded bool // the replica existed before the start
	passed bool
	from   logformat.LSN // the first LSN that the log lacked when the replica began to lead; 0 if it has not
}

// blocksAppends reports whether a primary must not append yet. After another restart, its new entries would hide that its log was too short.
func (s *startupCheck) blocksAppends(cfg *internalv1.PartitionConfig) bool {
	return s.loaded && !s.passed && len(cfg.InSync) > 1
}

// unconfirmedFrom returns LogAppend.UnconfirmedFrom for a peer.
func (s *startupCheck) unconfirmedFrom(p *Peer) uint64 {
	if s.passed || !p.inSync {
		return 0
	}
	return uint64(s.from)
}

// refusesShorterLog replies to a restarted primary that lacks entries of this replica, and reports whether it did.
func (r *Replica) refusesShorterLog(m *internalv1.LogAppend) bool {
	t, from := logformat.TermOf(m.Term), logformat.LSN(m.UnconfirmedFrom)
	if from == 0 || r.log.end < from || r.member.role == RoleFailed || !r.log.hard.Term.Less(t) || r.log.hist.At(from).Boot == t.Boot {
		return false
	}
	reply := r.reply(internalv1.LogReplyKind_LOG_REPLY_KIND_LOST)
	reply.Term, reply.Hint = m.Term, uint64(r.log.commit)
	r.fx.Replies = append(r.fx.Replies, reply)
	return true
}

// resign asks the coordinator for a failover, because p has refused this log. p repeats its refusal at every probe.
func (r *Replica) resign(now time.Duration, p *Peer) {
	p.waitSince = now // it must not be removed as silent, because it may have the only copy of acknowledged entries
	if r.member.outAskedAt == 0 || now-r.member.outAskedAt >= failedPause {
		r.member.outAskedAt = max(now, 1)
		r.fx.Calls = append(r.fx.Calls, Call{CallRemove, r.Epoch(), r.member.self})
	}
}
