package syntax

import (
	"slices"

	pgquery "github.com/pganalyze/pg_query_go/v6"
)

// AlterColumns is ALTER TABLE|STREAM [IF EXISTS] name ADD|DROP|ALTER [COLUMN] ..., .... or SET (option = value, ...). PlanAlter checks it, and
// ChangedReading what SET does.
type AlterColumns struct {
	Base
	Kind     ObjectKind // empty: any, as ALTER TABLE has it
	Name     string
	IfExists bool
	Actions  []ColumnAction
	Options  []Option // of SET (...)
}

// RenameConstraint is ALTER TABLE [IF EXISTS] table RENAME CONSTRAINT name TO name.
type RenameConstraint struct {
	Base
	Table    string
	Name, To string
	IfExists bool
}

// ColumnAction is one action as it was written.
type ColumnAction struct {
	ColumnDef            // the column; of ADD and TYPE with its type
	What      string     // of columnActions
	Lenient   bool       // IF [NOT] EXISTS
	Cascade   bool       // of DROP
	To        string     // of RENAME
	Checks    []CheckDef // of ADD
	// Uniques and References are of ADD, too.
	Uniques    []UniqueDef
	References []ReferenceDef
	Expr       Span // of DEFAULT, and of USING behind TYPE
	Cast       bool // USING casts the column to its new type, and does nothing else
}

// What ALTER does to a column.
const (
	ActionAdd         = "add"
	ActionDrop        = "drop"
	ActionSetDefault  = "set default"
	ActionDropDefault = "drop default"
	ActionSetNotNull  = "set not null"
	ActionDropNotNull = "drop not null"
	ActionType        = "type"
	ActionRename      = "rename"
	ActionAddCheck    = "add constraint"
	ActionDropCheck   = "drop constraint" // or another one
	ActionAddKey      = "add key"         // PRIMARY KEY, UNIQUE or a foreign key
	ActionValidate    = "validate constraint"
	ActionAddIdentity = "add identity"
	ActionNoIdentity  = "drop identity"
)

// otherThanColumns are the words behind ADD and DROP that aren't about a column.
var otherThanColumns = []string{"constraint", "primary", "exclude"}

// renameColumn takes what stands behind RENAME, unless that is TO.
func (c *cursor) renameColumn(r *Rename) (Statement, error) {
	c.i++
	if c.word(c.i) == "constraint" && c.word(c.i+1) != "to" {
		return c.renameConstraint(r)
	}
	c.accept("column")
	a := ColumnAction{What: ActionRename}
	var err error
	if a.Name, a.At, err = c.name("a column"); err != nil {
		return nil, err
	}
	if !c.accept("to") {
		return nil, c.expect("TO and the column's new name")
	}
	to := ColumnDef{}
	if to.Name, to.At, err = c.name("the column's new name"); err != nil {
		return nil, err
	}
	if err := CheckColumnName(c.src, to); err != nil {
		return nil, err
	}
	a.To = to.Name
	return &AlterColumns{Base: r.Base, Kind: r.Kind, Name: r.Name, IfExists: r.IfExists, Actions: []ColumnAction{a}}, c.finish()
}

// renameConstraint takes CONSTRAINT name TO name.
func (c *cursor) renameConstraint(r *Rename) (_ Statement, err error) {
	c.i++
	s := &RenameConstraint{Base: r.Base, Table: r.Name, IfExists: r.IfExists}
	if s.Name, _, err = c.name("the name of a constraint"); err != nil {
		return nil, err
	}
	if !c.accept("to") {
		return nil, c.expect("TO and the constraint's new name")
	}
	at := c.Pos()
	if s.To, _, err = c.name("the constraint's new name"); err != nil {
		return nil, err
	}
	if err := CheckName(c.src, at, s.To); err != nil {
		return nil, err
	}
	return s, c.finish()
}

