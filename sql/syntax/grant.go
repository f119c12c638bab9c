package syntax

import (
	"slices"

	pgquery "github.com/pganalyze/pg_query_go/v6"
)

// GrantKind is what privileges are granted on.
type GrantKind string

const (
	GrantOnRelation   GrantKind = "relation"
	GrantOnSchema     GrantKind = "schema"
	GrantOnConnection GrantKind = "connection"
	GrantOnSequence   GrantKind = "sequence"
	GrantOnDashboard  GrantKind = "dashboard"
)

// Grant is GRANT and REVOKE of privileges, and, with Defaults, ALTER DEFAULT PRIVILEGES.
type Grant struct {
	Base
	Revoke     bool
	Privileges []string // in lower case; empty: all
	Kind       GrantKind
	Names      []string  // empty: all relations, those of
	Schemas    []string  // or, of default privileges, the schemas that they are for; none: all
	Defaults   bool      // for relations to come
	By         []RoleRef // that will make them; empty: who runs the statement
	To         []RoleRef
	Option     bool // WITH GRANT OPTION; REVOKE GRANT OPTION FOR
	Cascade    bool
	GrantedBy  *RoleRef
}

// ChangeOwner is ALTER ... OWNER TO role.
type ChangeOwner struct {
	Base
	Kind     ObjectKind // empty: any relation
	Schema   bool       // ALTER SCHEMA
	Name     string
	IfExists bool
	Owner    RoleRef
}

// ReassignOwned is REASSIGN OWNED BY role, ... TO role.
type ReassignOwned struct {
	Base
	From []RoleRef
	To   RoleRef
}

// DropOwned is DROP OWNED BY role, ... [CASCADE].
type DropOwned struct {
	Base
	Roles   []RoleRef
	Cascade bool
}

// grantKinds are the kinds of objects that PostgreSQL's GRANT lacks.
var grantKinds = []string{"stream", "source", "view", "materialized", "sink", "alert", "connection", "dashboard"}

// grant parses GRANT, REVOKE and ALTER DEFAULT PRIVILEGES.
func (c *cursor) grant() (Statement, error) {
	kind, blank := GrantOnRelation, [][2]int(nil)
	for i := 1; i+2 < len(c.tokens); i++ {
		next := c.word(i + 2)
		if c.word(i) != "on" || !slices.Contains(grantKinds, c.word(i+1)) || next == "to" || next == "from" || c.tokens[i+2].tok == tokenComma || c.tokens[i+2].tok == tokenDot {
			continue
		}
		end := i + 2
		if c.word(i+1) == "materialized" && next == "view" {
			end++
		}
		if blank = append(blank, [2]int{i + 1, end}); c.word(i+1) == "connection" {
			kind = GrantOnConnection
		} else if c.word(i+1) == "dashboard" {
			kind = GrantOnDashboard
		}
		break
	}
	tree, err := c.roleTree(blank...)
	if err != nil {
		return nil, err
	}
	if n := tree.GetGrantRoleStmt(); n != nil {
		return c.grantRoles(n)
	}
	if n := tree.GetAlterDefaultPrivilegesStmt(); n != nil {
		return c.defaultPrivileges(n)
	}
	n := tree.GetGrantStmt()
	if n == nil {
		return nil, c.src.Fail(c.tokens[0].from, StateSyntax, "", "syntax error")
	}
	if nothing := c.grantOfNothing(n); nothing != nil {
		return nothing, nil
	}
	s, err := c.grantOf(n)
	if err != nil {
		return nil, err
	}
	s.Kind = kind
	switch n.Objtype {
	case pgquery.ObjectType_OBJECT_SCHEMA:
		s.Kind = GrantOnSchema
	case pgquery.ObjectType_OBJECT_FOREIGN_SERVER:
		s.Kind = GrantOnConnection
	case pgquery.ObjectType_OBJECT_SEQUENCE:
		s.Kind = GrantOnSequence
	}
	return s, c.grantObjects(s, n)
}

