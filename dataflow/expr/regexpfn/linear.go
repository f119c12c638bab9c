package regexpfn

import (
	"bytes"
	"regexp/syntax"
	"unicode"
	"unicode/utf8"
)

// linear finds the first match of an expression that never has to go back in a text, as most are that take fields out of URLs and lines of logs:
// (&|^)id=([^&]*). Texts, characters that may repeat, groups and a few alternatives follow each other in it, and what ends a repetition can't
// be part of it. It takes a tenth of the time of package regexp, and finds the same.
type linear struct {
	find  *finder
	ways  [][]step // one for each choice of alternatives, the preferred one first
	match []int    // as Regexp.FindSubmatchIndex returns it
	spent int      // characters of sets that were walked over in a text
}

// step is a part of a way.
type step struct {
	kind     stepKind
	text     []byte
	set      *[256]bool // of bytes: all of those that begin and continue other than ASCII characters are alike
	min, max int        // how many of set; max < 0: any number
	group    int        // place in match
}

type stepKind uint8

const (
	stepText stepKind = iota
	stepSet
	stepBegin // of the whole text
	stepEnd
	stepGroup // a group begins or ends
)

// Bounds of a linear expression; others are left to package regexp.
const (
	maxWays  = 8
	maxSteps = 64
)

// newLinear returns nil for an expression that isn't linear, or in which nothing says where a match can be.
func newLinear(f *finder, pattern string) *linear {
	if len(f.need.Text()) == 0 || f.before < 0 {
		return nil
	}
	tree, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return nil
	}
	ways, ok := waysOf(tree)
	if !ok {
		return nil
	}
	for _, w := range ways {
		if !forward(w) {
			return nil
		}
	}
	return &linear{find: f, ways: ways, match: make([]int, 2*tree.MaxCap()+2)}
}

// waysOf returns the steps of each way to match re; not ok: it has other parts, or too many ways.
func waysOf(re *syntax.Regexp) (ways [][]step, ok bool) {
	switch re.Op {
	case syntax.OpEmptyMatch:
		return [][]step{nil}, true
	case syntax.OpBeginText:
		return [][]step{{{kind: stepBegin}}}, true
	case syntax.OpEndText:
		return [][]step{{{kind: stepEnd}}}, true
	case syntax.OpLiteral:
		return [][]step{{{kind: stepText, text: []byte(string(re.Rune))}}}, re.Flags&syntax.FoldCase == 0
	case syntax.OpCapture:
		ways, ok = waysOf(re.Sub[0])
		for i, w := range ways {
			ways[i] = append(append([]step{{kind: stepGroup, group: 2 * re.Cap}}, w...), step{kind: stepGroup, group: 2*re.Cap + 1})
		}
		return ways, ok
	case syntax.OpConcat:
		ways = [][]step{nil}
		for _, sub := range re.Sub {
			more, ok := waysOf(sub)
			if !ok || len(ways)*len(more) > maxWays {
				return nil, false
			}
			ways = eachBehindEach(ways, more)
		}
		return ways, len(ways[0]) <= maxSteps
	case syntax.OpAlternate:
		for _, sub := range re.Sub {
			more, ok := waysOf(sub)
			if !ok || len(ways)+len(more) > maxWays {
				return nil, false
			}
			ways = append(ways, more...)
		}
		return ways, true
	}
	s, ok := repeated(re)
	return [][]step{{s}}, ok
}

func eachBehindEach(first, second [][]step) (ways [][]step) {
	for _, a := range first {
		for _, b := range second {
			ways = append(ways, append(a[:len(a):len(a)], b...))
		}
	}
	return ways
}

// repeated returns the step for characters of a set, one or several of them.
func repeated(re *syntax.Regexp) (s step, ok bool) {
	s = step{kind: stepSet, min: 1, max: 1}
	chars := re
	if len(re.Sub) == 1 {
		chars = re.Sub[0]
	}
	switch re.Op {
	case syntax.OpStar:
		s.min, s.max = 0, -1
	case syntax.OpPlus:
		s.max = -1
	case syntax.OpQuest:
		s.min = 0
	case syntax.OpRepeat:
		s.min, s.max = re.Min, re.Max
	}
	var wide bool
	s.set, wide, ok = setOf(chars)
	// Characters that aren't ASCII are several bytes, which can't be counted.
	return s, ok && (!wide || s.max < 0 && s.min <= 1) && re.Flags&syntax.NonGreedy == 0
}

