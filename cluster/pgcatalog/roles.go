package pgcatalog

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/access"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/syntax"
)

// Rights is a Source that knows who may do what. Of one that doesn't the user owns everything.
type Rights interface {
	// Rights returns who may do what, who asks, and the name that he has logged in by.
	Rights() (p *access.Policy, who access.Identity, login string)
}

// rights are those of a statement.
type rights struct {
	policy *access.Policy
	who    access.Identity
	login  string
}

func rightsOf(src Source, user string) rights {
	r := rights{login: user, policy: noRoles, who: access.Node}
	if s, ok := src.(Rights); ok {
		r.policy, r.who, r.login = s.Rights()
		r.who.From = "" // the same rights from everywhere
	}
	return r
}

var noRoles = access.NewPolicy(nil)

// builtinOIDs are the numbers that PostgreSQL gives the roles that are always there.
var builtinOIDs = map[string]int64{"pg_monitor": 3373, "pg_read_all_data": 6181, "pg_write_all_data": 6182, access.JavaScriptRole: 9001}

// superusersName is whose what belongs to nobody else is: in an open cluster the user's own.
func (r *rights) superusersName() string {
	if r.policy.Open() {
		return r.login
	}
	return access.Admin
}

// roleOID returns the number of a role; 0: the superusers'.
func (r *rights) roleOID(id uint64) int64 {
	switch {
	case id == 0 || r.roleName(id) == r.superusersName():
		return ownerOID
	case id < access.FirstRole:
		return builtinOIDs[access.Builtin[id]]
	}
	return firstOID + int64(id)
}

func (r *rights) roleName(id uint64) string {
	if id == 0 {
		return r.superusersName()
	}
	return cmp.Or(r.policy.RoleByID(id).GetName(), access.Builtin[id])
}

// roleNamed returns the id of a role by its name or number; there is none: 0 and false. The superusers' is 0 and true.
func (r *rights) roleNamed(v Value) (uint64, bool) {
	for id := range access.Builtin {
		if v == access.Builtin[id] || v == r.roleOID(id) {
			return id, true
		}
	}
	for _, role := range r.policy.Roles() {
		if v == role.Name || v == r.roleOID(role.Id) {
			return role.Id, true
		}
	}
	return 0, v == r.superusersName() || v == int64(ownerOID)
}

func (r *Relation) object() access.Object {
	return access.Object{Class: access.Relation, Name: r.Stored()}
}

// Stored is the relation's name as privileges know it.
func (r *Relation) Stored() string {
	if r.Schema != nil {
		return syntax.StoredName(r.Schema.Name, r.Name)
	}
	return r.Name
}

func (r *rights) ownerOf(of *Relation) int64 { return r.roleOID(r.policy.Owner(of.object())) }

func (r *rights) ownerName(of *Relation) string { return r.roleName(r.policy.Owner(of.object())) }

// definition is a view's query, for who may read the view.
func (x *execution) definition(r *Relation) Value {
	if x.rights.policy.Check(x.rights.who, access.Select, r.object()) != nil {
		return nil
	}
	if text := r.Definition(); text != "" {
		return text
	}
	return nil
}

// aclLetters are the privileges as aclitem has them, in its order.
var aclLetters = []struct {
	is     access.Privilege
	letter string
}{
	{access.Insert, "a"}, {access.Select, "r"}, {access.Update, "w"}, {access.Delete, "d"}, {access.Truncate, "D"}, {access.References, "x"}, {access.Trigger, "t"},
	{access.Execute, "X"}, {access.Usage, "U"}, {access.Create, "C"},
}

func aclItem(grantee, grantor string, has, grantable access.Privilege) string {
	var b strings.Builder
	b.WriteString(quoteIdent(grantee) + "=")
	for _, l := range aclLetters {
		if has&l.is != 0 {
			b.WriteString(l.letter)
			if grantable&l.is != 0 {
				b.WriteString("*")
			}
		}
	}
	return b.String() + "/" + quoteIdent(grantor)
}

// acl is what was granted on an object, as aclitem[]; nil: nothing beyond what its owner has anyway.
func (r *rights) acl(on access.Object) Value {
	grants := r.policy.Grants(on)
	if len(grants) == 0 {
		return nil
	}
	owner := r.roleName(r.policy.Owner(on))
	return append([]Value{aclItem(owner, owner, access.All(on.Class), 0)}, r.aclItems(owner, grants)...)
}

