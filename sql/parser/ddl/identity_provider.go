package ddl

import (
	"cmp"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// createProvider parses what follows CREATE [OR REPLACE] IDENTITY PROVIDER: name WITH (...) MAP {'value' | ALL} TO role [, ...].
func createProvider(c *cursor.Cursor, replace bool) (_ syntax.Statement, err error) {
	s := &syntax.ChangeProvider{Base: c.Base(), Verb: "CREATE", Lenient: replace, Options: map[string]string{}, Secrets: map[string]string{}}
	if s.Name, _, err = c.Name("the name of an identity provider"); err != nil || !c.Accept("with") || !c.AcceptToken(token.Open) {
		return nil, cmp.Or(err, c.Expected("WITH (issuer = '...', ...)"))
	}
	for more := true; more; more = c.AcceptToken(token.Comma) {
		o, secret, err := connectorOption(c)
		switch {
		case err != nil:
			return nil, err
		case s.Options[o.Name]+s.Secrets[o.Name] != "":
			return nil, c.Src.Fail(o.At, syntax.StateSyntax, "", "option %q is specified more than once", o.Name)
		case secret:
			s.Secrets[o.Name] = o.Value
		default:
			s.Options[o.Name] = o.Value
		}
	}
	if err := c.Require(token.Close, `"," or ")"`); err != nil || !c.Accept("map") {
		return nil, cmp.Or(err, c.Expected("MAP 'value' TO role, or MAP ALL TO role"))
	}
	for more := true; more && err == nil; more = c.AcceptToken(token.Comma) {
		var m syntax.RoleMapping
		m, err = roleMapping(c)
		s.Mappings = append(s.Mappings, m)
	}
	return s, cmp.Or(err, c.Finish())
}

func roleMapping(c *cursor.Cursor) (m syntax.RoleMapping, err error) {
	if at := c.Pos(); !c.Accept("all") {
		if m.Value, err = clause.QuotedString(c, "the value of a claim, or ALL"); m.Value == "" {
			return m, cmp.Or(err, c.Src.Fail(at, syntax.StateParameter, "", "the value of a claim cannot be empty"))
		}
	}
	if !c.Accept("to") {
		return m, c.Expected("TO")
	}
	m.Role, _, err = c.Name("the name of a role")
	return m, err
}

func dropProvider(c *cursor.Cursor) (_ syntax.Statement, err error) {
	s := &syntax.ChangeProvider{Base: c.Base(), Verb: "DROP", Lenient: c.Accept("if", "exists")}
	s.Name, _, err = c.Name("the name of an identity provider")
	return s, cmp.Or(err, c.Finish())
}