// setOf returns the bytes of the characters that re matches one of. Wide: all that aren't ASCII are among them. Not ok: some of these are, or re is something else.
func setOf(re *syntax.Regexp) (set *[256]bool, wide, ok bool) {
	ranges := re.Rune
	switch {
	case re.Op == syntax.OpAnyChar:
		ranges = []rune{0, unicode.MaxRune}
	case re.Op == syntax.OpAnyCharNotNL:
		ranges = []rune{0, '\n' - 1, '\n' + 1, unicode.MaxRune}
	case re.Op == syntax.OpLiteral && len(re.Rune) == 1 && re.Flags&syntax.FoldCase == 0:
		ranges = []rune{re.Rune[0], re.Rune[0]}
	case re.Op != syntax.OpCharClass:
		return nil, false, false
	}
	set = new([256]bool)
	for i := 0; i < len(ranges); i += 2 {
		lo, hi := ranges[i], ranges[i+1]
		if hi >= utf8.RuneSelf {
			if lo > utf8.RuneSelf || hi != unicode.MaxRune {
				return nil, false, false
			}
			wide, hi = true, 255
		}
		for c := lo; c <= hi; c++ {
			set[c] = true
		}
	}
	return set, wide, true
}

// forward tells whether the steps never have to go back: what follows a repetition can't begin with what it repeats.
func forward(steps []step) bool {
	moved := false
	for i, s := range steps {
		if s.kind == stepBegin && moved {
			return false
		}
		moved = moved || s.kind == stepText || s.kind == stepSet
		if s.kind == stepSet && s.min != s.max && !ends(s.set, steps[i+1:]) {
			return false
		}
	}
	return true
}

// ends tells whether none of a set can follow where the steps begin.
func ends(set *[256]bool, steps []step) bool {
	for _, s := range steps {
		switch s.kind {
		case stepText:
			return !set[s.text[0]]
		case stepEnd:
			return true
		case stepSet:
			for c := range set {
				if set[c] && s.set[c] {
					return false
				}
			}
			if s.min > 0 {
				return true
			}
		}
	}
	return true
}

// maxWalks bounds what is walked over in a text, in its lengths: x([^y]*)y would go to the end from each x.
const maxWalks = 8

// first returns the first match in s, valid until the next call; nil: there is none. Not ok: it gave up, as it took too long.
func (l *linear) first(s []byte) (match []int, ok bool) {
	l.spent = 0
	most := maxWalks * len(s)
	from := 0 // matches don't begin before
	for at := 0; l.spent <= most; at++ {
		next := l.find.need.Index(s[at:])
		if next < 0 {
			return nil, true
		}
		at += next
		for from = max(from, at-l.find.before); from <= at && l.spent <= most; from++ {
			if !utf8.RuneStart(s[from]) {
				continue
			}
			for _, w := range l.ways {
				if l.walk(w, s, from) {
					return l.match, true
				}
			}
		}
	}
	return nil, false
}

// walk sets match if the steps lead through s from a place on.
func (l *linear) walk(steps []step, s []byte, from int) bool {
	for i := range l.match {
		l.match[i] = -1
	}
	at := from
	for i := range steps {
		switch st := &steps[i]; st.kind {
		case stepText:
			if !bytes.HasPrefix(s[at:], st.text) {
				return false
			}
			at += len(st.text)
		case stepSet:
			end := len(s)
			if st.max >= 0 {
				end = min(end, at+st.max)
			}
			begin := at
			for at < end && st.set[s[at]] {
				at++
			}
			if l.spent += at - begin; at-begin < st.min {
				return false
			}
		case stepBegin:
			if at > 0 {
				return false
			}
		case stepEnd:
			if at < len(s) {
				return false
			}
		case stepGroup:
			l.match[st.group] = at
		}
	}
	l.match[0], l.match[1] = from, at
	return true
}
