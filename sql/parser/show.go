package parser

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/parser/ddl"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

func show(c *cursor.Cursor) (*syntax.Show, error) {
	c.Index = 1
	s := &syntax.Show{Base: c.Base()}
	if c.Accept("materialized", "views") {
		s.What = "views"
		return s, c.Finish()
	}
	if c.Accept("resource", "groups") {
		s.What = "resource groups"
		return s, c.Finish()
	}
	if named, err := showNamed(c, s); named {
		return s, err
	}
	if c.Accept("identity", "providers") {
		s.What = "identity providers"
		return s, c.Finish()
	}
	if c.Accept("grants") {
		s.What = "grants"
		return s, showGrants(c, s)
	}
	var err error
	if s.What, err = clause.SettingName(c, "ROLES, GRANTS, TOKENS, STREAMS, TABLES, TOPICS, GROUPS, VIEWS, SOURCES, SINKS, CONNECTIONS, SECRETS, NODES, ALERTS, RECEIVERS, SILENCES, PROBLEMS or a setting"); err != nil {
		return nil, err
	}
	return s, c.Finish()
}

// showGrants parses ON [TABLE | ... | CONNECTION | SCHEMA] name, or FOR role.
func showGrants(c *cursor.Cursor, s *syntax.Show) (err error) {
	switch {
	case c.Done():
		return nil
	case c.Accept("for"):
		s.Of = "role"
		if c.Accept("current_user") {
			return c.Finish()
		}
		s.Name, _, err = c.Name("the name of a role")
	case c.Accept("on"):
		s.Of = "relation"
		if c.Index+1 < len(c.Tokens) && c.Tokens[c.Index+1].Kind != token.Dot {
			switch w := c.Peek(); {
			case c.Accept("dashboard"):
				s.Of = "dashboard"
				s.Name, _, err = c.Name("the name of a dashboard")
				return cmp.Or(err, c.Finish())
			case w == "connection", w == "schema":
				s.Of = w
				c.Index++
			case c.Accept("materialized", "view"):
			case w == "table", slices.Contains(ddl.GrantKinds, w):
				c.Index++
			}
		}
		s.Name, _, err = clause.Relation(c, "the name of a relation")
	default:
		return c.Expected("ON and a name, or FOR and a role")
	}
	return cmp.Or(err, c.Finish())
}

// showNamed parses SHOW GROUP, SUBJECT, PARTITIONS, READERS and TARGETS FROM, which are followed by a name. It reports whether the statement is one of them.
func showNamed(c *cursor.Cursor, s *syntax.Show) (named bool, err error) {
	switch s.What = c.Peek(); s.What {
	case "group", "subject":
		c.Index++
		s.Name, err = clause.KafkaName(c, "the name of a "+s.What)
	case "partitions", "readers":
		c.Index++
		s.Name, _, err = clause.Relation(c, "the name of a relation")
	case "targets":
		if !c.Accept("targets", "from") {
			return false, nil
		}
		s.Name, _, err = clause.Relation(c, "the name of a stream")
	default:
		return false, nil
	}
	return true, cmp.Or(err, c.Finish())
}

func showCreate(c *cursor.Cursor) (*syntax.Describe, error) {
	c.Index = 2
	d := &syntax.Describe{Base: c.Base(), Create: true}
	if i := c.Index + 1; i < len(c.Tokens) && (c.Peek() != "public" || c.Tokens[i].Kind != token.Dot) {
		switch {
		case c.Accept("function"), c.Accept("aggregate"):
			f, _, err := ddl.FunctionName(c, syntax.NameCalled)
			if err != nil {
				return nil, err
			}
			d.Kind, d.Function = syntax.ObjectFunction, &f
			return d, c.Finish()
		case c.Tokens[i].Kind != token.Dot && c.Accept("dashboard"):
			var err error
			d.Kind = syntax.ObjectDashboard
			d.Name, _, err = c.Name("the name of a dashboard")
			return d, cmp.Or(err, c.Finish())
		case c.Tokens[i].Kind != token.Dot && c.Accept("queue"):
			d.Kind = syntax.ObjectQueue
		case c.Accept("receiver"):
			d.Kind = syntax.ObjectReceiver
		case c.Accept("sink"):
			d.Kind = syntax.ObjectSink
		case c.Accept("connection"):
			d.Kind = syntax.ObjectConnection
		case c.Accept("secret"):
			d.Kind = syntax.ObjectSecret
		default:
			_ = c.Accept("stream") || c.Accept("source") || c.Accept("table") || c.Accept("view") || c.Accept("materialized", "view") || c.Accept("alert") ||
				c.Tokens[i].Kind != token.Dot && c.Accept("metric")
		}
	}
	var err error
	if d.Name, _, err = clause.Relation(c, "the name of a stream, table or view"); err != nil {
		return nil, err
	}
	return d, c.Finish()
}

func describe(c *cursor.Cursor) (*syntax.Describe, error) {
	c.Index = 1
	d := &syntax.Describe{Base: c.Base()}
	var err error
	if d.Name, _, err = clause.Relation(c, "the name of a stream, table or view"); err != nil {
		return nil, err
	}
	return d, c.Finish()
}
