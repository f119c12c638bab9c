package ddl

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// otherThanColumns are the words behind ADD and DROP that aren't about a column.
var otherThanColumns = []string{"constraint", "primary", "exclude"}

// renameColumn parses what follows RENAME, unless that is TO.
func (p alterParser) renameColumn() (syntax.Statement, error) {
	p.Index++
	if p.Peek() == "constraint" && p.Word(p.Index+1) != "to" {
		return p.renameConstraint()
	}
	a, err := p.renamedColumn()
	if err != nil {
		return nil, err
	}
	return &syntax.AlterColumns{Base: p.target.Base, Kind: p.target.Kind, Name: p.target.Name, IfExists: p.target.IfExists, Actions: []syntax.ColumnAction{*a}}, p.Finish()
}

// renamedColumn parses [COLUMN] name TO name.
func (p alterParser) renamedColumn() (*syntax.ColumnAction, error) {
	p.Accept("column")
	a := &syntax.ColumnAction{What: syntax.ActionRename}
	var err error
	if a.Name, a.At, err = p.Name("a column"); err != nil {
		return nil, err
	}
	if !p.Accept("to") {
		return nil, p.Expected("TO and the column's new name")
	}
	to := syntax.ColumnDef{}
	if to.Name, to.At, err = p.Name("the column's new name"); err != nil {
		return nil, err
	}
	if err := syntax.CheckColumnName(p.Src, to); err != nil {
		return nil, err
	}
	a.To = to.Name
	return a, nil
}

// renameConstraint parses CONSTRAINT name TO name.
func (p alterParser) renameConstraint() (_ syntax.Statement, err error) {
	p.Index++
	s := &syntax.RenameConstraint{Base: p.target.Base, Table: p.target.Name, IfExists: p.target.IfExists}
	if s.Name, _, err = p.Name("the name of a constraint"); err != nil {
		return nil, err
	}
	if !p.Accept("to") {
		return nil, p.Expected("TO and the constraint's new name")
	}
	at := p.Pos()
	if s.To, _, err = p.Name("the constraint's new name"); err != nil {
		return nil, err
	}
	if err := syntax.CheckName(p.Src, at, s.To); err != nil {
		return nil, err
	}
	return s, p.Finish()
}

// columnActions parses actions on columns; not ok: what comes is something else.
func (p alterParser) columnActions() (st *syntax.AlterColumns, ok bool, err error) {
	st = &syntax.AlterColumns{Base: p.target.Base, Kind: p.target.Kind, Name: p.target.Name, IfExists: p.target.IfExists}
	for {
		first, second := p.Peek(), p.Word(p.Index+1)
		added := second
		if second == "constraint" {
			added = p.Word(p.Index + 3)
		}
		check := first == "drop" && second == "constraint" || first == "add" && slices.Contains([]string{"check", "unique", "foreign", "primary"}, added) ||
			first == "validate" && second == "constraint"
		if first != "add" && first != "drop" && first != "alter" && first != "validate" || !check && slices.Contains(otherThanColumns, second) || !hasColumns(p.target) {
			return nil, false, nil
		}
		p.Index++
		p.Accept("column")
		a := syntax.ColumnAction{What: first}
		switch {
		case check:
			err = constraintAction(p.Cursor, &a)
		case first == "add":
			err = addColumn(p.Cursor, st, &a)
		case first == "drop":
			a.Lenient = p.Accept("if", "exists")
			if a.Name, a.At, err = p.Name("a column"); err == nil && !p.Accept("restrict") {
				a.Cascade = p.Accept("cascade")
			}
		default:
			err = alterColumn(p.Cursor, &a)
		}
		if err != nil {
			return nil, true, err
		}
		if st.Actions = append(st.Actions, a); !p.AcceptToken(token.Comma) {
			return st, true, p.Finish()
		}
	}
}

func addColumn(c *cursor.Cursor, st *syntax.AlterColumns, a *syntax.ColumnAction) (err error) {
	a.Lenient = acceptIfNotExists(c)
	if a.ColumnDef, err = nameAndType(c); err != nil {
		return err
	}
	if err := syntax.CheckColumnName(c.Src, a.ColumnDef); err != nil {
		return err
	}
	t := &syntax.CreateTable{CreateStream: syntax.CreateStream{Base: st.Base, Name: st.Name}}
	pos := c.Pos()
	if err := (tableParser{c, t}).columnConstraints(&a.ColumnDef); err != nil {
		return err
	}
	if a.Identity != 0 {
		useOwnSequence(&a.ColumnDef)
	}
	if t.Key != nil {
		t.Uniques = append(t.Uniques, syntax.UniqueDef{Name: t.KeyName, At: pos, Columns: t.Key, Primary: true})
	}
	a.Checks, a.Uniques, a.References = t.CheckDefs, t.Uniques, t.References
	return nil
}

// constraintAction parses ADD [CONSTRAINT name] CHECK | UNIQUE | PRIMARY KEY | FOREIGN KEY ..., DROP CONSTRAINT [IF EXISTS] name and VALIDATE CONSTRAINT name behind
// their first word.
func constraintAction(c *cursor.Cursor, a *syntax.ColumnAction) (err error) {
	if a.What == "validate" {
		a.What = syntax.ActionValidate
		c.Index++
		a.Name, a.At, err = c.Name("the name of a constraint")
		return err
	}
	if a.What == "drop" {
		a.What = syntax.ActionDropCheck
		c.Index++
		a.Lenient = c.Accept("if", "exists")
		if a.Name, a.At, err = c.Name("the name of a constraint"); err == nil && !c.Accept("restrict") {
			a.Cascade = c.Accept("cascade")
		}
		return err
	}
	a.What = syntax.ActionAddCheck
	name, err := constraintName(c)
	if err != nil {
		return err
	}
	switch c.Peek() {
	case "primary":
		d, err := laterKey(c, name)
		a.What, a.Uniques = syntax.ActionAddKey, []syntax.UniqueDef{d}
		return err
	case "unique", "foreign":
		t := &syntax.CreateTable{}
		err := tableParser{c, t}.tableConstraint(name)
		a.What, a.Uniques, a.References = syntax.ActionAddKey, t.Uniques, t.References
		return err
	}
	d, err := checkConstraint(c, name)
	a.Checks = []syntax.CheckDef{d}
	return err
}

