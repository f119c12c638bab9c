package catalog

import (
	"slices"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

func changeAccess(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.ChangeAccess) error {
	if c.Open && w.st.Access.GetClosed() {
		return fault.New(fault.Unauthenticated, "authentication has just been turned on; log in and try again")
	}
	// The first change of roles creates admin, unless it defines that role itself.
	if w.st.Access == nil && !slices.ContainsFunc(c.Changes, func(x *internalv1.AccessChange) bool { return x.GetCreateRole().GetDef().GetName() == access.Admin }) {
		if _, err := addRole(w.privileges.edit(), res, &internalv1.RoleDef{Name: access.Admin, Superuser: true, Login: true}); err != nil {
			return err
		}
	}
	var notices []string
	for _, change := range c.Changes {
		res.Notice = ""
		if err := applyAccessChange(w, cmd, res, change); err != nil {
			return err
		}
		if res.Notice != "" {
			notices = append(notices, res.Notice)
		}
	}
	setNotices(res, notices)
	enableAuthentication(w.privileges.edit(), c.Secret)
	w.changed = true
	return nil
}

func applyAccessChange(w *workingState, cmd header, res *internalv1.CommandResult, change *internalv1.AccessChange) error {
	switch c := change.What.(type) {
	case *internalv1.AccessChange_CreateRole:
		return createRole(w.st, w.privileges.edit(), res, c.CreateRole)
	case *internalv1.AccessChange_AlterRole:
		return alterRole(w.st, w.privileges.edit(), c.AlterRole)
	case *internalv1.AccessChange_DropRole:
		return dropRole(w.st, w.privileges.edit(), res, c.DropRole)
	case *internalv1.AccessChange_ChangeMembers:
		return changeMemberships(w.st, w.privileges.edit(), res, c.ChangeMembers)
	case *internalv1.AccessChange_ChangeGrants:
		return changeGrants(w.st, w.privileges, cmd, c.ChangeGrants)
	case *internalv1.AccessChange_SetOwner:
		return setOwner(w.st, w.privileges, cmd, c.SetOwner)
	case *internalv1.AccessChange_ReassignOwned:
		return reassignOwned(w.st, w.privileges.edit(), c.ReassignOwned)
	case *internalv1.AccessChange_DropOwned:
		return dropOwned(w, cmd, res, c.DropOwned)
	case *internalv1.AccessChange_CreateToken:
		return createToken(w.privileges.edit(), cmd, c.CreateToken)
	case *internalv1.AccessChange_DropToken:
		return dropToken(w.privileges.edit(), res, c.DropToken)
	case *internalv1.AccessChange_ReleaseDefaults:
		releaseDefaults(w.privileges.edit(), c.ReleaseDefaults)
		return nil
	case *internalv1.AccessChange_SetProtection:
		return setProtection(w.st, w.privileges, cmd, c.SetProtection)
	case *internalv1.AccessChange_ChangePolicy:
		return changePolicy(w, c.ChangePolicy)
	case *internalv1.AccessChange_ChangeProvider:
		return changeProvider(w.st, w.privileges.edit(), res, c.ChangeProvider)
	case *internalv1.AccessChange_EndSession:
		return endSession(w.privileges.edit(), cmd, c.EndSession)
	}
	return fault.New(fault.Internal, "the role change has no operation")
}

// enableAuthentication turns authentication on as soon as admin has a password or another role can log in.
func enableAuthentication(acc *internalv1.Access, secret []byte) {
	if acc.Closed && len(acc.Secret) == 0 { // a restored cluster has no secret
		acc.Secret = secret
	}
	if acc.Closed || !slices.ContainsFunc(acc.Roles, func(r *internalv1.RoleDef) bool { return r.Login && (r.Name != access.Admin || r.Password != "") }) {
		return
	}
	acc.Closed, acc.Secret = true, secret
}
