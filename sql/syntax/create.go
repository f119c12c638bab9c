package syntax

import (
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"
)

func upper(s string) string { return strings.ToUpper(s) }

// create tells the kinds of CREATE apart.
func (c *cursor) create() (Statement, error) {
	if st := c.createFunction(); st != nil {
		return st, nil
	}
	if c.makesAggregate() {
		return c.createAggregate()
	}
	if c.makesFunction() {
		return c.createSQLFunction()
	}
	c.i = 0
	c.passStorage()
	if replace, ok := c.temporaryView(); ok {
		return c.createPlainView(replace)
	}
	switch {
	case c.accept("create", "stream"):
		return c.createStream()
	case c.accept("create", "source"): // RisingWave's word for a stream with a connector
		return c.createSource()
	case c.accept("create", "sink"):
		return c.createSink()
	case c.accept("create", "secret"):
		return c.createSecret(false)
	case c.accept("create", "or", "replace", "secret"):
		return c.createSecret(true)
	case c.accept("create", "connection"):
		return c.createConnection(false)
	case c.accept("create", "or", "replace", "connection"):
		return c.createConnection(true)
	case c.accept("create", "materialized", "view"):
		return c.createView()
	case c.accept("create", "or", "replace", "materialized", "view"):
		return c.replaceView()
	case c.word(1) == "index", c.word(1) == "unique" && c.word(2) == "index":
		return c.createIndex()
	case c.accept("create", "view"), c.accept("create", "recursive", "view"):
		return c.createPlainView(false)
	case c.accept("create", "or", "replace", "view"), c.accept("create", "or", "replace", "recursive", "view"):
		return c.createPlainView(true)
	case c.accept("create", "alert"):
		return c.createAlert(false)
	case c.accept("create", "or", "replace", "alert"):
		return c.createAlert(true)
	case c.accept("create", "receiver"):
		return c.createReceiver(false)
	case c.accept("create", "or", "replace", "receiver"):
		return c.createReceiver(true)
	case c.accept("create", "dashboard"):
		return c.createDashboard(false)
	case c.accept("create", "or", "replace", "dashboard"):
		return c.createDashboard(true)
	case c.word(1) == "type":
		return c.createType()
	case c.word(1) == "domain":
		return c.createDomain()
	case c.accept("create", "sequence"):
		return c.createSequence()
	case c.tableWords():
		if c.connects() {
			return c.createTable()
		}
		at := c.i
		if t, err := c.tableAs(c.ifNotExists()); t != nil || err != nil {
			return t, err
		}
		c.i = at
		return c.createTable()
	}
	return c.createByWord()
}

// createByWord is CREATE of what a single word names, and refuses all else by name.
func (c *cursor) createByWord() (Statement, error) {
	what := c.word(1)
	switch what {
	case "role", "user", "group":
		if c.word(2) == "mapping" {
			return nil, c.otherCreate()
		}
		return c.createRole()
	case "token":
		c.i = 2
		return c.createToken()
	case "extension":
		return c.createExtension()
	case "schema":
		return c.createSchema()
	}
	if err := c.otherCreate(); err != nil {
		return nil, err
	}
	if what == "or" && c.word(2) == "replace" {
		return nil, c.src.Unsupported(c.tokens[1].from, "drop it first", "CREATE OR REPLACE is supported only for views, alerts, dashboards, receivers, connections and secrets")
	}
	if what == "" {
		c.i = 1
		return nil, c.expect("STREAM, TABLE, MATERIALIZED VIEW, ALERT, RECEIVER, CONNECTION, SECRET or SINK")
	}
	if s := Suggest(what, []string{"stream", "table", "materialized", "view", "alert", "receiver", "connection", "secret", "sink", "source", "dashboard"}); s != "" {
		return nil, c.src.Fail(c.tokens[1].from, StateSyntax, s, "syntax error near %q", shorten(c.text(1)))
	}
	return nil, c.src.Unsupported(c.tokens[0].from, "use CREATE STREAM, CREATE TABLE or CREATE MATERIALIZED VIEW", "CREATE %s is not supported", upper(what))
}

// options takes WITH (name = value, ...) if it comes next.
func (c *cursor) options(known []string) ([]Option, error) {
	if !c.accept("with") {
		return nil, nil
	}
	return c.optionList(known)
}

