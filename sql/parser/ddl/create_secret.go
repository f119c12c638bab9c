package ddl

import (
	"strings"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
)

// maxSecretSource bounds the path of a secret's file, or the name of its variable, in bytes.
const maxSecretSource = 4096

const secretAdvice = "write CREATE SECRET name FROM FILE '/run/secrets/name' for a file on each node, or FROM ENV 'NAME' for an environment variable"

// nameOrReplaced parses what stands between CREATE and an object that can be replaced, and its name.
func nameOrReplaced(c *cursor.Cursor, what string, replace bool) (name string, ifNotExists bool, err error) {
	at := c.Pos()
	if ifNotExists = acceptIfNotExists(c); ifNotExists && replace {
		return "", false, c.Src.Fail(at, syntax.StateSyntax, "use only one of them", "syntax error: OR REPLACE cannot be combined with IF NOT EXISTS")
	}
	name, pos, err := c.Name(what)
	if err != nil {
		return "", false, err
	}
	return name, ifNotExists, syntax.CheckName(c.Src, pos, name)
}

func createSecret(c *cursor.Cursor, replace bool) (*syntax.CreateSecret, error) {
	s := &syntax.CreateSecret{Base: c.Base(), Replace: replace}
	var err error
	if s.Name, s.IfNotExists, err = nameOrReplaced(c, "the secret's name", replace); err != nil {
		return nil, err
	}
	// What stands elsewhere may be the secret itself, which no message repeats.
	from := c.Pos()
	into := &s.File
	switch {
	case c.Accept("from", "file"):
	case c.Accept("from", "env"):
		into = &s.Env
	default:
		return nil, c.Src.Unsupported(from, secretAdvice, "a secret's value cannot be written in the statement")
	}
	pos := c.Pos()
	if !c.Done() && into == &s.Env && c.Peek() != "" { // variables are told apart by case
		s.Env = c.Text(c.Index)
		c.Index++
	} else if *into, err = clause.Value(c); err != nil {
		return nil, c.Src.Fail(pos, syntax.StateSyntax, secretAdvice, "syntax error: expected a string after FROM")
	}
	if v := *into; strings.TrimSpace(v) == "" || len(v) > maxSecretSource || strings.ContainsFunc(v, func(r rune) bool { return r < ' ' || r == 0x7f }) {
		return nil, c.Src.Fail(pos, syntax.StateParameter, secretAdvice, "the file or variable name must be 1 to %d bytes long, without control characters", maxSecretSource)
	}
	if strings.Contains(s.Env, "=") {
		return nil, c.Src.Fail(pos, syntax.StateParameter, "write only the name of the variable", "an environment variable name cannot contain %q", "=")
	}
	if !c.Done() {
		return nil, c.Src.Fail(c.Pos(), syntax.StateSyntax, "expected the end of the statement", "syntax error")
	}
	return s, nil
}
