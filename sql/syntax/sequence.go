package syntax

import (
	"slices"
	"strconv"
	"strings"
)

// SequenceOptions are what CREATE SEQUENCE, ALTER SEQUENCE and an identity column say of the numbers; nil and empty: nothing.
type SequenceOptions struct {
	At        int
	Name      string // of an identity column's; empty: as PostgreSQL names it
	Type      string // smallint, integer or bigint
	Increment *int64
	Min, Max  *int64
	NoMin     bool // NO MINVALUE: the type's
	NoMax     bool
	Start     *int64
	Cycle     *bool
	Restart   bool // with RestartAt, or else the start
	RestartAt *int64
	// OWNED BY: a column, or with Free none.
	OwnedBy ColumnOf
	Free    bool
}

// ColumnOf names a column of a relation.
type ColumnOf struct{ Relation, Column string }

// CreateSequence is CREATE SEQUENCE [IF NOT EXISTS] name option ....
type CreateSequence struct {
	Base
	SequenceOptions
	Name        string
	NameAt      int
	IfNotExists bool
}

// AlterSequence is ALTER SEQUENCE [IF EXISTS] name option ....
type AlterSequence struct {
	Base
	SequenceOptions
	Name     string
	IfExists bool
}

func (c *cursor) createSequence() (Statement, error) {
	s := &CreateSequence{Base: c.base(), IfNotExists: c.ifNotExists()}
	var err error
	if s.Name, s.NameAt, err = c.newRelation("the sequence's name"); err != nil {
		return nil, err
	}
	if err := CheckNameWithin(c.src, s.NameAt, s.Name, MaxStoredName); err != nil {
		return nil, err
	}
	if err := c.sequenceOptions(&s.SequenceOptions); err != nil {
		return nil, err
	}
	if s.Restart {
		return nil, c.src.Fail(s.At, StateSyntax, "write START WITH", "RESTART is allowed only in ALTER SEQUENCE")
	}
	return s, c.finish()
}

// alterSequence takes what stands behind ALTER SEQUENCE name, where it is neither a new name nor a new owner.
func (c *cursor) alterSequence(r *Rename) (Statement, error) {
	s := &AlterSequence{Base: c.base(), Name: r.Name, IfExists: r.IfExists}
	if c.done() {
		return nil, c.expect("a sequence option")
	}
	if err := c.sequenceOptions(&s.SequenceOptions); err != nil {
		return nil, err
	}
	return s, c.finish()
}

// sequenceTypes are the types of numbers, by their names.
var sequenceTypes = map[string]string{
	"smallint": "smallint", "int2": "smallint", "integer": "integer", "int": "integer", "int4": "integer", "bigint": "bigint", "int8": "bigint",
}

// sequenceOptions takes options up to one that it doesn't know.
func (c *cursor) sequenceOptions(o *SequenceOptions) error {
	o.At = c.Pos()
	seen := map[string]bool{}
	for {
		pos, what := c.Pos(), c.word(c.i)
		if what == "no" {
			what = c.word(c.i + 1)
		}
		known, err := c.sequenceOption(o)
		switch {
		case err != nil || !known:
			return err
		case seen[what]:
			return c.src.Fail(pos, StateSyntax, "", "conflicting or redundant options: %s is specified more than once", upper(what))
		}
		seen[what] = true
	}
}

func (c *cursor) sequenceOption(o *SequenceOptions) (known bool, err error) {
	number := func(into **int64) (bool, error) {
		n, err := c.signed()
		*into = &n
		return true, err
	}
	flag := func(v bool) (bool, error) { o.Cycle = &v; return true, nil }
	switch {
	case c.accept("as"):
		if o.Type = sequenceTypes[c.word(c.i)]; o.Type == "" {
			return true, c.src.Fail(c.Pos(), StateParameter, "", "sequence type must be smallint, integer, or bigint")
		}
		c.i++
	case c.accept("increment", "by"), c.accept("increment"):
		return number(&o.Increment)
	case c.accept("minvalue"):
		return number(&o.Min)
	case c.accept("maxvalue"):
		return number(&o.Max)
	case c.accept("no", "minvalue"):
		o.NoMin = true
	case c.accept("no", "maxvalue"):
		o.NoMax = true
	case c.accept("start", "with"), c.accept("start"):
		return number(&o.Start)
	case c.accept("restart"):
		o.Restart = true
		if c.accept("with") || !c.done() && c.word(c.i) == "" && c.tokens[c.i].tok != tokenClose {
			return number(&o.RestartAt)
		}
	case c.accept("cache"):
		var n *int64
		if _, err := number(&n); err != nil || *n < 1 {
			return true, c.src.Fail(c.Pos(), StateParameter, "", "CACHE must be greater than zero")
		}
		if *n > 1 { // dumps spell out the default
			c.src.noEffect(c.tokens[0].from, harmless, "CACHE", "each node chooses the size of its blocks of numbers")
		}
	case c.accept("cycle"):
		return flag(true)
	case c.accept("no", "cycle"):
		return flag(false)
	case c.accept("owned", "by", "none"):
		o.Free = true
	case c.accept("owned", "by"):
		of := &Comment{}
		if err := c.commentedColumn(of); err != nil {
			return true, err
		}
		o.OwnedBy = ColumnOf{of.Name, of.Column}
	default:
		return false, nil
	}
	return true, nil
}

// signed takes a whole number.
func (c *cursor) signed() (int64, error) {
	pos := c.Pos()
	text, err := c.value()
	if err != nil {
		return 0, err
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return 0, c.src.Fail(pos, StateSyntax, "", "%q is not an integer in the range of bigint", shorten(text))
	}
	return n, nil
}

// SequenceCalls are the functions that work on a sequence which they are given by its name.
var SequenceCalls = []string{"nextval", "currval", "setval"}

// SequenceName is the name of a sequence in an expression: what nextval's first argument says, and where that stands, with a cast behind it.
type SequenceName struct {
	Name string
	Span
}

// SequencesOf finds the sequences that nextval takes numbers of in an expression of DEFAULT. A name that is computed isn't found.
func SequencesOf(text string) []SequenceName {
	src := &Source{Text: text}
	tokens, err := scan(src)
	if err != nil {
		return nil
	}
	c := newCursor(src, tokens)
	var out []SequenceName
	for c.i = 0; c.i+2 < len(tokens); c.i++ {
		if c.word(c.i) != "nextval" || tokens[c.i+1].tok != tokenOpen {
			continue
		}
		from := c.i + 2
		name, err := c.stringValue(tokens[from])
		if err != nil {
			continue
		}
		to := from + 1
		for to < len(tokens) && tokens[to].tok != tokenClose {
			to++
		}
		if to < len(tokens) {
			out = append(out, SequenceName{name, Span{tokens[c.i].from, tokens[to].to}})
		}
	}
	slices.Reverse(out) // so that one can be replaced after the other
	return out
}

// RelationIn returns the stored name of the relation that a text such as schema."Name" means to a session, as a cast to regclass reads it.
func RelationIn(text string, names Names) string {
	return (&Source{Text: text, Names: names}).nameIn(text, 0, len(text), nameRead)
}

// OwnedName is the name that PostgreSQL gives to what belongs to a table's column: the longer part is cut where they are too long together.
func OwnedName(table, column, kind string) string {
	for len(table)+len(column)+len(kind)+2 > MaxNameBytes {
		cut := &column
		if len(table) > len(column) {
			cut = &table
		}
		*cut = strings.ToValidUTF8((*cut)[:len(*cut)-1], "")
	}
	return table + "_" + column + "_" + kind
}
