package show

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/syntax"
)

var (
	rolesFields = record.Schema{result.Text("name"), result.Boolean("login"), result.Boolean("superuser"), result.Boolean("create_role"), result.Boolean("password"), {Name: "valid_until", Type: record.TimestampTZ},
		result.Text("member_of"), result.BigInt("max_connections"), result.BigInt("query_memory"), result.BigInt("append_rate"), result.Text("settings")}
	grantsFields = record.Schema{result.Text("object"), result.Text("kind"), result.Text("role"), result.Text("privileges"), result.Text("grantable"), result.Text("granted_by")}
	tokensFields = record.Schema{result.Text("name"), result.Text("role"), {Name: "created", Type: record.TimestampTZ}, {Name: "valid_until", Type: record.TimestampTZ}}
)

// zeroAsNull returns NULL for a time or limit that is not set.
func zeroAsNull(v int64) any {
	if v == 0 {
		return nil
	}
	return v
}

func (ex *Executor) showRoles() *result.Table {
	p := ex.catalog.Policy()
	t := result.NewTable(rolesFields...)
	for _, r := range p.Roles() {
		if !ex.auth.SeesRole(r.Id) {
			continue
		}
		var of, set []string
		for _, m := range r.MemberOf {
			of = append(of, authz.RoleName(p, m.Role))
		}
		for name, value := range r.Settings {
			set = append(set, name+"="+value)
		}
		slices.Sort(set)
		t.Add(r.Name, r.Login, r.Superuser, r.CreateRole, r.Password != "", zeroAsNull(r.ValidUntilUs), strings.Join(of, ", "),
			zeroAsNull(int64(r.MaxConnections)), zeroAsNull(r.QueryMemory), zeroAsNull(r.AppendRate), strings.Join(set, ", "))
	}
	return t
}

// showTokens lists the tokens of the current role and of the roles that it administers.
func (ex *Executor) showTokens() *result.Table {
	p, who := ex.catalog.Policy(), ex.auth.Current()
	t := result.NewTable(tokensFields...)
	for _, r := range p.Roles() {
		if r.Id != who.Role && !p.IsSuperuser(who) && !p.Administers(who.Role, r.Id) {
			continue
		}
		for _, k := range r.Tokens {
			until, valid := p.TokenExpiry(r.Id, k.Id)
			if !valid { // the credentials that created it are gone
				until = k.CreatedUs
			}
			t.Add(k.Name, r.Name, zeroAsNull(k.CreatedUs), zeroAsNull(until))
		}
	}
	return t
}

// showGrants lists owners and privileges: all of them, those on one object, or those that a role has directly or through membership.
func (ex *Executor) showGrants(st *syntax.Show) (*result.Table, error) {
	p, c := ex.catalog.Policy(), ex.catalog.Snapshot()
	about := func(access.Object) bool { return true }
	var role map[uint64]bool
	switch st.Of {
	case "role":
		id := ex.auth.Current().Role
		if st.Name != "" {
			if id = cmp.Or(p.Role(st.Name).GetId(), access.BuiltinRole(st.Name)); id == 0 {
				return nil, fault.SQL(fault.NotFound, "42704", "role %q does not exist", st.Name)
			}
		}
		role = map[uint64]bool{0: true}
		for _, held := range p.Memberships(id) {
			role[held] = true
		}
	case "dashboard":
		if _, err := c.Dashboard(st.Name); err != nil {
			return nil, err
		}
		about = func(o access.Object) bool { return o == authz.DashboardObject(st.Name) }
	case "relation", "connection", "schema":
		class := map[string]access.Class{"relation": access.Relation, "connection": access.Connection, "schema": access.Schema}[st.Of]
		if _, there := authz.KindOf(c, st.Name); class == access.Relation && !there {
			return nil, fault.SQL(fault.NotFound, "42P01", "relation %q does not exist", st.Name)
		}
		about = func(o access.Object) bool { return o.Class == class && o.Name == st.Name }
	}
	t, who := result.NewTable(grantsFields...), ex.auth.Current()
	for _, o := range p.Objects() {
		on := access.Object{Class: o.Class, Name: o.Name}
		if !about(on) || !p.Sees(who, on) {
			continue
		}
		kind := on.Noun()
		if k, there := authz.KindOf(c, o.Name); there && o.Class == access.Relation {
			kind = string(k)
		}
		if o.Owner != 0 && (role == nil || role[o.Owner]) {
			t.Add(o.Name, kind, authz.RoleName(p, o.Owner), "OWNER", "", "")
		}
		for _, list := range append([]*internalv1.ColumnGrants{{Grants: o.Grants}}, o.Columns...) {
			for _, g := range list.Grants {
				concerns := g.Role == 0 || ex.auth.SeesRole(g.Role) || g.Grantor != 0 && p.Member(who.Role, g.Grantor) || p.Owns(who, on) == nil
				if concerns && access.Privilege(g.Privileges) != access.NoExecute && (role == nil || role[g.Role]) {
					t.Add(o.Name, kind, authz.RoleName(p, g.Role), shownPrivileges(kind, g.Privileges).OnColumns(list.Name), shownPrivileges(kind, g.Grantable).String(), grantorName(p, o, g))
				}
			}
		}
	}
	return t, nil
}

// shownPrivileges returns stored privileges as GRANT names them for a kind of object. The USAGE of a sequence is stored as INSERT.
func shownPrivileges(kind string, stored uint32) access.Privilege {
	p := access.Privilege(stored)
	if kind == string(syntax.ObjectSequence) && p&access.Insert != 0 {
		return p&^access.Insert | access.Usage
	}
	return p
}

// grantorName returns the grantor of a privilege, which defaults to the owner.
func grantorName(p *access.Policy, o *internalv1.ObjectAccess, g *internalv1.Grant) string {
	if by := cmp.Or(g.Grantor, o.Owner); by != 0 {
		return authz.RoleName(p, by)
	}
	return access.Admin
}
