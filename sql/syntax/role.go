package syntax

import (
	"regexp"
	"strings"
	"time"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/record"
)

// RoleRef names a role as a statement does.
type RoleRef struct {
	Name string // empty: as Is says
	Is   RoleWord
}

// RoleWord stands for a role that has to be found out.
type RoleWord uint8

const (
	RoleNamed   RoleWord = iota
	RoleCurrent          // CURRENT_USER, CURRENT_ROLE
	RoleSession          // SESSION_USER
	RolePublic           // everybody
)

// secretText is a statement whose text may hold a password. Nobody gets that but who makes a verifier of it.
type secretText struct{ text string }

// Text implements Statement.
func (s *secretText) Text() string { return s.text }

// RoleOptions are what CREATE ROLE and ALTER ROLE say of a role; nil: nothing.
type RoleOptions struct {
	Superuser, Login, CreateRole *bool
	Password                     *string // or its verifier, as psql's \password sends it; empty: none
	ValidUntil                   *int64  // microseconds since 1970; 0: for ever
	MaxConnections               *int32  // 0: no limit
	// Ignored are options that change nothing here, in PostgreSQL's words.
	Ignored []string
}

// CreateRole is CREATE ROLE|USER|GROUP [IF NOT EXISTS] name [WITH] option ....
type CreateRole struct {
	secretText
	RoleOptions
	Name        string
	IfNotExists bool
	MemberOf    []RoleRef // IN ROLE
	Members     []RoleRef // ROLE
	Admins      []RoleRef // ADMIN
}

// AlterRole is ALTER ROLE|USER name with options, RENAME TO, SET or RESET.
type AlterRole struct {
	secretText
	RoleOptions
	Role   RoleRef
	Rename string // empty: not
	Set    *Set   // of sessions to come; nil: none
}

// DropRole is DROP ROLE|USER|GROUP [IF EXISTS] name, ....
type DropRole struct {
	Base
	Roles    []RoleRef
	IfExists bool
}

// GrantRoles is GRANT role, ... TO role, ..., REVOKE role, ... FROM role, ..., and ALTER GROUP name ADD|DROP USER role, ....
type GrantRoles struct {
	Base
	Roles     []RoleRef
	Members   []RoleRef
	Revoke    bool
	Admin     bool // WITH ADMIN OPTION; REVOKE ADMIN OPTION FOR
	GrantedBy *RoleRef
}

// secretAssignment finds where a text may go on with a password.
var secretAssignment = regexp.MustCompile(`(?is)\b(create|alter)(\s|/\*.*?\*/|--[^\n]*\n)+(role|user|group)\b|\b(password|passwd|identified)\b`)

// quotesSecrets tells whether what stands at the place of an error in the text may be a password.
func (s *Source) quotesSecrets() bool { return secretAssignment.MatchString(s.Text) }

// withoutQuote takes the piece of a text out of the message of a syntax error.
func withoutQuote(format string, args []any) (string, []any) {
	short, _, found := strings.Cut(format, " near %")
	if !found {
		return format, args
	}
	return short, args[:strings.Count(short, "%")]
}

// roleTree parses a statement about roles or rights as PostgreSQL does; blank are tokens, from and to, that its grammar doesn't have.
func (c *cursor) roleTree(blank ...[2]int) (*pgquery.Node, error) {
	from, to := c.tokens[0].from, c.end()
	text := []byte(c.src.Text[from:to])
	for _, b := range blank {
		for i := c.tokens[b[0]].from; i < c.tokens[b[1]-1].to; i++ {
			text[i-from] = ' '
		}
	}
	tree, err := parseText(string(text))
	if err != nil {
		return nil, c.src.grammar(err, from, to)
	}
	if len(tree.Stmts) != 1 {
		return nil, c.src.Fail(from, StateSyntax, "", "expected one statement")
	}
	return tree.Stmts[0].Stmt, nil
}

