package syntax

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

// RedactedText takes the place of Base in a statement that may contain a password. It holds the text without the password.
type RedactedText struct{ text string }

// NewRedactedText wraps a text from which the caller has removed the password.
func NewRedactedText(text string) RedactedText { return RedactedText{text} }

// Text implements Statement.
func (s *RedactedText) Text() string { return s.text }

// RoleOptions are what CREATE ROLE and ALTER ROLE say of a role; nil: nothing.
type RoleOptions struct {
	Superuser, Login, CreateRole, BypassRLS *bool
	Password                                *string // or its verifier, as psql's \password sends it; empty: none
	ValidUntil                              *int64  // microseconds since 1970; 0: for ever
	MaxConnections                          *int32  // 0: no limit
	// Ignored are options that change nothing here, in PostgreSQL's words.
	Ignored []string
}

// CreateRole is CREATE ROLE|USER|GROUP [IF NOT EXISTS] name [WITH] option ....
type CreateRole struct {
	RedactedText
	RoleOptions
	Name        string
	IfNotExists bool
	MemberOf    []RoleRef // IN ROLE
	Members     []RoleRef // ROLE
	Admins      []RoleRef // ADMIN
}

// AlterRole is ALTER ROLE|USER name with options, RENAME TO, SET or RESET.
type AlterRole struct {
	RedactedText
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

// CreateToken is CREATE TOKEN name FOR role [VALID UNTIL '...'].
type CreateToken struct {
	Base
	Name       string
	For        string
	ValidUntil int64 // microseconds since 1970; 0: for ever
}
