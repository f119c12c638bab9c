package parser

import (
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
)

// transaction parses the statements of transactions; ok is false when it isn't one.
func transaction(c *cursor.Cursor) (t *syntax.Transaction, ok bool, err error) {
	t = &syntax.Transaction{Base: c.Base()}
	switch c.Word(0) {
	case "begin":
		c.Index, t.Action = 1, syntax.Begin
		transactionWord(c)
		t.Modes, err = clause.TransactionModes(c)
	case "start":
		c.Index, t.Action = 1, syntax.Begin
		if !c.Accept("transaction") {
			return nil, true, c.Expected("TRANSACTION")
		}
		t.Modes, err = clause.TransactionModes(c)
	case "commit", "end":
		c.Index, t.Action = 1, syntax.Commit
		transactionWord(c)
		t.Chain = chain(c)
	case "rollback", "abort":
		c.Index, t.Action = 1, syntax.Rollback
		transactionWord(c)
		if c.Accept("to") {
			t.Action = syntax.RollbackTo
			c.Accept("savepoint")
			t.Name, _, err = c.Name("the name of a savepoint")
		} else {
			t.Chain = chain(c)
		}
	case "savepoint":
		c.Index, t.Action = 1, syntax.Savepoint
		t.Name, _, err = c.Name("the name of a savepoint")
	case "release":
		c.Index, t.Action = 1, syntax.Release
		c.Accept("savepoint")
		t.Name, _, err = c.Name("the name of a savepoint")
	default:
		return nil, false, nil
	}
	if err == nil {
		err = c.Finish()
	}
	return t, true, err
}

func transactionWord(c *cursor.Cursor) {
	if !c.Accept("transaction") {
		c.Accept("work")
	}
}

// chain parses AND [NO] CHAIN.
func chain(c *cursor.Cursor) bool {
	if c.Accept("and", "no", "chain") {
		return false
	}
	return c.Accept("and", "chain")
}