// alterColumn parses what follows ALTER COLUMN.
func alterColumn(c *cursor.Cursor, a *syntax.ColumnAction) (err error) {
	if a.Name, a.At, err = c.Name("a column"); err != nil {
		return err
	}
	switch {
	case c.Accept("set", "default"):
		a.What = syntax.ActionSetDefault
		c.Index--
		a.Expr, err = defaultExpression(c)
		return err
	case c.Accept("drop", "default"):
		a.What = syntax.ActionDropDefault
	case c.Accept("drop", "identity"):
		a.What, a.Lenient = syntax.ActionNoIdentity, c.Accept("if", "exists")
	case c.Peek() == "add" && c.Word(c.Index+1) == "generated":
		a.What = syntax.ActionAddIdentity
		c.Index++
		return laterIdentity(c, &a.ColumnDef)
	case c.Accept("set", "not", "null"):
		a.What = syntax.ActionSetNotNull
	case c.Accept("drop", "not", "null"):
		a.What = syntax.ActionDropNotNull
	case c.Accept("type"), c.Accept("set", "data", "type"):
		a.What = syntax.ActionType
		t, err := clause.TypeName(c)
		if err != nil {
			return err
		}
		if a.JSON, a.Shadow = t.Name == "json", t.Shadow(); t.IsUserDefined() {
			a.Of = &t
		} else if a.Type, a.Limit, err = t.ResolveColumn(c.Src); err != nil {
			return err
		}
		if a.Cast = c.Peek() == "using" && sameCast(c, a); a.Cast {
			return nil
		}
		if c.Peek() == "collate" {
			return c.Src.Unsupported(c.Pos(), "add a new column and fill it with UPDATE", "%s in ALTER COLUMN is not supported", strings.ToUpper(c.Peek()))
		}
		if c.Peek() == "using" {
			a.Expr, err = usingExpression(c, a)
			return err
		}
	case c.Peek() == "restart":
		return c.Src.Unsupported(c.Pos(), "write ALTER SEQUENCE table_column_seq RESTART WITH ...", "RESTART in ALTER TABLE is not supported")
	default:
		return c.Expected("SET DEFAULT, DROP DEFAULT, SET NOT NULL, DROP NOT NULL or TYPE")
	}
	return nil
}

// sameCast parses USING that casts the column to its new type and does nothing else, which TYPE does by itself: tools write it always.
func sameCast(c *cursor.Cursor, a *syntax.ColumnAction) bool {
	from, open := c.Index, 0
	for c.Index++; c.AcceptToken(token.Open); {
		open++
	}
	call := c.Accept("cast")
	if call && c.AcceptToken(token.Open) {
		open++
	}
	name, _, err := c.Name("the column")
	same := err == nil && name == a.Name
	if same && (call && c.Accept("as") || !call && c.AcceptToken(token.Cast)) {
		to := syntax.ColumnDef{}
		if t, err := clause.TypeName(c); err != nil {
			same = false
		} else if a.Of != nil {
			same = t.Name == a.Of.Name && t.Array == a.Of.Array
		} else if to.Type, to.Limit, err = t.ResolveColumn(c.Src); err != nil || to.Type != a.Type || to.Limit.String() != a.Limit.String() {
			same = false
		}
	}
	for ; same && open > 0; open-- {
		same = c.AcceptToken(token.Close)
	}
	if same = same && (c.Done() || c.Tokens[c.Index].Kind == token.Comma); !same {
		c.Index = from
	}
	return same
}

// usingExpression parses USING and its expression. A cast to a type that somebody has made is left out where it is all that the expression does last, as the
// column's new values are of that type anyway.
func usingExpression(c *cursor.Cursor, a *syntax.ColumnAction) (syntax.Span, error) {
	c.Index++
	from := c.Index
	for depth := 0; !c.Done() && (depth > 0 || c.Tokens[c.Index].Kind != token.Comma); c.Index++ {
		depth += c.Tokens[c.Index].Depth()
	}
	if c.Index == from {
		return syntax.Span{}, c.Expected("an expression")
	}
	end := c.Index
	for a.Of != nil && c.Tokens[from].Kind == token.Open && c.Closing(from) == end-1 {
		from, end = from+1, end-1
	}
	out := syntax.Span{From: c.Tokens[from].From, To: c.Tokens[end-1].To}
	e, err := convert.Expression(c.Src, out, "the expression of USING")
	if err != nil {
		return out, err
	}
	if _, last := e.(*syntax.CastTo); !last || a.Of == nil {
		return out, nil
	}
	for i, depth := from, 0; i < end; i++ {
		if depth += c.Tokens[i].Depth(); depth == 0 && c.Tokens[i].Kind == token.Cast {
			k := *c
			k.Index = i + 1
			if t, err := clause.TypeName(&k); err == nil && k.Index == end && t.Name == a.Of.Name && t.Array == a.Of.Array {
				out.To = c.Tokens[i-1].To
			}
		}
	}
	return out, nil
}
