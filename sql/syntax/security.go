package syntax

// ChangePolicy is CREATE, ALTER or DROP POLICY.
type ChangePolicy struct {
	Base
	Verb         string
	Name, On     string
	IfExists     bool
	Rename       string
	Restrictive  bool
	Command      string // empty for ALL
	To           []RoleRef
	Using, Check string // as they are stored; empty if absent
}

// SetProtection is an ALTER that switches row-level security or the audit of reads. A nil field is unchanged.
type SetProtection struct {
	Base
	Kind                           ObjectKind // empty for ALTER TABLE, which accepts any
	Name                           string
	IfExists                       bool
	RowSecurity, Force, AuditReads *bool
}

// ChangeProvider is CREATE or DROP IDENTITY PROVIDER.
type ChangeProvider struct {
	Base
	Verb, Name       string
	Lenient          bool // OR REPLACE, or IF EXISTS
	Options, Secrets map[string]string
	Mappings         []RoleMapping
}

// RoleMapping gives a role to the users whose claim has a value, or to all if Value is empty.
type RoleMapping struct{ Value, Role string }

// ColumnPrivilege is a privilege of GRANT with a list of columns. Its name is empty for ALL.
type ColumnPrivilege struct {
	Name    string
	Columns []string
}

// ClaimFunction returns a claim of the client's JSON Web Token.
const ClaimFunction = "jwt_claim"