// secret is the statement's text without the password in it.
func (c *cursor) secret() secretText {
	from := c.tokens[0].from
	var out strings.Builder
	for i, t := range c.tokens {
		if t.tok == pgquery.Token_SCONST && c.word(i-1) == "password" {
			out.WriteString(c.src.Text[from:t.from] + "'...'")
			from = t.to
		}
	}
	out.WriteString(c.src.Text[from:c.end()])
	return secretText{out.String()}
}

func (c *cursor) at(location int32) int { return c.tokens[0].from + int(max(location, 0)) }

func (c *cursor) roleRef(r *pgquery.RoleSpec) RoleRef {
	switch r.GetRoletype() {
	case pgquery.RoleSpecType_ROLESPEC_CURRENT_ROLE, pgquery.RoleSpecType_ROLESPEC_CURRENT_USER:
		return RoleRef{Is: RoleCurrent}
	case pgquery.RoleSpecType_ROLESPEC_SESSION_USER:
		return RoleRef{Is: RoleSession}
	case pgquery.RoleSpecType_ROLESPEC_PUBLIC:
		return RoleRef{Is: RolePublic}
	}
	return RoleRef{Name: r.GetRolename()}
}

func (c *cursor) roleRefs(list []*pgquery.Node) []RoleRef {
	out := make([]RoleRef, len(list))
	for i, n := range list {
		out[i] = c.roleRef(n.GetRoleSpec())
	}
	return out
}

// createRole parses CREATE ROLE, USER and GROUP. IF NOT EXISTS isn't PostgreSQL's, where scripts ask in a DO block.
func (c *cursor) createRole() (*CreateRole, error) {
	s := &CreateRole{secretText: c.secret()}
	c.i = 2
	var blank [][2]int
	if s.IfNotExists = c.ifNotExists(); s.IfNotExists {
		blank = [][2]int{{2, c.i}}
	}
	tree, err := c.roleTree(blank...)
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
			s.MemberOf = append(s.MemberOf, c.roleRefs(o.Arg.GetList().GetItems())...)
		case "rolemembers":
			s.Members = append(s.Members, c.roleRefs(o.Arg.GetList().GetItems())...)
		case "adminmembers":
			s.Admins = append(s.Admins, c.roleRefs(o.Arg.GetList().GetItems())...)
		default:
			if err := c.roleOption(&s.RoleOptions, o); err != nil {
				return nil, err
			}
		}
	}
	return s, nil
}

// roleOption takes one option of a role.
func (c *cursor) roleOption(to *RoleOptions, o *pgquery.DefElem) error {
	on := o.GetArg().GetBoolean().GetBoolval()
	pos := c.at(o.Location)
	if o.GetArg().GetParamRef() != nil { // the grammar takes it, for statements whose constants were cut out
		return c.src.Unsupported(pos, "write the value into the statement, as a string", "parameters are not supported in role options")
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
			return c.src.Unsupported(pos, "use NOLOGIN to prevent the role from connecting", "CONNECTION LIMIT 0 is not supported")
		}
		to.MaxConnections = &limit
	case "validUntil":
		until, err := c.src.until(pos, o.GetArg().GetString_().GetSval())
		to.ValidUntil = &until
		return err
	case "inherit":
		if !on {
			return c.src.Unsupported(pos, "grant a role that has fewer privileges", "NOINHERIT is not supported: a member always inherits the privileges of its roles")
		}
	case "createdb", "isreplication", "bypassrls":
		if on {
			to.Ignored = append(to.Ignored, map[string]string{"createdb": "CREATEDB", "isreplication": "REPLICATION", "bypassrls": "BYPASSRLS"}[o.Defname])
		}
	case "sysid":
		to.Ignored = append(to.Ignored, "SYSID")
	default:
		return c.src.Unsupported(pos, "", "option %s of a role is not supported", upper(o.Defname))
	}
	return nil
}

// until is a point in time as VALID UNTIL has it; 0: for ever.
func (s *Source) until(pos int, text string) (int64, error) {
	if strings.EqualFold(strings.TrimSpace(text), "infinity") {
		return 0, nil
	}
	v, err := ParseLiteral(s, pos, record.TimestampTZ, text)
	if err != nil {
		return 0, err
	}
	return max(v.Int, 1), nil
}

