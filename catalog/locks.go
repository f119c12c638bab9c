package catalog

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Advisory locks are part of the state, so they hold across the cluster and survive a change of leader. The leader releases the locks of sessions whose
// process has ended.

// ReasonLocked means that another session holds a conflicting advisory lock.
const ReasonLocked = "LOCKED"

// maxLocks bounds the advisory locks in the cluster, all of which every node stores.
const maxLocks = 10_000

func changeLocks(w *workingState, c *internalv1.ChangeLocks) error {
	gone := func(l *internalv1.AdvisoryLock) bool {
		return slices.ContainsFunc(c.Free, func(f *internalv1.AdvisoryLock) bool { return proto.Equal(f, l) }) ||
			slices.ContainsFunc(c.Ended, func(s *internalv1.Session) bool { return proto.Equal(s, l.Session) })
	}
	if slices.ContainsFunc(w.st.Locks, gone) {
		w.st.Locks = slices.DeleteFunc(slices.Clone(w.st.Locks), gone)
		w.changed = true
	}
	undoJobsOf(w, c.Ended)
	take := c.Take
	if take == nil || slices.ContainsFunc(w.st.Locks, func(l *internalv1.AdvisoryLock) bool { return proto.Equal(l, take) }) {
		return nil // a retry of a request whose outcome was unknown
	}
	if LockConflicts(w.st, take) {
		return fault.New(fault.Conflict, "another session holds the advisory lock").WithReason(ReasonLocked)
	}
	if len(w.st.Locks) >= maxLocks {
		return fault.SQL(fault.Exhausted, "53200", "sessions hold %d advisory locks, which is the limit", maxLocks)
	}
	w.st.Locks = append(slices.Clip(w.st.Locks), proto.CloneOf(take))
	w.changed = true
	return nil
}

// LockConflicts reports whether another session holds a lock that conflicts with l.
func LockConflicts(st *internalv1.ClusterState, l *internalv1.AdvisoryLock) bool {
	return slices.ContainsFunc(st.Locks, func(other *internalv1.AdvisoryLock) bool {
		return other.Key == l.Key && other.Pair == l.Pair && !(other.Shared && l.Shared) && !proto.Equal(other.Session, l.Session)
	})
}
