package ddl

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/pgparser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// commentKinds are the words behind ON for which there are comments.
var commentKinds = []commentKind{
	{[]string{"column"}, ""}, {[]string{"constraint"}, syntax.ObjectTable}, {[]string{"table"}, syntax.ObjectTable}, {[]string{"stream"}, syntax.ObjectStream}, {[]string{"source"}, syntax.ObjectStream},
	{[]string{"materialized", "view"}, syntax.ObjectView}, {[]string{"view"}, syntax.ObjectPlainView}, {[]string{"schema"}, syntax.ObjectSchema},
	{[]string{"sequence"}, syntax.ObjectSequence}, {[]string{"type"}, syntax.ObjectType}, {[]string{"domain"}, syntax.ObjectType},
}

type commentKind struct {
	words []string
	kind  syntax.ObjectKind
}

// Comment parses COMMENT ON.
func Comment(c *cursor.Cursor) (syntax.Statement, error) {
	s := &syntax.Comment{Base: c.Base()}
	if c.Index = 1; !c.Accept("on") {
		return nil, c.Expected("ON")
	}
	if c.Accept("function") || c.Accept("routine") || c.Accept("aggregate") {
		return commentFunction(c)
	}
	at := slices.IndexFunc(commentKinds, func(k commentKind) bool { return c.Accept(k.words...) })
	if at < 0 {
		return otherComment(c)
	}
	s.Kind = commentKinds[at].kind
	var err error
	switch {
	case at == 0:
		err = commentedColumn(c, s)
	case at == 1:
		err = commentedConstraint(c, s)
	case s.Kind == syntax.ObjectSchema:
		s.Name, _, err = c.Name("the name of a schema")
	default:
		s.Name, _, err = clause.Relation(c, "the name of a "+string(s.Kind))
	}
	if err != nil {
		return nil, err
	}
	s.Remark, err = remark(c)
	return s, err
}

// remark parses IS 'text' or IS NULL, which ends COMMENT.
func remark(c *cursor.Cursor) (text string, err error) {
	if !c.Accept("is") {
		return "", c.Expected("IS and the comment")
	}
	if !c.Accept("null") {
		if text, err = clause.Value(c); err != nil {
			return "", err
		}
	}
	if len(text) > syntax.MaxComment {
		return "", c.Src.Fail(c.Start(), syntax.StateTooLong, "", "comment of %d bytes is over the limit of %d bytes", len(text), syntax.MaxComment)
	}
	return text, c.Finish()
}

func commentFunction(c *cursor.Cursor) (syntax.Statement, error) {
	s := &syntax.CommentFunction{Base: c.Base()}
	var err error
	if s.Function, _, err = FunctionName(c, syntax.NameCalled); err == nil {
		s.Remark, err = remark(c)
	}
	return s, err
}

// commentedColumn parses [schema.]relation.column.
func commentedColumn(c *cursor.Cursor, s *syntax.Comment) error {
	end := c.Index + 1
	for end+2 < len(c.Tokens) && c.Tokens[end+2].Kind == token.Dot {
		end += 2
	}
	if end >= len(c.Tokens) || c.Tokens[end].Kind != token.Dot {
		return c.Expected("the name of a relation, a dot and a column")
	}
	relation := cursor.New(c.Src, c.Tokens[:end])
	relation.Index = c.Index
	var err error
	if s.Name, _, err = clause.Relation(relation, "the name of a relation"); err != nil {
		return err
	}
	c.Index = end + 1
	s.Column, _, err = c.Name("a column")
	return err
}

// commentedConstraint parses constraint ON [schema.]table.
func commentedConstraint(c *cursor.Cursor, s *syntax.Comment) (err error) {
	if s.Constraint, _, err = c.Name("the name of a constraint"); err != nil {
		return err
	}
	if !c.Accept("on") {
		return c.Expected("ON and the table")
	}
	if c.Peek() == "domain" && c.Word(c.Index+1) != "is" {
		return c.Src.Unsupported(c.Pos(), "comment on the domain", "COMMENT ON CONSTRAINT of a domain is not supported")
	}
	s.Name, _, err = clause.Relation(c, "the name of a table")
	return err
}

// otherComment refuses comments on what has none. What each dump of PostgreSQL has is answered, and says so.
func otherComment(c *cursor.Cursor) (syntax.Statement, error) {
	what := c.Peek()
	if slices.Contains([]string{"extension", "database", "index"}, what) {
		if _, err := pgparser.Parse(c.Src.Text[c.Start():c.End()]); err != nil {
			return nil, c.Src.GrammarError(err, c.Start(), c.End())
		}
		p := &syntax.Provided{Base: c.Base(), Tag: "COMMENT"}
		p.AddNotice("00000", "the comment is ignored; comments are stored only for schemas, tables, table constraints, streams, views and columns")
		return p, nil
	}
	if kind := otherKindAt(c, c.Index); kind != nil {
		what = kind.words
	}
	return nil, c.Src.Unsupported(c.Pos(), "comments are supported on schemas, tables, table constraints, streams, views and columns", "COMMENT ON %s is not supported", strings.ToUpper(what))
}
