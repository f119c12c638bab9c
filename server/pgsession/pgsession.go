// Package pgsession connects PostgreSQL's wire protocol, and the console that uses its interfaces, to package session.
package pgsession

import (
	"context"
	"sync/atomic"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/server/pgwire"
	"github.com/millrace/millrace/session"
	"github.com/millrace/millrace/sql/syntax"
)

// Backend implements pgwire.Backend.
type Backend struct {
	Sessions *session.Server
	Active   *atomic.Int64 // counts the running statements that a stopping node waits for
}

// Begin implements pgwire.Backend.
func (b Backend) Begin(g pgwire.Greeting) (pgwire.Session, []string, error) {
	s, warnings, err := session.Connect(b.Sessions, session.Startup{Who: g.Who, Database: g.Database, Settings: g.Settings, TLS: g.TLS, ID: g.ID, Client: g.Client, Control: g.Client})
	if err != nil {
		return nil, nil, err
	}
	return &Session{s, b.Active}, warnings, nil
}

// Console returns a session for the web console. active is as in Backend.
func Console(sessions *session.Server, active *atomic.Int64, who access.Identity) (*Session, error) {
	s, err := session.Console(sessions, who)
	if err != nil {
		return nil, err
	}
	return &Session{s, active}, nil
}

// Session implements pgwire.Session.
type Session struct {
	*session.Session
	active *atomic.Int64
}

// Execute implements pgwire.Session.
func (s *Session) Execute(ctx context.Context, st syntax.Statement, out pgwire.Output) (string, error) {
	if _, endless := st.(*syntax.Subscribe); !endless {
		s.active.Add(1)
		defer s.active.Add(-1)
	}
	return s.Session.Execute(ctx, st, out)
}

// Open implements pgwire.Session.
func (s *Session) Open(ctx context.Context, st syntax.Statement) (pgwire.Run, error) {
	run, err := s.Session.Open(ctx, st)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, out pgwire.Output) (string, error) { return run(ctx, out) }, nil
}

// Into implements pgwire.Session.
func (s *Session) Into(ctx context.Context, relation string, columns []string) (pgwire.Target, error) {
	target, err := s.CopyInto(ctx, relation, columns)
	if err != nil {
		return nil, err
	}
	return target, nil
}

// SettingChanges implements pgwire.Session.
func (s *Session) SettingChanges() uint64 { return s.Session.SettingChanges }

// Notified implements pgwire.Session.
func (s *Session) Notified() (out []pgwire.Notification) {
	for _, n := range s.Notifications() {
		out = append(out, pgwire.Notification{Session: n.Session, Channel: n.Channel, Payload: n.Payload})
	}
	return out
}
