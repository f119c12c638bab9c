package replica

import (
	"time"

	"github.com/millrace/millrace/partition/logformat"
)

// A gap is a run of committed entries that the primary has swept from its index. A replica copy reports it with the entry that
// follows. That entry is committed too, and the whole gap has the term of the entry before it.

// takeAfterGap is take for an entry that follows a gap, whose entries have the given term.
func (r *Replica) takeAfterGap(now time.Duration, e *entry, gapTerm logformat.Term) bool {
	last := e.LSN - 1
	if last <= r.log.commit && last < r.log.hard.First {
		return r.take(e) // the terms of these committed entries are forgotten
	}
	// This log may reach into the gap, with entries of the gap or with others that were never committed.
	overlap := min(r.log.end, last)
	if agrees := r.log.hist.Floor(gapTerm, overlap); agrees < overlap && !r.cutTo(agrees) {
		return false
	}
	if r.log.end >= last {
		return r.take(e)
	}
	if !r.log.garbage.hasGaps {
		r.log.garbage.hasGaps = true
		r.log.write(r.log.garbage.mutation(r.log.id))
	}
	if !r.accept(e) {
		return false
	}
	// Recovery needs an index without gaps from the commit LSN on, so the entry is written as committed. The commit LSN is ahead
	// of the disk until then, as after a reset. That is harmless, because a replica that lacks committed entries is a learner.
	r.commitThrough(now, r.log.end)
	r.log.tail.reset()
	r.log.end, r.log.commit = last, last
	r.pushReceived(e)
	r.log.lastWrite().Commit = e.LSN
	r.commitThrough(now, e.LSN)
	r.follower.agreed = e.LSN
	return true
}

// CommitIsStored reports whether all committed entries are on disk. They may not be after a gap or a reset.
func (r *Replica) CommitIsStored() bool {
	return r.log.commit <= r.log.durable && r.log.writes.done >= r.log.loadOp
}