// optionList takes (name = value, ...).
func (c *cursor) optionList(known []string) ([]Option, error) {
	if err := c.need(tokenOpen, `"("`); err != nil {
		return nil, err
	}
	var out []Option
	for {
		o, err := c.option(known)
		if err != nil {
			return nil, err
		}
		for _, before := range out {
			if before.Name == o.Name {
				return nil, c.src.Fail(o.At, StateSyntax, "", "option %q is specified more than once", o.Name)
			}
		}
		out = append(out, o)
		if c.acceptToken(tokenClose) {
			return out, nil
		}
		if err := c.need(tokenComma, `"," or ")"`); err != nil {
			return nil, err
		}
	}
}

func (c *cursor) option(known []string) (Option, error) {
	o, err := c.optionName(known)
	if err != nil {
		return o, err
	}
	if err := c.need(tokenEquals, `"="`); err != nil {
		return o, err
	}
	o.ValueAt = c.Pos()
	interval := c.accept("interval") // retention = INTERVAL '7 days', or INTERVAL '7' DAY
	if o.Value, err = c.value(); err == nil && interval {
		o.Value, err = c.timeUnit(o.ValueAt, o.Value)
	}
	o.valueEnd = c.tokens[c.i-1].to
	return o, err
}

// optionName takes the name of one of the known options.
func (c *cursor) optionName(known []string) (Option, error) {
	var o Option
	if c.done() {
		return o, c.expect("the name of an option")
	}
	o.At, o.Name = c.Pos(), c.word(c.i)
	if o.Name == "" {
		return o, c.expect("the name of an option")
	}
	ok := false
	for _, k := range known {
		ok = ok || k == o.Name
	}
	if !ok {
		hint := otherOptions[o.Name]
		if hint == "" {
			hint = Suggest(o.Name, known)
		}
		if hint == "" {
			hint = "valid options are " + strings.Join(known, ", ")
		}
		return o, c.src.Fail(o.At, StateNoObject, hint, "unknown option %q", o.Name)
	}
	c.i++
	return o, nil
}

// value takes a string, a number or a word, as an option or a setting has it.
func (c *cursor) value() (string, error) {
	if c.done() {
		return "", c.expect("a value")
	}
	t := c.tokens[c.i]
	switch t.tok {
	case pgquery.Token_SCONST:
		s, err := c.stringValue(t)
		c.i++
		return s, err
	case pgquery.Token_ICONST, pgquery.Token_FCONST:
		c.i++
		return c.src.Text[t.from:t.to], nil
	case tokenMinus:
		c.i++
		if !c.done() && (c.tokens[c.i].tok == pgquery.Token_ICONST || c.tokens[c.i].tok == pgquery.Token_FCONST) {
			c.i++
			return "-" + c.text(c.i-1), nil
		}
		return "", c.expect("a number")
	case pgquery.Token_IDENT:
		c.i++
		return identifier(c.text(c.i - 1)), nil
	}
	if t.keyword != pgquery.KeywordKind_NO_KEYWORD {
		c.i++
		return LowerASCII(c.text(c.i - 1)), nil
	}
	return "", c.expect("a value")
}

// stringValue returns what a string constant means; PostgreSQL's parser knows all its spellings.
func (c *cursor) stringValue(t token) (string, error) {
	const prefix = "SELECT "
	raw := c.src.Text[t.from:t.to]
	if len(raw) >= 2 && raw[0] == '\'' && strings.Count(raw, "'") == 2 {
		return raw[1 : len(raw)-1], nil
	}
	tree, err := parseText(prefix + raw)
	if err == nil && len(tree.Stmts) == 1 {
		if items := tree.Stmts[0].Stmt.GetSelectStmt().GetTargetList(); len(items) == 1 {
			if k := items[0].GetResTarget().GetVal().GetAConst(); k.GetSval() != nil {
				return k.GetSval().GetSval(), nil
			}
		}
	}
	return "", c.src.Fail(t.from, StateSyntax, "write it in single quotes", "malformed string")
}

// ifNotExists takes IF NOT EXISTS if it comes next.
func (c *cursor) ifNotExists() bool { return c.accept("if", "not", "exists") }
