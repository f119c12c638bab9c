package replica

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A held replica is one whose committed batches the primary's log lacks, without an operator having given them up: that
// primary's disk has forgotten what it had acknowledged, and nobody else was in sync any more to say so. The replica may
// be the last that has them. It stops, keeps them, also when the partition is moved off its node, and waits for an
// operator's choice: either copy may be forced, and the configuration of that choice lets the other begin anew.

// givenUp tells whether an operator's choice, made since this log last agreed with a primary's, gave up what it has.
func (r *Replica) givenUp() bool { return ids.Epoch(r.member.cfg.ForcedEpoch) > r.log.hard.Forced }

// ahead decides what to do about a primary whose log lacks what is committed here, beginning behind end. If this node is
// in sync, that primary's disk has lost what it had acknowledged: it mustn't lead, and is told so. If this node is a
// learner and an operator has given up what it has, it begins anew; otherwise it is held. False: the message isn't taken.
func (r *Replica) ahead(t logformat.Term, end logformat.LSN) bool {
	if t.Epoch != ids.Epoch(r.member.cfg.Epoch) {
		return false // the configuration that tells is on its way
	}
	if r.member.inSync(r.member.cfg) {
		m := r.reply(internalv1.LogReplyKind_LOG_REPLY_KIND_LOST)
		m.Term, m.Hint = t.Proto(), uint64(r.log.commit) // the primary's own term, or it wouldn't listen
		r.fx.Replies = append(r.fx.Replies, m)
		return false
	}
	if r.givenUp() {
		r.wipe()
		return true
	}
	r.hold(r.heldBecause(end))
	return false
}

func (r *Replica) heldBecause(end logformat.LSN) error {
	return fault.New(fault.Conflict, "partition %d: the log of primary %s matches this replica only up to batch %d, but batches up to %d were "+
		"acknowledged, so the primary's disk has lost data; this replica keeps its data and has stopped replicating",
		r.log.id, r.member.cfg.Primary, end, r.log.commit)
}

// hold stops the replica and keeps what it has.
func (r *Replica) hold(err error) {
	if r.member.role == RoleFailed {
		return
	}
	r.stepDown(fault.Wrap(fault.Unavailable, err, "partition %d: this replica has stopped replicating; retry", r.log.id))
	r.member.role, r.member.cause = RoleFailed, err
	r.log.hard.Held = true
	r.log.write(r.log.stateMut())
	if r.member.leader != "" {
		r.fx.Replies = append(r.fx.Replies, r.reply(internalv1.LogReplyKind_LOG_REPLY_KIND_FAILED))
	}
}

// unhold lets a held replica go on when an operator has chosen: with what it has if it is the choice, else anew.
func (r *Replica) unhold(cfg *internalv1.PartitionConfig) bool {
	chosen := ids.Epoch(cfg.ForcedEpoch) > r.log.hard.Forced
	mine := cfg.Primary == string(r.member.self) && cfg.ForcedEpoch == cfg.Epoch
	if !chosen || r.member.inSync(cfg) && !mine {
		r.member.cfg = cfg
		return false
	}
	if !mine {
		r.wipe()
	}
	r.log.hard.Held, r.member.cause, r.member.role, r.member.cfg = false, nil, RoleNone, &internalv1.PartitionConfig{Id: uint32(r.log.id)}
	r.log.write(r.log.stateMut())
	return true
}

// spare is what is done about a reset that would throw away what is committed here. If the logs agree where it begins, there
// is nothing to begin anew for: the primary didn't know of all that is here, and goes on from there. Else this copy is held.
func (r *Replica) spare(base logformat.LSN, t logformat.Term, m *internalv1.LogReset) {
	if known := max(r.log.hist.Base, r.log.hard.First-1); base >= known && r.log.hist.At(base) != t {
		r.hold(r.heldBecause(base))
		return
	}
	if m.Last {
		r.follower.agreed, r.follower.probe, r.fx.Ack = max(r.follower.agreed, base), max(r.follower.probe, m.Probe), true
	}
}

// agrees notes that the log is that of a primary since the last operator's choice, once all that is committed here has
// been compared: from then on that choice gives nothing up here any more.
func (r *Replica) agrees() {
	if forced := ids.Epoch(r.member.cfg.ForcedEpoch); r.follower.agreed >= r.log.commit && forced > r.log.hard.Forced && forced <= r.log.hard.Term.Epoch {
		r.log.hard.Forced = forced
		r.log.write(r.log.stateMut())
	}
}
