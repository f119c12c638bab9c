package ddl

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// schemaName parses the name of a schema to be.
func schemaName(c *cursor.Cursor) (string, error) {
	name, pos, err := c.Name("the name of a schema")
	switch {
	case err != nil:
		return "", err
	case strings.HasPrefix(name, "pg_") || name == syntax.InformationSchema:
		return "", c.Src.Fail(pos, syntax.StateReservedName, "the prefix pg_ is reserved for system schemas", "unacceptable schema name %q", name)
	case strings.Contains(name, "."):
		return "", c.Src.Fail(pos, syntax.StateInvalidName, "a dot separates a schema name from an object name", "schema name %q contains a dot", name)
	}
	return name, syntax.CheckName(c.Src, pos, name)
}

func createSchema(c *cursor.Cursor) (syntax.Statement, error) {
	s := &syntax.CreateSchema{Base: c.Base()}
	c.Index = 2
	s.IfNotExists = acceptIfNotExists(c)
	var err error
	if c.Peek() != "authorization" {
		if s.Name, err = schemaName(c); err != nil {
			return nil, err
		}
	}
	if c.Accept("authorization") {
		owner := &syntax.ChangeOwner{}
		if err := ownerRole(c, owner); err != nil {
			return nil, err
		}
		s.Owner = &owner.Owner
	}
	if w := c.Peek(); slices.Contains([]string{"create", "grant"}, w) {
		return nil, c.Src.Unsupported(c.Pos(), "run it as a separate statement", "%s within CREATE SCHEMA is not supported", strings.ToUpper(w))
	}
	return s, c.Finish()
}

func dropSchema(c *cursor.Cursor) (syntax.Statement, error) {
	s := &syntax.DropSchema{Base: c.Base()}
	c.Index = 2
	s.IfExists = c.Accept("if", "exists")
	for more := true; more; more = c.AcceptToken(token.Comma) {
		name, _, err := c.Name("the name of a schema")
		if err != nil {
			return nil, err
		}
		s.Names = append(s.Names, name)
	}
	if !c.Accept("restrict") {
		s.Cascade = c.Accept("cascade")
	}
	return s, c.Finish()
}

// alterSchema parses what follows ALTER SCHEMA name but for OWNER TO.
func alterSchema(c *cursor.Cursor) (syntax.Statement, error) {
	s := &syntax.RenameSchema{Base: c.Base()}
	c.Index = 2
	var err error
	pos := c.Pos()
	if s.Name, _, err = c.Name("the name of a schema"); err != nil {
		return nil, err
	}
	if !c.Accept("rename", "to") {
		return nil, c.Expected("RENAME TO or OWNER TO")
	}
	if s.Name == syntax.PublicSchema {
		return nil, c.Src.Unsupported(pos, "create a new schema", "renaming the schema public is not supported")
	}
	if s.To, err = schemaName(c); err != nil {
		return nil, err
	}
	return s, c.Finish()
}
