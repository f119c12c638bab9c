package pgcatalog

import (
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
)

// privileges of a relation: what it can't do nobody may.
func (r *Relation) privileges() []string {
	if r.View || r.System {
		return []string{"SELECT"}
	}
	return []string{"INSERT", "SELECT", "UPDATE", "DELETE", "TRUNCATE"}
}

// eachGrant calls visit for each privilege on a relation that somebody has: its owner all that there are, others what was granted.
func (x *execution) eachGrant(r *Relation, visit func(privilege string, is row)) {
	owner := x.rights.ownerName(r)
	one := func(grantee, grantor, privilege string, grantable bool) {
		visit(privilege, row{
			"grantor": grantor, "grantee": grantee, "table_catalog": x.database, "table_schema": r.schema(), "table_name": r.Name,
			"privilege_type": privilege, "is_grantable": yesNo(grantable),
		})
	}
	for _, p := range r.privileges() {
		one(owner, owner, p, false)
	}
	for _, g := range x.rights.policy.Grants(r.object()) {
		grantee, grantor := "PUBLIC", owner
		if g.Role != 0 {
			grantee = x.rights.roleName(g.Role)
		}
		if g.Grantor != 0 {
			grantor = x.rights.roleName(g.Grantor)
		}
		for _, p := range r.privileges() {
			if is := access.ParsePrivilege(p); access.Privilege(g.Privileges)&is != 0 {
				one(grantee, grantor, p, access.Privilege(g.Grantable)&is != 0)
			}
		}
	}
}

func fillTablePrivileges(x *execution, add func(row)) {
	for _, r := range x.relations() {
		x.eachGrant(&r, func(p string, g row) {
			g["with_hierarchy"] = yesNo(p == "SELECT")
			add(g)
		})
	}
}

func fillColumnPrivileges(x *execution, add func(row)) {
	for _, r := range x.relations() {
		x.eachGrant(&r, func(p string, g row) {
			if p == "DELETE" || p == "TRUNCATE" {
				return
			}
			for i, c := range r.Columns {
				if !r.hides(i) {
					of := maps.Clone(g)
					of["column_name"] = c.Name
					add(of)
				}
			}
		})
	}
}

// privilegeTest is a function of the family has_table_privilege(user, table, privilege): the user may be left out.
type privilegeTest struct {
	anyColumn bool   // a privilege on one column is enough
	reg       uint32 // what the object's name is looked up as; 0: any name is right
	column    bool   // a column follows the object
	allowed   string // privileges that there are
}

var privilegeTests = map[string]privilegeTest{
	"has_table_privilege":                {reg: oidRegclass, allowed: "SELECT INSERT UPDATE DELETE TRUNCATE REFERENCES TRIGGER"},
	"has_any_column_privilege":           {reg: oidRegclass, anyColumn: true, allowed: "SELECT INSERT UPDATE REFERENCES"},
	"has_column_privilege":               {reg: oidRegclass, column: true, allowed: "SELECT INSERT UPDATE REFERENCES"},
	"has_sequence_privilege":             {reg: oidRegclass, allowed: "USAGE SELECT UPDATE"},
	"has_schema_privilege":               {reg: oidRegnamespace, allowed: "CREATE USAGE"},
	"has_type_privilege":                 {reg: oidRegtype, allowed: "USAGE"},
	"has_database_privilege":             {allowed: "CREATE CONNECT TEMPORARY TEMP"},
	"has_function_privilege":             {allowed: "EXECUTE"},
	"has_tablespace_privilege":           {allowed: "CREATE"},
	"has_language_privilege":             {allowed: "USAGE"},
	"has_foreign_data_wrapper_privilege": {allowed: "USAGE"},
	"has_server_privilege":               {allowed: "USAGE"},
	"pg_has_role":                        {reg: oidRegrole, allowed: "MEMBER USAGE"},
}

