package textsearch

import (
	"bytes"
	"strings"
	"unicode"
	"unicode/utf8"
)

// isDelimiter reports whether r is white space or an operator of to_tsquery. The syntax of web search ignores both between terms.
func isDelimiter(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune("!&|()<", r) }

// parseWebSearch accepts any text. Terms are joined by AND, which binds more tightly than "or".
func parseWebSearch(text []byte) *Query {
	var alternatives, terms []*Query
	for text = bytes.TrimLeftFunc(text, isDelimiter); len(text) > 0; text = bytes.TrimLeftFunc(text, isDelimiter) {
		// Without a term before it, "or" is a word.
		if len(terms) > 0 && startsWithOr(text) {
			alternatives, terms, text = append(alternatives, combine(all, terms...)), nil, text[len("or"):]
			continue
		}
		negated := false
		for ; len(text) > 0 && text[0] == '-'; text = bytes.TrimLeftFunc(text[1:], isDelimiter) {
			negated = !negated
		}
		var term []byte
		term, text = cutWebTerm(text)
		q := phrase(term)
		if negated {
			q = combine(not, q)
		}
		terms = append(terms, q)
	}
	return combine(either, append(alternatives, combine(all, terms...))...)
}

// startsWithOr reports whether text starts with the operator "or". As in PostgreSQL, the operator needs a character after it that
// cannot continue a word, and then more than white space.
func startsWithOr(text []byte) bool {
	if len(text) <= len("or") || !bytes.EqualFold(text[:len("or")], []byte("or")) {
		return false
	}
	next, size := utf8.DecodeRune(text[len("or"):])
	return next != '-' && next != '_' && !isWordRune(next) && len(bytes.TrimSpace(text[len("or")+size:])) > 0
}

// cutWebTerm splits text after its first term. A quoted term without a closing quote extends to the end.
func cutWebTerm(text []byte) (term, rest []byte) {
	if quoted, ok := bytes.CutPrefix(text, []byte(`"`)); ok {
		term, rest, _ = bytes.Cut(quoted, []byte(`"`))
		return term, rest
	}
	for i, size := 0, 0; i < len(text); i += size {
		var r rune
		// A colon ends a term and starts the next one.
		if r, size = utf8.DecodeRune(text[i:]); r == '"' || isDelimiter(r) || r == ':' && i > 0 {
			return text[:i], text[i:]
		}
	}
	return text, nil
}