func (r *rights) aclItems(owner string, grants []*internalv1.Grant) (out []Value) {
	for _, g := range grants {
		to, by := "", owner
		if g.Role != 0 {
			to = r.roleName(g.Role)
		}
		if g.Grantor != 0 {
			by = r.roleName(g.Grantor)
		}
		item := aclItem(to, by, access.Privilege(g.Privileges), access.Privilege(g.Grantable))
		if to == "" { // everybody has no name, nor quotes
			item = item[strings.IndexByte(item, '='):]
		}
		out = append(out, item)
	}
	return out
}

// fillRoles lists the roles. In an open cluster the user is one too, and may do everything.
func fillRoles(x *execution, add func(row)) {
	one := func(oid int64, name string, super, create, login bool, limit int32, settings map[string]string) {
		if limit == 0 {
			limit = -1
		}
		r := row{
			"oid": oid, "rolname": name, "rolsuper": super, "rolinherit": true, "rolcreaterole": super || create, "rolcreatedb": super,
			"rolcanlogin": login, "rolreplication": super, "rolbypassrls": super || x.rights.policy.Role(name).GetBypassRls(), "rolconnlimit": int64(limit),
		}
		if len(settings) > 0 && x.fillsRoles {
			var config []Value
			for name, value := range settings {
				config = append(config, name+"="+value)
			}
			slices.SortFunc(config, func(a, b Value) int { return strings.Compare(a.(string), b.(string)) })
			r["rolconfig"] = config
		}
		add(r)
	}
	r := &x.rights
	if r.policy.Role(r.superusersName()) == nil {
		one(ownerOID, r.superusersName(), true, true, true, 0, nil)
	}
	for _, role := range r.policy.Roles() {
		one(r.roleOID(role.Id), role.Name, role.Superuser, role.CreateRole, role.Login, role.MaxConnections, role.Settings)
	}
	for id := range uint64(access.FirstRole) {
		if name := access.Builtin[id]; name != "" && len(r.policy.Roles()) > 0 {
			one(r.roleOID(id), name, false, false, false, 0, nil)
		}
	}
}

// fillRolesView is pg_roles, which has the settings too.
func fillRolesView(x *execution, add func(row)) {
	x.fillsRoles = true
	defer func() { x.fillsRoles = false }()
	fillRoles(x, add)
}

// fillAuthorities is pg_authid, which superusers see; what is kept of passwords nobody does.
func fillAuthorities(x *execution, add func(row)) {
	if x.rights.policy.IsSuperuser(x.rights.who) {
		fillRoles(x, add)
	}
}

func fillMembers(x *execution, add func(row)) {
	for _, role := range x.rights.policy.Roles() {
		for _, m := range role.MemberOf {
			add(row{"roleid": x.rights.roleOID(m.Role), "member": x.rights.roleOID(role.Id), "grantor": int64(ownerOID), "admin_option": m.Admin})
		}
	}
}

func fillUsers(x *execution, add func(row)) {
	r := &x.rights
	if r.policy.Role(r.superusersName()) == nil {
		add(row{"usename": r.superusersName(), "usesysid": int64(ownerOID), "usecreatedb": true, "usesuper": true, "userepl": true, "usebypassrls": true})
	}
	for _, role := range r.policy.Roles() {
		if role.Login {
			add(row{
				"usename": role.Name, "usesysid": r.roleOID(role.Id), "usecreatedb": role.Superuser, "usesuper": role.Superuser, "userepl": role.Superuser, "usebypassrls": role.Superuser || role.BypassRls,
			})
		}
	}
}

// fillDefaultRights is pg_default_acl.
func fillDefaultRights(x *execution, add func(row)) {
	of := map[uint64][]*internalv1.Grant{}
	for _, d := range x.rights.policy.Defaults() {
		of[d.Owner] = append(of[d.Owner], d.Grant)
	}
	for owner, grants := range of {
		add(row{
			"oid": firstOID + x.rights.roleOID(owner), "defaclrole": x.rights.roleOID(owner), "defaclnamespace": int64(0), "defaclobjtype": "r",
			"defaclacl": x.rights.aclItems(x.rights.roleName(owner), grants),
		})
	}
}

func fillEnabledRoles(x *execution, add func(row)) {
	add(row{"role_name": x.user})
	for _, id := range x.rights.policy.Memberships(x.rights.who.Role) {
		if name := x.rights.roleName(id); name != x.user {
			add(row{"role_name": name})
		}
	}
}
