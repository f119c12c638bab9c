package ddl

import (
	"slices"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// GrantKinds are the kinds of objects that PostgreSQL's GRANT lacks.
var GrantKinds = []string{"stream", "source", "view", "materialized", "sink", "alert", "connection", "dashboard", "queue"}

// Grant parses GRANT, REVOKE and ALTER DEFAULT PRIVILEGES.
func Grant(c *cursor.Cursor) (syntax.Statement, error) {
	kind, blank := syntax.GrantOnRelation, [][2]int(nil)
	for i := 1; i+2 < len(c.Tokens); i++ {
		next := c.Word(i + 2)
		if c.Word(i) != "on" || !slices.Contains(GrantKinds, c.Word(i+1)) || next == "to" || next == "from" || c.Tokens[i+2].Kind == token.Comma || c.Tokens[i+2].Kind == token.Dot {
			continue
		}
		end := i + 2
		if c.Word(i+1) == "materialized" && next == "view" {
			end++
		}
		if blank = append(blank, [2]int{i + 1, end}); c.Word(i+1) == "connection" {
			kind = syntax.GrantOnConnection
		} else if c.Word(i+1) == "dashboard" {
			kind = syntax.GrantOnDashboard
		}
		break
	}
	tree, err := roleTree(c, blank...)
	if err != nil {
		return nil, err
	}
	if n := tree.GetGrantRoleStmt(); n != nil {
		return grantRoles(c, n)
	}
	if n := tree.GetAlterDefaultPrivilegesStmt(); n != nil {
		return defaultPrivileges(c, n)
	}
	n := tree.GetGrantStmt()
	if n == nil {
		return nil, c.Src.Fail(c.Start(), syntax.StateSyntax, "", "syntax error")
	}
	if s := grantOnFunctions(c, n); s != nil {
		return s, nil
	}
	if nothing := grantOfNothing(c, n); nothing != nil {
		return nothing, nil
	}
	s, err := grantOf(c, n)
	if err != nil {
		return nil, err
	}
	s.Kind = kind
	switch n.Objtype {
	case pgquery.ObjectType_OBJECT_SCHEMA:
		s.Kind = syntax.GrantOnSchema
	case pgquery.ObjectType_OBJECT_FOREIGN_SERVER:
		s.Kind = syntax.GrantOnConnection
	case pgquery.ObjectType_OBJECT_SEQUENCE:
		s.Kind = syntax.GrantOnSequence
	}
	return s, grantObjects(c, s, n)
}

// grantOnFunctions parses GRANT and REVOKE on functions. It returns nil for other objects, and for signatures that no user-defined function can have.
func grantOnFunctions(c *cursor.Cursor, n *pgquery.GrantStmt) *syntax.Grant {
	if n.Objtype != pgquery.ObjectType_OBJECT_FUNCTION && n.Objtype != pgquery.ObjectType_OBJECT_ROUTINE {
		return nil
	}
	s, err := grantOf(c, n)
	if err != nil {
		return nil
	}
	if s.Kind = syntax.GrantOnFunction; n.Targtype == pgquery.GrantTargetType_ACL_TARGET_ALL_IN_SCHEMA {
		for _, schema := range n.Objects {
			s.Schemas = append(s.Schemas, schema.GetString_().GetSval())
		}
		return s
	}
	for c.Index = 1; !c.Done() && !c.Accept("on", "function") && !c.Accept("on", "routine"); c.Index++ {
	}
	for more := true; more; more = c.AcceptToken(token.Comma) {
		f, _, err := FunctionName(c, syntax.NameCalledIfExists)
		if err != nil {
			return nil
		}
		s.Functions = append(s.Functions, f)
	}
	return s
}

// grantObjects parses what the privileges are on.
func grantObjects(c *cursor.Cursor, s *syntax.Grant, n *pgquery.GrantStmt) error {
	for _, o := range n.Objects {
		if r := o.GetRangeVar(); r != nil {
			if s.Kind == syntax.GrantOnDashboard {
				if r.Schemaname != "" && r.Schemaname != syntax.PublicSchema {
					return c.Src.Fail(treePosition(c, r.Location), syntax.StateSyntax, "write the name without a schema", "the name of a dashboard cannot be qualified with a schema")
				}
				s.Names = append(s.Names, r.Relname)
				continue
			}
			if syntax.IsSystemSchema(r.Schemaname) {
				return c.Src.Unsupported(treePosition(c, r.Location), "omit it", "GRANT is not supported on objects in schema %q, which every role can read", r.Schemaname)
			}
			s.Names = append(s.Names, clause.ResolveRangeVar(c, r, treePosition(c, r.Location)))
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

// grantOf parses what GRANT, REVOKE and ALTER DEFAULT PRIVILEGES share.
func grantOf(c *cursor.Cursor, n *pgquery.GrantStmt) (*syntax.Grant, error) {
	s := &syntax.Grant{
		Base: c.Base(), Revoke: !n.IsGrant, To: roleRefs(n.Grantees), Option: n.GrantOption,
		Cascade: n.Behavior == pgquery.DropBehavior_DROP_CASCADE, Kind: syntax.GrantOnRelation,
	}
	if n.Grantor != nil {
		by := roleRef(n.Grantor)
		s.GrantedBy = &by
	}
	for _, p := range n.Privileges {
		priv := p.GetAccessPriv()
		on := syntax.ColumnPrivilege{Name: priv.PrivName}
		for _, column := range priv.Cols {
			on.Columns = append(on.Columns, column.GetString_().GetSval())
		}
		if on.Columns != nil {
			s.OnColumns = append(s.OnColumns, on)
		} else {
			s.Privileges = append(s.Privileges, priv.PrivName)
		}
	}
	return s, nil
}

// grantOfNothing answers GRANT on what there is none of, or what all may use, as scripts for PostgreSQL have it; nil: it is something else.
func grantOfNothing(c *cursor.Cursor, n *pgquery.GrantStmt) *syntax.Provided {
	p := &syntax.Provided{Base: c.Base(), Tag: "GRANT"}
	if !n.IsGrant {
		p.Tag = "REVOKE"
	}
	switch n.Objtype {
	case pgquery.ObjectType_OBJECT_TABLE, pgquery.ObjectType_OBJECT_SCHEMA, pgquery.ObjectType_OBJECT_FOREIGN_SERVER, pgquery.ObjectType_OBJECT_SEQUENCE:
		return nil
	case pgquery.ObjectType_OBJECT_DATABASE:
		if !n.IsGrant {
			p.AddNotice("01000", "there is one database, and each role with LOGIN may connect to it; use NOLOGIN")
		} else {
			p.AddNotice(syntax.StateNotice, "GRANT on a database has no effect: each role with LOGIN may connect, and CREATE is granted on schemas")
		}
	default:
		if !n.IsGrant {
			p.AddNotice("01006", "no privileges could be revoked: every role can use types, built-in functions and new functions")
		} else {
			p.AddNotice(syntax.StateNotice, "GRANT has no effect: every role can use types, built-in functions and new functions")
		}
	}
	return p
}

func defaultPrivileges(c *cursor.Cursor, n *pgquery.AlterDefaultPrivilegesStmt) (syntax.Statement, error) {
	if nothing := grantOfNothing(c, n.Action); nothing != nil {
		nothing.Tag = "ALTER DEFAULT PRIVILEGES"
		return nothing, nil
	}
	if n.Action.Objtype == pgquery.ObjectType_OBJECT_SEQUENCE {
		c.Src.NoteIgnored(c.Start(), syntax.StateWarning, "ALTER DEFAULT PRIVILEGES on sequences", "a new sequence gets the default privileges on tables")
		return &syntax.Provided{Base: c.Base(), Tag: "ALTER DEFAULT PRIVILEGES"}, nil
	}
	if n.Action.Objtype != pgquery.ObjectType_OBJECT_TABLE {
		return nil, c.Src.Unsupported(c.Start(), "", "default privileges on schemas are not supported")
	}
	s, err := grantOf(c, n.Action)
	if err != nil {
		return nil, err
	}
	s.Defaults = true
	for _, node := range n.Options {
		o := node.GetDefElem()
		if o.Defname == "roles" {
			s.By = roleRefs(o.Arg.GetList().GetItems())
			continue
		}
		for _, schema := range o.Arg.GetList().GetItems() {
			s.Schemas = append(s.Schemas, schema.GetString_().GetSval())
		}
	}
	return s, nil
}

func grantRoles(c *cursor.Cursor, n *pgquery.GrantRoleStmt) (syntax.Statement, error) {
	s := &syntax.GrantRoles{Base: c.Base(), Members: roleRefs(n.GranteeRoles), Revoke: !n.IsGrant}
	if n.Grantor != nil {
		by := roleRef(n.Grantor)
		s.GrantedBy = &by
	}
	for _, r := range n.GrantedRoles {
		s.Roles = append(s.Roles, syntax.RoleRef{Name: r.GetAccessPriv().GetPrivName()})
	}
	for _, node := range n.Opt {
		o := node.GetDefElem()
		on := o.GetArg().GetBoolean().GetBoolval()
		switch {
		case o.Defname == "admin" && (on || s.Revoke):
			s.Admin = true
		case o.Defname == "admin":
		case !on || s.Revoke:
			return nil, c.Src.Unsupported(c.Start(), "grant a role that has fewer privileges", "role membership without inheritance of privileges is not supported")
		}
	}
	return s, nil
}

// ReassignOwned parses REASSIGN OWNED.
func ReassignOwned(c *cursor.Cursor) (syntax.Statement, error) {
	tree, err := roleTree(c)
	if err != nil {
		return nil, err
	}
	n := tree.GetReassignOwnedStmt()
	return &syntax.ReassignOwned{Base: c.Base(), From: roleRefs(n.GetRoles()), To: roleRef(n.GetNewrole())}, nil
}

func dropOwned(c *cursor.Cursor) (syntax.Statement, error) {
	tree, err := roleTree(c)
	if err != nil {
		return nil, err
	}
	n := tree.GetDropOwnedStmt()
	return &syntax.DropOwned{Base: c.Base(), Roles: roleRefs(n.GetRoles()), Cascade: n.GetBehavior() == pgquery.DropBehavior_DROP_CASCADE}, nil
}

// ownerTo parses OWNER TO role, which ends ALTER.
func ownerTo(c *cursor.Cursor, s *syntax.ChangeOwner) (syntax.Statement, error) {
	if err := ownerRole(c, s); err != nil {
		return nil, err
	}
	return s, c.Finish()
}

// ownerRole parses the role that is to own something.
func ownerRole(c *cursor.Cursor, s *syntax.ChangeOwner) (err error) {
	switch {
	case c.Accept("current_user"), c.Accept("current_role"):
		s.Owner.Is = syntax.RoleCurrent
	case c.Accept("session_user"):
		s.Owner.Is = syntax.RoleSession
	default:
		s.Owner.Name, _, err = c.Name("the name of a role")
	}
	return err
}

// alterOwner parses ALTER SCHEMA|CONNECTION|SERVER name OWNER TO role, besides which these have no ALTER.
func alterOwner(c *cursor.Cursor) (syntax.Statement, bool, error) {
	s := &syntax.ChangeOwner{Base: c.Base()}
	switch c.Word(1) {
	case "schema":
		s.Schema = true
	case "connection", "server":
		s.Kind = syntax.ObjectConnection
	default:
		return nil, false, nil
	}
	if c.Word(3) != "owner" {
		return nil, false, nil
	}
	c.Index = 2
	var err error
	if s.Name, _, err = c.Name("a name"); err != nil || !c.Accept("owner", "to") {
		return nil, true, c.Expected("OWNER TO")
	}
	st, err := ownerTo(c, s)
	return st, true, err
}
