package replica

import (
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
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
	if r.role == RoleFailed {
		return
	}
	r.stepDown(fault.Wrap(fault.Unavailable, err, "partition %d: this replica is damaged; retry", r.id))
	r.role, r.cause, r.comeback = RoleFailed, err, how
	if r.leader != "" {
		r.fx.Replies = append(r.fx.Replies, r.reply(internalv1.LogReplyKind_LOG_REPLY_KIND_FAILED))
	}
}

// lostWrites stops a primary whose log lacks committed entries. That must survive a restart, because new entries may hide the loss by then.
func (r *Replica) lostWrites(err error) {
	r.stop(err, keepsLog)
	r.hard.Failed = true
	r.write(r.stateMut(), logformat.PutFailure(r.id, logformat.LacksTail))
}

// CannotCopy reports that the first entry of a job is damaged. If an in-sync peer lacks the entry, it was never acknowledged, and nothing
// can commit after it. The primary then makes way for another one.
func (r *Replica) CannotCopy(p *Peer, job CopyJob, err error) {
	if r.peer(p.node) == p && p.inSync && job.probe == p.probe && job.From > r.commit {
		r.stop(err, keepsLog)
	}
}

// Failed reports whether the replica has stopped because of damage.
func (r *Replica) Failed() bool { return r.role == RoleFailed && !r.hard.Held }

// AwaitsReset reports whether a failed replica has left the in-sync set, and needs AllowReset to continue.
func (r *Replica) AwaitsReset() bool {
	return r.Failed() && r.comeback == awaitsReset && r.cfg.Primary != "" && !r.askOut()
}

// AllowReset reports that the primary of an epoch has verified its log, and needs nothing of this replica. Its next message resets the replica.
func (r *Replica) AllowReset(epoch ids.Epoch) {
	if r.AwaitsReset() && epoch == ids.Epoch(r.cfg.Epoch) {
		r.comeback = mayReset
	}
}

// Stores reports whether the replica must have a batch on its disk: neither retention nor a truncation has removed it.
func (r *Replica) Stores(h *logformat.Header) bool {
	st := r.streams[h.Stream]
	return !r.removed && st != nil && h.End() > st.start && h.LSN <= r.end && r.hist.At(h.LSN) == h.Term
}

// Shows reports whether the store shows all writes that have led to a version.
func (r *Replica) Shows(v LogVersion) bool { return r.opDone >= max(v.loadOp, v.rewriteOp, v.sealOp) }

// Replacement is an unsealed batch that takes the place of a damaged one.
type Replacement struct {
	logformat.Header
	Payload []byte
	Blank   bool // its records have been given up
}

// Repair stores replacements for batches of a log. It returns false and does nothing if the records have changed since the version that was read.
// Sealing does not matter, because an unsealed batch needs no file.
func (r *Replica) Repair(log ids.StreamID, read LogVersion, batches []Replacement) bool {
	if !r.canRepair(log) || !r.Log(log).Version.SameRecords(read) {
		return false
	}
	var muts []logformat.Mutation
	for _, b := range batches {
		if !r.Stores(&b.Header) {
			continue
		}
		head := b.Bytes(0)
		muts = append(muts, logformat.Mutation{Key: storage.LogKey(r.id, log, b.Base), Value: head, Large: b.Payload})
		if b.Flags.Has(logformat.FlagCompacted) { // the source may have compacted it further
			index := make([]byte, logformat.IndexLen)
			logformat.EncodeIndex(index, head, min(b.LSN, r.commit))
			muts = append(muts, logformat.Mutation{Key: logformat.IndexKey(r.id, b.LSN), Value: index})
		}
	}
	if i := slices.IndexFunc(batches, func(b Replacement) bool { return b.Blank }); i >= 0 {
		muts = append(muts, r.deleteDerivedAfter(log, batches[i].Base)...)
	}
	first, last := &batches[0], &batches[len(batches)-1]
	r.writeRepair(log, append(muts, logformat.Mutation{Key: storage.LogKey(r.id, log, first.Base), End: storage.LogKey(r.id, log, last.End()), Reclaim: true})...)
	return true
}

// DeleteColumnFile deletes a file that no batch needs in the version that was read. It returns false if the log has another version.
func (r *Replica) DeleteColumnFile(stream, log ids.StreamID, read LogVersion, end ids.Offset) bool {
	if !r.canRepair(log) || r.Log(log).Version != read {
		return false
	}
	r.writeRepair(log, logformat.Mutation{Key: storage.ColumnFileKey(r.id, stream, end)})
	return true
}

func (r *Replica) canRepair(log ids.StreamID) bool {
	return r.role != RoleNone && r.role != RoleFailed && r.streams[log] != nil
}

// writeRepair changes the log's version, which invalidates concurrent rewrites, and makes the sealer look for missing files.
func (r *Replica) writeRepair(log ids.StreamID, muts ...logformat.Mutation) {
	st := r.streams[log]
	st.sealOp = r.write(muts...)
	st.rewriteOp = st.sealOp
}

// deleteDerivedAfter returns the deletions of the summaries, and of other streams' column files, that may have rows from an offset of a log on.
func (r *Replica) deleteDerivedAfter(log ids.StreamID, o ids.Offset) (muts []logformat.Mutation) {
	for stream := range r.cat.Streams {
		if r.cat.LogOf(stream) != log {
			continue
		}
		muts = append(muts, logformat.Mutation{Key: logformat.SummaryKey(r.id, stream, o+1, 0), End: logformat.SummaryKey(r.id, stream+1, 0, 0)})
		if stream != log {
			muts = append(muts, logformat.Mutation{Key: storage.ColumnFileKey(r.id, stream, o+1), End: storage.ColumnFileKey(r.id, stream+1, 0)})
		}
	}
	return muts
}
