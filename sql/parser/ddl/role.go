package ddl

import (
	"strings"
	"time"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/pgparser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// roleTree parses a statement about roles or rights as PostgreSQL does; blank are tokens, from and to, that its grammar doesn't have.
func roleTree(c *cursor.Cursor, blank ...[2]int) (*pgquery.Node, error) {
	from, to := c.Start(), c.End()
	text := []byte(c.Src.Text[from:to])
	for _, b := range blank {
		for i := c.Tokens[b[0]].From; i < c.Tokens[b[1]-1].To; i++ {
			text[i-from] = ' '
		}
	}
	tree, err := pgparser.Parse(string(text))
	if err != nil {
		return nil, c.Src.GrammarError(err, from, to)
	}
	if len(tree.Stmts) != 1 {
		return nil, c.Src.Fail(from, syntax.StateSyntax, "", "expected one statement")
	}
	return tree.Stmts[0].Stmt, nil
}

// redactedText is the statement's text without the password in it.
func redactedText(c *cursor.Cursor) syntax.RedactedText {
	from := c.Start()
	var out strings.Builder
	for i, t := range c.Tokens {
		if t.Kind == token.String && c.Word(i-1) == "password" {
			out.WriteString(c.Src.Text[from:t.From] + "'...'")
			from = t.To
		}
	}
	out.WriteString(c.Src.Text[from:c.End()])
	return syntax.NewRedactedText(out.String())
}

func treePosition(c *cursor.Cursor, location int32) int { return c.Start() + int(max(location, 0)) }

func roleRef(r *pgquery.RoleSpec) syntax.RoleRef {
	switch r.GetRoletype() {
	case pgquery.RoleSpecType_ROLESPEC_CURRENT_ROLE, pgquery.RoleSpecType_ROLESPEC_CURRENT_USER:
		return syntax.RoleRef{Is: syntax.RoleCurrent}
	case pgquery.RoleSpecType_ROLESPEC_SESSION_USER:
		return syntax.RoleRef{Is: syntax.RoleSession}
	case pgquery.RoleSpecType_ROLESPEC_PUBLIC:
		return syntax.RoleRef{Is: syntax.RolePublic}
	}
	return syntax.RoleRef{Name: r.GetRolename()}
}

func roleRefs(list []*pgquery.Node) []syntax.RoleRef {
	out := make([]syntax.RoleRef, len(list))
	for i, n := range list {
		out[i] = roleRef(n.GetRoleSpec())
	}
	return out
}

// createRole parses CREATE ROLE, USER and GROUP. IF NOT EXISTS isn't PostgreSQL's, where scripts ask in a DO block.
func createRole(c *cursor.Cursor) (*syntax.CreateRole, error) {
	s := &syntax.CreateRole{RedactedText: redactedText(c)}
	c.Index = 2
	var blank [][2]int
	if s.IfNotExists = acceptIfNotExists(c); s.IfNotExists {
		blank = [][2]int{{2, c.Index}}
	}
	tree, err := roleTree(c, blank...)
	if err != nil {
		return nil, err
	}
	n := tree.GetCreateRoleStmt()
	if s.Name = n.GetRole(); n.GetStmtType() == pgquery.RoleStmtType_ROLESTMT_USER {
		yes := true
		s.Login = &yes
	}
	for _, node := range n.GetOptions() {
		switch o := node.GetDefElem(); o.Defname {
		case "addroleto":
			s.MemberOf = append(s.MemberOf, roleRefs(o.Arg.GetList().GetItems())...)
		case "rolemembers":
			s.Members = append(s.Members, roleRefs(o.Arg.GetList().GetItems())...)
		case "adminmembers":
			s.Admins = append(s.Admins, roleRefs(o.Arg.GetList().GetItems())...)
		default:
			if err := roleOption(c, &s.RoleOptions, o); err != nil {
				return nil, err
			}
		}
	}
	return s, nil
}

// roleOption parses one option of a role.
func roleOption(c *cursor.Cursor, to *syntax.RoleOptions, o *pgquery.DefElem) error {
	on := o.GetArg().GetBoolean().GetBoolval()
	pos := treePosition(c, o.Location)
	if o.GetArg().GetParamRef() != nil { // the grammar takes it, for statements whose constants were cut out
		return c.Src.Unsupported(pos, "write the value into the statement, as a string", "parameters are not supported in role options")
	}
	switch o.Defname {
	case "superuser":
		to.Superuser = &on
	case "canlogin":
		to.Login = &on
	case "createrole":
		to.CreateRole = &on
	case "password":
		password := o.GetArg().GetString_().GetSval()
		to.Password = &password
	case "connectionlimit":
		limit := max(o.GetArg().GetInteger().GetIval(), 0) // -1 is none
		if o.GetArg().GetInteger().GetIval() == 0 {
			return c.Src.Unsupported(pos, "use NOLOGIN to prevent the role from connecting", "CONNECTION LIMIT 0 is not supported")
		}
		to.MaxConnections = &limit
	case "validUntil":
		until, err := validUntil(c.Src, pos, o.GetArg().GetString_().GetSval())
		to.ValidUntil = &until
		return err
	case "inherit":
		if !on {
			return c.Src.Unsupported(pos, "grant a role that has fewer privileges", "NOINHERIT is not supported: a member always inherits the privileges of its roles")
		}
	case "bypassrls":
		to.BypassRLS = &on
	case "createdb", "isreplication":
		if on {
			to.Ignored = append(to.Ignored, map[string]string{"createdb": "CREATEDB", "isreplication": "REPLICATION"}[o.Defname])
		}
	case "sysid":
		to.Ignored = append(to.Ignored, "SYSID")
	default:
		return c.Src.Unsupported(pos, "", "option %s of a role is not supported", strings.ToUpper(o.Defname))
	}
	return nil
}

// validUntil is a point in time as VALID UNTIL has it; 0: for ever.
func validUntil(s *syntax.Source, pos int, text string) (int64, error) {
	if strings.EqualFold(strings.TrimSpace(text), "infinity") {
		return 0, nil
	}
	v, err := syntax.ParseLiteral(s, pos, record.TimestampTZ, text)
	if err != nil {
		return 0, err
	}
	return max(v.Int, 1), nil
}

// alterRole parses ALTER ROLE, USER and GROUP.
func alterRole(c *cursor.Cursor) (syntax.Statement, error) {
	for i := 2; i < len(c.Tokens); i++ {
		if w := c.Word(i); i > 2 && (w == "set" || w == "reset") {
			return alterRoleSet(c, i)
		}
	}
	tree, err := roleTree(c)
	if err != nil {
		return nil, err
	}
	s := &syntax.AlterRole{RedactedText: redactedText(c)}
	if n := tree.GetRenameStmt(); n != nil {
		s.Role, s.Rename = syntax.RoleRef{Name: n.Subname}, n.Newname
		return s, nil
	}
	n := tree.GetAlterRoleStmt()
	if n == nil {
		return nil, c.Src.Unsupported(c.Start(), "", "this form of ALTER %s is not supported", strings.ToUpper(c.Word(1)))
	}
	s.Role = roleRef(n.Role)
	for _, node := range n.Options {
		o := node.GetDefElem()
		if o.Defname == "rolemembers" { // ALTER GROUP
			return &syntax.GrantRoles{Base: c.Base(), Roles: []syntax.RoleRef{s.Role}, Members: roleRefs(o.Arg.GetList().GetItems()), Revoke: n.Action < 0}, nil
		}
		if err := roleOption(c, &s.RoleOptions, o); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// alterRoleSet parses ALTER ROLE name [IN DATABASE name] SET ... or RESET ..., which begins at token set.
func alterRoleSet(c *cursor.Cursor, set int) (syntax.Statement, error) {
	tree, err := roleTree(c)
	if err != nil {
		return nil, err
	}
	n := tree.GetAlterRoleSetStmt()
	switch {
	case n == nil:
		return nil, c.Src.Fail(c.Tokens[set].From, syntax.StateSyntax, "", "syntax error")
	case n.Role == nil:
		return nil, c.Src.Unsupported(c.Tokens[2].From, "name the role", "ALTER ROLE ALL is not supported")
	case n.Setstmt.GetKind() == pgquery.VariableSetKind_VAR_SET_CURRENT:
		return nil, c.Src.Unsupported(c.Tokens[set].From, "write the value", "SET ... FROM CURRENT is not supported")
	}
	s := &syntax.AlterRole{RedactedText: redactedText(c), Role: roleRef(n.Role)}
	s.Set, err = clause.Set(cursor.New(c.Src, c.Tokens[set:]))
	if err == nil && s.Set.Modes != nil {
		err = c.Src.Unsupported(c.Tokens[set].From, "set default_transaction_read_only", "SET TRANSACTION of a role is not supported")
	}
	return s, err
}

func dropRole(c *cursor.Cursor) (*syntax.DropRole, error) {
	tree, err := roleTree(c)
	if err != nil {
		return nil, err
	}
	n := tree.GetDropRoleStmt()
	return &syntax.DropRole{Base: c.Base(), Roles: roleRefs(n.GetRoles()), IfExists: n.GetMissingOk()}, nil
}

func createToken(c *cursor.Cursor) (*syntax.CreateToken, error) {
	s := &syntax.CreateToken{Base: c.Base()}
	name, pos, err := c.Name("the token's name")
	if err != nil {
		return nil, err
	}
	if s.Name = name; !c.Accept("for") {
		return nil, c.Expected("FOR and the name of a role")
	}
	if s.For, _, err = c.Name("the name of a role"); err != nil {
		return nil, err
	}
	if c.Accept("valid", "until") {
		at := c.Pos()
		text, err := clause.Value(c)
		if err != nil {
			return nil, err
		}
		if s.ValidUntil, err = validUntil(c.Src, at, text); err != nil {
			return nil, err
		}
		if s.ValidUntil != 0 && s.ValidUntil <= time.Now().UnixMicro() {
			return nil, c.Src.Fail(at, syntax.StateParameter, "", "the token's expiry time %s is not in the future", text)
		}
	}
	if err := syntax.CheckName(c.Src, pos, name); err != nil {
		return nil, err
	}
	return s, c.Finish()
}
