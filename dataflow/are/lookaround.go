package are

import (
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// lookaround is a lookahead or lookbehind constraint. Whether it holds depends only on the position, because it can contain neither groups nor back
// references. One pass over the text therefore decides it for all positions.
//
// In the text of a node, an empty group that is named after the constraint's index marks its place.
type lookaround struct {
	text            string // in Go's syntax
	behind, negated bool
	automaton       *automaton // reads backward unless behind is set
	found           []uint64   // a bit for each position of the current text at which text matches
}

// lookaround reads a constraint after its opening parenthesis.
func (p *parser) lookaround() (*atom, error) {
	rest, behind := strings.CutPrefix(p.rest[len("?"):], "<")
	switch {
	case !p.extended:
		return nil, ErrExtended
	case !strings.HasPrefix(rest, "=") && !strings.HasPrefix(rest, "!"):
		return nil, ErrForeign // a named group
	}
	word, inLook := p.word, p.inLook
	p.rest, p.inLook = rest[1:], true
	n, err := p.enclosed()
	if err != nil {
		return nil, err
	}
	p.word, p.inLook = word, inLook
	mark := p.addLook(lookaround{text: n.text, behind: behind, negated: rest[0] == '!'})
	return &atom{node: node{text: mark, grouped: "(?:)"}, constraint: true}, nil
}

// addLook registers a constraint, and returns its mark.
func (p *parser) addLook(look lookaround) string {
	if !p.probing {
		p.looks = append(p.looks, look)
	}
	return "(?P<" + strconv.Itoa(len(p.looks)-1) + ">)"
}

// marked returns the constraints that the groups of a parsed text mark, by group number.
func (re *Regexp) marked(tree *syntax.Regexp) []*lookaround {
	names := tree.CapNames()
	looks := make([]*lookaround, len(names))
	for group, name := range names {
		if i, err := strconv.Atoi(name); err == nil {
			looks[group] = &re.looks[i]
		}
	}
	return looks
}

// reverse makes an expression match the reversed texts. Constraints stay as they are, since they are evaluated on the original text.
func reverse(tree *syntax.Regexp) {
	switch tree.Op {
	case syntax.OpLiteral:
		tree.Rune = slices.Clone(tree.Rune)
		slices.Reverse(tree.Rune)
	case syntax.OpConcat:
		slices.Reverse(tree.Sub)
	}
	for _, sub := range tree.Sub {
		reverse(sub)
	}
}

func (l *lookaround) holds(at int) bool { return l.found[at/64]>>(at%64)&1 == 1 != l.negated }

// scan decides the constraint for all positions of s, and returns the number of steps.
func (l *lookaround) scan(s []byte) (steps int) {
	a, words := l.automaton, len(s)/64+1
	if words > cap(l.found) || cap(l.found) > max(words, keptWords) {
		l.found = make([]uint64, words)
	}
	l.found = l.found[:words]
	clear(l.found)
	at, end := len(s), 0
	if l.behind {
		at, end = end, at
	}
	around := a.around(s, at)
	for a.now.list, a.matched = a.now.list[:0], false; ; {
		if a.enter(&a.now, uint32(a.prog.Start), around, at); a.matched {
			l.found[at/64] |= 1 << (at % 64)
		}
		if steps += 1 + len(a.now.list); at == end || a.exhausted(steps) {
			return steps
		}
		r, size := utf8.DecodeRune(s[at:])
		if !l.behind {
			r, size = utf8.DecodeLastRune(s[:at])
			size = -size
		}
		at += size
		around = a.around(s, at)
		a.advance(r, around, at)
	}
}

// keptWords bounds the bitmap that is kept after a long text.
const keptWords = 128
