package are

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// atom is what a quantifier may follow, or a constraint, which none may.
type atom struct {
	node
	constraint bool
	inner      bool // a group with groups inside
	bare       bool // a back reference without parentheses
}

// atom reads one; nil: the branch ends.
func (p *parser) atom() (*atom, error) {
	p.skip()
	if p.rest == "" || p.rest[0] == '|' || p.rest[0] == ')' {
		return nil, nil
	}
	text, constraint, word := "", false, false
	var err error
	switch c := p.rest[0]; {
	case c == '(':
		return p.parentheses()
	case strings.HasPrefix(p.rest, "[[:<:]]"), strings.HasPrefix(p.rest, "[[:>:]]"):
		begin := p.rest[3] == '<'
		p.rest = p.rest[len("[[:<:]]"):]
		return p.wordEnd(begin)
	case strings.HasPrefix(p.rest, `\m`), strings.HasPrefix(p.rest, `\M`):
		begin := p.rest[1] == 'm'
		p.rest = p.rest[2:]
		return p.wordEnd(begin)
	case c == '[':
		text, err = p.bracket()
	case c == '\\' && p.referenceDigits(p.rest[1:]) > 0:
		return p.reference()
	case c == '\\':
		text, constraint, word, err = p.escape()
	case c == '*', c == '+', c == '?', c == '{' && len(p.rest) > 1 && digit(p.rest[1]):
		err = errQuantifier
	case c == '^', c == '$':
		text, constraint, p.rest = string(c), true, p.rest[1:]
	case c == '.':
		text, p.rest = ".", p.rest[1:]
	default:
		r := p.next()
		text, word = regexp.QuoteMeta(string(r)), p.wordRune(r)
	}
	if !constraint {
		p.word = word
	}
	return &atom{node: node{text: text, grouped: text}, constraint: constraint}, err
}

// wordRune tells whether \w is true of r.
func (p *parser) wordRune(r rune) bool { return (r < utf8.RuneSelf || p.unicode) && isWord(r) }

// parentheses reads a group.
func (p *parser) parentheses() (*atom, error) {
	p.rest = p.rest[1:]
	number := 0
	if after, ok := strings.CutPrefix(p.rest, "?"); ok {
		if after == "" || after[0] != ':' {
			if after != "" && (after[0] == '=' || after[0] == '!' || after[0] == '<') {
				return p.lookaround()
			}
			return nil, ErrForeign
		}
		p.rest = after[1:]
	} else if !p.inLook {
		p.groups++
		number = p.groups
	}
	before, constraints := p.groups, p.constraints
	n, err := p.enclosed()
	if err != nil {
		return nil, err
	}
	if number == 0 {
		a := &atom{node: *n}
		a.text, a.grouped = "(?:"+n.text+")", "(?:"+n.grouped+")"
		return a, nil
	}
	if !p.probing {
		p.close(number, n, p.constraints > constraints)
	}
	if n.group > 0 { // ((a)): it can be only one group itself
		n = &node{kind: group, greed: n.greed, text: n.text, grouped: n.grouped, parts: []*node{n}}
	}
	n.greed |= captures
	n.group, n.text, n.grouped = number, "(?:"+n.text+")", "("+n.grouped+")"
	return &atom{node: *n, inner: p.groups > before}, nil
}

// enclosed reads the contents of parentheses, and the closing one.
func (p *parser) enclosed() (*node, error) {
	p.word = false
	n, err := p.alternatives()
	if err != nil {
		return nil, err
	}
	if p.rest == "" {
		return nil, errors.New("parentheses () not balanced")
	}
	p.rest = p.rest[1:]
	return n, nil
}

// wordEnd returns the constraint for the beginning or end of a word. Beside a word character, that is \b.
func (p *parser) wordEnd(begin bool) (*atom, error) {
	a := &atom{node: node{text: `\b`, grouped: `\b`}, constraint: true}
	switch {
	case p.probing || !begin && p.word || begin && p.wordAhead():
	case !p.extended:
		return nil, errors.New("\\m and \\M are supported only next to a letter, digit, _, \\w or \\d; use \\y")
	default:
		a.text += p.addLook(lookaround{text: "[" + p.extend(classEscapes['w']) + "]", negated: !begin})
	}
	return a, nil
}

// wordAhead tells whether a character of a word has to follow.
func (p *parser) wordAhead() bool {
	ahead := *p
	ahead.probing = true // otherwise nested groups would be read an exponential number of times
	ahead.skip()
	// The test below sees only the last character of a group. Expressions that cannot use lookaround keep that approximation.
	if strings.HasPrefix(ahead.rest, "(") && (p.extended || !strings.HasPrefix(ahead.rest, "(?")) {
		return false
	}
	a, err := ahead.atom()
	if err != nil || a == nil || a.constraint {
		return false
	}
	q, err := ahead.quantifier()
	return err == nil && ahead.word && q.least > 0
}