func addPrivileges(f map[string]function) {
	for name, t := range privilegeTests {
		least := 2
		if t.column {
			least++
		}
		f[name] = function{result: boolOID, least: least, most: least + 1, call: func(x *execution, a []Value) (Value, error) {
			asks := x.rights.who.Role
			self := len(a) == least
			if !self {
				if err := x.checkRole(a[0]); err != nil {
					return nil, err
				}
				asks, _ = x.rights.roleNamed(a[0])
				self = a[0] == x.user
				a = a[1:]
			}
			if right, err := t.test(x, a); err != nil || right == nil {
				return right, err
			}
			return t.has(x, asks, self, a), nil
		}}
	}
}

// checkRole fails for a user that isn't there. PostgreSQL takes a number of none as a user without privileges.
func (x *execution) checkRole(v Value) error {
	if name, ok := v.(string); ok && name != x.user && name != access.PublicRole {
		if _, there := x.rights.roleNamed(name); there {
			return nil
		}
		return fault.SQL(fault.NotFound, "42704", "role %q does not exist", name)
	}
	return nil
}

func (t privilegeTest) test(x *execution, a []Value) (Value, error) {
	if name, ok := a[0].(string); ok && t.reg == oidRegrole {
		if err := x.checkRole(name); err != nil {
			return nil, err
		}
	} else if t.reg != 0 {
		oid, err := x.toReg(a[0], t.reg)
		if err != nil {
			return nil, err
		}
		if r := x.relation(oid); t.column && r != nil {
			if name, ok := a[1].(string); ok && r.Columns.Index(name) < 0 {
				return nil, noColumn(name, r.Name)
			}
		}
	}
	for p := range strings.SplitSeq(text(a[len(a)-1]), ",") {
		p, _ = strings.CutSuffix(strings.ToUpper(strings.TrimSpace(p)), " WITH GRANT OPTION")
		if p == "" || !strings.Contains(" "+t.allowed+" ", " "+p+" ") {
			return nil, fault.SQL(fault.Invalid, "22023", "unrecognized privilege type: %q", p)
		}
	}
	return true, nil
}

// has tells whether a role has one of the privileges that the last argument lists. self: it is who asks, by whatever he has logged in.
func (t privilegeTest) has(x *execution, role uint64, self bool, a []Value) bool {
	p := x.rights.policy
	if self && p.IsSuperuser(x.rights.who) || !self && role == 0 && p.Open() {
		return true
	}
	var on access.Object
	var onColumns access.Privilege
	wanted := strings.ToUpper(text(a[len(a)-1]))
	switch t.reg {
	case oidRegrole:
		of, _ := x.rights.roleNamed(a[0])
		return p.RoleByID(role).GetSuperuser() || p.Member(role, of)
	case oidRegnamespace:
		oid, _ := x.toReg(a[0], t.reg)
		x.eachSchema(func(is int64, name, _ string) {
			if is == oid {
				on = schemaObject(name)
			}
		})
		if on.Name == "pg_catalog" || on.Name == "information_schema" {
			return !strings.Contains(wanted, "CREATE")
		}
	case oidRegclass:
		oid, _ := x.toReg(a[0], t.reg)
		r := x.relation(oid)
		if i := slices.IndexFunc(x.sequences(), func(q *sequence) bool { return q.oid == oid }); i >= 0 {
			on, wanted = x.sequences()[i].relation().object(), strings.ReplaceAll(wanted, "USAGE", "INSERT")
			break
		}
		if r == nil { // a system's table
			return true
		}
		on = r.object()
		for i, c := range r.Columns {
			if t.anyColumn || t.column && (a[1] == c.Name || a[1] == int64(i+1)) {
				has, _ := p.OnColumn(role, on, c.Name)
				onColumns |= has
			}
		}
	default:
		if t.allowed != "EXECUTE" {
			return true
		}
		f := x.functionNamed(a[0])
		if f == nil { // a built-in function
			return true
		}
		on = f.object()
	}
	has, grantable := p.Privileges(role, on)
	for want := range strings.SplitSeq(wanted, ",") {
		want, option := strings.CutSuffix(strings.TrimSpace(want), " WITH GRANT OPTION")
		if is := access.ParsePrivilege(want); (has|onColumns)&is != 0 && (!option || grantable&is != 0) {
			return true
		}
	}
	return false
}

func noColumn(column, relation string) error {
	return fault.SQL(fault.NotFound, "42703", "column %q of relation %q does not exist", column, relation)
}
