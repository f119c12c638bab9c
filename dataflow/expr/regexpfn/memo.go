package regexpfn

import (
	"errors"
	"regexp"
	"regexp/syntax"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/dataflow/are"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/fault"
)

// regexpMemo remembers the last regular expression, which mostly is the only one, and finds its matches.
//
// They are PostgreSQL's (see package are). A pattern that is valid only in RE2's syntax, such as \pL, matches as package regexp does: by the first
// alternative that leads to a match. Classes and word boundaries follow Unicode. That is slower, so ASCII texts use the ASCII form of an ASCII pattern.
type regexpMemo struct {
	unicode bool        // this memo always compiles the Unicode form
	twin    *regexpMemo // the Unicode form; nil until a text needs it

	pattern, flags string
	known, all     bool
	err            error

	re    *regexp.Regexp
	whole string         // the pattern as re has it
	tail  *regexp.Regexp // re of a text without its beginning; nil: not known yet
	find  finder
	line  *linear     // nil: the expression isn't one
	exact *are.Regexp // nil: as package regexp
}

// of compiles an expression, and tells whether the flags ask for all matches.
func (m *regexpMemo) of(pattern []byte, flags string) (all bool, err error) {
	if m.known && m.pattern == string(pattern) && m.flags == flags {
		return m.all, m.err
	}
	*m = regexpMemo{unicode: m.unicode, pattern: string(pattern), flags: flags, known: true}
	mode := regexpMode{dot: true} // as in PostgreSQL, . matches a newline
	for _, f := range flags {
		if f == 'g' {
			m.all = true
		} else if !mode.set(f) {
			m.err = fault.SQL(fault.Invalid, "22023", "invalid regular expression option: %q", string(f))
			return false, m.err
		}
	}
	m.whole = mode.pattern(m.pattern)
	if err = m.compile(mode); err == nil {
		m.re, err = regexp.Compile(m.whole)
	}
	if err != nil {
		m.err = fault.SQL(fault.Invalid, "2201B", "invalid regular expression: %v", err)
		return false, m.err
	}
	m.find = newFinder(m.re, m.whole)
	if m.exact == nil || m.exact.Unique() {
		m.line = newLinear(&m.find, m.whole)
	}
	return m.all, nil
}

// compile sets exact, and whole to what package regexp is to take for it.
func (m *regexpMemo) compile(mode regexpMode) error {
	pattern := mode.embedded(m.pattern)
	unicode := m.unicode || !are.IsASCII([]byte(pattern))
	exact, err := are.Compile(pattern, are.Flags{Fold: mode.fold, Lines: mode.lines, Dot: mode.dot, Loose: mode.loose, Unicode: unicode, Extended: true})
	switch {
	case errors.Is(err, are.ErrForeign):
		return nil
	case err != nil:
		return err
	}
	m.exact, m.whole = exact, exact.String()
	return nil
}

// forText returns the memo that matches s correctly.
func (m *regexpMemo) forText(s []byte) (*regexpMemo, error) {
	if m.exact == nil || !m.exact.AssumesASCII() || are.IsASCII(s) {
		return m, nil
	}
	if m.twin == nil {
		m.twin = &regexpMemo{unicode: true}
		_, _ = m.twin.of([]byte(m.pattern), m.flags) // it keeps the error
	}
	return m.twin, m.twin.err
}

// first returns the first match in s and its groups, as Regexp.FindSubmatchIndex, valid until the next call.
func (m *regexpMemo) first(s []byte) ([]int, error) {
	m, err := m.forText(s)
	if err != nil {
		return nil, err
	}
	if m.line != nil {
		if at, ok := m.line.first(s); ok {
			return at, nil
		}
	}
	re, from := m.find.look(s)
	if re == nil {
		return nil, nil
	}
	if m.exact != nil && !m.exact.Unique() {
		at, err := m.exact.Find(s, 0)
		return at, m.tooComplex(s, err)
	}
	at := re.FindSubmatchIndex(s[from:])
	if from > 0 {
		for i := range at {
			if at[i] >= 0 {
				at[i] += from
			}
		}
	}
	return at, nil
}

// tooComplex translates an error of package are.
func (m *regexpMemo) tooComplex(s []byte, err error) error {
	if err == nil {
		return nil
	}
	return fault.SQL(fault.Exhausted, "54001", "regular expression is too complex for a text of %d bytes: %s", len(s), kernel.Abbreviate([]byte(m.pattern)))
}

