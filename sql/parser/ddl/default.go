package ddl

import (
	"slices"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// A column's DEFAULT is kept as it was written, and checked anew in each statement that uses it: what it means, now()
// for one, is the statement's.

// constraintWords may follow DEFAULT's expression.
var constraintWords = []string{"not", "null", "primary", "unique", "check", "references", "generated", "collate", "constraint", "default"}

// defaultValue parses DEFAULT expression.
func defaultValue(c *cursor.Cursor, col *syntax.ColumnDef) error {
	s, err := defaultExpression(c)
	if err != nil {
		return err
	}
	col.Def, col.DefAt = convert.StoredExpression(c.Src, s), s
	return nil
}

// defaultExpression parses DEFAULT and returns where the expression stands.
func defaultExpression(c *cursor.Cursor) (syntax.Span, error) {
	c.Index++
	start := c.Index
	for depth := 0; !c.Done(); c.Index++ {
		t := c.Tokens[c.Index].Kind
		if depth == 0 && (t == token.Comma || t == token.Close || c.Index > start && slices.Contains(constraintWords, c.Peek())) {
			break
		}
		depth += c.Tokens[c.Index].Depth()
	}
	if c.Index == start {
		return syntax.Span{}, c.Expected("a DEFAULT expression")
	}
	return syntax.Span{From: c.Tokens[start].From, To: c.Tokens[c.Index-1].To}, nil
}

// randomDefault parses DEFAULT gen_random_uuid(), if it is that.
func randomDefault(c *cursor.Cursor, col *syntax.ColumnDef) bool {
	start := c.Index
	if s, err := defaultExpression(c); err == nil {
		if e, err := convert.Expression(c.Src, s, "a DEFAULT expression"); err == nil && syntax.IsRandomUUID(e) && col.Type == record.UUID {
			col.Def = syntax.RandomUUID
			return true
		}
	}
	c.Index = start
	return false
}
