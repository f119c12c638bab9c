package syntax

// CreateSchema is CREATE SCHEMA [IF NOT EXISTS] name [AUTHORIZATION role], or CREATE SCHEMA AUTHORIZATION role, which is called as the role is.
type CreateSchema struct {
	Base
	Name        string   // empty: the owner's
	Owner       *RoleRef // nil: who runs the statement
	IfNotExists bool
}

// DropSchema is DROP SCHEMA [IF EXISTS] name, ... [CASCADE | RESTRICT]. Of the schema public all goes that is in it.
type DropSchema struct {
	Base
	Names    []string
	IfExists bool
	Cascade  bool // with what is in them
}

// RenameSchema is ALTER SCHEMA name RENAME TO name.
type RenameSchema struct {
	Base
	Name, To string
}
