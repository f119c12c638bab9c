package replica

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/invariants"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// configure takes the configuration of a published state; the host gives each in Raft order, but may leave some out.
// The replica is one of cfg.Replicas.
func (r *Replica) configure(now time.Duration, cfg *internalv1.PartitionConfig) {
	epoch := ids.Epoch(cfg.Epoch)
	if r.member.role == RoleFailed && !r.restart(cfg) {
		return
	}
	switch {
	case epoch < r.Epoch():
		// The node's Raft log hasn't caught up with what a primary's message, or this node before it restarted, knew.
		// What that older configuration would allow may have been revoked since.
		return
	case epoch == ids.Epoch(r.member.cfg.Epoch):
		r.member.cfg = cfg // only the handover can differ
		if r.member.role == RolePrimary {
			r.handoverChanged(now)
		}
		return
	}
	// The same primary in the next epoch goes on without a pause: nobody else can have been primary in between.
	again := r.member.role == RolePrimary && ids.Epoch(r.member.cfg.Epoch)+1 == epoch
	r.member.cfg = cfg
	r.noteMembers()
	if cfg.Primary == string(r.member.self) {
		r.lead(now, again)
		if r.opt.CatalogCurrent.Load() {
			r.retention.DateStarts(r.log.cat.NextID)
		}
		return
	}
	r.follow()
}

// noteMembers keeps who has been in sync since it holds the partition. A learner that never was doesn't count when the
// majority is reckoned: a partition that grows from one copy to three takes appends all the while.
func (r *Replica) noteMembers() {
	var members []ids.NodeID
	for _, id := range r.member.cfg.Replicas {
		n := ids.NodeID(id)
		if (slices.Contains(r.member.cfg.InSync, id) || slices.Contains(r.log.hard.Members, n)) && len(members) < logformat.MaxMembers && len(id) <= logformat.MaxMemberLen {
			members = append(members, n)
		}
	}
	r.log.hard.Members = members
}

// follow makes the replica a follower, or learner, of the configuration's primary.
func (r *Replica) follow() {
	if r.member.role == RolePrimary {
		r.stepDown(r.MovedError())
	}
	t := logformat.Term{Epoch: ids.Epoch(r.member.cfg.Epoch), Boot: 0} // below every term that the primary can have in this epoch
	if r.log.hard.Term.Less(t) {
		r.adopt(t)
	} else {
		r.log.write(r.log.stateMut())
	}
	r.member.leader = ids.NodeID(r.member.cfg.Primary)
	r.member.role = RoleLearner
	if r.member.inSync(r.member.cfg) {
		r.member.role = RoleFollower
	}
}

// adopt makes t the replica's term. Nothing of an older one is taken or acknowledged any more.
func (r *Replica) adopt(t logformat.Term) {
	if t.Epoch > r.log.hard.Term.Epoch {
		r.log.hard.Joining = nil
	}
	if invariants.Enabled && t.Less(r.log.hard.Term) {
		invariants.Failed("partition %d: received term %v after term %v", r.log.id, t, r.log.hard.Term)
	}
	r.log.hard.Term = t
	r.log.termOp = r.log.write(r.log.stateMut())
	r.follower.agreed, r.follower.known, r.follower.probe = 0, 0, 0
}

// MovedError returns the error for a request that needs the primary. It needs no lock.
func (r *Replica) MovedError() error { return r.member.movedError() }

// restart makes a learner of a failed replica, once the configuration says that it is one. A held one
// goes on only by an operator's choice.
func (r *Replica) restart(cfg *internalv1.PartitionConfig) bool {
	if ids.Epoch(cfg.Epoch) < r.Epoch() {
		return false
	}
	if r.log.hard.Held {
		return r.unhold(cfg)
	}
	if r.member.inSync(cfg) || r.member.comeback == awaitsReset {
		r.member.cfg = cfg // Elapse asks to be taken out, and the driver calls AllowReset
		return false
	}
	r.log.hard.Failed = false
	if r.member.comeback == mayReset {
		r.wipe()
	}
	r.member.cause, r.member.role, r.member.cfg = nil, RoleNone, &internalv1.PartitionConfig{Id: uint32(r.log.id)}
	r.log.write(r.log.stateMut(), logformat.Mutation{Key: logformat.FailureKey(r.log.id)})
	return true
}

// wipe empties the replica.
func (r *Replica) wipe() {
	r.log.wipe()
	r.files.forgetEarly()
	r.follower.agreed, r.follower.known = 0, 0
}

// Apply gives the replica the catalog and its configuration from one cluster state. States must arrive in Raft order, but may be skipped.
// It reports whether the replica has begun a term as primary. The driver then calls Connected for each peer that it can reach.
func (r *Replica) Apply(now time.Duration, cat *Catalog, cfg *internalv1.PartitionConfig) (newTerm bool) {
	r.log.cat = cat
	role, epoch := r.member.role, r.Epoch()
	r.configure(now, cfg)
	for s := range r.log.streams {
		if cat.Dropped(s) {
			r.log.dropStream(s)
			r.seq.conflicts.forget(s)
		}
	}
	return r.member.role == RolePrimary && (role != RolePrimary || epoch != r.Epoch())
}

// Remove deletes the replica's data, because cfg assigns the partition to other nodes. It returns false and keeps the data if cfg is out of date,
// or if the replica is held and no operator has chosen another copy.
func (r *Replica) Remove(cfg *internalv1.PartitionConfig) bool {
	if ids.Epoch(cfg.Epoch) < r.Epoch() {
		return false
	}
	if r.log.hard.Held && ids.Epoch(cfg.ForcedEpoch) <= r.log.hard.Forced {
		r.member.cfg = cfg // what it has may be the last of its kind
		return false
	}
	r.member.removed = true
	r.stepDown(r.MovedError())
	r.member.role, r.member.leader = RoleNone, ""
	lo, hi := storage.PartitionRange(r.log.id)
	r.log.write(logformat.Mutation{Key: lo, End: hi})
	return true
}
