package session

import (
	"context"
	"strings"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/syntax"
)

// The setting consistency, and its values.
const (
	settingConsistency = "consistency"
	consistencySession = "session"
	consistencyStrict  = "strict"
)

func setConsistency(s *Session, v string) (string, error) {
	level := strings.ToLower(v)
	if level != consistencySession && level != consistencyStrict {
		return "", result.BadSetting(settingConsistency, v, "'session' or 'strict'")
	}
	s.reader.Strict = level == consistencyStrict
	return level, nil
}

// ReadsStrictly reports whether ALTER ROLE has set consistency to 'strict' for a client's role.
func (srv *Server) ReadsStrictly(who access.Identity) bool {
	return strings.EqualFold(srv.catalog.Policy().RoleByID(who.Role).GetSettings()[settingConsistency], consistencyStrict)
}

// beginStatement must be called whenever a protocol passes a statement to the session.
func (s *Session) beginStatement(st syntax.Statement) {
	q, ok := st.(*syntax.Select)
	s.reader.BeginStatement(ok && q.Lock == nil)
}

// catchUp waits until this node has the catalog that a statement must see. Even a strict session can change its settings, end its transaction and
// diagnose its node while that node is isolated.
func (s *Session) catchUp(ctx context.Context, st syntax.Statement) error {
	confirm, writes := true, false
	switch st := st.(type) {
	case *syntax.Transaction, *syntax.CancelStatement:
		confirm = false
	case *syntax.Set:
		confirm = !st.Default && s.selectedRole(st.Name) != nil // a membership may have been revoked
	case *syntax.Show:
		confirm = s.show.ShowsObjects(st.What)
	case *syntax.Select, *syntax.Trace, *syntax.Subscribe, *syntax.Describe, *syntax.ExplainStatement, *syntax.DoBlock, *syntax.SetConstraints,
		*syntax.Copy, *syntax.DeclareCursor, *syntax.Fetch, *syntax.CloseCursor, *syntax.PrepareStatement, *syntax.ExecutePrepared, *syntax.Deallocate,
		*syntax.Discard, *syntax.Listen, *syntax.Unlisten, *syntax.Notify, *syntax.LockTable:
	case *syntax.Insert, *syntax.InsertCall, *syntax.Update, *syntax.Delete, *syntax.Merge, *syntax.WithChanges,
		*syntax.Receive, *syntax.ReportJobs, *syntax.ChangeJobs:
		writes = true
	default:
		// The leader does not authorize commands, so a change of the catalog is authorized by the newest one. A node that was cut off could
		// otherwise propose the command of a dropped role as soon as it is connected again.
		if err := s.catalog.Sync(ctx); err != nil {
			return err
		}
	}
	if !confirm {
		return s.reader.CatchUpCatalog(ctx)
	}
	if err := s.reader.Confirm(ctx); err != nil {
		return err
	}
	if err := s.catalog.AwaitCurrent(ctx); err != nil {
		return err
	}
	if writes { // a write need not read, so nothing would notice later that its names are outdated
		return s.reader.RequireCatalog(ctx)
	}
	return s.reader.CatchUpCatalog(ctx)
}
