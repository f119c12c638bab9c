package textsearch

import (
	"bytes"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
)

// The syntaxes of queries, named after PostgreSQL's functions that read them.
const (
	Plain     = "plainto_tsquery"      // all of the terms
	Phrase    = "phraseto_tsquery"     // the words in order
	WebSearch = "websearch_to_tsquery" // words, "phrases", or, and -
	Operators = "to_tsquery"           // words with &, |, !, <->, :* and parentheses
)

// PlainWords is Plain as the plans of 0.4.0 read it: the words of a term need not be adjacent.
const PlainWords = "words"

// MaxQueryBytes bounds the text of a query, and with it the depth of its tree and the cost of a match.
const MaxQueryBytes = 4096

type kind uint8

const (
	contains kind = iota
	all
	either
	not
)

// Query is a condition on the words of a text. A nil Query has no words, and matches nothing.
type Query struct {
	kind  kind
	piece []byte // of contains: normalized text, without the last separator if it ends with a prefix
	args  []*Query
}

// Parse reads a query in one of the syntaxes. Errors: 42601, 0A000 and 54000.
func Parse(syntax string, text []byte) (*Query, error) {
	if len(text) > MaxQueryBytes {
		return nil, fault.SQL(fault.TooLarge, "54000", "a text search query of %d bytes exceeds the limit of %d", len(text), MaxQueryBytes)
	}
	switch syntax {
	case Plain:
		var terms []*Query
		for term := range bytes.FieldsFuncSeq(text, endsTerm) {
			terms = append(terms, phrase(term))
		}
		return combine(all, terms...), nil
	case PlainWords:
		var words []*Query
		for word := range bytes.FieldsSeq(Normalize(nil, text)) {
			words = append(words, phrase(word))
		}
		return combine(all, words...), nil
	case Phrase:
		return phrase(text), nil
	case WebSearch:
		return parseWebSearch(text), nil
	case Operators:
		return parseOperators(text)
	}
	return nil, fault.SQL(fault.Invalid, "22023", "unknown text search syntax %q", syntax)
}

// endsTerm reports whether a character separates the terms of a Plain query. PostgreSQL keeps addresses, paths and hyphenated words together.
func endsTerm(r rune) bool { return !isWordRune(r) && !strings.ContainsRune(".-/@", r) }

// Syntax returns the syntax in which a call reads its query. corrected is plan.Expr.Corrected.
func Syntax(name []byte, corrected bool) string {
	if string(name) == Plain && !corrected {
		return PlainWords
	}
	return string(name)
}

// phrase returns the query for the words of a text in their order.
func phrase(text []byte) *Query {
	if piece := Normalize(nil, text); len(piece) > 1 {
		return &Query{kind: contains, piece: piece}
	}
	return nil
}

// combine applies an operator to those of its operands that have words.
func combine(k kind, args ...*Query) *Query {
	switch args = slices.DeleteFunc(args, func(q *Query) bool { return q == nil }); {
	case len(args) == 0:
		return nil
	case len(args) == 1 && k != not:
		return args[0]
	}
	return &Query{kind: k, args: args}
}

// Match reports whether normalized text satisfies the query.
func (q *Query) Match(text []byte) bool {
	switch {
	case q == nil:
		return false
	case q.kind == contains:
		return bytes.Contains(text, q.piece)
	case q.kind == not:
		return !q.args[0].Match(text)
	}
	for _, arg := range q.args {
		if arg.Match(text) == (q.kind == either) {
			return q.kind == either
		}
	}
	return q.kind == all
}

// Possible reports whether one of several texts may satisfy the query. mayContain reports whether one of them, normalized, may
// contain a piece.
func (q *Query) Possible(mayContain func(piece []byte) bool) bool {
	switch {
	case q == nil:
		return false
	case q.kind == contains:
		return mayContain(q.piece)
	case q.kind == not:
		return true
	}
	for _, arg := range q.args {
		if arg.Possible(mayContain) == (q.kind == either) {
			return q.kind == either
		}
	}
	return q.kind == all
}
