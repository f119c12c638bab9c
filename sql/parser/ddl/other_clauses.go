package ddl

import (
	"errors"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/pgparser"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	adviceSpread = "omit it; rows are distributed over the cluster's partitions by their key"
	adviceRows   = "use a separate ALTER statement for it"
)

// otherClauses are parts of statements that PostgreSQL has and Millrace doesn't, by the words that they begin with.
var otherClauses = []otherKind{
	{"partition by", adviceSpread},
	{"partition of", adviceSpread},
	{"inherits", "declare all columns, and read several tables with UNION ALL"},
	{"inherit", "read several tables with UNION ALL"},
	{"tablespace", adviceStorage},
	{"using", "omit it"},
	{"on commit", "DROP the table when you no longer need it"},
	{"of", "list the columns"},
	{"not of", ""},
	{"deferrable", uniqueIsNotDelayed},
	{"initially", uniqueIsNotDelayed},
	{"storage", "omit it"},
	{"compression", "omit it"},
	{"set statistics", "omit it"},
	{"set storage", "omit it"},
	{"set compression", "omit it"},
	{"set generated", "create a new table and copy the rows into it"},
	{"force row level security", adviceRows},
	{"enable trigger", adviceTrigger},
	{"disable trigger", "omit it; triggers are not supported"},
	{"enable rule", adviceTrigger},
	{"disable rule", "omit it; rules are not supported"},
	{"enable row level security", adviceRows},
	{"disable row level security", adviceRows},
	{"no force row level security", adviceRows},
	{"cluster on", "omit it; rows are stored in key order"},
	{"set without cluster", "omit it"},
	{"set tablespace", adviceStorage},
	{"set logged", "omit it; every table is logged"},
	{"set unlogged", "omit it"},
	{"replica identity", "omit it; changes always contain the whole row"},
	{"attach partition", adviceSpread},
	{"detach partition", adviceSpread},
	{"no inherit", "omit it"},
}

// RefineSyntaxError replaces a syntax error with one that names the unsupported clause, if the statement is valid in PostgreSQL. It returns other errors
// unchanged.
func RefineSyntaxError(c *cursor.Cursor, err error) error {
	var f *fault.Error
	if !errors.As(err, &f) || f.GetSQLState() != syntax.StateSyntax || f.Place == nil || !strings.HasPrefix(f.Place.Message, "syntax error") {
		return err
	}
	if _, err2 := pgparser.Parse(c.Src.Text[c.Start():c.End()]); err2 != nil {
		return err
	}
	if c.Word(1) == "prepared" || c.Word(0) == "prepare" && c.Word(1) == "transaction" {
		return c.Src.Unsupported(c.Start(), "use COMMIT and ROLLBACK", "%s is not supported", statementName(c))
	}
	at, chars := 0, 1
	for pos := range c.Src.Text {
		for at < len(c.Tokens)-1 && c.Tokens[at].From < pos {
			at++
		}
		if chars++; chars > f.Place.Char {
			break
		}
	}
	where := statementName(c)
	pos := c.Tokens[at].From
	if k := phrase(c, at, otherClauses); k != nil {
		return c.Src.Unsupported(pos, k.advice, "%s in %s is not supported", strings.ToUpper(k.words), where)
	}
	if c.Tokens[at].IsKeyword() { // a name or a value may be a secret
		return c.Src.Unsupported(pos, f.Place.Hint, "%s in %s is not supported", strings.ToUpper(c.Word(at)), where)
	}
	return c.Src.Unsupported(pos, f.Place.Hint, "this form of %s is not supported", where)
}

// statementName is what a statement is called: its first word, or two.
func statementName(c *cursor.Cursor) string {
	name := strings.ToUpper(c.Word(0))
	if len(c.Tokens) > 1 && c.Tokens[1].IsKeyword() {
		name += " " + strings.ToUpper(c.Word(1))
	}
	return name
}
