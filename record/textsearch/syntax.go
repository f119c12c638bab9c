package textsearch

import (
	"bytes"
	"strings"

	"github.com/millrace/millrace/internal/fault"
)

// The syntaxes of queries, named after PostgreSQL's functions that read them.
const (
	Plain     = "plainto_tsquery"      // all of the terms
	Phrase    = "phraseto_tsquery"     // the words in order
	WebSearch = "websearch_to_tsquery" // words, "phrases", or, and -
	Operators = "to_tsquery"           // words with &, |, !, <->, <N>, labels and parentheses
)

// MaxQueryBytes bounds the text from which a query is parsed.
const MaxQueryBytes = 4096

// Parse is Simple.Parse.
func Parse(syntax string, text []byte) (*Query, error) { return Simple.Parse(syntax, text) }

// Parse reads a query in one of the syntaxes. Errors: 42601, 22023, 0A000 and 54000.
func (c Config) Parse(syntax string, text []byte) (*Query, error) {
	if len(text) > MaxQueryBytes {
		return nil, queryTooLarge(len(text), MaxQueryBytes)
	}
	var f fragment
	switch syntax {
	case Plain:
		for term := range bytes.FieldsFuncSeq(text, endsTerm) {
			f = join(all, 0, f, c.phrase(term))
		}
	case Phrase:
		f = c.phrase(text)
	case WebSearch:
		f = c.parseWebSearch(text)
	case Operators:
		return operatorParser{config: c}.parse(text)
	default:
		return nil, fault.SQL(fault.Invalid, "22023", "unknown text search syntax %q", syntax)
	}
	return f.query.compile(), nil
}

// ParseQuery is the input function of the type tsquery, which takes its lexemes literally. Errors: 42601, 22023 and 54000.
func ParseQuery(text []byte) (*Query, error) {
	if len(text) > maxValueBytes {
		return nil, queryTooLarge(len(text), maxValueBytes)
	}
	return operatorParser{}.parse(text)
}

// endsTerm reports whether a character separates the terms of a Plain query. PostgreSQL keeps addresses, paths and hyphenated words together.
func endsTerm(r rune) bool { return !isWordRune(r) && !strings.ContainsRune(".-/@", r) }

// phrase returns the query for the words of a text in their order.
func (c Config) phrase(text []byte) fragment { return c.labeledPhrase(text, false, 0) }

// labeledPhrase is phrase with weights for all lexemes. PostgreSQL makes each word of 'a b':* a prefix. Words that are joined by punctuation, as in
// 10.0.3:*, often form one token there, so only the last of them becomes a prefix.
func (c Config) labeledPhrase(text []byte, prefix bool, weights uint8) (f fragment) {
	for field := range bytes.FieldsSeq(text) {
		words := bytes.Fields(Normalize(nil, field))
		for i, word := range words {
			var next fragment
			if word := c.lexeme(word); word != "" {
				next.query = &Query{kind: lexeme, size: 1, word: word, prefix: prefix && i == len(words)-1, weights: weights}
			}
			f = join(followedBy, 1, f, next)
		}
	}
	return fragment{query: f.query} // stop words at the ends of a term do not count
}
