package ddl

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// alterParser parses the actions of ALTER on a relation. target names the relation, and is the result if the action is a rename.
type alterParser struct {
	*cursor.Cursor
	target *syntax.Rename
}

// hasColumns tells whether the columns can be changed: those of what isn't made by a query.
func hasColumns(r *syntax.Rename) bool {
	return r.Kind != syntax.ObjectSink && r.Kind != syntax.ObjectQueue && r.Kind != syntax.ObjectIndex && r.Kind != syntax.ObjectSequence && r.Kind != syntax.ObjectView && r.Kind != syntax.ObjectPlainView && r.Kind != syntax.ObjectAlert
}

// Alter parses ALTER. It rejects the unsupported actions by name.
func Alter(c *cursor.Cursor) (syntax.Statement, error) {
	if c.Word(1) == "policy" {
		return changePolicy(c)
	}
	if isResourceGroup(c) {
		return changeResourceGroup(c)
	}
	if c.Accept("alter", "dashboard") {
		return alterDashboard(c)
	}
	passStorage(c)
	r := &syntax.Rename{Base: c.Base()}
	if st, ok, err := alterOwner(c); ok {
		return st, err
	}
	if c.Word(1) == "schema" {
		return alterSchema(c)
	}
	if st, ok, err := alterType(c); ok {
		return st, err
	}
	if c.Word(1) == "function" || c.Word(1) == "routine" || c.Word(1) == "aggregate" {
		return alterFunction(c)
	}
	if err := otherAlterKind(c); err != nil {
		return nil, err
	}
	switch c.Word(1) {
	case "role", "user", "group":
		return alterRole(c)
	case "consumer":
		return resetOffsets(c)
	case "default":
		return Grant(c)
	}
	c.Index = 1
	switch {
	case c.Accept("table"):
	case c.Accept("stream"), c.Accept("source"):
		r.Kind = syntax.ObjectStream
	case c.Accept("sink"):
		r.Kind = syntax.ObjectSink
	case c.Accept("queue"):
		r.Kind = syntax.ObjectQueue
	case c.Accept("materialized", "view"):
		r.Kind = syntax.ObjectView
	case c.Accept("view"):
		r.Kind = syntax.ObjectPlainView
	case c.Accept("sequence"):
		r.Kind = syntax.ObjectSequence
	case c.Accept("alert"):
		r.Kind = syntax.ObjectAlert
	case c.Accept("index"):
		r.Kind = syntax.ObjectIndex
	case c.Word(1) == "connection", c.Word(1) == "secret":
		what := strings.ToUpper(c.Word(1))
		return nil, c.Src.Unsupported(c.Start(), "use CREATE OR REPLACE "+what+"; objects that use it pick up the new definition", "ALTER %s is not supported", what)
	case c.Accept("receiver"):
		return nil, c.Src.Unsupported(c.Start(), "use CREATE OR REPLACE RECEIVER with all its options", "ALTER RECEIVER is not supported")
	default:
		c.Index = 0
		return nil, UnsupportedStatement(c, "alter")
	}
	r.IfExists = c.Accept("if", "exists")
	c.Accept("only")
	return alterParser{c, r}.alterRelation()
}