// escape reads what begins with \. word tells whether it is a character of a word.
func (p *parser) escape() (text string, constraint, word bool, err error) {
	if len(p.rest) == 1 {
		return "", false, false, errInvalidEscape
	}
	switch c := p.rest[1]; c {
	case 'A', 'b', 'B', 'z': // \b and \B are as in RE2
		p.rest = p.rest[2:]
		return `\` + string(c), true, false, nil
	case 'y', 'Y', 'Z':
		p.rest = p.rest[2:]
		return map[byte]string{'y': `\b`, 'Y': `\B`, 'Z': `\z`}[c], true, false, nil
	case 'd', 'D', 's', 'S', 'w', 'W':
		p.rest = p.rest[2:]
		return "[" + p.extend(classEscapes[c]) + "]", false, c == 'd' || c == 'w', nil
	case 'p', 'P', 'Q', 'C':
		return "", false, false, ErrForeign
	}
	r, err := p.character()
	return regexp.QuoteMeta(string(r)), false, p.wordRune(r), err
}

var errInvalidEscape = errors.New(`invalid escape \ sequence`)

// classEscapes is \d and the like as they are within brackets.
var classEscapes = map[byte]string{'d': `\d`, 'D': `\D`, 's': `\s\v`, 'S': `\S`, 'w': `\w`, 'W': `\W`}

// character reads an escape that means one character.
func (p *parser) character() (rune, error) {
	escaped := p.rest[1:]
	p.rest = escaped
	c := p.next()
	if i := strings.IndexRune("aefnrtv", c); i >= 0 {
		return rune("\a\x1b\f\n\r\t\v"[i]), nil
	}
	switch c {
	case 'c':
		if p.rest == "" {
			return 0, errInvalidEscape
		}
		return p.next() & 0x1f, nil
	case 'u':
		return p.code(16, 4, 4)
	case 'U':
		return p.code(16, 8, 8)
	case 'x':
		return p.code(16, 1, 255)
	case '0':
		p.rest = escaped
		return p.code(8, 1, 3)
	}
	switch {
	case c >= '1' && c <= '9':
		if p.rest = escaped; p.referenceDigits(escaped) > 0 { // within brackets
			return 0, errInvalidEscape
		}
		return p.code(8, 1, 3)
	case c < utf8.RuneSelf && unicode.IsLetter(c):
		return 0, errInvalidEscape
	}
	return c, nil
}

// code reads the number of a character, of least to most digits.
func (p *parser) code(base, least, most int) (rune, error) {
	r, n := rune(0), 0
	for ; n < most && n < len(p.rest); n++ {
		d := strings.IndexByte("0123456789abcdef", p.rest[n]|0x20)
		if p.rest[n] < 'A' {
			d = int(p.rest[n]) - '0'
		}
		if d < 0 || d >= base {
			break
		}
		if r = r*rune(base) + rune(d); r > unicode.MaxRune {
			return 0, errInvalidEscape
		}
	}
	if n < least {
		return 0, errInvalidEscape
	}
	p.rest = p.rest[n:]
	return r, nil
}

// bracket reads [...].
func (p *parser) bracket() (string, error) {
	unbalanced := errors.New("brackets [] not balanced")
	var b strings.Builder
	b.WriteByte('[')
	p.rest = p.rest[1:]
	if strings.HasPrefix(p.rest, "^") {
		p.rest = p.rest[1:]
		b.WriteByte('^')
		if !p.dot {
			b.WriteString(`\n`)
		}
	}
	for first := true; ; first = false {
		if p.rest == "" {
			return "", unbalanced
		}
		if p.rest[0] == ']' && !first {
			p.rest = p.rest[1:]
			b.WriteByte(']')
			return b.String(), nil
		}
		if class := p.class(); class != "" {
			b.WriteString(p.extend(class))
			continue
		}
		from, err := p.element()
		if err != nil {
			return "", err
		}
		to := from
		if len(p.rest) > 1 && p.rest[0] == '-' && p.rest[1] != ']' {
			p.rest = p.rest[1:]
			if to, err = p.element(); err != nil {
				return "", err
			}
			if to < from {
				return "", errors.New("invalid character range")
			}
		}
		fmt.Fprintf(&b, `\x{%x}`, from)
		if to != from {
			fmt.Fprintf(&b, `-\x{%x}`, to)
		}
	}
}

// class reads [:name:] or \w within brackets; "": something else is there.
func (p *parser) class() string {
	if len(p.rest) > 1 && p.rest[0] == '\\' {
		if text := classEscapes[p.rest[1]]; text != "" {
			p.rest = p.rest[2:]
			return text
		}
	}
	if strings.HasPrefix(p.rest, "[:") {
		if end := strings.Index(p.rest, ":]"); end > 0 {
			name := p.rest[:end+2]
			p.rest = p.rest[end+2:]
			return name
		}
	}
	return ""
}

// element reads a character within brackets.
func (p *parser) element() (rune, error) {
	if p.rest == "" {
		return 0, errors.New("brackets [] not balanced")
	}
	for _, mark := range []string{".", "="} {
		if after, ok := strings.CutPrefix(p.rest, "["+mark); ok {
			name, rest, ok := strings.Cut(after, mark+"]")
			if !ok || utf8.RuneCountInString(name) != 1 {
				return 0, errors.New("invalid collating element")
			}
			p.rest = rest
			r, _ := utf8.DecodeRuneInString(name)
			return r, nil
		}
	}
	if p.rest[0] == '\\' {
		if len(p.rest) > 1 && strings.IndexByte("pPQC", p.rest[1]) >= 0 {
			return 0, ErrForeign
		}
		if len(p.rest) == 1 {
			return 0, errInvalidEscape
		}
		return p.character()
	}
	return p.next(), nil
}
