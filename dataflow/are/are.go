// Package are finds what a regular expression matches in a text as PostgreSQL does: leftmost, then as a whole the longest or
// the shortest, which the first quantifier decides, and its groups from left to right likewise.
//
// Go's package regexp takes the first alternative that leads to a match instead, as Perl does: of 'foo|foobar' in 'foobar' it
// finds foo. It still does most of the work: it says where a match begins, and for the many expressions that can match a text in
// one way only, all else too. What remains is decided on the tree of the expression (see tree.go) with the automata of its parts.
//
// Package regexp has neither lookaround nor back references, so the automata alone match an expression that has them (see lookaround.go and
// backref.go). Only back references need backtracking. All work is bounded by MaxSteps, which does not depend on the machine or on earlier texts.
package are

import (
	"errors"
	"regexp"
	"regexp/syntax"
	"slices"
	"unicode/utf8"
)

// MaxSteps bounds the work of one match, in states of automata visited. For an Extended expression it bounds all matches in one text together.
const MaxSteps = 200_000_000

// ErrForeign is returned for what Go's syntax has and PostgreSQL's doesn't, such as \pL.
var ErrForeign = errors.New("not a valid PostgreSQL regular expression")

// ErrSteps is returned where a match takes more than MaxSteps.
var ErrSteps = errors.New("regular expression is too complex")

// Flags says how to match.
type Flags struct {
	Fold  bool // letters match in any case
	Lines bool // ^ and $ match at the ends of lines too
	Dot   bool // . matches a newline, and so does [^a]
	Loose bool // white space and comments in the expression mean nothing
	// Unicode extends the character classes and word boundaries beyond ASCII.
	Unicode bool
	// Extended allows lookaround and back references.
	Extended bool
}

func (f Flags) String() string {
	s := ""
	for _, flag := range []struct {
		on   bool
		text string
	}{{f.Fold, "i"}, {f.Lines, "m"}, {f.Dot, "s"}} {
		if flag.on {
			s += flag.text
		}
	}
	if s == "" {
		return ""
	}
	return "(?" + s + ")"
}

// Regexp is a compiled expression. Only one goroutine may use it at a time.
type Regexp struct {
	flags  string
	tree   *node
	groups int
	whole  *regexp.Regexp // the expression
	behind *regexp.Regexp // a character and then the expression, which so sees what is in front of it; nil: it doesn't look there
	unique bool           // a text is matched in one way only: what whole finds is right, groups included
	steps  int
	match  []int

	assumesASCII      bool
	unicodeBoundaries bool

	extended bool
	fold     bool
	looks    []lookaround
	best     []int // the best match so far; see backref.go
}

// Compile returns the expression, or an error that says what is wrong with it, or ErrForeign.
func Compile(pattern string, flags Flags) (*Regexp, error) {
	p := parser{rest: pattern, dot: flags.Dot, loose: flags.Loose, unicode: flags.Unicode, extended: flags.Extended, closed: map[int]string{}}
	tree, err := p.parse()
	if err != nil {
		return nil, err
	}
	re := &Regexp{flags: flags.String(), tree: tree, groups: p.groups, match: make([]int, 2*p.groups+2)}
	text := tree.text
	parsed, err := syntax.Parse(re.flags+tree.grouped, syntax.Perl)
	if err != nil {
		return nil, err
	}
	prog, err := syntax.Compile(parsed.Simplify())
	if err != nil {
		return nil, err
	}
	if len(p.looks) > 0 || p.references > 0 {
		return re.asExtended(&p, flags)
	}
	boundaries := asserts(prog, wordBoundaries)
	re.assumesASCII, re.unicodeBoundaries = !flags.Unicode && (p.classes || boundaries), flags.Unicode && boundaries
	if re.unique = !re.unicodeBoundaries && !p.short && !p.own && oneWay(prog); re.unique {
		text = tree.grouped
	}
	if re.whole, err = regexp.Compile(re.flags + text); err != nil {
		return nil, err
	}
	if asserts(prog, syntax.EmptyBeginLine|syntax.EmptyBeginText|wordBoundaries) {
		if re.behind, err = regexp.Compile(re.flags + "(?s:.)(?:" + text + ")"); err != nil {
			return nil, err
		}
	}
	if !re.unique {
		re.whole.Longest()
		if re.behind != nil {
			re.behind.Longest()
		}
	}
	return re, nil
}

// asserts reports whether a program has one of some constraints.
func asserts(prog *syntax.Prog, constraints syntax.EmptyOp) bool {
	return slices.ContainsFunc(prog.Inst, func(in syntax.Inst) bool {
		return in.Op == syntax.InstEmptyWidth && syntax.EmptyOp(in.Arg)&constraints != 0
	})
}

// String returns the expression in Go's syntax, with its groups. For an Extended expression, the result matches a superset of the texts.
func (re *Regexp) String() string { return re.flags + re.tree.grouped }

// Unique tells whether the expression matches a text in one way only, so that package regexp finds the same.
func (re *Regexp) Unique() bool { return re.unique }

// Find returns the first match in s that begins at from or later: where it and its groups begin and end, -1 for a group that
// isn't in it; nil: there is none. What it returns holds until the next call.
func (re *Regexp) Find(s []byte, from int) ([]int, error) {
	re.forgetText()
	return re.FindNext(s, from)
}

// FindNext is Find for the text of the previous call.
func (re *Regexp) FindNext(s []byte, from int) ([]int, error) {
	if re.extended {
		return re.findExtended(s, from, false)
	}
	at := re.search(s, from)
	if at == nil || re.unique {
		return at, nil
	}
	re.steps = 0
	return re.complete(s, at[0], at[1])
}

// complete returns the match and its groups, given the bounds of the longest of the leftmost matches.
func (re *Regexp) complete(s []byte, begin, end int) ([]int, error) {
	if re.tree.greed&shortest != 0 {
		if end = re.shortest(re.tree, s, begin, begin, len(s)); end < 0 {
			return nil, ErrSteps
		}
	}
	unset(re.match)
	re.match[0], re.match[1] = begin, end
	if re.groups > 0 && !re.dissect(re.tree, s, begin, end) || re.steps > MaxSteps {
		return nil, ErrSteps
	}
	return re.match, nil
}

// Match reports whether s contains a match.
func (re *Regexp) Match(s []byte) (bool, error) {
	if !re.extended {
		return re.search(s, 0) != nil, nil
	}
	re.forgetText()
	at, err := re.findExtended(s, 0, true)
	return at != nil, err
}

func unset(match []int) {
	for i := range match {
		match[i] = -1
	}
}

// search returns the first match from from on as package regexp finds it. Its beginning is right, and where the expression
// prefers the longest, its end.
func (re *Regexp) search(s []byte, from int) []int {
	if re.unicodeBoundaries {
		at, _ := re.compiled(re.tree).leftmost(s, from)
		return at
	}
	if from == 0 || re.behind == nil {
		return shift(re.whole.FindSubmatchIndex(s[from:]), from)
	}
	// One character in front of from is all that an expression looks at. ^ doesn't match there, since it comes after one.
	_, size := utf8.DecodeLastRune(s[:from])
	at := shift(re.behind.FindSubmatchIndex(s[from-size:]), from-size)
	if at != nil {
		_, size = utf8.DecodeRune(s[at[0]:])
		at[0] += size
	}
	return at
}

// shift moves a match by n bytes.
func shift(at []int, n int) []int {
	for i := range at {
		if at[i] >= 0 {
			at[i] += n
		}
	}
	return at
}
