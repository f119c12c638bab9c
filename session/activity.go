package session

import (
	"context"

	"github.com/millrace/millrace/service/activity"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/syntax"
)

// client describes the session for SHOW STATEMENTS. Statements belong to the role that logged in, as in PostgreSQL.
func (s *Session) client() activity.Client {
	who := s.auth.Login
	who.Name = s.auth.User
	return activity.Client{Who: who, Protocol: s.protocol, Application: s.values["application_name"].shown}
}

// isTracked reports whether SHOW STATEMENTS lists a statement. It omits the node's own statements, and itself.
func (s *Session) isTracked(st syntax.Statement) bool {
	show, ok := st.(*syntax.Show)
	return s.protocol != "" && (!ok || show.What != "statements" && show.What != "usage")
}

// runTracked is RunNested for a statement that can be listed and canceled.
func (s *Session) runTracked(ctx context.Context, st syntax.Statement, out result.Output) (string, error) {
	if !s.isTracked(st) {
		return s.RunNested(ctx, st, out)
	}
	running, err := s.srv.cfg.Activity.Begin(ctx, s.client(), st, false)
	if err != nil {
		return "", err
	}
	defer running.End()
	tag, err := s.RunNested(running, st, out)
	return tag, running.Explain(err)
}

// trackCursor lists the statement of a cursor while it sends rows.
func (s *Session) trackCursor(st syntax.Statement, run Run) Run {
	client := s.client()
	return func(ctx context.Context, out result.Output) (string, error) {
		running, err := s.srv.cfg.Activity.Begin(ctx, client, st, true)
		if err != nil {
			return "", err
		}
		defer running.End()
		if cursor, ok := out.(interruptible); ok {
			defer context.AfterFunc(running, func() { cursor.Interrupt(context.Cause(running)) })()
		}
		tag, err := run(running, out)
		return tag, running.Explain(err)
	}
}

// interruptible is the output of a cursor, which blocks the statement until the client fetches more rows.
type interruptible interface {
	// Interrupt ends that wait, and discards the rows that have not been fetched. Any goroutine may call it.
	Interrupt(cause error)
}

// noteIdle records the end of a statement for pg_stat_activity.
func (s *Session) noteIdle() {
	if s.backend != nil {
		s.backend.Idle(s.tx.Status(), s.values["application_name"].shown)
	}
}
