package ddl

import (
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// generatedAs parses (expression) STORED.
func generatedAs(c *cursor.Cursor, pos int, col *syntax.ColumnDef) error {
	c.Index-- // which stands for the word CHECK
	d, err := checkConstraint(c, "")
	if err != nil {
		return err
	}
	if c.Peek() == "virtual" {
		return c.Src.Unsupported(c.Pos(), "write STORED", "virtual generated columns are not supported")
	}
	if !c.Accept("stored") {
		return c.Expected("STORED")
	}
	if col.Def != "" {
		return c.Src.Fail(pos, syntax.StateSyntax, "", "both default and generation expression specified for column %q", col.Name)
	}
	col.Generated, col.GeneratedAt = convert.StoredExpression(c.Src, d.Expr), d.Expr.From
	return nil
}

// generated parses GENERATED ALWAYS | BY DEFAULT AS IDENTITY [(START WITH n)].
func generated(c *cursor.Cursor, col *syntax.ColumnDef) error {
	pos := c.Pos()
	c.Index++
	switch {
	case c.Accept("always", "as", "identity"):
		col.Identity = millracev1.Identity_IDENTITY_ALWAYS
	case c.Accept("by", "default", "as", "identity"):
		col.Identity = millracev1.Identity_IDENTITY_BY_DEFAULT
	case c.Accept("always", "as"):
		return generatedAs(c, pos, col)
	default:
		return c.Expected("ALWAYS AS IDENTITY or BY DEFAULT AS IDENTITY")
	}
	if col.Type != record.BigInt {
		return c.Src.Fail(col.At, syntax.StateParameter, "", "identity column type must be smallint, integer, or bigint")
	}
	col.NotNull = true
	if !c.AcceptToken(token.Open) {
		return nil
	}
	o := &syntax.SequenceOptions{}
	if c.Accept("sequence", "name") {
		var err error
		if o.Name, _, err = clause.NewRelation(c, "the sequence's name"); err != nil {
			return err
		}
	}
	if err := sequenceOptions(c, o); err != nil {
		return err
	}
	switch {
	case o.Type != "" || o.Restart || o.Free || o.OwnedBy != syntax.ColumnOf{}:
		return c.Src.Fail(o.At, syntax.StateSyntax, "", "invalid option of an identity column")
	case o.Name == "" && o.Increment == nil && o.Min == nil && o.Max == nil && !o.NoMin && !o.NoMax && o.Cycle == nil && (o.Start == nil || *o.Start > 0):
		if o.Start != nil {
			col.Start = *o.Start
		}
	default:
		col.Numbers = o
	}
	return c.Require(token.Close, `an option or ")"`)
}

// laterIdentity parses GENERATED ALWAYS | BY DEFAULT AS IDENTITY [(options)] of a column that is there, which has a sequence of its own for it.
func laterIdentity(c *cursor.Cursor, col *syntax.ColumnDef) error {
	pos := c.Pos()
	col.Type = record.BigInt // as far as is known here
	if err := generated(c, col); err != nil {
		return err
	}
	if col.Identity == 0 {
		return c.Src.Unsupported(pos, "add a new column instead", "ADD GENERATED of an expression is not supported")
	}
	col.NotNull = false
	useOwnSequence(col)
	return nil
}

// useOwnSequence lets the column have a sequence of its own.
func useOwnSequence(col *syntax.ColumnDef) {
	if col.Numbers != nil {
		return
	}
	col.Numbers = &syntax.SequenceOptions{At: col.At}
	if col.Start > 0 {
		col.Numbers.Start = &col.Start
	}
}
