package syntax

import (
	"cmp"
	"slices"
)

// Rename is ALTER TABLE|STREAM|VIEW|MATERIALIZED VIEW|ALERT|SINK|INDEX [IF EXISTS] name RENAME TO name, or SET SCHEMA schema.
type Rename struct {
	Base
	Kind     ObjectKind // empty: any, as ALTER TABLE has it
	Name, To string
	Schema   string // of SET SCHEMA
	IfExists bool
}

// hasColumns tells whether the columns can be changed: those of what isn't made by a query.
func (r *Rename) hasColumns() bool {
	return r.Kind != ObjectSink && r.Kind != ObjectIndex && r.Kind != ObjectSequence && r.Kind != ObjectView && r.Kind != ObjectPlainView && r.Kind != ObjectAlert
}

// alter parses ALTER: a new name, or changes of columns; all else is refused by its own name.
func (c *cursor) alter() (Statement, error) {
	if c.accept("alter", "dashboard") {
		return c.alterDashboard()
	}
	c.passStorage()
	r := &Rename{Base: c.base()}
	if st, ok, err := c.alterOwner(); ok {
		return st, err
	}
	if c.word(1) == "schema" {
		return c.alterSchema()
	}
	if st, ok, err := c.alterType(); ok {
		return st, err
	}
	if c.word(1) == "function" || c.word(1) == "routine" || c.word(1) == "aggregate" {
		return c.alterFunction()
	}
	if err := c.otherAlterKind(); err != nil {
		return nil, err
	}
	switch c.word(1) {
	case "role", "user", "group":
		return c.alterRole()
	case "consumer":
		return c.resetOffsets()
	case "default":
		return c.grant()
	}
	c.i = 1
	switch {
	case c.accept("table"):
	case c.accept("stream"), c.accept("source"):
		r.Kind = ObjectStream
	case c.accept("sink"):
		r.Kind = ObjectSink
	case c.accept("materialized", "view"):
		r.Kind = ObjectView
	case c.accept("view"):
		r.Kind = ObjectPlainView
	case c.accept("sequence"):
		r.Kind = ObjectSequence
	case c.accept("alert"):
		r.Kind = ObjectAlert
	case c.accept("index"):
		r.Kind = ObjectIndex
	case c.word(1) == "connection", c.word(1) == "secret":
		what := upper(c.word(1))
		return nil, c.src.Unsupported(c.tokens[0].from, "use CREATE OR REPLACE "+what+"; objects that use it pick up the new definition", "ALTER %s is not supported", what)
	case c.accept("receiver"):
		return nil, c.src.Unsupported(c.tokens[0].from, "use CREATE OR REPLACE RECEIVER with all its options", "ALTER RECEIVER is not supported")
	default:
		c.i = 0
		return nil, c.other("alter")
	}
	r.IfExists = c.accept("if", "exists")
	c.accept("only")
	return c.alterRelation(r)
}

// alterRelation takes the relation's name and what becomes of it.
func (c *cursor) alterRelation(r *Rename) (Statement, error) {
	n, _, err := c.existing("the name of a relation")
	if err != nil {
		return nil, err
	}
	r.Name = n.stored
	if w := c.word(c.i); r.Kind == ObjectIndex && w != "rename" && w != "" {
		return nil, c.src.Unsupported(c.Pos(), "drop the index and create a new one", "ALTER INDEX ... %s is not supported", upper(w))
	}
	if c.accept("owner", "to") {
		return c.ownerTo(&ChangeOwner{Base: c.base(), Kind: r.Kind, Name: r.Name, IfExists: r.IfExists})
	}
	if w := c.word(c.i); r.Kind == ObjectSequence && w != "rename" && w != "set" {
		return c.alterSequence(r)
	}
	if w := c.word(c.i); (w == "wait" || w == "cancel") && (r.Kind == ObjectView || r.Kind == ObjectAlert) {
		return c.alterReplacement(r)
	}
	if r.Kind == ObjectView && c.accept("rebuild") {
		return &RebuildView{Base: r.Base, Name: r.Name, IfExists: r.IfExists}, c.finish()
	}
	if w := c.word(c.i); r.Kind == ObjectPlainView && (w == "reset" || w == "set" && c.word(c.i+1) != "schema") {
		return c.setBarrier(r)
	}
	if r.Kind == ObjectAlert && c.word(c.i) != "rename" {
		return c.alterAlert(r)
	}
	if w := c.word(c.i); (w == "pause" || w == "resume") && (r.hasColumns() || r.Kind == ObjectSink) {
		return c.alterConnector(r)
	}
	if c.word(c.i) == "resync" {
		return c.resync(r)
	}
	if r.Kind == "" {
		if st := c.storageAlter(r); st != nil {
			return st, nil
		}
	}
	if st, ok, err := c.columnActions(r); ok {
		return st, err
	}
	if c.accept("set", "schema") {
		r.Schema, _, err = c.name("the name of a schema")
		r.To = StoredName(r.Schema, n.name)
		return r, cmp.Or(err, c.finish())
	}
	if c.word(c.i) == "set" && c.i+1 < len(c.tokens) && c.tokens[c.i+1].tok == tokenOpen && (r.hasColumns() || r.Kind == ObjectView && c.word(c.i+2) == OptionPartitions) {
		return c.setOptions(r)
	}
	if c.word(c.i) == "rename" && c.word(c.i+1) != "to" && r.hasColumns() {
		return c.renameColumn(r)
	}
	if r.Kind == ObjectSink && c.word(c.i) != "rename" {
		return nil, c.expect("PAUSE, RESUME, RESYNC or RENAME TO")
	}
	if !c.accept("rename", "to") {
		return nil, c.otherAlter()
	}
	pos, most := c.Pos(), MaxNameBytes
	to, _, err := c.name("the new name")
	if err != nil {
		return nil, err
	}
	if r.Kind == ObjectStream {
		to, most = c.wholeName(pos, to), MaxStreamName
	}
	if err := CheckNameWithin(c.src, pos, to, most); err != nil {
		return nil, err
	}
	r.To = beside(n, to)
	return r, c.finish()
}

// otherAlter refuses what ALTER TABLE does in PostgreSQL besides.
func (c *cursor) otherAlter() error {
	first := c.word(c.i)
	if !slices.Contains([]string{"add", "drop", "alter", "rename", "set", "reset", "owner", "validate", "enable", "disable", "cluster", "inherit", "attach", "detach", "replica", "no"}, first) {
		return c.expect("RENAME TO")
	}
	if first == "add" {
		at := c.i + 1
		if c.word(at) == "constraint" {
			at += 2
		}
		if hint := constraintAdvice[c.word(at)]; hint != "" {
			return c.src.Unsupported(c.Pos(), hint, "ALTER ... ADD %s is not supported", constraintKind(c.word(at)))
		}
	}
	if k := c.phrase(c.i, otherClauses); k != nil {
		return c.src.Unsupported(c.Pos(), k.advice, "%s in %s is not supported", upper(k.words), c.statementName())
	}
	what := upper(first)
	if w := c.word(c.i + 1); w != "" && first != "rename" {
		what += " " + upper(w)
	} else if first == "rename" {
		what = "RENAME COLUMN"
	}
	hint := "create a new object, copy the data with INSERT ... SELECT, drop the old object and rename the new one"
	if c.word(1) == "materialized" {
		hint = "use CREATE OR REPLACE MATERIALIZED VIEW to change the options or the query"
	}
	return c.src.Unsupported(c.Pos(), hint, "ALTER ... %s is not supported", what)
}
