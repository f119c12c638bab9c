package admin

import (
	"context"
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
	p, who := ex.cfg.Catalog.Policy(), ex.auth.Current()
	if !p.IsSuperuser(who) && (!p.Member(who.Role, target.RoleId) || p.RoleByID(target.RoleId).GetSuperuser()) {
		return "", fault.New(fault.Denied, "permission denied to cancel a statement of role %q; ask that role or a superuser", target.Role)
	}
	if !ex.cfg.Statements.CancelAnywhere(ctx, st.ID) {
		return "", notRunning(st.ID)
	}
	ex.cfg.Auditor.Succeeded(who, tag, st.ID+" of "+target.Role)
	return tag, nil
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
