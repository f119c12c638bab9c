package are

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// parser turns an expression into its tree. Where a part becomes a node of its own, and what it prefers, is as in PostgreSQL, since
// that decides which of several matches is found.
type parser struct {
	rest   string // not read yet
	groups int
	depth  int
	loose  bool // white space and comments mean nothing
	dot    bool // [^a] matches a newline
	short  bool // some quantifier prefers the shortest
	own    bool // package regexp would set other groups
	word   bool // what was read last ends with a character of a word

	unicode    bool // see Flags
	classes    bool // the expression has a class that Unicode extends
	classBytes int  // the size of the extended classes

	extended    bool // see Flags
	looks       []lookaround
	inLook      bool           // within a lookaround constraint
	closed      map[int]string // for each complete group, an expression that matches its text anywhere
	references  int
	constraints int
	probing     bool // see wordAhead

	chain int // the calls of apart in progress
	built int // the size of the texts of the nodes
}

// maxDepth bounds how deep groups nest.
const maxDepth = 500

// Each group of a branch adds a level to the tree, and a node whose text covers the rest of the branch. maxChain bounds those levels, and maxBuilt
// the bytes of those texts.
const (
	maxChain = 10_000
	maxBuilt = 256 << 20
)

// maxTimes is the highest number in {m,n}.
const maxTimes = 255

var errQuantifier = errors.New("quantifier operand invalid")

func (p *parser) parse() (*node, error) {
	n, err := p.alternatives()
	if p.classBytes > maxClassBytes {
		return nil, ErrSteps
	}
	if err == nil && p.rest != "" {
		err = errors.New("parentheses () not balanced")
	}
	return n, err
}

// alternatives reads up to the end of the group.
func (p *parser) alternatives() (*node, error) {
	if p.depth++; p.depth > maxDepth {
		return nil, errors.New("too many nested parentheses")
	}
	defer func() { p.depth-- }()
	all := &node{kind: alternate, greed: longest}
	var text, grouped []string
	for {
		branch, err := p.branch()
		if err != nil {
			return nil, err
		}
		all.parts = append(all.parts, branch)
		all.greed |= above(all.greed | branch.greed)
		text, grouped = append(text, branch.text), append(grouped, branch.grouped)
		if !strings.HasPrefix(p.rest, "|") {
			break
		}
		p.rest, p.word = p.rest[1:], false
	}
	if len(all.parts) == 1 {
		return all.parts[0], nil
	}
	p.word = false
	all.text, all.grouped = "(?:"+strings.Join(text, "|")+")", "(?:"+strings.Join(grouped, "|")+")"
	if all.greed.simple() {
		all.kind, all.parts = leaf, nil
	}
	return all, nil
}

// branch reads what stands between two |. What can be one leaf becomes one; the first part that can't is a node of its own, and
// the rest of the branch another one.
func (p *parser) branch() (*node, error) {
	front := &node{}
	var text, grouped strings.Builder
	add := func(n *node) {
		text.WriteString(n.text)
		grouped.WriteString(n.grouped)
		front.text, front.grouped = text.String(), grouped.String()
	}
	for {
		a, err := p.atom()
		if err != nil || a == nil {
			return front, err
		}
		if a.constraint {
			p.constraints++
			add(&a.node)
			continue
		}
		q, err := p.quantifier()
		if err != nil {
			return nil, err
		}
		if q.most == 0 { // as if it weren't there, but its groups count
			p.own = p.own || a.greed&captures != 0
			continue
		}
		g := front.greed | q.prefer | a.greed
		if a.group == 0 && above(g).simple() {
			front.greed = g
			add(q.on(&a.node))
			continue
		}
		if p.chain++; p.chain > maxChain {
			return nil, ErrSteps
		}
		n, err := p.apart(front, a, q)
		if p.chain--; err != nil {
			return nil, err
		}
		if p.built += len(n.text); p.built > maxBuilt {
			return nil, ErrSteps
		}
		return n, nil
	}
}

// apart makes a node of a quantified atom, and of what is in front of it and behind it.
func (p *parser) apart(front *node, a *atom, q quantifier) (*node, error) {
	if q.most != 1 && a.greed&captures != 0 && (a.group == 0 || a.inner) {
		p.own = true // a later time can leave out a group that an earlier one has set
	}
	n, g := repeated(a, q), joined(q.prefer, a.greed)
	rest := &node{}
	more := p.rest != "" && p.rest[0] != '|' && p.rest[0] != ')'
	if more {
		var err error
		if rest, err = p.branch(); err != nil {
			return nil, err
		}
	}
	empty := front.text == ""
	if !more {
		if empty {
			return n, nil
		}
		return newConcat(front.greed|joined(front.greed, n.greed), front, n), nil
	}
	g |= joined(g, rest.greed)
	if empty {
		return newConcat(joined(0, g), n, rest), nil
	}
	behind := newConcat(g, n, rest)
	if n.kind == leaf && n.group == 0 && rest.kind == leaf && rest.group == 0 && above(n.greed|rest.greed).simple() {
		behind.kind, behind.parts, behind.greed = leaf, nil, joined(n.greed, rest.greed)
	}
	return newConcat(front.greed|joined(front.greed, g), front, behind), nil
}

