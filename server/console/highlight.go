package console

import (
	"bytes"
	"html/template"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/millrace/millrace/record/textsearch"
)

const (
	// maxMarkedBytes and maxMarkedTerms bound the work of highlighting one value: how much of it is examined, and for how many terms.
	maxMarkedBytes, maxMarkedTerms = 256 << 10, 64
	// excerptLead is the number of bytes that an excerpt shows before its first match.
	excerptLead = 120
)

// extent is a range of bytes in a text. It includes from, but not to.
type extent struct{ from, to int }

// marked writes a text with some parts highlighted. The parts must be ascending and disjoint.
func marked(text string, parts []extent) template.HTML {
	var out strings.Builder
	at := 0
	for _, p := range parts {
		out.WriteString(template.HTMLEscapeString(text[at:p.from]) + "<mark>" + template.HTMLEscapeString(text[p.from:p.to]) + "</mark>")
		at = p.to
	}
	out.WriteString(template.HTMLEscapeString(text[at:]))
	return template.HTML(out.String())
}

// highlight writes a name, and highlights the first place at which it matches the filter of a list.
func highlight(name, query string) template.HTML {
	// A letter and its lower case may differ in length, so the position is counted in characters.
	before, _, found := strings.Cut(strings.ToLower(name), strings.ToLower(query))
	if !found || query == "" {
		return marked(name, nil)
	}
	letters, start := []rune(name), utf8.RuneCountInString(before)
	from, to := len(string(letters[:start])), len(string(letters[:start+utf8.RuneCountInString(query)]))
	return marked(string(letters), []extent{{from, to}})
}

// wordMarker finds the words and phrases of a search in the values that satisfy it.
type wordMarker struct {
	query *textsearch.Query
	terms [][]byte // normalized; without the excluded ones
}

// webSearchToken matches a term of websearch_to_tsquery with its minus signs, or the operator "or".
var webSearchToken = regexp.MustCompile(`(?:-\s*)*(?:"[^"]*"?|[^\s"!&|()<]+)`)

func newWordMarker(words string) (*wordMarker, error) {
	query, err := textsearch.Parse(textsearch.WebSearch, []byte(words))
	if err != nil {
		return nil, err
	}
	m := &wordMarker{query: query}
	// A query reports its terms only up to the first alternative that is possible, so each term is parsed separately.
	tokens := webSearchToken.FindAllString(words, -1)
	for i, token := range tokens {
		if strings.EqualFold(token, "or") && i > 0 && i < len(tokens)-1 {
			continue
		}
		term, err := textsearch.Parse(textsearch.WebSearch, []byte(token))
		if err != nil {
			return nil, err
		}
		term.Possible(func(piece []byte) bool {
			m.terms = append(m.terms, piece)
			return true
		})
	}
	m.terms = m.terms[:min(len(m.terms), maxMarkedTerms)]
	return m, nil
}

// cell returns the cell of a value, with its matches. If the first match is beyond the part that pages show, the cell is an excerpt around it.
func (m *wordMarker) cell(value []byte) Cell {
	text, parts := string(value), m.find(value)
	start := 0
	if len(parts) > 0 && parts[0].to > cellBytes {
		for start = max(0, parts[0].from-excerptLead); start < parts[0].from && !utf8.RuneStart(text[start]); {
			start++
		}
	}
	c := TextCell(text[start:])
	c.Excerpt = start > 0
	for _, p := range parts {
		if p.from-start < len(c.Text) {
			c.matches = append(c.matches, extent{p.from - start, min(p.to-start, len(c.Text))})
		}
	}
	return c
}

// find returns the places of the terms in a value, ascending and disjoint. A value that does not satisfy the query has none.
func (m *wordMarker) find(value []byte) (parts []extent) {
	normalized := textsearch.Normalize(nil, value)
	if !m.query.Match(normalized) {
		return nil
	}
	// Word i of the value follows separator i of the normalized text.
	words := wordsOf(value)
	for i, word := range words {
		length := 0 // in words, of the longest term that starts here
		for _, term := range m.terms {
			if bytes.HasPrefix(normalized, term) {
				length = max(length, bytes.Count(term, []byte{textsearch.Separator})-1)
			}
		}
		normalized = normalized[1+bytes.IndexByte(normalized[1:], textsearch.Separator):]
		if length == 0 {
			continue
		}
		to := words[min(i+length, len(words))-1].to
		if n := len(parts); n > 0 && word.from < parts[n-1].to {
			parts[n-1].to = max(parts[n-1].to, to)
		} else {
			parts = append(parts, extent{word.from, to})
		}
	}
	return parts
}

// wordsOf returns the places of the words that start in the first maxMarkedBytes of a text. It defines a word as package textsearch does.
func wordsOf(text []byte) (words []extent) {
	for at := 0; at < len(text); {
		r, size := utf8.DecodeRune(text[at:])
		continues := len(words) > 0 && words[len(words)-1].to == at
		switch {
		case !continues && at >= maxMarkedBytes:
			return words
		case !unicode.IsLetter(r) && !unicode.IsDigit(r) && !unicode.IsMark(r):
		case continues:
			words[len(words)-1].to += size
		default:
			words = append(words, extent{at, at + size})
		}
		at += size
	}
	return words
}
