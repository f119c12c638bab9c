package parser

import (
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/parser/ddl"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// script is the state that the statements of one text share.
type script struct {
	functions map[string]*insertFunction // created by earlier statements, by name
}

// statement parses the tokens as one statement.
func (sc *script) statement(c *cursor.Cursor) (syntax.Statement, error) {
	if releasesJobs(c) {
		return reportJobs(c)
	}
	if st, ok, err := sc.sessionStatement(c); ok {
		return st, err
	}
	switch first := c.Word(0); first {
	case "create":
		if st := sc.createInsertFunction(c); st != nil {
			return st, nil
		}
		return ddl.Create(c, For(c.Src).Parse)
	case "drop":
		return ddl.Drop(c)
	case "alter":
		return ddl.Alter(c)
	case "show":
		if c.Word(1) == "create" {
			return showCreate(c)
		}
		return show(c)
	case "describe", "desc":
		return describe(c)
	case "cancel":
		if c.Word(1) == "from" {
			return changeJobs(c)
		}
		return cancelStatement(c)
	case "reschedule":
		return changeJobs(c)
	case "test":
		return testReceiver(c)
	case "receive":
		return receive(c)
	case "acknowledge", "reject", "extend":
		return reportJobs(c)
	case "dump", "plan", "apply", "rehearse":
		return sc.project(c)
	case "verify":
		return verify(c)
	case "trace":
		return convert.Trace(c)
	case "subscribe":
		return sc.subscribe(c)
	case "explain":
		return sc.explain(c)
	case "set", "reset":
		return setStatement(c)
	case "comment":
		return ddl.Comment(c)
	case "do":
		return doBlock(c)
	case "vacuum", "analyze", "analyse", "refresh", "cluster", "reindex", "checkpoint":
		return upkeep(c)
	case "flush": // RisingWave's, for what was written to be read: it is
		c.Index = 1
		return &syntax.Provided{Base: c.Base(), Tag: "FLUSH"}, c.Finish()
	case "insert":
		return convert.Insert(c)
	case "update":
		return convert.Update(c)
	case "delete":
		return convert.Delete(c)
	case "erase":
		return convert.Erase(c)
	case "merge":
		return convert.Merge(c)
	case "truncate":
		return convert.Truncate(c)
	case "lock":
		return lockTable(c)
	case "silence":
		return ddl.Silence(c)
	case "grant", "revoke":
		return ddl.Grant(c)
	case "reassign":
		return ddl.ReassignOwned(c)
	case "select", "values", "table":
		if st := sc.insertCall(c); st != nil {
			return st, nil
		}
		if st, err := selectInto(c); st != nil || err != nil {
			return st, err
		}
		return convert.Query(c)
	case "with":
		if st, err := selectInto(c); st != nil || err != nil {
			return st, err
		}
		return convert.With(c)
	case "":
		if c.Tokens[0].Kind == token.Open {
			return convert.Query(c)
		}
		return nil, c.Expected("a statement")
	default:
		return nil, ddl.UnsupportedStatement(c, first)
	}
}
