package textsearch

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/excerpt"
	"github.com/millrace/millrace/internal/fault"
)

// operatorParser reads the syntax of to_tsquery. From the tightest, the operators are !, <->, & and |.
type operatorParser struct {
	text, rest []byte
	err        error
}

func parseOperators(text []byte) (*Query, error) {
	if len(bytes.TrimSpace(text)) == 0 {
		return nil, nil
	}
	p := &operatorParser{text: text, rest: text}
	q := p.alternatives()
	if len(p.rest) > 0 {
		p.syntaxError()
	}
	if p.err != nil {
		return nil, p.err
	}
	return q, nil
}

func (p *operatorParser) fail(err error) {
	if p.rest = nil; p.err == nil {
		p.err = err
	}
}

func (p *operatorParser) syntaxError() {
	p.fail(fault.SQL(fault.Invalid, "42601", "syntax error in tsquery: %s; join words with & or |, or use websearch_to_tsquery", excerpt.Quote(string(p.text))))
}

func (p *operatorParser) unsupported(what string) {
	p.fail(fault.SQL(fault.Unsupported, "0A000", "%s is not supported in a tsquery: %s", what, excerpt.Quote(string(p.text))))
}

// accept consumes a token if it comes next.
func (p *operatorParser) accept(token string) (ok bool) {
	p.rest, ok = bytes.CutPrefix(bytes.TrimLeftFunc(p.rest, unicode.IsSpace), []byte(token))
	return ok
}

func (p *operatorParser) list(k kind, operator string, operand func() *Query) *Query {
	args := []*Query{operand()}
	for p.accept(operator) {
		args = append(args, operand())
	}
	return combine(k, args...)
}

func (p *operatorParser) alternatives() *Query {
	return p.list(either, "|", func() *Query { return p.list(all, "&", p.sequence) })
}

func (p *operatorParser) sequence() *Query {
	q := p.operand()
	for p.followedBy() {
		switch next := p.operand(); {
		case q == nil || next == nil:
			p.unsupported("<-> beside a term without words")
		case q.kind != contains || next.kind != contains:
			p.unsupported("<-> applied to !, & or |")
		case q.piece[len(q.piece)-1] != Separator:
			p.unsupported("a prefix before the end of a phrase")
		default:
			q.piece = slices.Concat(q.piece, next.piece[1:])
		}
	}
	return q
}

// followedBy consumes the operator <-> or <1> if it comes next.
func (p *operatorParser) followedBy() bool {
	if !p.accept("<") {
		return false
	}
	distance, rest, closed := bytes.Cut(p.rest, []byte(">"))
	p.rest = rest
	switch n, err := strconv.ParseUint(string(distance), 10, 64); {
	case closed && (string(distance) == "-" || err == nil && n == 1):
		return true
	case closed && err == nil:
		p.unsupported("a distance other than 1")
	default:
		p.syntaxError()
	}
	return false
}

func (p *operatorParser) operand() *Query {
	switch {
	case p.accept("!"):
		return combine(not, p.operand())
	case p.accept("("):
		q := p.alternatives()
		if !p.accept(")") {
			p.syntaxError()
		}
		return q
	}
	term := p.term()
	if len(term) == 0 {
		p.syntaxError()
	}
	q := phrase(term)
	if p.prefixLabel() && q != nil {
		// PostgreSQL makes each word of 'a b':* a prefix. Words that are joined by punctuation, as in 10.0.3:*, often form one
		// token there, so only the last of them becomes a prefix.
		if len(bytes.Fields(term)) > 1 && len(bytes.Fields(q.piece)) > 1 {
			p.unsupported("a prefix before the end of a phrase")
		}
		q.piece = q.piece[:len(q.piece)-1]
	}
	return q
}

// term consumes a term, which may be in single quotes, and returns it without its quotes and escapes. It returns nil for an unfinished term.
func (p *operatorParser) term() (term []byte) {
	quoted := p.accept("'")
	for len(p.rest) > 0 {
		r, size := utf8.DecodeRune(p.rest)
		switch {
		case r == '\\' || quoted && bytes.HasPrefix(p.rest, []byte("''")):
			p.rest = p.rest[1:]
			if _, size = utf8.DecodeRune(p.rest); size == 0 {
				return nil
			}
		case quoted && r == '\'':
			p.rest = p.rest[1:]
			return term
		case !quoted && (r == ':' || isDelimiter(r)):
			return term
		}
		term, p.rest = append(term, p.rest[:size]...), p.rest[size:]
	}
	if quoted {
		return nil
	}
	return term
}

// prefixLabel consumes the labels that directly follow a term, and reports whether they mark it as a prefix.
func (p *operatorParser) prefixLabel() bool {
	labels, ok := bytes.CutPrefix(p.rest, []byte(":"))
	if !ok {
		return false
	}
	p.rest = bytes.TrimLeft(labels, "*")
	if len(p.rest) > 0 && strings.IndexByte("ABCDabcd", p.rest[0]) >= 0 {
		p.unsupported("a weight")
	}
	return len(p.rest) < len(labels)
}