// alterRelation parses the relation's name and what becomes of it.
func (p alterParser) alterRelation() (syntax.Statement, error) {
	n, _, err := clause.RelationRef(p.Cursor, "the name of a relation")
	if err != nil {
		return nil, err
	}
	p.target.Name = n.Stored
	if w := p.Peek(); p.target.Kind == syntax.ObjectIndex && w != "rename" && w != "" {
		return nil, p.Src.Unsupported(p.Pos(), "drop the index and create a new one", "ALTER INDEX ... %s is not supported", strings.ToUpper(w))
	}
	if s := p.setProtection(); s != nil {
		return s, p.Finish()
	}
	if p.Accept("owner", "to") {
		return ownerTo(p.Cursor, &syntax.ChangeOwner{Base: p.Base(), Kind: p.target.Kind, Name: p.target.Name, IfExists: p.target.IfExists})
	}
	if w := p.Peek(); p.target.Kind == syntax.ObjectSequence && w != "rename" && w != "set" {
		return p.alterSequence()
	}
	if w := p.Peek(); (w == "wait" || w == "cancel") && (p.target.Kind == syntax.ObjectView || p.target.Kind == syntax.ObjectAlert) {
		return p.alterReplacement()
	}
	if p.target.Kind == syntax.ObjectQueue && p.Peek() != "rename" && p.Word(p.Index+1) != "schema" {
		return p.alterQueue()
	}
	if p.controlsView() {
		return p.controlView()
	}
	if p.changesView() {
		return p.changeView()
	}
	if p.target.Kind == syntax.ObjectView && p.Accept("rebuild") {
		return p.rebuildView()
	}
	if w := p.Peek(); p.target.Kind == syntax.ObjectPlainView && (w == "reset" || w == "set" && p.Word(p.Index+1) != "schema") {
		return p.setViewOptions()
	}
	if p.target.Kind == syntax.ObjectAlert && p.Peek() != "rename" {
		return p.alterAlert()
	}
	if w := p.Peek(); (w == "pause" || w == "resume") && (hasColumns(p.target) || p.target.Kind == syntax.ObjectSink) {
		return p.alterConnector()
	}
	if p.Peek() == "resync" {
		return p.resync()
	}
	if p.target.Kind == "" {
		if st := p.storageAlter(); st != nil {
			return st, nil
		}
	}
	if p.Peek() == "set" && p.Word(p.Index+1) == "watermark" && p.Word(p.Index+2) == "for" && hasColumns(p.target) {
		return p.setWatermark()
	}
	if st, ok, err := p.columnActions(); ok {
		return st, err
	}
	if p.Accept("set", "schema") {
		p.target.Schema, _, err = p.Name("the name of a schema")
		p.target.To = syntax.StoredName(p.target.Schema, n.Name)
		return p.target, cmp.Or(err, p.Finish())
	}
	if p.Peek() == "set" && p.Index+1 < len(p.Tokens) && p.Tokens[p.Index+1].Kind == token.Open && (hasColumns(p.target) || p.target.Kind == syntax.ObjectView && p.Word(p.Index+2) == syntax.OptionPartitions) {
		return p.setOptions()
	}
	if p.Peek() == "rename" && p.Word(p.Index+1) != "to" && hasColumns(p.target) {
		return p.renameColumn()
	}
	if p.target.Kind == syntax.ObjectSink && p.Peek() != "rename" {
		return nil, p.Expected("PAUSE, RESUME, RESYNC or RENAME TO")
	}
	if !p.Accept("rename", "to") {
		return nil, otherAlter(p.Cursor)
	}
	pos, most := p.Pos(), syntax.MaxNameBytes
	to, _, err := p.Name("the new name")
	if err != nil {
		return nil, err
	}
	if p.target.Kind == syntax.ObjectStream {
		to, most = p.Src.UntruncatedName(pos, to), syntax.MaxStreamName
	}
	if err := syntax.CheckNameWithin(p.Src, pos, to, most); err != nil {
		return nil, err
	}
	p.target.To = syntax.InSchemaOf(n, to)
	return p.target, p.Finish()
}

// otherAlter refuses what ALTER TABLE does in PostgreSQL besides.
func otherAlter(c *cursor.Cursor) error {
	first := c.Peek()
	if !slices.Contains([]string{"add", "drop", "alter", "rename", "set", "reset", "owner", "validate", "enable", "disable", "cluster", "inherit", "attach", "detach", "replica", "no"}, first) {
		return c.Expected("RENAME TO")
	}
	if first == "add" {
		at := c.Index + 1
		if c.Word(at) == "constraint" {
			at += 2
		}
		if hint := constraintAdvice[c.Word(at)]; hint != "" {
			return c.Src.Unsupported(c.Pos(), hint, "ALTER ... ADD %s is not supported", constraintKind(c.Word(at)))
		}
	}
	if k := phrase(c, c.Index, otherClauses); k != nil {
		return c.Src.Unsupported(c.Pos(), k.advice, "%s in %s is not supported", strings.ToUpper(k.words), statementName(c))
	}
	what := strings.ToUpper(first)
	if w := c.Word(c.Index + 1); w != "" && first != "rename" {
		what += " " + strings.ToUpper(w)
	} else if first == "rename" {
		what = "RENAME COLUMN"
	}
	hint := "create a new object, copy the data with INSERT ... SELECT, drop the old object and rename the new one"
	if c.Word(1) == "materialized" {
		hint = "use CREATE OR REPLACE MATERIALIZED VIEW to change the options or the query"
	}
	return c.Src.Unsupported(c.Pos(), hint, "ALTER ... %s is not supported", what)
}