// repeated returns the node of a quantified atom.
func repeated(a *atom, q quantifier) *node {
	n := &a.node
	own := n.greed & (prefers | mixed)
	if q.least == 1 && q.most == 1 && (q.prefer == 0 || own == 0 || q.prefer == own) {
		return n
	}
	all := q.on(n)
	all.greed = joined(q.prefer, n.greed)
	switch {
	case a.bare:
		all.kind, all.target, all.least, all.most = reference, n.target, q.least, q.most
	case n.greed&refers != 0:
		all.kind, all.parts, all.least, all.most = iterate, []*node{n}, q.least, q.most
	case n.greed&captures == 0:
	case q.least > 0:
		// Groups are those of the last time: n{2,5} is n{1,4} without any, and then n.
		before := q
		if before.least--; before.most > 0 {
			before.most--
		}
		first := before.on(&node{text: n.text, grouped: n.text})
		if before.most == 0 {
			first.text, first.grouped = "(?:)", "(?:)"
		}
		first.greed = all.greed & prefers
		all.kind, all.parts = concat, []*node{first, n}
	default:
		all.kind, all.parts, all.most = iterate, []*node{n}, q.most
	}
	return all
}

// quantifier is how often something comes.
type quantifier struct {
	there       bool
	least, most int   // most -1: any number
	prefer      greed // 0: what it is on decides
}

// on returns a leaf that is n so many times.
func (q quantifier) on(n *node) *node {
	if !q.there {
		return &node{text: n.text, grouped: n.grouped}
	}
	text := fmt.Sprintf("{%d,%d}", q.least, q.most)
	if q.most < 0 {
		text = fmt.Sprintf("{%d,}", q.least)
	}
	if q.prefer == shortest {
		text += "?"
	}
	return &node{text: "(?:" + n.text + ")" + text, grouped: "(?:" + n.grouped + ")" + text}
}

// quantifier reads a quantifier, if there is one.
func (p *parser) quantifier() (quantifier, error) {
	p.skip()
	q := quantifier{least: 1, most: 1}
	if p.rest == "" {
		return q, nil
	}
	switch p.rest[0] {
	case '*':
		q = quantifier{there: true, most: -1, prefer: longest}
	case '+':
		q = quantifier{there: true, least: 1, most: -1, prefer: longest}
	case '?':
		q = quantifier{there: true, most: 1, prefer: longest}
	case '{':
		if len(p.rest) < 2 || !digit(p.rest[1]) {
			return q, nil
		}
		var err error
		if q, err = p.bound(); err != nil {
			return q, err
		}
	default:
		return q, nil
	}
	p.rest = p.rest[1:] // the last character of the quantifier
	if q.least == 0 {
		p.word = false
	}
	if strings.HasPrefix(p.rest, "?") {
		p.rest = p.rest[1:]
		if q.prefer != 0 {
			q.prefer, p.short = shortest, true
		}
	}
	p.skip()
	if p.rest != "" && (strings.IndexByte("*+?", p.rest[0]) >= 0 || p.rest[0] == '{' && len(p.rest) > 1 && digit(p.rest[1])) {
		return q, errQuantifier
	}
	return q, nil
}

// bound reads {m}, {m,} or {m,n} up to the bracket that ends it. {m} has no preference of its own.
func (p *parser) bound() (quantifier, error) {
	invalid := errors.New("invalid repetition count(s)")
	q := quantifier{there: true}
	p.rest = p.rest[1:]
	number := func() int {
		n := 0
		for p.rest != "" && digit(p.rest[0]) && n <= maxTimes {
			n = n*10 + int(p.rest[0]-'0')
			p.rest = p.rest[1:]
		}
		return n
	}
	q.least = number()
	q.most = q.least
	if strings.HasPrefix(p.rest, ",") {
		p.rest, q.prefer = p.rest[1:], longest
		if q.most = -1; p.rest != "" && digit(p.rest[0]) {
			q.most = number()
		}
	}
	if p.rest == "" || p.rest[0] != '}' || q.least > maxTimes || q.most > maxTimes || q.most >= 0 && q.most < q.least {
		return q, invalid
	}
	return q, nil
}

func digit(c byte) bool { return c >= '0' && c <= '9' }

// skip passes over what means nothing where white space does.
func (p *parser) skip() {
	for {
		switch {
		case strings.HasPrefix(p.rest, "(?#"):
			_, after, _ := strings.Cut(p.rest, ")")
			p.rest = after
		case p.loose && p.rest != "" && strings.IndexByte(" \t\n\r\f\v", p.rest[0]) >= 0:
			p.rest = p.rest[1:]
		case p.loose && strings.HasPrefix(p.rest, "#"):
			_, after, _ := strings.Cut(p.rest, "\n")
			p.rest = after
		default:
			return
		}
	}
}

// next takes a character.
func (p *parser) next() rune {
	r, size := utf8.DecodeRuneInString(p.rest)
	p.rest = p.rest[size:]
	return r
}
