package ddl

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/pgparser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// What a table can't have yet is refused by name, with what to do about it: tools for migrations show that to people who never wrote the SQL.

const tableConstraints = "tables support PRIMARY KEY, UNIQUE, foreign keys, NOT NULL, CHECK and DEFAULT"

// constraintAdvice is what to do about a constraint, by the first word of it.
var constraintAdvice = map[string]string{
	"collate": adviceText,
}

func refuseConstraint(c *cursor.Cursor, pos int, word string) error {
	return c.Src.Unsupported(pos, cmp.Or(constraintAdvice[word], tableConstraints), "%s in CREATE TABLE is not supported", constraintKind(word))
}

// excludes tells whether an EXCLUDE constraint comes, and not a column of that name.
func excludes(c *cursor.Cursor) bool {
	return c.Peek() == "exclude" && (c.Word(c.Index+1) == "using" || c.Index+1 < len(c.Tokens) && c.Tokens[c.Index+1].Kind == token.Open)
}

func constraintKind(word string) string {
	if word == "primary" {
		return "PRIMARY KEY"
	}
	return strings.ToUpper(word)
}

// statementAdvice is what to do about statements that are PostgreSQL's alone.
var statementAdvice = map[string]string{
	"call":     "run the statements in the block separately",
	"import":   adviceForeign,
	"load":     "omit it",
	"security": "omit it",
}

// StatementWords are the first words of the common statements, for spelling suggestions.
var StatementWords = []string{"select", "create", "drop", "alter", "show", "describe", "explain", "subscribe", "trace", "insert", "update", "delete", "merge", "truncate", "set", "reset"}

// UnsupportedStatement returns the error for an unknown statement with the given first word: 0A000 if it is valid in PostgreSQL, and otherwise a syntax
// error.
func UnsupportedStatement(c *cursor.Cursor, first string) error {
	pos := c.Pos()
	if s := syntax.Suggest(first, append(slices.Clone(StatementWords), "silence")); s != "" && len(first) > 3 {
		if _, err := pgparser.Parse(c.Src.Text[pos:c.End()]); err != nil {
			return c.Src.Fail(pos, syntax.StateSyntax, s, "syntax error near %q", syntax.Shorten(c.Text(0)))
		}
	}
	if _, err := pgparser.Parse(c.Src.Text[pos:c.End()]); err != nil {
		return c.Src.GrammarError(err, pos, c.End())
	}
	hint := statementAdvice[first]
	if first == "alter" {
		first += " " + c.Word(1)
		hint = "create a new object, copy the data with INSERT ... SELECT, and drop the old object"
	}
	return c.Src.Unsupported(pos, hint, "statement %s is not supported", strings.ToUpper(first))
}
