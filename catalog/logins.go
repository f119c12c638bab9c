package catalog

import (
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
)

const (
	maxProviders     = 100
	maxEndedSessions = 200 // of each role
)

func changeProvider(st *internalv1.ClusterState, acc *internalv1.Access, res *internalv1.CommandResult, c *internalv1.ChangeProvider) (err error) {
	at := slices.IndexFunc(acc.Providers, func(p *internalv1.IdentityProvider) bool { return p.Name == c.Name })
	switch {
	case c.Def == nil && at < 0:
		return reportMissing(res, "identity provider", c.Name, c.Lenient)
	case c.Def == nil:
		acc.Providers = slices.Delete(acc.Providers, at, at+1)
		return nil
	case at >= 0 && !c.Lenient:
		return fault.SQL(fault.Exists, sqlRoleExists, "identity provider %q already exists", c.Name)
	case at < 0 && len(acc.Providers) >= maxProviders:
		return fault.New(fault.Exhausted, "the limit of %d identity providers has been reached", maxProviders)
	case proto.Size(c) > maxSettings:
		return fault.New(fault.TooLarge, "identity provider %q has %d bytes, but the limit is %d", c.Name, proto.Size(c), maxSettings)
	}
	def := proto.CloneOf(c.Def)
	if def.Name = c.Name; at >= 0 { // its users stay logged in
		def.Id, acc.Providers[at] = acc.Providers[at].Id, def
	} else {
		def.Id, acc.Providers = acc.NextRole, append(acc.Providers, def)
		acc.NextRole++
	}
	return resolveProvider(st, acc, res, def, c.Roles)
}

// resolveProvider finds the roles of a provider's mappings, and checks that its secrets exist.
func resolveProvider(st *internalv1.ClusterState, acc *internalv1.Access, res *internalv1.CommandResult, def *internalv1.IdentityProvider, roles []string) (err error) {
	for i, name := range roles[:min(len(roles), len(def.Mappings))] {
		if def.Mappings[i].Role, err = roleID(st, acc, name); err != nil {
			return err
		}
		if !roleNamed(acc, name).GetLogin() {
			return fault.SQL(fault.Invalid, "28000", "role %q is not permitted to log in; map users to a role with LOGIN, which needs no password", name)
		}
	}
	for _, name := range slices.Sorted(maps.Values(def.Secrets)) {
		if secretIndex(st.Secrets, name) < 0 {
			return reportMissing(res, "secret", name, false)
		}
	}
	return nil
}

// providersUsing describes the identity providers that have a role or a secret.
func providersUsing(acc *internalv1.Access, role uint64, secret string) (out []string) {
	for _, p := range acc.GetProviders() {
		if slices.ContainsFunc(p.Mappings, func(m *internalv1.RoleMapping) bool { return m.Role == role }) || slices.Contains(slices.Collect(maps.Values(p.Secrets)), secret) {
			out = append(out, "identity provider "+quote(p.Name))
		}
	}
	return out
}

// endSession records a logout. If the role has too many, all sessions that expire no later than the first one end, so that none becomes valid again.
func endSession(acc *internalv1.Access, cmd header, c *internalv1.EndSession) error {
	r := roleByID(acc, c.Role)
	if r == nil || c.Session == nil {
		return nil
	}
	ended := append(r.EndedSessions, proto.CloneOf(c.Session))
	slices.SortStableFunc(ended, func(x, y *internalv1.EndedSession) int { return cmp.Compare(x.ExpiresUs, y.ExpiresUs) })
	for len(ended) > maxEndedSessions || len(ended) > 0 && ended[0].ExpiresUs < int64(cmd.TimeUs) {
		r.SessionsEndedUntilUs, ended = max(r.SessionsEndedUntilUs, ended[0].ExpiresUs), ended[1:]
	}
	r.EndedSessions = ended
	return nil
}
