package parser

import (
	"iter"

	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/parser/ddl"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// For returns a parser that resolves names as the parser of a source did.
func For(s *syntax.Source) *Parser {
	return &Parser{Database: s.Database(), Known: s.Known, Names: s.Names}
}

// Current returns st if its names still denote the same objects, and otherwise parses it again. It returns 3F000 for a schema that does not exist, and
// the errors of Parse.
func Current(st syntax.Statement, names syntax.Names) (syntax.Statement, error) {
	src, err := syntax.Rescan(st, names)
	switch {
	case err != nil:
		return nil, err
	case src == nil:
		return st, nil
	}
	return new(script).statement(cursor.New(src, src.Tokens()))
}

// Parse is Parser.Parse for a stored text, or another text that belongs to no session.
func Parse(text string) ([]syntax.Statement, error) { return (&Parser{}).Parse(text) }

// Parser parses the statements of one session.
type Parser struct {
	// Database is the session's name for its database. Names may be qualified with it.
	Database string
	// Cut is called for each name that is truncated to syntax.MaxNameBytes, with the truncated name. It may be nil.
	Cut func(name, truncated string)
	// Known reports whether a relation exists. The name of a topic may exceed syntax.MaxNameBytes. If Known is nil, only queries and DML can use
	// such a name.
	Known func(name string) bool
	// Names resolves names with the session's search_path. If it is nil, as for stored texts, all schemas exist and the default schema is public.
	Names syntax.Names
}

// Parse splits text at its semicolons and parses each statement. It skips empty statements. The SQLSTATEs of errors include 42601 (syntax), 0A000 (an
// unsupported feature), and 54000 and 54001 (limits).
func (p *Parser) Parse(text string) ([]syntax.Statement, error) {
	src, err := syntax.NewSource(text, p.Database, p.Known, p.Names)
	if err != nil {
		return nil, err
	}
	if p.Cut != nil {
		defer src.ReportTruncated(p.Cut)
	}
	var out []syntax.Statement
	sc := &script{}
	for part := range statementTokens(src) {
		if pos, exceeded := token.ExceedsNesting(part, syntax.MaxNesting); exceeded {
			return nil, src.Fail(pos, syntax.StateTooDeep, "reduce the nesting, or split the statement", "statement nesting exceeds %d levels", syntax.MaxNesting)
		}
		c := cursor.New(src, part)
		s, err := sc.statement(c)
		if err != nil {
			return nil, ddl.RefineSyntaxError(c, err)
		}
		out = append(out, s)
	}
	return out, nil
}

// statementTokens returns the tokens of each statement that is not empty.
func statementTokens(src *syntax.Source) iter.Seq[[]token.Token] {
	return func(yield func([]token.Token) bool) {
		for tokens, start := src.Tokens(), 0; start < len(tokens); {
			end := start + ddl.FunctionEnd(cursor.New(src, tokens[start:]))
			for end < len(tokens) && tokens[end].Kind != token.Semicolon {
				end++
			}
			if end > start && !yield(tokens[start:end]) {
				return
			}
			start = end + 1
		}
	}
}

// Split returns the positions of the statements in a text, without parsing them.
func Split(text string) (out []syntax.Span, _ error) {
	src, err := syntax.NewSource(text, "", nil, nil)
	if err != nil {
		return nil, err
	}
	for part := range statementTokens(src) {
		out = append(out, syntax.Span{From: part[0].From, To: part[len(part)-1].To})
	}
	return out, nil
}

// Copy parses a statement again, and gives it the same parameter values. Unlike a cached tree, the result may be modified.
func Copy(st syntax.Statement, names syntax.Names) (syntax.Statement, error) {
	src, err := syntax.ScanAgain(st, names)
	if err != nil {
		return nil, err
	}
	own, err := new(script).statement(cursor.New(src, src.Tokens()))
	if err == nil {
		syntax.SetValues(own, syntax.ValuesOf(st))
	}
	return own, err
}
