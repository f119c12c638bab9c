package syntax

import (
	"slices"
)

// ExplainStatement is EXPLAIN [ANALYZE] SELECT ..., EXPLAIN CREATE MATERIALIZED VIEW ..., EXPLAIN INSERT|UPDATE|DELETE|MERGE ..., or EXPLAIN
// [ANALYZE] of a view or table by its name.
type ExplainStatement struct {
	Base
	Statement Statement // *Select, *CreateView, *CreateAlert, *Insert, *Update, *Delete, *Merge or *ExecutePrepared; nil: see View
	View      string    // the name of a view or table, when Statement is nil
	Analyze   bool      // run the query, or say how the view is doing
	JSON      bool      // FORMAT JSON

	ViewAt int
}

func (c *cursor) explain() (*ExplainStatement, error) {
	e := &ExplainStatement{Base: c.base()}
	c.i = 1
	if err := c.explainOptions(e); err != nil {
		return nil, err
	}
	if c.done() {
		return nil, c.expect("a statement, or the name of a view")
	}
	alone := c.i == len(c.tokens)-1 // a name, however much it looks like a misspelled statement
	if w := c.word(c.i); w != "values" && w != "table" && w != "with" && (w != "execute" || alone) && !slices.Contains(statementWords, w) && c.tokens[c.i].tok != tokenOpen && (alone || Suggest(w, statementWords) == "") {
		var err error
		e.View, e.ViewAt, err = c.relation("a statement, or the name of a view")
		if err == nil {
			err = c.finish()
		}
		return e, err
	}
	pos := c.Pos()
	inner, err := newCursor(c.src, c.tokens[c.i:]).statement()
	if err != nil {
		return nil, err
	}
	switch inner.(type) {
	case *Select, *ExecutePrepared:
		e.Statement = inner
		return e, nil
	case *CreateView, *CreateAlert, *Insert, *Update, *Delete, *Merge:
		if e.Analyze {
			return nil, c.src.Unsupported(pos, "EXPLAIN ANALYZE accepts a SELECT or the name of a view", "EXPLAIN ANALYZE of this statement is not supported")
		}
		e.Statement = inner
		return e, nil
	}
	return nil, c.src.Unsupported(pos, "EXPLAIN accepts SELECT, CREATE MATERIALIZED VIEW, CREATE ALERT, INSERT, UPDATE, DELETE, MERGE or the name of a view", "EXPLAIN of this statement is not supported")
}

// explainDetails are options of PostgreSQL's that say how much is told. EXPLAIN tells all that there is.
var explainDetails = []string{"verbose", "costs", "settings", "generic_plan", "buffers", "wal", "timing", "summary", "memory"}

// explainOptions takes ANALYZE and VERBOSE, or (ANALYZE, BUFFERS, ...).
func (c *cursor) explainOptions(e *ExplainStatement) error {
	open := len(c.tokens) > 1 && c.tokens[1].tok == tokenOpen
	if w := c.word(2); open && w != "select" && w != "values" && w != "with" && w != "table" && c.tokens[min(2, len(c.tokens)-1)].tok != tokenOpen {
		for c.i++; ; {
			if err := c.explainOption(e); err != nil {
				return err
			}
			if c.acceptToken(tokenClose) {
				return nil
			}
			if err := c.need(tokenComma, `"," or ")"`); err != nil {
				return err
			}
		}
	}
	e.Analyze = c.accept("analyze") || c.accept("analyse")
	c.acceptIgnored(harmless, "EXPLAIN has one level of detail", "verbose")
	return nil
}

func (c *cursor) explainOption(e *ExplainStatement) error {
	name, pos := c.word(c.i), c.Pos()
	c.i++
	value := ""
	if !c.done() && c.tokens[c.i].tok != tokenComma && c.tokens[c.i].tok != tokenClose {
		var err error
		if value, err = c.value(); err != nil {
			return err
		}
	}
	off := slices.Contains([]string{"false", "off", "0"}, LowerASCII(value))
	switch {
	case name == "analyze" || name == "analyse":
		e.Analyze = !off
	case name == "format" && LowerASCII(value) == "text":
	case slices.Contains(explainDetails, name):
		if !off {
			c.src.noEffect(pos, harmless, upper(name), "EXPLAIN has one level of detail")
		}
	case name == "format" && LowerASCII(value) == "json":
		e.JSON = true
	case name == "format":
		return c.src.Unsupported(pos, "omit FORMAT, or use FORMAT JSON", "FORMAT %s of EXPLAIN is not supported", upper(value))
	default:
		return c.src.Fail(pos, StateSyntax, "write EXPLAIN or EXPLAIN ANALYZE and the statement", "unrecognized EXPLAIN option %q", name)
	}
	return nil
}
