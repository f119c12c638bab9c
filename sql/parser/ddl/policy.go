package ddl

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// changePolicy parses CREATE, ALTER and DROP POLICY.
func changePolicy(c *cursor.Cursor) (_ syntax.Statement, err error) {
	s := &syntax.ChangePolicy{Base: c.Base(), Verb: strings.ToUpper(c.Word(0))}
	c.Index = 2
	s.IfExists = s.Verb == "DROP" && c.Accept("if", "exists")
	if s.Name, _, err = c.Name("the name of a policy"); err != nil || !c.Accept("on") {
		return nil, cmp.Or(err, c.Expected("ON"))
	}
	if s.On, _, err = clause.Relation(c, "the name of a relation"); err != nil {
		return nil, err
	}
	switch {
	case s.Verb == "DROP":
		_ = c.Accept("cascade") || c.Accept("restrict") // nothing depends on a policy
	case s.Verb == "ALTER" && c.Accept("rename", "to"):
		s.Rename, _, err = c.Name("the new name")
	default:
		err = policyClauses(c, s)
	}
	return s, cmp.Or(err, c.Finish())
}

func policyClauses(c *cursor.Cursor, s *syntax.ChangePolicy) (err error) {
	if s.Verb == "CREATE" {
		s.Restrictive = !c.Accept("as", "permissive") && c.Accept("as", "restrictive")
		if !c.Accept("for", "all") && c.Accept("for") {
			if s.Command = c.Peek(); !slices.Contains([]string{"select", "insert", "update", "delete"}, s.Command) {
				return c.Expected("ALL, SELECT, INSERT, UPDATE or DELETE")
			}
			c.Index++
		}
	}
	for more := c.Accept("to"); more && err == nil; more = c.AcceptToken(token.Comma) {
		var role syntax.ChangeOwner
		err = ownerRole(c, &role)
		s.To = append(s.To, role.Owner)
	}
	if err == nil && c.Accept("using") {
		s.Using, err = policyCondition(c)
	}
	if err == nil && c.Accept("with", "check") {
		s.Check, err = policyCondition(c)
	}
	return err
}

// policyCondition parses a condition in parentheses, and returns its text with the names resolved.
func policyCondition(c *cursor.Cursor) (string, error) {
	if err := c.Require(token.Open, `"("`); err != nil {
		return "", err
	}
	end := c.Closing(c.Index - 1)
	if end <= c.Index || end >= len(c.Tokens) {
		return "", c.Expected(`a condition and ")"`)
	}
	span := syntax.Span{From: c.Pos(), To: c.Tokens[end-1].To}
	c.Index = end + 1
	_, err := convert.Expression(c.Src, span, "the condition of a policy")
	return c.Src.Stored(span.From, span.To), err
}

// setProtection parses the actions of syntax.SetProtection. It returns nil, and consumes nothing, if the statement has any other action.
func (p alterParser) setProtection() *syntax.SetProtection {
	s, start := &syntax.SetProtection{Base: p.target.Base, Kind: p.target.Kind, Name: p.target.Name, IfExists: p.target.IfExists}, p.Index
	for more := true; more; more = p.AcceptToken(token.Comma) {
		on := new(p.Peek() == "enable" || p.Peek() == "force")
		switch {
		case p.Accept("enable", "row", "level", "security"), p.Accept("disable", "row", "level", "security"):
			s.RowSecurity = on
		case p.Accept("force", "row", "level", "security"), p.Accept("no", "force", "row", "level", "security"):
			s.Force = on
		case p.Accept("enable", "read", "audit"), p.Accept("disable", "read", "audit"):
			s.AuditReads = on
		default:
			p.Index = start
			return nil
		}
	}
	return s
}
