package syntax

import (
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
)

// UserType is an enum or a domain.
type UserType struct {
	ID   uint64
	Name string       // as it is stored
	Base record.Field // of an enum TEXT, declared as the enum; of a domain what it is over
	// Of a domain.
	Default string
	NotNull bool
	Checks  []*millracev1.Check // over a column called value
}

// IsDomain tells a domain from an enum.
func (t *UserType) IsDomain() bool { return t.Base.Declared.Enum == nil }

// CreateEnum is CREATE TYPE name AS ENUM (label, ...).
type CreateEnum struct {
	Base
	Name   string
	NameAt int
	Labels []string
}

// CreateDomain is CREATE DOMAIN name [AS] type [DEFAULT expression] [NOT NULL] [CHECK (condition)] ....
type CreateDomain struct {
	Base
	Name   string
	NameAt int
	Value  ColumnDef // called value
	Checks []CheckDef
}

// AlterEnum is ALTER TYPE name ADD VALUE [IF NOT EXISTS] label [BEFORE|AFTER label], or RENAME VALUE label TO label.
type AlterEnum struct {
	Base
	Name          string
	Label         string
	Before, After string
	IfNotExists   bool
	Renamed       string // the label that gets the name Label; empty: Label is new
}

// Unresolved is the error for a type that nobody has made.
func (c *ColumnDef) Unresolved(src *Source) error {
	_, err := c.Of.Resolve(src)
	return err
}
