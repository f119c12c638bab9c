package parser

import (
	"regexp"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// insertFunction is a temporary function that inserts a row and catches that its key exists, which programs that know no ON CONFLICT make, call and drop
// in one text:
//
//	CREATE FUNCTION pg_temp.f(OUT response t, OUT caught text) RETURNS RECORD AS $$ BEGIN INSERT INTO t ... RETURNING * INTO response;
//	  EXCEPTION WHEN unique_violation THEN GET STACKED DIAGNOSTICS caught = PG_EXCEPTION_DETAIL; END $$ LANGUAGE plpgsql
type insertFunction struct {
	row, detail string // what it gives
	of          string // the relation whose row it gives
	body        *syntax.Insert
}

var insertBody = regexp.MustCompile(`(?is)^\s*BEGIN\s+(INSERT\s.+?)\s+RETURNING\s+\*\s+INTO\s+(\w+)\s*;\s*EXCEPTION\s+WHEN\s+unique_violation\s+THEN\s+` +
	`GET\s+STACKED\s+DIAGNOSTICS\s+(\w+)\s*:?=\s*PG_EXCEPTION_DETAIL\s*;\s*END\s*;?\s*$`)

// createInsertFunction parses CREATE FUNCTION of an insertFunction, which later statements of the text may call; nil: it is another one.
func (sc *script) createInsertFunction(c *cursor.Cursor) syntax.Statement {
	c.Index = 1
	c.Accept("or", "replace")
	if !c.Accept("function", "pg_temp") || !c.AcceptToken(token.Dot) {
		return nil
	}
	name, _, err := c.Identifier("the function's name")
	f := &insertFunction{}
	if err != nil || !c.AcceptToken(token.Open) || !c.Accept("out") {
		return nil
	}
	if f.row, _, err = c.Identifier("a column"); err != nil {
		return nil
	}
	if f.of, _, err = clause.Relation(c, "a table"); err != nil || !c.AcceptToken(token.Comma) || !c.Accept("out") {
		return nil
	}
	if f.detail, _, err = c.Identifier("a column"); err != nil || !c.Accept("text") || !c.AcceptToken(token.Close) || !c.Accept("returns", "record", "as") {
		return nil
	}
	text, err := clause.Value(c)
	m := insertBody.FindStringSubmatch(text)
	if err != nil || m == nil || syntax.LowerASCII(m[2]) != f.row || syntax.LowerASCII(m[3]) != f.detail || !c.Accept("language", "plpgsql") || !c.Done() {
		return nil
	}
	within, err := For(c.Src).Parse(m[1] + " RETURNING *")
	if err != nil || len(within) != 1 {
		return nil
	}
	body, ok := within[0].(*syntax.Insert)
	if !ok {
		return nil
	}
	if f.body = body; sc.functions == nil {
		sc.functions = map[string]*insertFunction{}
	}
	sc.functions[name] = f
	return &syntax.Provided{Base: c.Base(), Tag: "CREATE FUNCTION"}
}

// insertCall parses a SELECT from an insertFunction; nil: it is another one.
func (sc *script) insertCall(c *cursor.Cursor) syntax.Statement {
	at := len(c.Tokens) - 6 // FROM pg_temp . f ( )
	if sc.functions == nil || at < 2 || c.Word(0) != "select" || c.Word(at) != "from" || c.Word(at+1) != "pg_temp" {
		return nil
	}
	for i, t := range map[int]pgquery.Token{at + 2: token.Dot, at + 4: token.Open, at + 5: token.Close} {
		if c.Tokens[i].Kind != t {
			return nil
		}
	}
	name := syntax.Identifier(c.Text(at + 3))
	f := sc.functions[name]
	if f == nil {
		return nil
	}
	return &syntax.InsertCall{Base: c.Base(), Body: f.body, Name: name, Row: f.row, Detail: f.detail, Of: f.of, Items: c.Src.Text[c.Tokens[1].From:c.Tokens[at-1].To]}
}