// grantObjects takes what the privileges are on.
func (c *cursor) grantObjects(s *Grant, n *pgquery.GrantStmt) error {
	for _, o := range n.Objects {
		if r := o.GetRangeVar(); r != nil {
			if s.Kind == GrantOnDashboard {
				if r.Schemaname != "" && r.Schemaname != PublicSchema {
					return c.src.Fail(c.at(r.Location), StateSyntax, "write the name without a schema", "the name of a dashboard cannot be qualified with a schema")
				}
				s.Names = append(s.Names, r.Relname)
				continue
			}
			if slices.Contains(systemSchemas, r.Schemaname) {
				return c.src.Unsupported(c.at(r.Location), "omit it", "GRANT is not supported on objects in schema %q, which every role can read", r.Schemaname)
			}
			s.Names = append(s.Names, c.rangeVar(r, c.at(r.Location)))
			continue
		}
		name := o.GetString_().GetSval()
		if n.Targtype == pgquery.GrantTargetType_ACL_TARGET_ALL_IN_SCHEMA {
			s.Schemas = append(s.Schemas, name)
		} else {
			s.Names = append(s.Names, name)
		}
	}
	return nil
}

// rangeVar is relation for a name that PostgreSQL's parser has taken, and cut.
func (c *cursor) rangeVar(r *pgquery.RangeVar, pos int) string {
	return c.src.named(c.src.naming(r, pos, c.relationAt(pos, r.Schemaname, r.Relname), nameChanged))
}

// grantOf takes what GRANT, REVOKE and ALTER DEFAULT PRIVILEGES share.
func (c *cursor) grantOf(n *pgquery.GrantStmt) (*Grant, error) {
	s := &Grant{
		Base: c.base(), Revoke: !n.IsGrant, To: c.roleRefs(n.Grantees), Option: n.GrantOption,
		Cascade: n.Behavior == pgquery.DropBehavior_DROP_CASCADE, Kind: GrantOnRelation,
	}
	if n.Grantor != nil {
		by := c.roleRef(n.Grantor)
		s.GrantedBy = &by
	}
	for _, p := range n.Privileges {
		priv := p.GetAccessPriv()
		if len(priv.Cols) > 0 {
			return nil, c.src.Unsupported(c.tokens[0].from, "create a view of these columns, and grant SELECT on the view", "privileges on columns are not supported")
		}
		s.Privileges = append(s.Privileges, priv.PrivName)
	}
	return s, nil
}

// grantOfNothing answers GRANT on what there is none of, or what all may use, as scripts for PostgreSQL have it; nil: it is something else.
func (c *cursor) grantOfNothing(n *pgquery.GrantStmt) *Provided {
	p := &Provided{Base: c.base(), Tag: "GRANT"}
	if !n.IsGrant {
		p.Tag = "REVOKE"
	}
	switch n.Objtype {
	case pgquery.ObjectType_OBJECT_TABLE, pgquery.ObjectType_OBJECT_SCHEMA, pgquery.ObjectType_OBJECT_FOREIGN_SERVER, pgquery.ObjectType_OBJECT_SEQUENCE:
		return nil
	case pgquery.ObjectType_OBJECT_DATABASE:
		if !n.IsGrant {
			p.notice("01000", "there is one database, and each role with LOGIN may connect to it; use NOLOGIN")
		} else {
			p.notice(harmless, "GRANT on a database has no effect: each role with LOGIN may connect, and CREATE is granted on schemas")
		}
	default:
		if !n.IsGrant {
			p.notice("01006", "no privileges could be revoked: every role can use functions and types")
		} else {
			p.notice(harmless, "GRANT has no effect: every role can use functions and types")
		}
	}
	return p
}

