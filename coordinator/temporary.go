package coordinator

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Incarnation tells this process of the node from those before and after it.
func (c *Coordinator) Incarnation() string { return c.incarnation }

// orphanedTables drops the temporary tables and views of sessions that went with their node's process. Sessions drop their own as long as that runs.
func (l *leadership) orphanedTables() error {
	st := l.c.State()
	var names []string
	for _, s := range l.temporary.Of(st.Streams, func(s *internalv1.StreamDef) bool { return s.Temporary != nil }) {
		if l.processEnded(st, s.Temporary) {
			names = append(names, s.Stream.Name)
		}
	}
	for _, v := range st.PlainViews {
		if v.Temporary != nil && l.processEnded(st, v.Temporary) {
			names = append(names, v.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	_, err := l.propose(l.ctx, &internalv1.Command{Op: &internalv1.Command_DropObjects{DropObjects: &internalv1.DropObjects{
		Names: names, IfExists: true, Cascade: true,
	}}})
	return err
}

// processEnded tells whether the process that a session ran in is gone for good: the node is dead or removed, or another process runs in its place.
func (l *leadership) processEnded(st *internalv1.ClusterState, s *internalv1.Session) bool {
	if s.Node == string(l.c.id.node) {
		return s.Incarnation != l.c.incarnation
	}
	_, m := catalog.FindMember(st, s.Node)
	if m == nil || m.State == removed || m.State == dead {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	report := l.tracker.life(ids.NodeID(s.Node)).report
	return report != nil && report.Incarnation != s.Incarnation
}

// orphanedLocks releases the locks, and undoes the jobs, of sessions whose process has ended. Sessions do that themselves while it runs.
func (l *leadership) orphanedLocks() error {
	st := l.c.State()
	var ended []*internalv1.Session
	check := func(of *internalv1.Session) {
		if !slices.ContainsFunc(ended, func(s *internalv1.Session) bool { return proto.Equal(s, of) }) && l.processEnded(st, of) {
			ended = append(ended, of)
		}
	}
	for _, k := range st.Locks {
		check(k.Session)
	}
	for _, job := range st.Jobs {
		if catalog.RunsInSession(job) {
			check(job.Session)
		}
	}
	if len(ended) == 0 {
		return nil
	}
	_, err := l.propose(l.ctx, &internalv1.Command{Op: &internalv1.Command_ChangeLocks{ChangeLocks: &internalv1.ChangeLocks{Ended: ended}}})
	return err
}
