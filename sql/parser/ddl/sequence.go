package ddl

import (
	"strconv"
	"strings"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

func createSequence(c *cursor.Cursor) (syntax.Statement, error) {
	s := &syntax.CreateSequence{Base: c.Base(), IfNotExists: acceptIfNotExists(c)}
	var err error
	if s.Name, s.NameAt, err = clause.NewRelation(c, "the sequence's name"); err != nil {
		return nil, err
	}
	if err := syntax.CheckNameWithin(c.Src, s.NameAt, s.Name, syntax.MaxStoredName); err != nil {
		return nil, err
	}
	if err := sequenceOptions(c, &s.SequenceOptions); err != nil {
		return nil, err
	}
	if s.Restart {
		return nil, c.Src.Fail(s.At, syntax.StateSyntax, "write START WITH", "RESTART is allowed only in ALTER SEQUENCE")
	}
	return s, c.Finish()
}

// alterSequence parses what follows ALTER SEQUENCE name, where it is neither a new name nor a new owner.
func (p alterParser) alterSequence() (syntax.Statement, error) {
	s := &syntax.AlterSequence{Base: p.Base(), Name: p.target.Name, IfExists: p.target.IfExists}
	if p.Done() {
		return nil, p.Expected("a sequence option")
	}
	if err := sequenceOptions(p.Cursor, &s.SequenceOptions); err != nil {
		return nil, err
	}
	return s, p.Finish()
}

// sequenceTypes are the types of numbers, by their names.
var sequenceTypes = map[string]string{
	"smallint": "smallint", "int2": "smallint", "integer": "integer", "int": "integer", "int4": "integer", "bigint": "bigint", "int8": "bigint",
}

// sequenceOptions parses options up to one that it doesn't know.
func sequenceOptions(c *cursor.Cursor, o *syntax.SequenceOptions) error {
	o.At = c.Pos()
	seen := map[string]bool{}
	for {
		pos, what := c.Pos(), c.Peek()
		if what == "no" {
			what = c.Word(c.Index + 1)
		}
		known, err := sequenceOption(c, o)
		switch {
		case err != nil || !known:
			return err
		case seen[what]:
			return c.Src.Fail(pos, syntax.StateSyntax, "", "conflicting or redundant options: %s is specified more than once", strings.ToUpper(what))
		}
		seen[what] = true
	}
}

func sequenceOption(c *cursor.Cursor, o *syntax.SequenceOptions) (known bool, err error) {
	number := func(into **int64) (bool, error) {
		n, err := signedInteger(c)
		*into = &n
		return true, err
	}
	flag := func(v bool) (bool, error) { o.Cycle = &v; return true, nil }
	switch {
	case c.Accept("as"):
		if o.Type = sequenceTypes[c.Peek()]; o.Type == "" {
			return true, c.Src.Fail(c.Pos(), syntax.StateParameter, "", "sequence type must be smallint, integer, or bigint")
		}
		c.Index++
	case c.Accept("increment", "by"), c.Accept("increment"):
		return number(&o.Increment)
	case c.Accept("minvalue"):
		return number(&o.Min)
	case c.Accept("maxvalue"):
		return number(&o.Max)
	case c.Accept("no", "minvalue"):
		o.NoMin = true
	case c.Accept("no", "maxvalue"):
		o.NoMax = true
	case c.Accept("start", "with"), c.Accept("start"):
		return number(&o.Start)
	case c.Accept("restart"):
		o.Restart = true
		if c.Accept("with") || !c.Done() && c.Peek() == "" && c.Tokens[c.Index].Kind != token.Close {
			return number(&o.RestartAt)
		}
	case c.Accept("cache"):
		var n *int64
		if _, err := number(&n); err != nil || *n < 1 {
			return true, c.Src.Fail(c.Pos(), syntax.StateParameter, "", "CACHE must be greater than zero")
		}
		if *n > 1 { // dumps spell out the default
			c.Src.NoteIgnored(c.Start(), syntax.StateNotice, "CACHE", "each node chooses the size of its blocks of numbers")
		}
	case c.Accept("cycle"):
		return flag(true)
	case c.Accept("no", "cycle"):
		return flag(false)
	case c.Accept("owned", "by", "none"):
		o.Free = true
	case c.Accept("owned", "by"):
		of := &syntax.Comment{}
		if err := commentedColumn(c, of); err != nil {
			return true, err
		}
		o.OwnedBy = syntax.ColumnOf{Relation: of.Name, Column: of.Column}
	default:
		return false, nil
	}
	return true, nil
}

// signedInteger parses a whole number.
func signedInteger(c *cursor.Cursor) (int64, error) {
	pos := c.Pos()
	text, err := clause.Value(c)
	if err != nil {
		return 0, err
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return 0, c.Src.Fail(pos, syntax.StateSyntax, "", "%q is not an integer in the range of bigint", syntax.Shorten(text))
	}
	return n, nil
}