func (c *cursor) defaultPrivileges(n *pgquery.AlterDefaultPrivilegesStmt) (Statement, error) {
	if nothing := c.grantOfNothing(n.Action); nothing != nil {
		nothing.Tag = "ALTER DEFAULT PRIVILEGES"
		return nothing, nil
	}
	if n.Action.Objtype == pgquery.ObjectType_OBJECT_SEQUENCE {
		c.src.noEffect(c.tokens[0].from, misleading, "ALTER DEFAULT PRIVILEGES on sequences", "a new sequence gets the default privileges on tables")
		return &Provided{Base: c.base(), Tag: "ALTER DEFAULT PRIVILEGES"}, nil
	}
	if n.Action.Objtype != pgquery.ObjectType_OBJECT_TABLE {
		return nil, c.src.Unsupported(c.tokens[0].from, "", "default privileges on schemas are not supported")
	}
	s, err := c.grantOf(n.Action)
	if err != nil {
		return nil, err
	}
	s.Defaults = true
	for _, node := range n.Options {
		o := node.GetDefElem()
		if o.Defname == "roles" {
			s.By = c.roleRefs(o.Arg.GetList().GetItems())
			continue
		}
		for _, schema := range o.Arg.GetList().GetItems() {
			s.Schemas = append(s.Schemas, schema.GetString_().GetSval())
		}
	}
	return s, nil
}

func (c *cursor) grantRoles(n *pgquery.GrantRoleStmt) (Statement, error) {
	s := &GrantRoles{Base: c.base(), Members: c.roleRefs(n.GranteeRoles), Revoke: !n.IsGrant}
	if n.Grantor != nil {
		by := c.roleRef(n.Grantor)
		s.GrantedBy = &by
	}
	for _, r := range n.GrantedRoles {
		s.Roles = append(s.Roles, RoleRef{Name: r.GetAccessPriv().GetPrivName()})
	}
	for _, node := range n.Opt {
		o := node.GetDefElem()
		on := o.GetArg().GetBoolean().GetBoolval()
		switch {
		case o.Defname == "admin" && (on || s.Revoke):
			s.Admin = true
		case o.Defname == "admin":
		case !on || s.Revoke:
			return nil, c.src.Unsupported(c.tokens[0].from, "grant a role that has fewer privileges", "role membership without inheritance of privileges is not supported")
		}
	}
	return s, nil
}

func (c *cursor) reassignOwned() (Statement, error) {
	tree, err := c.roleTree()
	if err != nil {
		return nil, err
	}
	n := tree.GetReassignOwnedStmt()
	return &ReassignOwned{Base: c.base(), From: c.roleRefs(n.GetRoles()), To: c.roleRef(n.GetNewrole())}, nil
}

func (c *cursor) dropOwned() (Statement, error) {
	tree, err := c.roleTree()
	if err != nil {
		return nil, err
	}
	n := tree.GetDropOwnedStmt()
	return &DropOwned{Base: c.base(), Roles: c.roleRefs(n.GetRoles()), Cascade: n.GetBehavior() == pgquery.DropBehavior_DROP_CASCADE}, nil
}

// ownerTo takes OWNER TO role, which ends ALTER.
func (c *cursor) ownerTo(s *ChangeOwner) (Statement, error) {
	if err := c.owner(s); err != nil {
		return nil, err
	}
	return s, c.finish()
}

// owner takes the role that is to own something.
func (c *cursor) owner(s *ChangeOwner) (err error) {
	switch {
	case c.accept("current_user"), c.accept("current_role"):
		s.Owner.Is = RoleCurrent
	case c.accept("session_user"):
		s.Owner.Is = RoleSession
	default:
		s.Owner.Name, _, err = c.name("the name of a role")
	}
	return err
}

// alterOwner takes ALTER SCHEMA|CONNECTION|SERVER name OWNER TO role, besides which these have no ALTER.
func (c *cursor) alterOwner() (Statement, bool, error) {
	s := &ChangeOwner{Base: c.base()}
	switch c.word(1) {
	case "schema":
		s.Schema = true
	case "connection", "server":
		s.Kind = ObjectConnection
	default:
		return nil, false, nil
	}
	if c.word(3) != "owner" {
		return nil, false, nil
	}
	c.i = 2
	var err error
	if s.Name, _, err = c.name("a name"); err != nil || !c.accept("owner", "to") {
		return nil, true, c.expect("OWNER TO")
	}
	st, err := c.ownerTo(s)
	return st, true, err
}
