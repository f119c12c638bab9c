package backend

import (
	"context"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/server/console"
)

// Can implements console.Authorizer.
func (b *Backend) Can(ctx context.Context, a console.Ability, object string) bool {
	who, err := b.Auth.Who(ctx)
	if err != nil {
		return false
	}
	p, on := b.Applied.Policy(), access.Object{Class: access.Relation, Name: object}
	switch a {
	case console.ManageRoles:
		return p.IsSuperuser(who) || p.RoleByID(who.Role).GetCreateRole()
	case console.Own:
		return p.Owns(who, on) == nil
	case console.Select:
		return p.Check(who, access.Select, on) == nil || b.Applied.Snapshot().ForMonitors(object) && p.Monitor(who, "") == nil
	case console.RescheduleJobs:
		return p.Granted(who, access.Select|access.Update, on) == nil
	case console.CancelJobs:
		return p.Granted(who, access.Select|access.Delete, on) == nil
	case console.Insert:
		_, err := b.Auth.CheckAppend(ctx, b.Auth.Relation(object))
		return err == nil
	}
	return p.IsSuperuser(who)
}