// alterRole parses ALTER ROLE, USER and GROUP.
func (c *cursor) alterRole() (Statement, error) {
	for i := 2; i < len(c.tokens); i++ {
		if w := c.word(i); i > 2 && (w == "set" || w == "reset") {
			return c.alterRoleSet(i)
		}
	}
	tree, err := c.roleTree()
	if err != nil {
		return nil, err
	}
	s := &AlterRole{secretText: c.secret()}
	if n := tree.GetRenameStmt(); n != nil {
		s.Role, s.Rename = RoleRef{Name: n.Subname}, n.Newname
		return s, nil
	}
	n := tree.GetAlterRoleStmt()
	if n == nil {
		return nil, c.src.Unsupported(c.tokens[0].from, "", "this form of ALTER %s is not supported", upper(c.word(1)))
	}
	s.Role = c.roleRef(n.Role)
	for _, node := range n.Options {
		o := node.GetDefElem()
		if o.Defname == "rolemembers" { // ALTER GROUP
			return &GrantRoles{Base: c.base(), Roles: []RoleRef{s.Role}, Members: c.roleRefs(o.Arg.GetList().GetItems()), Revoke: n.Action < 0}, nil
		}
		if err := c.roleOption(&s.RoleOptions, o); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// alterRoleSet takes ALTER ROLE name [IN DATABASE name] SET ... or RESET ..., which begins at token set.
func (c *cursor) alterRoleSet(set int) (Statement, error) {
	tree, err := c.roleTree()
	if err != nil {
		return nil, err
	}
	n := tree.GetAlterRoleSetStmt()
	switch {
	case n == nil:
		return nil, c.src.Fail(c.tokens[set].from, StateSyntax, "", "syntax error")
	case n.Role == nil:
		return nil, c.src.Unsupported(c.tokens[2].from, "name the role", "ALTER ROLE ALL is not supported")
	case n.Setstmt.GetKind() == pgquery.VariableSetKind_VAR_SET_CURRENT:
		return nil, c.src.Unsupported(c.tokens[set].from, "write the value", "SET ... FROM CURRENT is not supported")
	}
	s := &AlterRole{secretText: c.secret(), Role: c.roleRef(n.Role)}
	s.Set, err = newCursor(c.src, c.tokens[set:]).setting()
	if err == nil && s.Set.Modes != nil {
		err = c.src.Unsupported(c.tokens[set].from, "set default_transaction_read_only", "SET TRANSACTION of a role is not supported")
	}
	return s, err
}

func (c *cursor) dropRole() (*DropRole, error) {
	tree, err := c.roleTree()
	if err != nil {
		return nil, err
	}
	n := tree.GetDropRoleStmt()
	return &DropRole{Base: c.base(), Roles: c.roleRefs(n.GetRoles()), IfExists: n.GetMissingOk()}, nil
}

// CreateToken is CREATE TOKEN name FOR role [VALID UNTIL '...'].
type CreateToken struct {
	Base
	Name       string
	For        string
	ValidUntil int64 // microseconds since 1970; 0: for ever
}

func (c *cursor) createToken() (*CreateToken, error) {
	s := &CreateToken{Base: c.base()}
	name, pos, err := c.name("the token's name")
	if err != nil {
		return nil, err
	}
	if s.Name = name; !c.accept("for") {
		return nil, c.expect("FOR and the name of a role")
	}
	if s.For, _, err = c.name("the name of a role"); err != nil {
		return nil, err
	}
	if c.accept("valid", "until") {
		at := c.Pos()
		text, err := c.value()
		if err != nil {
			return nil, err
		}
		if s.ValidUntil, err = c.src.until(at, text); err != nil {
			return nil, err
		}
		if s.ValidUntil != 0 && s.ValidUntil <= time.Now().UnixMicro() {
			return nil, c.src.Fail(at, StateParameter, "", "the token's expiry time %s is not in the future", text)
		}
	}
	if err := CheckName(c.src, pos, name); err != nil {
		return nil, err
	}
	return s, c.finish()
}
