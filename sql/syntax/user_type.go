package syntax

import (
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"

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

// createType takes CREATE TYPE. Other types than enums are refused.
func (c *cursor) createType() (Statement, error) {
	s := &CreateEnum{Base: c.base()}
	c.i = 2
	var err error
	if s.Name, s.NameAt, err = c.newRelation("the type's name"); err != nil {
		return nil, err
	}
	if !c.accept("as", "enum") {
		return nil, c.otherCreate()
	}
	if err := CheckNameWithin(c.src, s.NameAt, s.Name, MaxStoredName); err != nil {
		return nil, err
	}
	if err := c.need(tokenOpen, `"(" and the labels`); err != nil {
		return nil, err
	}
	for !c.acceptToken(tokenClose) {
		if len(s.Labels) > 0 {
			if err := c.need(tokenComma, `"," or ")"`); err != nil {
				return nil, err
			}
		}
		label, err := c.label()
		if err != nil {
			return nil, err
		}
		s.Labels = append(s.Labels, label)
	}
	if len(s.Labels) > record.MaxEnumLabels {
		return nil, c.src.Fail(s.NameAt, StateTooManyColumns, "", "enum %q has more than %d labels", s.Name, record.MaxEnumLabels)
	}
	return s, c.finish()
}

// label takes a label of an enum.
func (c *cursor) label() (string, error) {
	if c.done() || c.tokens[c.i].tok != pgquery.Token_SCONST {
		return "", c.expect("a label in single quotes")
	}
	pos := c.Pos()
	text, err := c.stringValue(c.tokens[c.i])
	c.i++
	if err == nil && (len(text) > MaxNameBytes || text == "") {
		err = c.src.Fail(pos, stateName, "labels must be 1 to 63 bytes long", "invalid enum label %q", shorten(text))
	}
	return text, err
}

func (c *cursor) createDomain() (Statement, error) {
	s := &CreateDomain{Base: c.base()}
	c.i = 2
	var err error
	if s.Name, s.NameAt, err = c.newRelation("the domain's name"); err != nil {
		return nil, err
	}
	if err := CheckNameWithin(c.src, s.NameAt, s.Name, MaxStoredName); err != nil {
		return nil, err
	}
	c.accept("as")
	if s.Value, err = c.declaredType("value", c.Pos()); err != nil {
		return nil, err
	}
	if s.Value.Identity != 0 {
		return nil, c.src.Fail(s.Value.At, StateNoObject, "", "type serial does not exist")
	}
	t := &CreateTable{CreateStream: CreateStream{Base: s.Base, Name: s.Name}}
	if err := c.columnConstraints(t, &s.Value); err != nil {
		return nil, err
	}
	if t.Key != nil || t.Uniques != nil || t.References != nil || s.Value.Identity != 0 || s.Value.Generated != "" || s.Value.Def == RandomUUID {
		return nil, c.src.Unsupported(s.NameAt, "domains support DEFAULT, NOT NULL and CHECK", "this constraint of a domain is not supported")
	}
	s.Checks = t.CheckDefs
	return s, c.finish()
}

// alterType takes ALTER TYPE and ALTER DOMAIN; ok false: it does something else than what there is.
func (c *cursor) alterType() (st Statement, ok bool, err error) {
	what := c.word(1)
	if what != "type" && what != "domain" {
		return nil, false, nil
	}
	c.i = 2
	n, _, err := c.existing("the name of a type")
	if err != nil {
		return nil, true, err
	}
	s := &AlterEnum{Base: c.base(), Name: n.stored}
	switch {
	case c.accept("owner", "to"):
		st, err = c.ownerTo(&ChangeOwner{Base: c.base(), Kind: ObjectType, Name: n.stored})
		return st, true, err
	case c.accept("rename", "to"):
		pos := c.Pos()
		to, _, err := c.name("the new name")
		if err == nil {
			err = CheckName(c.src, pos, to)
		}
		if err != nil {
			return nil, true, err
		}
		return &Rename{Base: c.base(), Kind: ObjectType, Name: n.stored, To: beside(n, to)}, true, c.finish()
	case c.accept("set", "schema"):
		r := &Rename{Base: c.base(), Kind: ObjectType, Name: n.stored}
		if r.Schema, _, err = c.name("the name of a schema"); err != nil {
			return nil, true, err
		}
		r.To = StoredName(r.Schema, n.name)
		return r, true, c.finish()
	case what == "type" && c.accept("rename", "value"):
		if s.Renamed, err = c.label(); err == nil && !c.accept("to") {
			err = c.expect("TO")
		}
		if err == nil {
			s.Label, err = c.label()
		}
	case what == "type" && c.accept("add", "value"):
		s.IfNotExists = c.ifNotExists()
		if s.Label, err = c.label(); err != nil {
			return nil, true, err
		}
		if c.accept("before") {
			s.Before, err = c.label()
		} else if c.accept("after") {
			s.After, err = c.label()
		}
	default:
		return nil, false, nil
	}
	if err != nil {
		return nil, true, err
	}
	return s, true, c.finish()
}

// Unresolved is the error for a type that nobody has made.
func (c *ColumnDef) Unresolved(src *Source) error {
	_, err := c.Of.Resolve(src)
	return err
}

// ReplaceWord puts with wherever a word stands in an expression by itself.
func ReplaceWord(text, word, with string) string {
	src := &Source{Text: text}
	tokens, err := scan(src)
	if err != nil {
		return text
	}
	c := newCursor(src, tokens)
	var out strings.Builder
	at := 0
	for i, t := range tokens {
		if c.word(i) == word && (i == 0 || tokens[i-1].tok != tokenDot) {
			out.WriteString(text[at:t.from] + with)
			at = t.to
		}
	}
	return out.String() + text[at:]
}
