package catalog

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Advisory locks are part of the state, so they hold across the cluster and survive a change of leader. The leader releases the locks of sessions whose
// process has ended. A session that waits while it holds other locks records that wait among the locks, so that deadlocks can be detected.

// ReasonLocked means that another session holds a conflicting advisory lock.
const ReasonLocked = "LOCKED"

// ReasonDeadlock means that the session would wait for a lock forever.
const ReasonDeadlock = "DEADLOCK"

// maxLocks bounds the advisory locks in the cluster, all of which every node stores.
const maxLocks = 10_000

func changeLocks(w *workingState, cmd header, c *internalv1.ChangeLocks) error {
	gone := func(l *internalv1.AdvisoryLock) bool {
		return slices.ContainsFunc(c.Free, func(f *internalv1.AdvisoryLock) bool { return proto.Equal(f, l) }) ||
			slices.ContainsFunc(c.Ended, func(s *internalv1.Session) bool { return proto.Equal(s, l.Session) })
	}
	if before := w.st.Locks; slices.ContainsFunc(before, gone) {
		w.st.Locks = slices.DeleteFunc(slices.Clone(before), gone)
		w.changed = true
		for _, l := range before {
			if gone(l) {
				noteTableLock(w.st, l, cmd.Index)
			}
		}
	}
	undoJobsOf(w, c.Ended)
	take := c.Take
	switch {
	case take == nil || slices.ContainsFunc(w.st.Locks, func(l *internalv1.AdvisoryLock) bool { return proto.Equal(l, take) }):
		return nil // a retry of a request whose outcome was unknown
	case take.Waiting && closesCycle(w.st, take):
		return fault.SQL(fault.Conflict, "40P01", "deadlock detected: the lock is held by a session that is waiting for this one; retry the transaction").WithReason(ReasonDeadlock)
	case !take.Waiting && LockConflicts(w.st, take):
		return fault.New(fault.Conflict, "another session holds the advisory lock").WithReason(ReasonLocked)
	case len(w.st.Locks) >= maxLocks:
		return fault.SQL(fault.Exhausted, "53200", "sessions hold %d advisory locks, which is the limit", maxLocks)
	}
	w.st.Locks = append(slices.Clip(w.st.Locks), proto.CloneOf(take))
	w.changed = true
	noteTableLock(w.st, take, cmd.Index)
	return nil
}

// blocks reports whether held is another session's lock that conflicts with a wanted one.
func blocks(held, wanted *internalv1.AdvisoryLock) bool {
	conflict := held.Key == wanted.Key && held.Pair == wanted.Pair && !(held.Shared && wanted.Shared)
	if wanted.Writer {
		conflict = held.Table == wanted.Table
	}
	return conflict && !held.Waiting && !proto.Equal(held.Session, wanted.Session)
}

// LockConflicts reports whether another session holds a lock that conflicts with l.
func LockConflicts(st *internalv1.ClusterState, l *internalv1.AdvisoryLock) bool {
	return slices.ContainsFunc(st.Locks, func(held *internalv1.AdvisoryLock) bool { return blocks(held, l) })
}

// closesCycle reports whether a new wait would make its session wait for itself. Only a new wait can close a cycle, because a session that acquires
// a lock is not waiting.
func closesCycle(st *internalv1.ClusterState, wait *internalv1.AdvisoryLock) bool {
	unvisited := slices.DeleteFunc(slices.Clone(st.Locks), func(l *internalv1.AdvisoryLock) bool { return !l.Waiting })
	for reached := []*internalv1.AdvisoryLock{wait}; len(reached) > 0; reached = reached[1:] {
		for _, held := range st.Locks {
			if !blocks(held, reached[0]) {
				continue
			}
			if proto.Equal(held.Session, wait.Session) {
				return true
			}
			if i := slices.IndexFunc(unvisited, func(l *internalv1.AdvisoryLock) bool { return proto.Equal(l.Session, held.Session) }); i >= 0 {
				reached, unvisited = append(reached, unvisited[i]), slices.Delete(unvisited, i, i+1)
			}
		}
	}
	return false
}

// noteTableLock updates ClusterState.TableLocks after a lock was acquired or released. It also removes the entries of dropped tables.
func noteTableLock(st *internalv1.ClusterState, l *internalv1.AdvisoryLock, index uint64) {
	if l.Table == 0 || l.Waiting {
		return
	}
	all := slices.DeleteFunc(slices.Clone(st.TableLocks), func(t *internalv1.TableLock) bool { return t.Table == l.Table })
	at, _ := findTableLock(all, l.Table)
	held := LockConflicts(st, &internalv1.AdvisoryLock{Table: l.Table, Writer: true})
	all = slices.Insert(all, at, &internalv1.TableLock{Table: l.Table, Held: held, Index: index})
	st.TableLocks = slices.DeleteFunc(all, func(t *internalv1.TableLock) bool { return StreamByID(st, t.Table) == nil })
}

func findTableLock(all []*internalv1.TableLock, log uint64) (int, bool) {
	return slices.BinarySearchFunc(all, log, func(t *internalv1.TableLock, log uint64) int { return cmp.Compare(t.Table, log) })
}

// TableLockOf returns the entry of a table's log in ClusterState.TableLocks, or nil if the table has never been locked.
func TableLockOf(all []*internalv1.TableLock, log uint64) *internalv1.TableLock {
	if at, ok := findTableLock(all, log); ok {
		return all[at]
	}
	return nil
}