// columnActions takes actions on columns; not ok: what comes is something else.
func (c *cursor) columnActions(r *Rename) (st *AlterColumns, ok bool, err error) {
	st = &AlterColumns{Base: r.Base, Kind: r.Kind, Name: r.Name, IfExists: r.IfExists}
	for {
		first, second := c.word(c.i), c.word(c.i+1)
		added := second
		if second == "constraint" {
			added = c.word(c.i + 3)
		}
		check := first == "drop" && second == "constraint" || first == "add" && slices.Contains([]string{"check", "unique", "foreign", "primary"}, added) ||
			first == "validate" && second == "constraint"
		if first != "add" && first != "drop" && first != "alter" && first != "validate" || !check && slices.Contains(otherThanColumns, second) || !r.hasColumns() {
			return nil, false, nil
		}
		c.i++
		c.accept("column")
		a := ColumnAction{What: first}
		switch {
		case check:
			err = c.constraintAction(&a)
		case first == "add":
			err = c.addColumn(st, &a)
		case first == "drop":
			a.Lenient = c.accept("if", "exists")
			if a.Name, a.At, err = c.name("a column"); err == nil && !c.accept("restrict") {
				a.Cascade = c.accept("cascade")
			}
		default:
			err = c.alterColumn(&a)
		}
		if err != nil {
			return nil, true, err
		}
		if st.Actions = append(st.Actions, a); !c.acceptToken(tokenComma) {
			return st, true, c.finish()
		}
	}
}

func (c *cursor) addColumn(st *AlterColumns, a *ColumnAction) (err error) {
	a.Lenient = c.ifNotExists()
	if a.ColumnDef, err = c.nameAndType(); err != nil {
		return err
	}
	if err := CheckColumnName(c.src, a.ColumnDef); err != nil {
		return err
	}
	t := &CreateTable{CreateStream: CreateStream{Base: st.Base, Name: st.Name}}
	pos := c.Pos()
	if err := c.columnConstraints(t, &a.ColumnDef); err != nil {
		return err
	}
	if a.Identity != 0 {
		a.numberedApart()
	}
	if t.Key != nil {
		t.Uniques = append(t.Uniques, UniqueDef{Name: t.KeyName, At: pos, Columns: t.Key, Primary: true})
	}
	a.Checks, a.Uniques, a.References = t.CheckDefs, t.Uniques, t.References
	return nil
}

// constraintAction takes ADD [CONSTRAINT name] CHECK | UNIQUE | PRIMARY KEY | FOREIGN KEY ..., DROP CONSTRAINT [IF EXISTS] name and VALIDATE CONSTRAINT name behind
// their first word.
func (c *cursor) constraintAction(a *ColumnAction) (err error) {
	if a.What == "validate" {
		a.What = ActionValidate
		c.i++
		a.Name, a.At, err = c.name("the name of a constraint")
		return err
	}
	if a.What == "drop" {
		a.What = ActionDropCheck
		c.i++
		a.Lenient = c.accept("if", "exists")
		if a.Name, a.At, err = c.name("the name of a constraint"); err == nil && !c.accept("restrict") {
			a.Cascade = c.accept("cascade")
		}
		return err
	}
	a.What = ActionAddCheck
	name, err := c.constraintName()
	if err != nil {
		return err
	}
	switch c.word(c.i) {
	case "primary":
		d, err := c.laterKey(name)
		a.What, a.Uniques = ActionAddKey, []UniqueDef{d}
		return err
	case "unique", "foreign":
		t := &CreateTable{}
		err := c.tableConstraint(t, name)
		a.What, a.Uniques, a.References = ActionAddKey, t.Uniques, t.References
		return err
	}
	d, err := c.check(name)
	a.Checks = []CheckDef{d}
	return err
}

