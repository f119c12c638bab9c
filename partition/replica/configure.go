package replica

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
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
	if r.role == RoleFailed && !r.restart(cfg) {
		return
	}
	switch {
	case epoch < r.Epoch():
		// The node's Raft log hasn't caught up with what a primary's message, or this node before it restarted, knew.
		// What that older configuration would allow may have been revoked since.
		return
	case epoch == ids.Epoch(r.cfg.Epoch):
		r.cfg = cfg // only the handover can differ
		if r.role == RolePrimary {
			r.handoverChanged(now)
		}
		return
	}
	// The same primary in the next epoch goes on without a pause: nobody else can have been primary in between.
	again := r.role == RolePrimary && ids.Epoch(r.cfg.Epoch)+1 == epoch
	r.cfg = cfg
	r.noteMembers()
	if cfg.Primary == string(r.self) {
		r.lead(now, again)
		if r.opt.CatalogCurrent.Load() {
			r.DateStarts(r.cat.NextID)
		}
		return
	}
	r.follow()
}

// noteMembers keeps who has been in sync since it holds the partition. A learner that never was doesn't count when the
// majority is reckoned: a partition that grows from one copy to three takes appends all the while.
func (r *Replica) noteMembers() {
	var members []ids.NodeID
	for _, id := range r.cfg.Replicas {
		n := ids.NodeID(id)
		if (slices.Contains(r.cfg.InSync, id) || slices.Contains(r.hard.Members, n)) && len(members) < logformat.MaxMembers && len(id) <= logformat.MaxMemberLen {
			members = append(members, n)
		}
	}
	r.hard.Members = members
}

// follow makes the replica a follower, or learner, of the configuration's primary.
func (r *Replica) follow() {
	if r.role == RolePrimary {
		r.stepDown(r.MovedError())
	}
	t := logformat.Term{Epoch: ids.Epoch(r.cfg.Epoch), Boot: 0} // below every term that the primary can have in this epoch
	if r.hard.Term.Less(t) {
		r.adopt(t)
	} else {
		r.write(r.stateMut())
	}
	r.leader = ids.NodeID(r.cfg.Primary)
	r.role = RoleLearner
	if slices.Contains(r.cfg.InSync, string(r.self)) {
		r.role = RoleFollower
	}
}

// adopt makes t the replica's term. Nothing of an older one is taken or acknowledged any more.
func (r *Replica) adopt(t logformat.Term) {
	if t.Epoch > r.hard.Term.Epoch {
		r.hard.Joining = nil
	}
	if invariants.Enabled && t.Less(r.hard.Term) {
		invariants.Failed("partition %d: received term %v after term %v", r.id, t, r.hard.Term)
	}
	r.hard.Term = t
	r.termOp = r.write(r.stateMut())
	r.agreed, r.known, r.probe = 0, 0, 0
}

// MovedError returns the error for a request that needs the primary. It needs no lock.
func (r *Replica) MovedError() error {
	return fault.New(fault.NotPrimary, "partition %d has moved to another node; retry", r.id).WithRetryAfter(10 * time.Millisecond)
}

// restart makes a learner of a failed replica, once the configuration says that it is one. A held one
// goes on only by an operator's choice.
func (r *Replica) restart(cfg *internalv1.PartitionConfig) bool {
	if ids.Epoch(cfg.Epoch) < r.Epoch() {
		return false
	}
	if r.hard.Held {
		return r.unhold(cfg)
	}
	if slices.Contains(cfg.InSync, string(r.self)) || r.comeback == awaitsReset {
		r.cfg = cfg // Elapse asks to be taken out, and the driver calls AllowReset
		return false
	}
	r.hard.Failed = false
	if r.comeback == mayReset {
		r.wipe(0, logformat.Term{}, 0)
	}
	r.cause, r.role, r.cfg = nil, RoleNone, &internalv1.PartitionConfig{Id: uint32(r.id)}
	r.write(r.stateMut(), logformat.Mutation{Key: logformat.FailureKey(r.id)})
	return true
}

// wipe empties the log; what follows begins behind base.
func (r *Replica) wipe(base logformat.LSN, baseTerm logformat.Term, baseBytes uint64) {
	lo, hi := storage.PartitionRange(r.id)
	r.tail.reset()
	r.producers.forget(0)
	r.streams, r.early = map[ids.StreamID]*streamLog{}, nil
	r.hist, r.garbage = logformat.History{Base: base, BaseTerm: baseTerm}, indexGarbage{}
	r.hard.Base, r.hard.BaseTerm, r.hard.BaseBytes, r.hard.First = base, baseTerm, baseBytes, base+1
	r.end, r.commit, r.durable, r.memFirst = base, base, base, base+1
	r.endBytes, r.lastTick, r.lastTime = baseBytes, 0, 0
	r.commitPos = commitPos{bytes: baseBytes}
	r.agreed, r.known = 0, 0
	for i := range r.pending {
		r.pending[i].lsn = base
	}
	r.loadOp = r.write(logformat.Mutation{Key: lo, End: hi}, r.stateMut())
}

// dropStream removes a stream's log: the stream isn't in the catalog any more.
func (r *Replica) dropStream(s ids.StreamID) {
	lo, hi := storage.LogRange(r.id, s)
	plo, phi := storage.ProducerRange(r.id, s)
	muts := r.indexGarbage(r.streams[s].firstLSN, r.end+1)
	r.examinePins()
	delete(r.streams, s)
	delete(r.primary.changes, s)
	r.producers.forget(s)
	r.write(append(muts, logformat.Mutation{Key: lo, End: hi}, logformat.Mutation{Key: plo, End: phi}, logformat.Mutation{Key: logformat.StreamKey(r.id, s)}, logformat.Mutation{Key: logformat.TrimmedKey(r.id, s)},
		logformat.Mutation{Key: logformat.OpenKey(r.id, s, 0), End: logformat.OpenKey(r.id, s+1, 0)}, logformat.Mutation{Key: logformat.EndedKey(r.id, s, 0), End: logformat.EndedKey(r.id, s+1, 0)})...)
}

// Apply gives the replica the catalog and its configuration from one cluster state. States must arrive in Raft order, but may be skipped.
// It reports whether the replica has begun a term as primary. The driver then calls Connected for each peer that it can reach.
func (r *Replica) Apply(now time.Duration, cat *Catalog, cfg *internalv1.PartitionConfig) (newTerm bool) {
	r.cat = cat
	role, epoch := r.role, r.Epoch()
	r.configure(now, cfg)
	for s := range r.streams {
		if cat.Dropped(s) {
			r.dropStream(s)
		}
	}
	return r.role == RolePrimary && (role != RolePrimary || epoch != r.Epoch())
}

// Remove deletes the replica's data, because cfg assigns the partition to other nodes. It returns false and keeps the data if cfg is out of date,
// or if the replica is held and no operator has chosen another copy.
func (r *Replica) Remove(cfg *internalv1.PartitionConfig) bool {
	if ids.Epoch(cfg.Epoch) < r.Epoch() {
		return false
	}
	if r.hard.Held && ids.Epoch(cfg.ForcedEpoch) <= r.hard.Forced {
		r.cfg = cfg // what it has may be the last of its kind
		return false
	}
	r.removed = true
	r.stepDown(r.MovedError())
	r.role, r.leader = RoleNone, ""
	lo, hi := storage.PartitionRange(r.id)
	r.write(logformat.Mutation{Key: lo, End: hi})
	return true
}
