package syntax

// GrantKind is what privileges are granted on.
type GrantKind string

const (
	GrantOnRelation   GrantKind = "relation"
	GrantOnSchema     GrantKind = "schema"
	GrantOnConnection GrantKind = "connection"
	GrantOnSequence   GrantKind = "sequence"
	GrantOnFunction   GrantKind = "function"
	GrantOnDashboard  GrantKind = "dashboard"
)

// Grant is GRANT and REVOKE of privileges, and, with Defaults, ALTER DEFAULT PRIVILEGES.
type Grant struct {
	Base
	Revoke     bool
	Privileges []string // in lower case; empty: all, unless there are OnColumns
	OnColumns  []ColumnPrivilege
	Kind       GrantKind
	Functions  []FunctionName // instead of Names, for GrantOnFunction
	Names      []string       // empty: all relations, those of
	Schemas    []string       // or, of default privileges, the schemas that they are for; none: all
	Defaults   bool           // for relations to come
	By         []RoleRef      // that will make them; empty: who runs the statement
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
