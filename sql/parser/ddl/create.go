package ddl

import (
	"strings"

	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
)

// Create parses CREATE. It calls parse for the body of a function or aggregate.
func Create(c *cursor.Cursor, parse ParseFunc) (syntax.Statement, error) {
	if makesAggregate(c) {
		return createAggregate(c, parse)
	}
	if c.Word(1) == "policy" {
		return changePolicy(c)
	}
	if isResourceGroup(c) {
		return changeResourceGroup(c)
	}
	if makesFunction(c) {
		return createFunction(c, parse)
	}
	c.Index = 0
	passStorage(c)
	if replace, ok := temporaryView(c); ok {
		return createPlainView(c, replace)
	}
	switch {
	case c.Accept("create", "stream"):
		return createStream(c)
	case c.Accept("create", "source"): // RisingWave's word for a stream with a connector
		return createSource(c)
	case c.Accept("create", "sink"):
		return createSink(c)
	case c.Accept("create", "queue"):
		return createQueue(c)
	case c.Accept("create", "secret"):
		return createSecret(c, false)
	case c.Accept("create", "or", "replace", "secret"):
		return createSecret(c, true)
	case c.Accept("create", "connection"):
		return createConnection(c, false)
	case c.Accept("create", "or", "replace", "connection"):
		return createConnection(c, true)
	case c.Accept("create", "materialized", "view"):
		return createView(c)
	case c.Accept("create", "or", "replace", "materialized", "view"):
		return replaceView(c)
	case c.Word(1) == "index", c.Word(1) == "unique" && c.Word(2) == "index":
		return createIndex(c)
	case c.Accept("create", "view"), c.Accept("create", "recursive", "view"):
		return createPlainView(c, false)
	case c.Accept("create", "or", "replace", "view"), c.Accept("create", "or", "replace", "recursive", "view"):
		return createPlainView(c, true)
	case c.Accept("create", "alert"):
		return createAlert(c, false)
	case c.Accept("create", "or", "replace", "alert"):
		return createAlert(c, true)
	case c.Accept("create", "receiver"):
		return createReceiver(c, false)
	case c.Accept("create", "or", "replace", "receiver"):
		return createReceiver(c, true)
	case c.Accept("create", "dashboard"):
		return createDashboard(c, false)
	case c.Accept("create", "or", "replace", "dashboard"):
		return createDashboard(c, true)
	case c.Accept("create", "metric"), c.Accept("create", "or", "replace", "metric"):
		return createMetric(c, c.Word(1) == "or")
	case c.Accept("create", "rules"), c.Accept("create", "or", "replace", "rules"):
		return createRules(c, c.Word(1) == "or")
	case c.Accept("create", "identity", "provider"), c.Accept("create", "or", "replace", "identity", "provider"):
		return createProvider(c, c.Word(1) == "or")
	case c.Word(1) == "type":
		return createType(c)
	case c.Word(1) == "domain":
		return createDomain(c)
	case c.Accept("create", "sequence"):
		return createSequence(c)
	case tableWords(c):
		if connects(c) {
			return createTable(c)
		}
		at := c.Index
		if t, err := tableAs(c, acceptIfNotExists(c)); t != nil || err != nil {
			return t, err
		}
		c.Index = at
		return createTable(c)
	}
	return createByWord(c)
}

// createByWord is CREATE of what a single word names, and refuses all else by name.
func createByWord(c *cursor.Cursor) (syntax.Statement, error) {
	what := c.Word(1)
	switch what {
	case "role", "user", "group":
		if c.Word(2) == "mapping" {
			return nil, otherCreate(c)
		}
		return createRole(c)
	case "token":
		c.Index = 2
		return createToken(c)
	case "extension":
		return createExtension(c)
	case "schema":
		return createSchema(c)
	}
	if err := otherCreate(c); err != nil {
		return nil, err
	}
	if what == "or" && c.Word(2) == "replace" {
		return nil, c.Src.Unsupported(c.Tokens[1].From, "drop it first", "CREATE OR REPLACE is supported only for views, alerts, dashboards, receivers, connections and secrets")
	}
	if what == "" {
		c.Index = 1
		return nil, c.Expected("STREAM, TABLE, MATERIALIZED VIEW, ALERT, RECEIVER, CONNECTION, SECRET or SINK")
	}
	if s := syntax.Suggest(what, []string{"stream", "table", "materialized", "view", "alert", "receiver", "connection", "secret", "sink", "source", "dashboard", "queue"}); s != "" {
		return nil, c.Src.Fail(c.Tokens[1].From, syntax.StateSyntax, s, "syntax error near %q", syntax.Shorten(c.Text(1)))
	}
	return nil, c.Src.Unsupported(c.Start(), "use CREATE STREAM, CREATE TABLE or CREATE MATERIALIZED VIEW", "CREATE %s is not supported", strings.ToUpper(what))
}

// acceptIfNotExists parses IF NOT EXISTS if it comes next.
func acceptIfNotExists(c *cursor.Cursor) bool { return c.Accept("if", "not", "exists") }
