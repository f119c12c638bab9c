package parser

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/parser/ddl"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// SetFunctionBody replaces the body of a function with a text that CreateFunction.StoredBody returned.
func SetFunctionBody(s *syntax.CreateFunction, text string) error {
	if s.JavaScript {
		return nil
	}
	return ddl.ParseFunctionBody(s, Parse, text)
}

// ReplaceRelations returns a stored statement with the current names of the relations that were renamed since it was stored. renamed is keyed by the stored
// name that the text uses. If the text also uses the old name elsewhere, as in old.column, the relation gets it as an alias.
func ReplaceRelations(text string, renamed map[string]syntax.QualifiedName) (string, error) {
	list, err := (&Parser{Names: storedNames{}}).Parse(text)
	if err != nil {
		return "", err
	}
	return syntax.RenameRelations(list[0], renamed), nil
}

// RelationsRead returns the stored names of the relations that the queries in a stored statement name.
func RelationsRead(text string) ([]string, error) {
	list, err := (&Parser{Names: storedNames{}}).Parse(text)
	if err != nil || len(list) == 0 {
		return nil, err
	}
	return syntax.ReadNames(list[0]), nil
}

// storedNames resolves names as stored texts mean them: a name without a schema is in public.
type storedNames struct{}

func (storedNames) HasSchema(string) bool { return true }

func (storedNames) Existing(name string) string { return name }

func (storedNames) Creating() string { return syntax.PublicSchema }

func (storedNames) Temporary() string { return syntax.TemporarySchema }

func (storedNames) Function(name string) string { return name }

func (storedNames) Functions() *syntax.Functions { return nil }

// WithPlainViewOptions returns the stored definition of a plain view with other options.
func WithPlainViewOptions(text string, o syntax.ViewOptions) (string, error) {
	statements, err := Parse(text)
	if err != nil {
		return "", err
	}
	v, ok := statements[0].(*syntax.CreatePlainView)
	if !ok {
		return "", fault.New(fault.Corrupted, "the stored definition of the view is not a CREATE VIEW statement")
	}
	options := ""
	if list := o.List(); list != nil {
		options = "WITH (" + strings.ReplaceAll(strings.Join(list, ", "), "=true", "") + ") "
	}
	return text[:v.OptionsAt.From] + options + text[v.OptionsAt.To:], nil
}

// ViewOptionsOf returns the options in the stored definition of a plain view.
func ViewOptionsOf(text string) (none syntax.ViewOptions) {
	if !strings.Contains(syntax.LowerASCII(text), "security_") { // most views need no parsing
		return none
	}
	if statements, err := Parse(text); err == nil {
		if v, ok := statements[0].(*syntax.CreatePlainView); ok {
			return v.ViewOptions
		}
	}
	return none
}

// IsDefiner reports whether the stored definition of a function has SECURITY DEFINER.
func IsDefiner(text string) bool {
	statements, err := Parse(text)
	if err != nil || len(statements) == 0 {
		return false
	}
	f, ok := statements[0].(*syntax.CreateFunction)
	return ok && f.Definer
}

// WithFunctionSecurity returns the stored definition of a function with other options.
func WithFunctionSecurity(text string, s syntax.FunctionSecurity) (string, error) {
	statements, err := Parse(text)
	if err != nil {
		return "", err
	}
	f, ok := statements[0].(*syntax.CreateFunction)
	if !ok {
		return "", fault.New(fault.Corrupted, "the stored definition of the function is not a CREATE FUNCTION statement")
	}
	for _, option := range slices.Backward(f.SecurityAt) {
		text = text[:option.From] + text[option.To:]
	}
	options := ""
	if s.Definer {
		options = "SECURITY DEFINER "
	}
	if s.SearchPath != nil {
		options += "SET search_path TO " + s.PathText() + " "
	}
	return strings.TrimSpace(text[:f.OptionsAt] + options + text[f.OptionsAt:]), nil
}

// ResolveFunctionBody parses the quoted body of a function again, with other names.
func (p *Parser) ResolveFunctionBody(s *syntax.CreateFunction) error {
	return ddl.ParseFunctionBody(s, p.Parse, s.Written)
}

// SequenceName is a call of nextval: the name of the sequence, and the span of the whole call.
type SequenceName struct {
	Name string
	syntax.Span
}

// SequencesOf returns the calls of nextval with a constant name in a DEFAULT expression, from the last to the first.
func SequencesOf(text string) []SequenceName {
	src := &syntax.Source{Text: text}
	tokens, err := src.Scan()
	if err != nil {
		return nil
	}
	c := cursor.New(src, tokens)
	var out []SequenceName
	for c.Index = 0; c.Index+2 < len(tokens); c.Index++ {
		if c.Peek() != "nextval" || tokens[c.Index+1].Kind != token.Open {
			continue
		}
		from := c.Index + 2
		name, err := clause.StringValue(c, tokens[from])
		if err != nil {
			continue
		}
		to := from + 1
		for to < len(tokens) && tokens[to].Kind != token.Close {
			to++
		}
		if to < len(tokens) {
			out = append(out, SequenceName{name, syntax.Span{From: tokens[c.Index].From, To: tokens[to].To}})
		}
	}
	slices.Reverse(out) // so that one can be replaced after the other
	return out
}

// RelationIn returns the stored name of the relation that a text such as schema."Name" denotes in a session, as a cast to regclass does.
func RelationIn(text string, names syntax.Names) string {
	return clause.NameInString((&syntax.Source{Text: text, Names: names}), text, 0, len(text), syntax.NameRead)
}

// ReplaceWord replaces each unquoted and unqualified occurrence of a word in an expression.
func ReplaceWord(text, word, with string) string {
	src := &syntax.Source{Text: text}
	tokens, err := src.Scan()
	if err != nil {
		return text
	}
	c := cursor.New(src, tokens)
	var out strings.Builder
	at := 0
	for i, t := range tokens {
		if c.Word(i) == word && (i == 0 || tokens[i-1].Kind != token.Dot) {
			out.WriteString(text[at:t.From] + with)
			at = t.To
		}
	}
	return out.String() + text[at:]
}

// StoredView parses the stored definition of a view or alert. The text must be such a statement.
func StoredView(text string) (*syntax.CreateView, error) {
	all, err := Parse(text)
	if err != nil {
		return nil, err
	}
	switch v := all[0].(type) {
	case *syntax.CreatePlainView:
		return &v.CreateView, nil
	case *syntax.CreateAlert:
		return &v.CreateView, nil
	}
	return all[0].(*syntax.CreateView), nil
}
