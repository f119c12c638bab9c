package node

import (
	"context"
	"crypto/rand"
	"slices"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/auth"
	"github.com/millrace/millrace/session/roles"
)

// asksForAuthentication reports whether the flags turn authentication on.
func (c Config) asksForAuthentication() bool {
	return c.AdminPassword != "" || c.TLSMode() == certs.Require
}

// lacksAuthentication reports whether authentication is off, although this node must not serve without it.
func (n *Node) lacksAuthentication() bool {
	return (n.cfg.asksForAuthentication() || n.ports.unprotected != "") && n.applied.Policy().Open()
}

// admit returns an error while the node must refuse all clients.
func (n *Node) admit() error {
	if err := n.readiness.Admit(); err != nil || !n.lacksAuthentication() {
		return err
	}
	return fault.SQL(fault.Unavailable, "57P03", "the node does not admit clients before authentication is on; retry").WithReason("NOT_READY")
}

// requireAuthentication turns authentication on in an existing cluster if the flags ask for it. It fails if it stays off on an unprotected port.
func (n *Node) requireAuthentication(ctx context.Context) error {
	if !n.lacksAuthentication() {
		return nil
	}
	if !n.cfg.asksForAuthentication() {
		return fault.New(fault.Invalid, "with %s other machines can reach this node, and authentication is off, so any of them could read and change all data; "+
			"add --certs DIR or --admin-password-file FILE, or add --insecure if the network is trusted", n.ports.unprotected)
	}
	first, err := n.cfg.firstAccess()
	if err != nil {
		return err
	}
	admin := first.Roles[0]
	if admin.Password == "" { // only a password of admin turns authentication on, although it will log in by its certificate
		if admin.Password, admin.Password_512, err = roles.Passwords(rand.Text()); err != nil {
			return err
		}
	}
	n.log.Warn("turning authentication on, because the node has --certs or --admin-password-file; every client must log in from now on")
	return retry.Do(ctx, retry.Promptly, func(int) (bool, error) {
		if !n.lacksAuthentication() {
			return false, nil
		}
		cmd := enableAuthentication(n.applied.State().GetAccess(), admin)
		if err := n.audit.Attribute(cmd, access.Node); err != nil {
			return false, err
		}
		res, err := n.coord.Propose(ctx, cmd)
		if err != nil { // another node may have been faster
			return fault.Retryable(err) || fault.KindOf(err) == fault.Unauthenticated, err
		}
		return false, n.applied.Reached(ctx, res.Index)
	})
}

// enableAuthentication returns the command that gives a cluster without authentication its superuser. acc may be nil.
func enableAuthentication(acc *internalv1.Access, admin *internalv1.RoleDef) *internalv1.Command {
	change := &internalv1.AccessChange{What: &internalv1.AccessChange_CreateRole{CreateRole: &internalv1.CreateRole{Def: admin}}}
	if slices.ContainsFunc(acc.GetRoles(), func(r *internalv1.RoleDef) bool { return r.Name == admin.Name }) {
		change.What = &internalv1.AccessChange_AlterRole{AlterRole: &internalv1.AlterRole{
			Name: admin.Name, Superuser: new(true), Login: new(true), SetPassword: true, Password: admin.Password, Password_512: admin.Password_512,
		}}
	}
	return &internalv1.Command{Op: &internalv1.Command_ChangeAccess{ChangeAccess: &internalv1.ChangeAccess{
		Changes: []*internalv1.AccessChange{change}, Secret: auth.NewSecret(), Open: true,
	}}}
}