// each calls f for the matches from from on, which don't overlap, until it returns false. An empty match may stand right behind
// another one.
func (m *regexpMemo) each(s []byte, from int, f func(at []int) bool) error {
	if m.exact == nil {
		m.eachRE2(s, from, f)
		return nil
	}
	m, err := m.forText(s)
	if err != nil {
		return err
	}
	for find := m.exact.Find; from <= len(s); find = m.exact.FindNext {
		at, err := find(s, from)
		if err != nil || at == nil || !f(at) {
			return m.tooComplex(s, err)
		}
		if from = at[1]; at[0] == at[1] {
			_, size := utf8.DecodeRune(s[from:])
			from += max(1, size)
		}
	}
	return nil
}

// eachRE2 is each as package regexp has it: no empty match behind another one.
func (m *regexpMemo) eachRE2(s []byte, from int, f func(at []int) bool) {
	for _, at := range m.from(from).FindAllSubmatchIndex(s[from:], -1) {
		for k := range at {
			if at[k] >= 0 {
				at[k] += from
			}
		}
		if !f(at) {
			return
		}
	}
}

// from returns the expression for a text without its first bytes: what matches the beginning matches nothing then.
func (m *regexpMemo) from(at int) *regexp.Regexp {
	if at == 0 {
		return m.re
	}
	if m.tail == nil {
		m.tail = m.re
		if tree, err := syntax.Parse(m.whole, syntax.Perl); err == nil && withoutBegin(tree) {
			if re, err := regexp.Compile(tree.String()); err == nil {
				m.tail = re
			}
		}
	}
	return m.tail
}

// matches tells whether anything in s matches.
func (m *regexpMemo) matches(s []byte) (bool, error) {
	if m.line != nil {
		if at, ok := m.line.first(s); ok {
			return at != nil, nil
		}
	}
	re, from := m.find.look(s)
	if re != nil && m.exact != nil && (m.exact.HasUnicodeBoundaries() || m.exact.Extended()) {
		found, err := m.exact.Match(s)
		return found, m.tooComplex(s, err)
	}
	return re != nil && re.Match(s[from:]), nil
}

// regexpMode is how to match, as flags say.
type regexpMode struct{ fold, lines, dot, literal, loose bool }

func (m *regexpMode) set(flag rune) bool {
	switch flag {
	case 'i':
		m.fold = true
	case 'c':
		m.fold = false
	case 'n', 'm':
		m.lines, m.dot = true, false
	case 'p':
		m.lines, m.dot = false, false
	case 'w':
		m.lines, m.dot = true, true
	case 's':
		m.lines, m.dot = false, true
	case 'q':
		m.literal = true
	case 'x':
		m.loose = true
	case 'e', 't':
	default:
		return false
	}
	return true
}

// embedded sets the options that a pattern begins with, as in (?i)abc, and returns the pattern without them, and without what is
// special where it is to be taken literally.
func (m *regexpMode) embedded(pattern string) string {
	if after, ok := strings.CutPrefix(pattern, "***="); ok {
		m.literal, pattern = true, after
	}
	pattern = strings.TrimPrefix(pattern, "***:")
	if m.literal {
		return regexp.QuoteMeta(pattern)
	}
	options, after, ok := strings.Cut(pattern, ")")
	if options, is := strings.CutPrefix(options, "(?"); ok && is {
		with := *m
		for _, f := range options {
			if f == 'g' || f == 'q' || !with.set(f) {
				return pattern
			}
		}
		*m, pattern = with, after
	}
	return pattern
}

// pattern writes a pattern as Go has it.
func (m *regexpMode) pattern(pattern string) string {
	if m.literal {
		pattern = regexp.QuoteMeta(pattern)
	} else {
		pattern = withoutWordEnds(pattern)
	}
	for _, f := range []struct {
		on   bool
		flag string
	}{{m.fold, "(?i)"}, {m.lines, "(?m)"}, {m.dot, "(?s)"}} {
		if f.on {
			pattern = f.flag + pattern
		}
	}
	return pattern
}

// withoutWordEnds writes PostgreSQL's names of the ends of words and of the text, \y, \Y and \Z, as Go has them.
func withoutWordEnds(pattern string) string {
	var b strings.Builder
	for i := 0; i < len(pattern); i++ {
		if pattern[i] == '\\' && i+1 < len(pattern) {
			b.WriteByte('\\')
			i++
			switch pattern[i] {
			case 'y':
				b.WriteByte('b')
				continue
			case 'Y':
				b.WriteByte('B')
				continue
			case 'Z':
				b.WriteByte('z')
				continue
			}
		}
		b.WriteByte(pattern[i])
	}
	return b.String()
}
