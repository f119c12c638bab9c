package shipping

import (
	"time"

	"github.com/millrace/millrace/internal/ids"
)

// The state of an irreplaceable view is data. This file determines which replicas have a copy of it.

// lastingAfter is how long a replica lacks state before that is reported to users. Every new view and every failover causes a short gap.
const lastingAfter = 5 * time.Second

// canResume reports whether the replica could take over the shard after a crash: it has a durable state whose later input is retained.
func (r *shipped) canResume(l *shard) bool {
	return r.follows && r.synced >= max(1, r.copiedAt, ids.Tick(l.released.Load()))
}

// noteCopy adds an irreplaceable shard to a replica's status. The caller holds the link's lock.
func (st *Replica) noteCopy(l *shard, r *shipped, now time.Time) {
	if r.canResume(l) || l.tooLarge.Load() {
		r.lacking = time.Time{}
		return
	}
	if r.lacking.IsZero() {
		r.lacking = now
	}
	st.Awaited, st.Lasting = true, st.Lasting || now.Sub(r.lacking) >= lastingAfter
	if st.Lacks == 0 || l.key.View < st.Lacks {
		st.Lacks = l.key.View
	}
}

// overwritesData reports whether a full copy would begin by deleting a complete state of an irreplaceable view.
func (o *session) overwritesData(out *outShard) bool {
	return out.there.Tick > 0 && !out.there.Copying && o.s.deps.Node.Irreplaceable(out.key.View)
}

// startCopy records that the replica's state is about to be partial. If exclusive is set, it refuses while that of another replica is, because
// the primary could be left with the only complete state.
func (out *outShard) startCopy(exclusive bool) bool {
	l := out.shard
	l.mu.Lock()
	defer l.mu.Unlock()
	if !out.partial && (!exclusive || l.partial == 0) {
		out.partial = true
		l.partial++
	}
	return out.partial
}

// endCopy records that the replica has acknowledged the whole copy, or no longer receives it.
func (out *outShard) endCopy() {
	l := out.shard
	l.mu.Lock()
	defer l.mu.Unlock()
	if out.partial {
		out.partial = false
		l.partial--
	}
}

// requestSync asks for an early sync of a shard that its primary does not count as a copy until then.
func (in *Follower) requestSync(k Key, l *inShard) {
	if l.durable == 0 && l.mark.Tick > 0 && !l.mark.Copying && in.s.deps.Node.Irreplaceable(k.View) {
		in.syncWanted.Store(true)
	}
}

// TakeSyncRequest reports whether, since the last call, a copy has arrived that should be made durable ahead of the usual interval.
func (in *Follower) TakeSyncRequest() bool { return in.syncWanted.Swap(false) }
