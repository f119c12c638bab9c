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
func (c Config) parseWebSearch(text []byte) fragment {
	var alternatives, terms fragment
	afterTerm := false
	for text = bytes.TrimLeftFunc(text, isDelimiter); len(text) > 0; text = bytes.TrimLeftFunc(text, isDelimiter) {
		// Without a term before it, "or" is a word.
		if afterTerm && startsWithOr(text) {
			alternatives, terms, afterTerm, text = join(either, 0, alternatives, terms), fragment{}, false, text[len("or"):]
			continue
		}
		negations := 0
		for ; len(text) > 0 && text[0] == '-'; text = bytes.TrimLeftFunc(text[1:], isDelimiter) {
			negations++
		}
		var term []byte
		term, text = cutWebTerm(text)
		f := c.phrase(term)
		for range negations {
			f = negate(f)
		}
		terms, afterTerm = join(all, 0, terms, f), true
	}
	return join(either, 0, alternatives, terms)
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
