package ddl

import (
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// Drop parses DROP.
func Drop(c *cursor.Cursor) (syntax.Statement, error) {
	if c.Word(1) == "policy" {
		return changePolicy(c)
	}
	if isResourceGroup(c) {
		return changeResourceGroup(c)
	}
	c.Index = 1
	switch c.Word(1) {
	case "role", "user", "group":
		if c.Word(2) == "mapping" {
			return dropOther(c)
		}
		return dropRole(c)
	case "owned":
		return dropOwned(c)
	case "schema":
		return dropSchema(c)
	}
	d := &syntax.Drop{Base: c.Base()}
	switch {
	case c.Accept("stream"), c.Accept("source"):
		d.Kind = syntax.ObjectStream
	case c.Accept("table"):
		d.Kind = syntax.ObjectTable
	case c.Accept("materialized", "view"):
		d.Kind = syntax.ObjectView
	case c.Accept("identity", "provider"):
		return dropProvider(c)
	case c.Accept("rules"):
		return dropRules(c)
	case c.Accept("view"), c.Accept("metric"):
		d.Kind = syntax.ObjectPlainView
	case c.Accept("alert"):
		d.Kind = syntax.ObjectAlert
	case c.Accept("receiver"):
		d.Kind = syntax.ObjectReceiver
	case c.Accept("sink"):
		d.Kind = syntax.ObjectSink
	case c.Accept("queue"):
		d.Kind = syntax.ObjectQueue
	case c.Accept("connection"):
		d.Kind = syntax.ObjectConnection
	case c.Accept("secret"):
		d.Kind = syntax.ObjectSecret
	case c.Accept("type"):
		d.Kind = syntax.ObjectType
	case c.Accept("function"), c.Accept("routine"), c.Accept("aggregate"):
		return dropFunction(c)
	case c.Accept("domain"):
		d.Kind = syntax.ObjectDomain
	case c.Accept("sequence"):
		d.Kind = syntax.ObjectSequence
	case c.Accept("token"):
		d.Kind = syntax.ObjectToken
	case c.Accept("silence"):
		return dropSilence(c, d)
	case c.Accept("dashboard"):
		return dropDashboard(c, d)
	case c.Accept("index"):
		return dropIndex(c, d)
	default:
		return dropOther(c)
	}
	d.IfExists = c.Accept("if", "exists")
	for more := true; more; more = c.AcceptToken(token.Comma) {
		name, _, err := clause.Relation(c, "the name of a "+string(d.Kind))
		if err != nil {
			return nil, err
		}
		d.Names = append(d.Names, name)
	}
	if !c.Accept("restrict") {
		d.Cascade = c.Accept("cascade")
	}
	return d, c.Finish()
}
