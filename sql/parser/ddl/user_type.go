package ddl

import (
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// createType parses CREATE TYPE. Other types than enums are refused.
func createType(c *cursor.Cursor) (syntax.Statement, error) {
	s := &syntax.CreateEnum{Base: c.Base()}
	c.Index = 2
	var err error
	if s.Name, s.NameAt, err = clause.NewRelation(c, "the type's name"); err != nil {
		return nil, err
	}
	if !c.Accept("as", "enum") {
		return nil, otherCreate(c)
	}
	if err := syntax.CheckNameWithin(c.Src, s.NameAt, s.Name, syntax.MaxStoredName); err != nil {
		return nil, err
	}
	if err := c.Require(token.Open, `"(" and the labels`); err != nil {
		return nil, err
	}
	for !c.AcceptToken(token.Close) {
		if len(s.Labels) > 0 {
			if err := c.Require(token.Comma, `"," or ")"`); err != nil {
				return nil, err
			}
		}
		label, err := enumLabel(c)
		if err != nil {
			return nil, err
		}
		s.Labels = append(s.Labels, label)
	}
	if len(s.Labels) > record.MaxEnumLabels {
		return nil, c.Src.Fail(s.NameAt, syntax.StateTooManyColumns, "", "enum %q has more than %d labels", s.Name, record.MaxEnumLabels)
	}
	return s, c.Finish()
}

// enumLabel parses a label of an enum.
func enumLabel(c *cursor.Cursor) (string, error) {
	if !c.Is(token.String) {
		return "", c.Expected("a label in single quotes")
	}
	pos := c.Pos()
	text, err := clause.StringValue(c, c.Tokens[c.Index])
	c.Index++
	if err == nil && (len(text) > syntax.MaxNameBytes || text == "") {
		err = c.Src.Fail(pos, syntax.StateInvalidName, "labels must be 1 to 63 bytes long", "invalid enum label %q", syntax.Shorten(text))
	}
	return text, err
}

func createDomain(c *cursor.Cursor) (syntax.Statement, error) {
	s := &syntax.CreateDomain{Base: c.Base()}
	c.Index = 2
	var err error
	if s.Name, s.NameAt, err = clause.NewRelation(c, "the domain's name"); err != nil {
		return nil, err
	}
	if err := syntax.CheckNameWithin(c.Src, s.NameAt, s.Name, syntax.MaxStoredName); err != nil {
		return nil, err
	}
	c.Accept("as")
	if s.Value, err = declaredType(c, "value", c.Pos()); err != nil {
		return nil, err
	}
	if s.Value.Identity != 0 {
		return nil, c.Src.Fail(s.Value.At, syntax.StateNoObject, "", "type serial does not exist")
	}
	t := &syntax.CreateTable{CreateStream: syntax.CreateStream{Base: s.Base, Name: s.Name}}
	if err := (tableParser{c, t}).columnConstraints(&s.Value); err != nil {
		return nil, err
	}
	if t.Key != nil || t.Uniques != nil || t.References != nil || s.Value.Identity != 0 || s.Value.Generated != "" || s.Value.Def == syntax.RandomUUID {
		return nil, c.Src.Unsupported(s.NameAt, "domains support DEFAULT, NOT NULL and CHECK", "this constraint of a domain is not supported")
	}
	s.Checks = t.CheckDefs
	return s, c.Finish()
}

// alterType parses ALTER TYPE and ALTER DOMAIN; ok false: it does something else than what there is.
func alterType(c *cursor.Cursor) (st syntax.Statement, ok bool, err error) {
	what := c.Word(1)
	if what != "type" && what != "domain" {
		return nil, false, nil
	}
	c.Index = 2
	n, _, err := clause.RelationRef(c, "the name of a type")
	if err != nil {
		return nil, true, err
	}
	s := &syntax.AlterEnum{Base: c.Base(), Name: n.Stored}
	switch {
	case c.Accept("owner", "to"):
		st, err = ownerTo(c, &syntax.ChangeOwner{Base: c.Base(), Kind: syntax.ObjectType, Name: n.Stored})
		return st, true, err
	case c.Accept("rename", "to"):
		pos := c.Pos()
		to, _, err := c.Name("the new name")
		if err == nil {
			err = syntax.CheckName(c.Src, pos, to)
		}
		if err != nil {
			return nil, true, err
		}
		return &syntax.Rename{Base: c.Base(), Kind: syntax.ObjectType, Name: n.Stored, To: syntax.InSchemaOf(n, to)}, true, c.Finish()
	case c.Accept("set", "schema"):
		r := &syntax.Rename{Base: c.Base(), Kind: syntax.ObjectType, Name: n.Stored}
		if r.Schema, _, err = c.Name("the name of a schema"); err != nil {
			return nil, true, err
		}
		r.To = syntax.StoredName(r.Schema, n.Name)
		return r, true, c.Finish()
	case what == "type" && c.Accept("rename", "value"):
		if s.Renamed, err = enumLabel(c); err == nil && !c.Accept("to") {
			err = c.Expected("TO")
		}
		if err == nil {
			s.Label, err = enumLabel(c)
		}
	case what == "type" && c.Accept("add", "value"):
		s.IfNotExists = acceptIfNotExists(c)
		if s.Label, err = enumLabel(c); err != nil {
			return nil, true, err
		}
		if c.Accept("before") {
			s.Before, err = enumLabel(c)
		} else if c.Accept("after") {
			s.After, err = enumLabel(c)
		}
	default:
		return nil, false, nil
	}
	if err != nil {
		return nil, true, err
	}
	return s, true, c.Finish()
}
