package textsearch

import (
	"bytes"
	"strconv"
	"unicode"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/excerpt"
	"github.com/millrace/millrace/internal/fault"
)

// operatorParser reads the syntax of to_tsquery and of the type tsquery. From the tightest, the operators are !, <->, & and |.
type operatorParser struct {
	config     Config // empty: a term is a lexeme
	text, rest []byte
	err        error
}

func (p operatorParser) parse(text []byte) (*Query, error) {
	if len(bytes.TrimSpace(text)) == 0 {
		return nil, nil
	}
	p.text, p.rest = text, text
	f := p.alternatives()
	if len(p.rest) > 0 {
		p.syntaxError()
	}
	if p.err != nil {
		return nil, p.err
	}
	return f.query.compile(), nil
}

func (p *operatorParser) fail(err error) {
	if p.rest = nil; p.err == nil {
		p.err = err
	}
}

func (p *operatorParser) syntaxError() {
	p.fail(fault.SQL(fault.Invalid, "42601", "syntax error in tsquery: %s; join words with & or |, or use websearch_to_tsquery", excerpt.Quote(string(p.text))))
}

// accept consumes a token if it comes next.
func (p *operatorParser) accept(token string) (ok bool) {
	p.rest, ok = bytes.CutPrefix(bytes.TrimLeftFunc(p.rest, unicode.IsSpace), []byte(token))
	return ok
}

func (p *operatorParser) list(k kind, operator string, operand func() fragment) fragment {
	f := operand()
	for p.accept(operator) {
		f = join(k, 0, f, operand())
	}
	return f
}

func (p *operatorParser) alternatives() fragment {
	return p.list(either, "|", func() fragment { return p.list(all, "&", p.sequence) })
}

func (p *operatorParser) sequence() fragment {
	f := p.operand()
	for p.accept("<") {
		distance := p.distance()
		next := p.operand()
		f = join(followedBy, distance, f, next)
	}
	return f
}

// distance consumes the rest of the operator <-> or <N>.
func (p *operatorParser) distance() int {
	text, rest, closed := bytes.Cut(p.rest, []byte(">"))
	p.rest = rest
	n, err := strconv.ParseUint(string(text), 10, 64)
	switch {
	case closed && (string(text) == "-" || err == nil && n == 1):
		return 1
	case !closed || err != nil:
		p.syntaxError()
	}
	if n > MaxDistance {
		p.fail(errDistance)
		return 0
	}
	return int(n)
}

func (p *operatorParser) operand() fragment {
	switch {
	case p.accept("!"):
		return negate(p.operand())
	case p.accept("("):
		f := p.alternatives()
		if !p.accept(")") {
			p.syntaxError()
		}
		return f
	}
	var term []byte
	if !bytes.HasPrefix(p.rest, []byte(":")) {
		term, p.rest = cutTerm(p.rest, isDelimiter)
	}
	if len(term) == 0 {
		p.syntaxError()
	}
	prefix, weights := p.labels()
	if p.config == "" {
		return fragment{query: &Query{kind: lexeme, size: 1, word: string(term), prefix: prefix, weights: weights}}
	}
	return p.config.labeledPhrase(term, prefix, weights)
}

// cutTerm splits text after a term, which is in single quotes or ends at a colon or delimiter. It returns the term without its quotes and escapes,
// or nil if it is unfinished.
func cutTerm(text []byte, delimiter func(rune) bool) (term, rest []byte) {
	rest, quoted := bytes.CutPrefix(text, []byte("'"))
	for len(rest) > 0 {
		r, size := utf8.DecodeRune(rest)
		switch {
		case r == '\\' || quoted && bytes.HasPrefix(rest, []byte("''")):
			rest = rest[1:]
			if _, size = utf8.DecodeRune(rest); size == 0 {
				return nil, nil
			}
		case quoted && r == '\'':
			return term, rest[1:]
		case !quoted && (r == ':' && len(term) > 0 || delimiter(r)):
			return term, rest
		}
		term, rest = append(term, rest[:size]...), rest[size:]
	}
	if quoted {
		return nil, nil
	}
	return term, nil
}

// labels consumes the labels that directly follow a term.
func (p *operatorParser) labels() (prefix bool, weights uint8) {
	labels, ok := bytes.CutPrefix(p.rest, []byte(":"))
	for ; ok && len(labels) > 0 && (labels[0] == '*' || weightOf(labels[0]) >= 0); labels = labels[1:] {
		if labels[0] == '*' {
			prefix = true
		} else {
			weights |= 1 << weightOf(labels[0])
		}
	}
	p.rest = labels
	return prefix, weights
}
