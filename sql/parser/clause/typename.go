package clause

import (
	"strconv"
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// TypeName parses a type, such as DOUBLE PRECISION, NUMERIC(10, 2), TEXT[] or STRUCT<a BIGINT>.
func TypeName(c *cursor.Cursor) (syntax.TypeName, error) {
	return typeNameWithin(c, record.MaxRowDepth)
}

// typeNameWithin is TypeName where types of rows may nest depth deep.
func typeNameWithin(c *cursor.Cursor, depth int) (syntax.TypeName, error) {
	t := syntax.TypeName{At: c.Pos()}
	if c.Done() {
		return t, c.Expected("a type")
	}
	if BeginsRowType(c, c.Index) {
		t, err := rowTypeName(c, depth)
		if err != nil || t.Array {
			return t, err
		}
		return t, arraySuffix(c, &t)
	}
	if tok := c.Tokens[c.Index]; tok.Kind == token.Name {
		t.Name = syntax.Identifier(c.Text(c.Index))
	} else if t.Name = c.Peek(); t.Name == "" {
		return t, c.Expected("a type")
	}
	if c.Index++; c.AcceptToken(token.Dot) {
		name, _, err := c.Identifier("a type")
		if err != nil {
			return t, err
		}
		if t.Name != syntax.CatalogSchema {
			name = syntax.StoredName(t.Name, name)
		}
		t.Schema, t.Name = t.Name, name
	}
	switch {
	case t.Name == "double" && c.Accept("precision"):
		t.Name = "double precision"
	case (t.Name == "character" || t.Name == "char") && c.Accept("varying"):
		t.Name = "character varying"
	}
	if c.AcceptToken(token.Open) {
		if err := typeModifiers(c, &t); err != nil {
			return t, err
		}
	}
	if t.Name == "timestamp" || t.Name == "time" {
		switch {
		case c.Accept("with", "time", "zone"):
			t.Name += " with time zone"
		case c.Accept("without", "time", "zone"):
			t.Name += " without time zone"
		}
	}
	return t, arraySuffix(c, &t)
}

// typeModifiers parses the modifiers of a type, after the opening parenthesis.
func typeModifiers(c *cursor.Cursor, t *syntax.TypeName) error {
	for {
		sign := int64(1)
		if c.AcceptToken(token.Minus) { // of NUMERIC's scale
			sign = -1
		}
		switch {
		case len(t.Mods) == 0 && t.TakesShape() && !c.Done():
			t.Shape, t.Mods = strings.Trim(c.Text(c.Index), `'"`), []int32{0}
		case !c.Is(token.Integer):
			return c.Expected("a number")
		default:
			n, _ := strconv.ParseInt(c.Text(c.Index), 10, 32) // a number that is too large becomes the maximum
			t.Mods = append(t.Mods, int32(sign*n))
		}
		if c.Index++; c.AcceptToken(token.Close) {
			return nil
		}
		if err := c.Require(token.Comma, `"," or ")"`); err != nil {
			return err
		}
	}
}

// arraySuffix parses ARRAY or [] behind a type.
func arraySuffix(c *cursor.Cursor, t *syntax.TypeName) error {
	t.Array = t.Array || c.Accept("array")
	for c.AcceptToken(token.OpenBracket) { // PostgreSQL takes any number of dimensions, and lengths, for an array
		t.Array = true
		if c.Is(token.Integer) {
			c.Index++
		}
		if err := c.Require(token.CloseBracket, `"]"`); err != nil {
			return err
		}
	}
	return nil
}

// PostgreSQL's grammar has no types of rows but those that CREATE TYPE names. They are written here as in other streaming databases:
// STRUCT<a BIGINT, b TEXT>, ROW<a BIGINT, b TEXT> and ROW(a BIGINT, b TEXT). Tables and streams are declared without that grammar; in a cast
// RECORD stands in the type's place, and what it is beside it.

// BeginsRowType reports whether a row type or ARRAY<...> begins at token i.
func BeginsRowType(c *cursor.Cursor, i int) bool {
	if i+1 >= len(c.Tokens) {
		return false
	}
	next := c.Tokens[i+1].Kind
	switch c.Word(i) {
	case "row":
		return next == token.Less || next == token.Open
	case "struct", "array":
		return next == token.Less
	}
	return false
}

// rowTypeName parses a type of rows, in which others may nest depth deep.
func rowTypeName(c *cursor.Cursor, depth int) (syntax.TypeName, error) {
	t := syntax.TypeName{At: c.Pos(), Name: c.Peek()}
	if depth == 0 {
		return t, c.Src.Fail(t.At, syntax.StateTooDeep, "", "row type nesting exceeds %d levels", record.MaxRowDepth)
	}
	c.Index++
	if t.Name == "array" {
		c.Index++
		elem, err := typeNameWithin(c, depth-1)
		if err != nil {
			return t, err
		}
		elem.Array = true // several dimensions are one type
		return elem, closeAngle(c)
	}
	t.Row = true
	closed := func() (bool, error) {
		if c.Done() || c.Tokens[c.Index].Kind == token.Comma {
			return false, c.Require(token.Comma, `"," or ">"`)
		}
		return true, closeAngle(c)
	}
	if c.AcceptToken(token.Open) {
		closed = func() (bool, error) {
			if c.AcceptToken(token.Close) {
				return true, nil
			}
			return false, c.Require(token.Comma, `"," or ")"`)
		}
	} else {
		c.Index++ // <
	}
	for {
		f, err := rowField(c, depth)
		if err != nil {
			return t, err
		}
		if t.Fields.Index(f.Name) >= 0 {
			return t, c.Src.Fail(t.At, syntax.StateDuplicate, "", "field %q is specified more than once", f.Name)
		}
		t.Fields = append(t.Fields, f)
		if done, err := closed(); done || err != nil {
			return t, err
		}
	}
}

// rowField parses a field's name, which may be any word, and its type.
func rowField(c *cursor.Cursor, depth int) (f record.Field, err error) {
	pos := c.Pos()
	switch {
	case c.Done():
		return f, c.Expected("a field")
	case c.Tokens[c.Index].Kind == token.Name:
		f.Name = syntax.Identifier(c.Text(c.Index))
	default:
		f.Name = c.Peek()
	}
	if f.Name == "" {
		return f, c.Expected("a field")
	}
	if err := syntax.CheckName(c.Src, pos, f.Name); err != nil {
		return f, err
	}
	c.Index++
	t, err := typeNameWithin(c, depth-1)
	if err != nil {
		return f, err
	}
	f.Type, f.Declared, err = t.ResolveColumn(c.Src)
	return f, err
}

// closeAngle parses ">", which may be the first of several that the scanner took for an operator.
func closeAngle(c *cursor.Cursor) error {
	if c.AcceptToken(token.Greater) {
		return nil
	}
	if c.Done() || c.Tokens[c.Index].Kind != pgquery.Token_Op || c.Src.Text[c.Tokens[c.Index].From] != '>' {
		return c.Expected(`"," or ">"`)
	}
	t := &c.Tokens[c.Index]
	if t.From++; t.To-t.From == 1 && c.Src.Text[t.From] == '>' {
		t.Kind = token.Greater
	}
	return nil
}
