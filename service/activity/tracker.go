// Package activity tracks the connections of clients and the statements that they are running, so that they can be listed and canceled from any node. It does not check
// privileges.
package activity

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	// maxListed bounds the statements that one node reports.
	maxListed = 1000
	// maxTextBytes bounds the reported text of a statement.
	maxTextBytes = 2048
)

// ErrCanceled is the error of a statement that was canceled.
var ErrCanceled = fault.SQL(fault.Canceled, "57014", "canceling statement due to user request")

// Client describes the origin of a statement.
type Client struct {
	Who                   access.Identity
	Protocol, Application string
}

// Tracker holds the running statements and the connections of a node. Their number is bounded by the limits on connections and subscribers.
type Tracker struct {
	governor *resource.Governor
	next     atomic.Uint64

	mu       sync.Mutex
	running  map[uint64]*Statement
	backends map[uint32]*Backend
}

// NewTracker returns an empty Tracker. Its IDs start at a random number, so that they differ between nodes and restarts.
func NewTracker(governor *resource.Governor) *Tracker {
	t := &Tracker{governor: governor, running: map[uint64]*Statement{}, backends: map[uint32]*Backend{}}
	t.next.Store(rand.Uint64())
	return t
}

// Statement is a running statement. It is also the statement's context, which ends when the statement is canceled.
type Statement struct {
	*resource.Consumer
	tracker *Tracker
	client  Client
	syntax  syntax.Statement
	started time.Time
	kind    resource.SessionKind
	limited bool // it counts as one of its kind
}

// Begin lists a statement until End is called. cursor says that its rows are fetched in parts. Begin fails at a limit of the role's resource group.
func (t *Tracker) Begin(ctx context.Context, client Client, st syntax.Statement, cursor bool) (*Statement, error) {
	s := &Statement{tracker: t, client: client, syntax: st, started: time.Now()}
	s.Consumer = t.governor.Start(ctx, resource.Spec{Kind: resource.Statement, ID: t.next.Add(1), Role: client.Who.Role})
	if s.kind, s.limited = sessionKind(st, cursor); s.limited {
		if err := s.Enter(s.kind); err != nil {
			s.Close()
			return nil, err
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.running[s.ID()] = s
	return s, nil
}

// sessionKind returns the limit that applies to a statement, if any. The statements with which a user finds and ends others have none.
func sessionKind(st syntax.Statement, cursor bool) (kind resource.SessionKind, limited bool) {
	switch st.(type) {
	case *syntax.Subscribe:
		return resource.Subscriptions, true
	case *syntax.Select, *syntax.Insert, *syntax.Update, *syntax.Delete, *syntax.Erase, *syntax.Merge, *syntax.WithChanges, *syntax.CreateTableAs, *syntax.ExplainStatement,
		*syntax.Project, *syntax.ChangeJobs, *syntax.Trace:
		if cursor {
			return resource.Cursors, true
		}
		return resource.Statements, true
	}
	return 0, false
}

// End removes the statement from the list.
func (s *Statement) End() {
	if s.Close(); s.limited {
		s.Leave(s.kind)
	}
	s.tracker.mu.Lock()
	defer s.tracker.mu.Unlock()
	delete(s.tracker.running, s.ID())
}

// Cancel cancels the statement or the connection that req names, and reports whether it was here.
func (t *Tracker) Cancel(req *internalv1.CancelRequest) bool {
	if req.Pid != 0 {
		return t.signal(req.Pid, req.Terminate)
	}
	s := t.find(req.Id)
	if s != nil {
		s.Stop(ErrCanceled)
	}
	return s != nil
}

func (t *Tracker) find(id string) *Statement {
	number, err := strconv.ParseUint(id, 36, 64)
	if err != nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.running[number]
}

// List returns the statements that req selects, the oldest first. Subscriptions come last, so that thousands of them hide no query.
func (t *Tracker) List(req *internalv1.StatementsRequest) *internalv1.StatementsResponse {
	if req.Backends {
		return t.listBackends(req)
	}
	own := func(s *Statement) bool { return owns(req, s.client.Who.Role) }
	selected := slices.DeleteFunc(t.selected(req.Id), func(s *Statement) bool { return !req.Monitor && !own(s) })
	slices.SortFunc(selected, func(a, b *Statement) int { return cmp.Or(a.rank()-b.rank(), a.started.Compare(b.started)) })
	out := &internalv1.StatementsResponse{Omitted: uint64(max(0, len(selected)-maxListed))}
	for _, s := range selected[:min(len(selected), maxListed)] {
		who := s.client.Who
		out.Statements = append(out.Statements, &internalv1.RunningStatement{
			Id: resource.StatementID(s.ID()), RoleId: who.Role, Role: shorten(who.Name), Address: who.From, Protocol: s.client.Protocol,
			Application: shorten(s.client.Application), StartedUs: s.started.UnixMicro(), ElapsedUs: time.Since(s.started).Microseconds(),
			Text: shorten(syntax.Redacted(s.syntax, own(s))),
		})
	}
	return out
}

// owns reports whether a request may see everything about the statements of a role.
func owns(req *internalv1.StatementsRequest, role uint64) bool {
	return req.Superuser || slices.Contains(req.Roles, role)
}

// selected returns the statement with an ID, or all statements if id is empty.
func (t *Tracker) selected(id string) (out []*Statement) {
	if id != "" {
		if s := t.find(id); s != nil {
			out = append(out, s)
		}
		return out
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.running {
		out = append(out, s)
	}
	return out
}

func (s *Statement) rank() int {
	if _, endless := s.syntax.(*syntax.Subscribe); endless {
		return 1
	}
	return 0
}

// shorten returns valid UTF-8 of about maxTextBytes at most.
func shorten(text string) string {
	if len(text) > maxTextBytes {
		text = text[:maxTextBytes] + "…"
	}
	return strings.ToValidUTF8(text, "")
}
