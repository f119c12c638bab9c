package convert

import (
	"slices"
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// pluralUnits are those of INTERVAL '10' MINUTES.
var pluralUnits = []string{"seconds", "minutes", "hours", "days", "months", "years"}

// fromFlink tells whether a text in lower case may have what erase looks for.
func fromFlink(lower string) bool {
	return strings.Contains(lower, "descriptor") || strings.Contains(lower, "json_object") || strings.Contains(lower, "interval") && slices.ContainsFunc(pluralUnits, func(u string) bool { return strings.Contains(lower, u) })
}

// eraseFlinkWords makes of Flink's TABLE(TUMBLE(TABLE x, DESCRIPTOR(time), INTERVAL '10' MINUTES)) what PostgreSQL's grammar takes, by leaving out
// words: it calls blank for their bytes. It tells whether there was one at the next token, which is passed over then.
func eraseFlinkWords(c *cursor.Cursor, blank func(from, to int)) bool {
	tok := func(i int) pgquery.Token {
		if i < 0 || i >= len(c.Tokens) {
			return 0
		}
		return c.Tokens[i].Kind
	}
	t := c.Tokens[c.Index]
	switch word := c.Peek(); {
	case word == "table" && tok(c.Index+1) == token.Open && syntax.WindowUsage[c.Word(c.Index+2)] != "":
		end := c.Closing(c.Index + 1)
		if end < 0 {
			return false
		}
		blank(t.From, c.Tokens[c.Index+1].To)
		blank(c.Tokens[end].From, c.Tokens[end].To)
		c.Index += 2
	case word == "table" && tok(c.Index-1) == pgquery.Token_EQUALS_GREATER && c.Word(c.Index-2) == "data",
		word == "table" && tok(c.Index-1) == token.Open && syntax.WindowUsage[c.Word(c.Index-2)] != "":
		blank(t.From, t.To)
		c.Index++
	case word == "descriptor" && tok(c.Index+1) == token.Open && tok(c.Index+3) == token.Close:
		blank(t.From, c.Tokens[c.Index+1].To)
		blank(c.Tokens[c.Index+3].From, c.Tokens[c.Index+3].To)
		c.Index += 4
	case slices.Contains(pluralUnits, word) && tok(c.Index-1) == token.String && c.Word(c.Index-2) == "interval":
		blank(t.To-1, t.To)
		c.Index++
	case word == "key" && (tok(c.Index-1) == token.Open || tok(c.Index-1) == token.Comma) && tok(c.Index+1) == token.String,
		word == "key" && tok(c.Index-1) == token.Open && c.Word(c.Index-2) == "json_objectagg" && c.Word(c.Index+1) != "" && c.Word(c.Index+1) != "value":
		blank(t.From, t.To) // of JSON_OBJECT(KEY 'a' VALUE 1)
		c.Index++
	default:
		return false
	}
	return true
}

// ofSession tells whether PARTITION BY at token i is that of SESSION(TABLE x PARTITION BY key, DESCRIPTOR(time), gap).
func ofSession(c *cursor.Cursor, i int) bool {
	if i < 4 || c.Word(i) != "partition" {
		return false
	}
	if i = qualifier(c, i-1) - 1; i > 2 && c.Word(i) == "table" && c.Word(i-2) == "data" {
		i -= 2 // DATA => TABLE x
	}
	return i > 1 && (c.Word(i) == "table" || c.Word(i) == "data") && c.Tokens[i-1].Kind == token.Open && c.Word(i-2) == "session"
}

// sessionKeys notes the columns behind PARTITION BY, with or without parentheses, up to the next argument of the window.
func sessionKeys(c *cursor.Cursor, keys map[int][]syntax.Span, begin int) error {
	of := c.Tokens[qualifier(c, begin-1)].From
	list := c.Is(token.Open)
	if list {
		c.Index++
	}
	for {
		key, err := skipExpression(c)
		if err != nil {
			return err
		}
		keys[of] = append(keys[of], key)
		if !c.Is(token.Comma) || !list && (c.Word(c.Index+1) == "descriptor" || c.Word(c.Index+1) == "timecol") {
			break
		}
		c.Index++
	}
	if list && c.Is(token.Close) {
		c.Index++
	}
	return nil
}
