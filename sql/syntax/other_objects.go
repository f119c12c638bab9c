package syntax

import (
	"slices"
	"strings"
)

// otherKind is a kind of object that PostgreSQL has and Millrace doesn't. CREATE, ALTER and DROP of one are refused by its name, with what to do
// instead.
type otherKind struct {
	words  string // as they are written, in lower case
	advice string
}

const (
	adviceFunction = "write the expression where it is needed, or in a VIEW"
	adviceTrigger  = "follow the changes with a MATERIALIZED VIEW, a SINK or SUBSCRIBE"
	adviceForeign  = "use CREATE CONNECTION, and a TABLE, STREAM or SINK with a connector"
	adviceStorage  = "omit it; the cluster places data automatically"
	adviceText     = "omit it; text is compared bytewise"
	adviceSearch   = "search with ILIKE or a regular expression"
)

// otherKinds has the longer of two names that begin alike first.
var otherKinds = []otherKind{
	{"access method", adviceStorage},
	{"cast", "convert with an expression"},
	{"collation", adviceText},
	{"conversion", "send text in UTF-8"},
	{"database", "there is only one database; connect with any database name"},
	{"domain", "create a new one, and recreate the tables that use it"},
	{"event trigger", adviceTrigger},
	{"extension", "omit it"},
	{"foreign data wrapper", adviceForeign},
	{"foreign table", adviceForeign},
	{"language", adviceFunction},
	{"large object", "store the data in a BYTEA column"},
	{"operator class", "omit it"},
	{"operator family", "omit it"},
	{"operator", adviceFunction},
	{"policy", adviceRows},
	{"procedure", "run the statements in the block separately"},
	{"publication", "use CREATE SINK, or follow a table with SUBSCRIBE"},
	{"rule", adviceTrigger},
	{"server", adviceForeign},
	{"statistics", "omit it"},
	{"subscription", "use CREATE TABLE with a connector"},
	{"tablespace", adviceStorage},
	{"text search configuration", adviceSearch},
	{"text search dictionary", adviceSearch},
	{"text search parser", adviceSearch},
	{"text search template", adviceSearch},
	{"transform", adviceFunction},
	{"trigger", adviceTrigger},
	{"type", "CREATE TYPE ... AS ENUM is, with ADD VALUE, RENAME VALUE and RENAME TO; for a composite type write STRUCT<a BIGINT, b TEXT> at the column"},
	{"user mapping", "specify the user and password in CREATE CONNECTION"},
}

// createWords may stand between CREATE and the kind of what is made.
var createWords = []string{"or", "replace", "global", "local", "temp", "temporary", "unlogged", "recursive", "constraint", "trusted", "procedural", "default"}

// otherKind finds the kind that the words from token i on name; nil: none of PostgreSQL's alone.
func (c *cursor) otherKind(i int) *otherKind { return c.phrase(i, otherKinds) }

// phrase finds the first of the kinds whose words stand at token i.
func (c *cursor) phrase(i int, of []otherKind) *otherKind {
	for k := range of {
		at := i
		if !slices.ContainsFunc(strings.Fields(of[k].words), func(w string) bool { at++; return c.word(at-1) != w }) {
			return &of[k]
		}
	}
	return nil
}

// createdKind returns the index of the first token after CREATE and its modifiers.
func (c *cursor) createdKind() int {
	i := 1
	for slices.Contains(createWords, c.word(i)) {
		i++
	}
	return i
}

// otherCreate refuses CREATE of what Millrace lacks; nil: the statement isn't that.
func (c *cursor) otherCreate() error {
	i := c.createdKind()
	if kind := c.otherKind(i); kind != nil {
		return c.src.Unsupported(c.tokens[0].from, kind.advice, "CREATE %s is not supported", upper(kind.words))
	}
	switch what := c.word(i); {
	case c.word(1) == "unlogged":
		return c.src.Unsupported(c.tokens[1].from, "omit UNLOGGED", "CREATE UNLOGGED %s is not supported", upper(what))
	case c.word(i-1) == "recursive":
		return c.src.Unsupported(c.tokens[1].from, "use WITH RECURSIVE in its query", "CREATE RECURSIVE %s is not supported", upper(what))
	case c.word(i-1) == "temp" || c.word(i-1) == "temporary":
		return c.src.Unsupported(c.tokens[1].from, "create a temporary table", "CREATE %s %s is not supported", upper(c.word(i-1)), upper(what))
	}
	return nil
}

// otherAlterKind refuses ALTER of what Millrace lacks; nil: the statement isn't that.
func (c *cursor) otherAlterKind() error {
	kind := c.otherKind(1)
	if kind == nil {
		return nil
	}
	return c.src.Unsupported(c.tokens[0].from, kind.advice, "ALTER %s is not supported", upper(kind.words))
}

// dropOther answers DROP of what there is never any of: with IF EXISTS, as migrations write it, nothing is to be done.
func (c *cursor) dropOther() (Statement, error) {
	kind := c.otherKind(1)
	if kind == nil {
		return nil, c.expect("STREAM, TABLE, [MATERIALIZED] VIEW, INDEX, ALERT, RECEIVER, SINK, CONNECTION, SECRET or SILENCE")
	}
	what := upper(kind.words)
	if _, err := parseText(c.src.Text[c.tokens[0].from:c.end()]); err != nil {
		return nil, c.src.grammar(err, c.tokens[0].from, c.end())
	}
	p := &Provided{Base: c.base(), Tag: "DROP " + what}
	c.i = 1 + len(strings.Fields(kind.words))
	lenient := c.accept("if", "exists")
	for {
		pos, name, plain := c.Pos(), "", false
		if name, plain = c.droppedName(); plain {
			name = `"` + identifier(name) + `"`
		}
		there := kind.words == "database" ||
			kind.words == "extension" && slices.Contains(builtIn, strings.Trim(name, `"`))
		switch {
		case there, !lenient && kind.words != "type" && kind.words != "domain":
			return nil, c.src.Unsupported(c.tokens[0].from, "omit it", "DROP %s is not supported", what)
		case !lenient:
			return nil, c.src.Fail(pos, StateNoObject, "", "%s %s does not exist", kind.words, name)
		}
		p.notice("00000", "%s %s does not exist, skipping", kind.words, name)
		if !c.acceptToken(tokenComma) {
			return p, nil
		}
	}
}

// droppedName takes what DROP names up to the next comma, such as f(int, text) or a trigger ON its table; plain: it is a single name.
func (c *cursor) droppedName() (text string, plain bool) {
	from, open := c.i, 0
	for ; !c.done(); c.i++ {
		t := c.tokens[c.i].tok
		if open == 0 && (t == tokenComma || c.i > from && (c.word(c.i) == "cascade" || c.word(c.i) == "restrict")) {
			break
		}
		switch t {
		case tokenOpen:
			open++
		case tokenClose:
			open--
		}
	}
	if c.i == from {
		return "", false
	}
	text = shorten(c.src.Text[c.tokens[from].from:c.tokens[c.i-1].to])
	return text, c.i == from+1
}
