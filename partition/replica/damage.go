package replica

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Damaged batches are replaced in place, and do not change the replica's role. A replica stops only if its log as a whole cannot be trusted.

// comeback is how a stopped replica continues after it has left the in-sync set.
type comeback uint8

const (
	awaitsReset comeback = iota // its log is inconsistent, but may have the only good copy of a batch
	mayReset                    // it continues as an empty learner
	keepsLog                    // its log is consistent, and it continues as a learner
)

// Fail stops a replica whose metadata is inconsistent. It keeps all its data until AllowReset. A restart tries to load it again.
func (r *Replica) Fail(err error) { r.stop(err, awaitsReset) }

func (r *Replica) stop(err error, how comeback) {
	if r.member.role == RoleFailed {
		return
	}
	r.stepDown(fault.Wrap(fault.Unavailable, err, "partition %d: this replica is damaged; retry", r.log.id))
	r.member.role, r.member.cause, r.member.comeback = RoleFailed, err, how
	if r.member.leader != "" {
		r.fx.Replies = append(r.fx.Replies, r.reply(internalv1.LogReplyKind_LOG_REPLY_KIND_FAILED))
	}
}

// lostWrites stops a primary whose log lacks committed entries. That must survive a restart, because new entries may hide the loss by then.
func (r *Replica) lostWrites(err error) {
	r.stop(err, keepsLog)
	r.log.hard.Failed = true
	r.log.write(r.log.stateMut(), logformat.PutFailure(r.log.id, logformat.LacksTail))
}

// CannotCopy reports that the first entry of a job is damaged. If an in-sync peer lacks the entry, it was never acknowledged, and nothing
// can commit after it. The primary then makes way for another one.
func (r *Replica) CannotCopy(p *Peer, job CopyJob, err error) {
	if r.peers.find(p.node) == p && p.inSync && job.probe == p.probe && job.From > r.log.commit {
		r.stop(err, keepsLog)
	}
}

// Failed reports whether the replica has stopped because of damage.
func (r *Replica) Failed() bool { return r.member.role == RoleFailed && !r.log.hard.Held }

// AwaitsReset reports whether a failed replica has left the in-sync set, and needs AllowReset to continue.
func (r *Replica) AwaitsReset() bool {
	return r.Failed() && r.member.comeback == awaitsReset && r.member.cfg.Primary != "" && !r.member.failedInSync()
}

// AllowReset reports that the primary of an epoch has verified its log, and needs nothing of this replica. Its next message resets the replica.
func (r *Replica) AllowReset(epoch ids.Epoch) {
	if r.AwaitsReset() && epoch == ids.Epoch(r.member.cfg.Epoch) {
		r.member.comeback = mayReset
	}
}
