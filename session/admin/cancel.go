package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/activity"
	"github.com/millrace/millrace/sql/syntax"
)

// CancelStatement cancels a running statement. As in PostgreSQL, a role may cancel the statements of the roles that it is a member of, but only
// a superuser may cancel those of a superuser.
func (ex *Executor) CancelStatement(ctx context.Context, st *syntax.CancelStatement) (string, error) {
	const tag = "CANCEL STATEMENT"
	target, err := ex.findStatement(ctx, st.ID)
	if err != nil {
		return "", err
	}
	if !ex.mayCancel(target.RoleId) {
		return "", fault.New(fault.Denied, "permission denied to cancel a statement of role %q; ask that role or a superuser", target.Role)
	}
	if !ex.cfg.Statements.CancelAnywhere(ctx, &internalv1.CancelRequest{Id: st.ID}) {
		return "", notRunning(st.ID)
	}
	ex.cfg.Auditor.Succeeded(ex.auth.Current(), tag, st.ID+" of "+target.Role)
	return tag, nil
}

func (ex *Executor) mayCancel(role uint64) bool {
	p, who := ex.cfg.Catalog.Policy(), ex.auth.Current()
	return p.IsSuperuser(who) || who.User == nil && p.Member(who.Role, role) && !p.RoleByID(role).GetSuperuser()
}

// Backends returns the connections of all reachable nodes as the session's role may see them, or the one with a pid if that is not 0.
func (ex *Executor) Backends(ctx context.Context, pid uint32) (out []*internalv1.Backend) {
	req := activity.VisibleTo(ex.cfg.Catalog.Policy(), ex.auth.Current())
	req.Backends, req.Pid = true, pid
	for _, a := range ex.cfg.Statements.Statements(ctx, req).ByNode {
		out = append(out, a.Backends...)
	}
	slices.SortFunc(out, func(a, b *internalv1.Backend) int { return cmp.Compare(a.Pid, b.Pid) })
	return out
}

// SignalBackend cancels the statement of a connection, or closes the connection, with the privileges of CancelStatement. It reports whether the
// connection exists.
func (ex *Executor) SignalBackend(ctx context.Context, pid uint32, terminate bool) (bool, error) {
	verb, action := "cancel a statement", "CANCEL BACKEND"
	if terminate {
		verb, action = "terminate a connection", "TERMINATE BACKEND"
	}
	found := ex.Backends(ctx, pid)
	switch {
	case pid == 0 || len(found) == 0:
		return false, nil
	case len(found) > 1:
		return false, fault.New(fault.Conflict, "connections to several nodes have the pid %d; use CANCEL STATEMENT instead", pid)
	case !ex.mayCancel(found[0].RoleId):
		return false, fault.New(fault.Denied, "permission denied to %s of role %q; ask that role or a superuser", verb, found[0].Role)
	}
	ex.cfg.Auditor.Succeeded(ex.auth.Current(), action, fmt.Sprintf("%d of %s", pid, found[0].Role))
	return ex.cfg.Statements.CancelAnywhere(ctx, &internalv1.CancelRequest{Pid: pid, Terminate: terminate}), nil
}

// findStatement returns a statement that SHOW STATEMENTS would list.
func (ex *Executor) findStatement(ctx context.Context, id string) (*internalv1.RunningStatement, error) {
	if id == "" { // the request would select all statements
		return nil, notRunning(id)
	}
	req := activity.VisibleTo(ex.cfg.Catalog.Policy(), ex.auth.Current())
	req.Id = id
	answers := ex.cfg.Statements.Statements(ctx, req)
	for _, a := range answers.ByNode {
		if len(a.Statements) > 0 {
			return a.Statements[0], nil
		}
	}
	if len(answers.Missing) > 0 {
		return nil, fault.SQL(fault.NotFound, "42704", "statement %q is not running on a reachable node; no answer came from %s", id, strings.Join(answers.Missing, ", "))
	}
	return nil, notRunning(id)
}

func notRunning(id string) error {
	return fault.SQL(fault.NotFound, "42704", "statement %q is not running; SHOW STATEMENTS lists the running statements", id)
}
