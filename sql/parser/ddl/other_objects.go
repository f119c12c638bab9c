package ddl

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/pgparser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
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
	adviceSearch   = "use the built-in configuration 'simple'"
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

// otherKindAt finds the kind that the words from token i on name; nil: none of PostgreSQL's alone.
func otherKindAt(c *cursor.Cursor, i int) *otherKind { return phrase(c, i, otherKinds) }

// phrase finds the first of the kinds whose words stand at token i.
func phrase(c *cursor.Cursor, i int, of []otherKind) *otherKind {
	for k := range of {
		at := i
		if !slices.ContainsFunc(strings.Fields(of[k].words), func(w string) bool { at++; return c.Word(at-1) != w }) {
			return &of[k]
		}
	}
	return nil
}

// createdKind returns the index of the first token after CREATE and its modifiers.
func createdKind(c *cursor.Cursor) int {
	i := 1
	for slices.Contains(createWords, c.Word(i)) {
		i++
	}
	return i
}

// otherCreate refuses CREATE of what Millrace lacks; nil: the statement isn't that.
func otherCreate(c *cursor.Cursor) error {
	i := createdKind(c)
	if kind := otherKindAt(c, i); kind != nil {
		return c.Src.Unsupported(c.Start(), kind.advice, "CREATE %s is not supported", strings.ToUpper(kind.words))
	}
	switch what := c.Word(i); {
	case c.Word(1) == "unlogged":
		return c.Src.Unsupported(c.Tokens[1].From, "omit UNLOGGED", "CREATE UNLOGGED %s is not supported", strings.ToUpper(what))
	case c.Word(i-1) == "recursive":
		return c.Src.Unsupported(c.Tokens[1].From, "use WITH RECURSIVE in its query", "CREATE RECURSIVE %s is not supported", strings.ToUpper(what))
	case c.Word(i-1) == "temp" || c.Word(i-1) == "temporary":
		return c.Src.Unsupported(c.Tokens[1].From, "create a temporary table", "CREATE %s %s is not supported", strings.ToUpper(c.Word(i-1)), strings.ToUpper(what))
	}
	return nil
}

// otherAlterKind refuses ALTER of what Millrace lacks; nil: the statement isn't that.
func otherAlterKind(c *cursor.Cursor) error {
	kind := otherKindAt(c, 1)
	if kind == nil {
		return nil
	}
	return c.Src.Unsupported(c.Start(), kind.advice, "ALTER %s is not supported", strings.ToUpper(kind.words))
}

// dropOther answers DROP of what there is never any of: with IF EXISTS, as migrations write it, nothing is to be done.
func dropOther(c *cursor.Cursor) (syntax.Statement, error) {
	kind := otherKindAt(c, 1)
	if kind == nil {
		return nil, c.Expected("STREAM, TABLE, [MATERIALIZED] VIEW, INDEX, ALERT, RECEIVER, SINK, CONNECTION, SECRET or SILENCE")
	}
	what := strings.ToUpper(kind.words)
	if _, err := pgparser.Parse(c.Src.Text[c.Start():c.End()]); err != nil {
		return nil, c.Src.GrammarError(err, c.Start(), c.End())
	}
	p := &syntax.Provided{Base: c.Base(), Tag: "DROP " + what}
	c.Index = 1 + len(strings.Fields(kind.words))
	lenient := c.Accept("if", "exists")
	for {
		pos, name, plain := c.Pos(), "", false
		if name, plain = droppedName(c); plain {
			name = `"` + syntax.Identifier(name) + `"`
		}
		there := kind.words == "database" ||
			kind.words == "extension" && slices.Contains(builtIn, strings.Trim(name, `"`))
		switch {
		case there, !lenient && kind.words != "type" && kind.words != "domain":
			return nil, c.Src.Unsupported(c.Start(), "omit it", "DROP %s is not supported", what)
		case !lenient:
			return nil, c.Src.Fail(pos, syntax.StateNoObject, "", "%s %s does not exist", kind.words, name)
		}
		p.AddNotice("00000", "%s %s does not exist, skipping", kind.words, name)
		if !c.AcceptToken(token.Comma) {
			return p, nil
		}
	}
}

// droppedName parses what DROP names up to the next comma, such as f(int, text) or a trigger ON its table; plain: it is a single name.
func droppedName(c *cursor.Cursor) (text string, plain bool) {
	from, open := c.Index, 0
	for ; !c.Done(); c.Index++ {
		t := c.Tokens[c.Index].Kind
		if open == 0 && (t == token.Comma || c.Index > from && (c.Peek() == "cascade" || c.Peek() == "restrict")) {
			break
		}
		switch t {
		case token.Open:
			open++
		case token.Close:
			open--
		}
	}
	if c.Index == from {
		return "", false
	}
	text = syntax.Shorten(c.Src.Text[c.Tokens[from].From:c.Tokens[c.Index-1].To])
	return text, c.Index == from+1
}
