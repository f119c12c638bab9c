package roles

import (
	"context"

	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/sso"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/syntax"
)

// ChangeProvider creates, replaces or drops an identity provider.
func (ex *Executor) ChangeProvider(ctx context.Context, st *syntax.ChangeProvider, out result.Output) (string, error) {
	tag := st.Verb + " IDENTITY PROVIDER"
	return ex.changeAccess(ctx, tag, out, func(c *request) error {
		change := &internalv1.ChangeProvider{Name: st.Name, Lenient: st.Lenient}
		c.add(&internalv1.AccessChange{What: &internalv1.AccessChange_ChangeProvider{ChangeProvider: change}})
		if err := c.policy.Superuser(c.who, tag); err != nil || st.Verb == "DROP" {
			return err
		}
		change.Def = &internalv1.IdentityProvider{Name: st.Name, Options: st.Options, Secrets: st.Secrets}
		for _, m := range st.Mappings {
			change.Def.Mappings, change.Roles = append(change.Def.Mappings, &internalv1.RoleMapping{Value: m.Value}), append(change.Roles, m.Role)
		}
		if err := sso.Validate(change.Def, c.policy.Providers()); err != nil {
			return err
		}
		if err := sso.Probe(ctx, ex.catalog, change.Def); err != nil { // a provider that is down must not stop a migration
			c.notice = append(c.notice, syntax.Notice{State: "01000", Message: "logins will fail: " + err.Error()})
		}
		return nil
	})
}

// isOwnRole reports whether the client may change a role as its own. The user of a JWT shares its role, and must not outlive its token.
func (c *request) isOwnRole(name string) bool {
	return c.who.Role != 0 && name == c.who.Name && c.who.User == nil
}