// alterColumn takes what stands behind ALTER COLUMN.
func (c *cursor) alterColumn(a *ColumnAction) (err error) {
	if a.Name, a.At, err = c.name("a column"); err != nil {
		return err
	}
	switch {
	case c.accept("set", "default"):
		a.What = ActionSetDefault
		c.i--
		a.Expr, err = c.defaultExpression()
		return err
	case c.accept("drop", "default"):
		a.What = ActionDropDefault
	case c.accept("drop", "identity"):
		a.What, a.Lenient = ActionNoIdentity, c.accept("if", "exists")
	case c.word(c.i) == "add" && c.word(c.i+1) == "generated":
		a.What = ActionAddIdentity
		c.i++
		return c.laterIdentity(&a.ColumnDef)
	case c.accept("set", "not", "null"):
		a.What = ActionSetNotNull
	case c.accept("drop", "not", "null"):
		a.What = ActionDropNotNull
	case c.accept("type"), c.accept("set", "data", "type"):
		a.What = ActionType
		t, err := c.typeName()
		if err != nil {
			return err
		}
		if a.JSON, a.Shadow = t.Name == "json", t.shadow(); t.made() {
			a.Of = &t
		} else if a.Type, a.Limit, err = t.column(c.src); err != nil {
			return err
		}
		if a.Cast = c.word(c.i) == "using" && c.sameCast(a); a.Cast {
			return nil
		}
		if c.word(c.i) == "collate" {
			return c.src.Unsupported(c.Pos(), "add a new column and fill it with UPDATE", "%s in ALTER COLUMN is not supported", upper(c.word(c.i)))
		}
		if c.word(c.i) == "using" {
			a.Expr, err = c.using(a)
			return err
		}
	case c.word(c.i) == "restart":
		return c.src.Unsupported(c.Pos(), "write ALTER SEQUENCE table_column_seq RESTART WITH ...", "RESTART in ALTER TABLE is not supported")
	default:
		return c.expect("SET DEFAULT, DROP DEFAULT, SET NOT NULL, DROP NOT NULL or TYPE")
	}
	return nil
}

// sameCast takes USING that casts the column to its new type and does nothing else, which TYPE does by itself: tools write it always.
func (c *cursor) sameCast(a *ColumnAction) bool {
	from, open := c.i, 0
	for c.i++; c.acceptToken(tokenOpen); {
		open++
	}
	call := c.accept("cast")
	if call && c.acceptToken(tokenOpen) {
		open++
	}
	name, _, err := c.name("the column")
	same := err == nil && name == a.Name
	if same && (call && c.accept("as") || !call && c.acceptToken(pgquery.Token_TYPECAST)) {
		to := ColumnDef{}
		if t, err := c.typeName(); err != nil {
			same = false
		} else if a.Of != nil {
			same = t.Name == a.Of.Name && t.Array == a.Of.Array
		} else if to.Type, to.Limit, err = t.column(c.src); err != nil || to.Type != a.Type || to.Limit.String() != a.Limit.String() {
			same = false
		}
	}
	for ; same && open > 0; open-- {
		same = c.acceptToken(tokenClose)
	}
	if same = same && (c.done() || c.tokens[c.i].tok == tokenComma); !same {
		c.i = from
	}
	return same
}

// using takes USING and its expression. A cast to a type that somebody has made is left out where it is all that the expression does last, as the
// column's new values are of that type anyway.
func (c *cursor) using(a *ColumnAction) (Span, error) {
	c.i++
	from := c.i
	for depth := 0; !c.done() && (depth > 0 || c.tokens[c.i].tok != tokenComma); c.i++ {
		depth += c.tokens[c.i].depth()
	}
	if c.i == from {
		return Span{}, c.expect("an expression")
	}
	end := c.i
	for a.Of != nil && c.tokens[from].tok == tokenOpen && c.closing(from) == end-1 {
		from, end = from+1, end-1
	}
	out := Span{c.tokens[from].from, c.tokens[end-1].to}
	e, err := ParseExpression(c.src, out, "the expression of USING")
	if err != nil {
		return out, err
	}
	if _, last := e.(*CastTo); !last || a.Of == nil {
		return out, nil
	}
	for i, depth := from, 0; i < end; i++ {
		if depth += c.tokens[i].depth(); depth == 0 && c.tokens[i].tok == pgquery.Token_TYPECAST {
			k := *c
			k.i = i + 1
			if t, err := k.typeName(); err == nil && k.i == end && t.Name == a.Of.Name && t.Array == a.Of.Array {
				out.To = c.tokens[i-1].to
			}
		}
	}
	return out, nil
}
