package are

import (
	"bytes"
	"errors"
	"slices"
	"strconv"
	"unicode"
	"unicode/utf8"
)

// For the automata, a back reference matches whatever its group could match. They propose where each part of the expression ends, and the code here
// backtracks over those proposals. As in PostgreSQL, the groups within a part are decided by the bounds of that part alone.

const (
	anyText = `(?s:.*)`
	// maxCopyBytes bounds the expression that stands for a back reference. Groups that refer to each other would double it at each level.
	maxCopyBytes = 16 << 10
	// retainedSteps is charged for each position that is kept for backtracking, so that MaxSteps also bounds memory.
	retainedSteps = 16
)

var errReference = errors.New("invalid backreference number")

// referenceDigits returns the number of digits with which s begins if they form a back reference after a backslash, and otherwise 0.
func (p *parser) referenceDigits(s string) int {
	n := 0
	for n < len(s) && digit(s[n]) {
		n++
	}
	if number, err := strconv.Atoi(s[:n]); err != nil || s[0] == '0' || n > 1 && number > p.groups {
		return 0
	}
	return n
}

// close records a complete group for back references. A constraint in the group need not hold where its text is repeated.
func (p *parser) close(number int, n *node, constrained bool) {
	if p.closed[number] = n.text; constrained || len(n.text) > maxCopyBytes {
		p.closed[number] = anyText
	}
}

// reference reads a back reference.
func (p *parser) reference() (*atom, error) {
	end := 1 + p.referenceDigits(p.rest[1:])
	number, _ := strconv.Atoi(p.rest[1:end])
	text, closed := p.closed[number]
	switch {
	case !p.extended:
		return nil, ErrExtended
	case !closed || p.inLook:
		return nil, errReference
	}
	if p.references++; p.references > maxChain {
		return nil, ErrSteps
	}
	p.rest, p.word, text = p.rest[end:], false, "(?:"+text+")"
	return &atom{node: node{kind: reference, greed: refers, text: text, grouped: anyText, target: number, least: 1, most: 1}, bare: true}, nil
}

// backtracker finds the best match that begins at one position.
type backtracker struct {
	*Regexp
	s        []byte
	short    bool // the shortest match is the best
	ideal    int  // no match can have a better end
	anyMatch bool
	end      int // of Regexp.best; -1 before the first match
}

// matchAt reports whether a match begins at begin, and stores it in re.best. No match ends after limit.
func (re *Regexp) matchAt(s []byte, begin, limit int, anyMatch bool) bool {
	b := backtracker{Regexp: re, s: s, short: re.tree.greed&shortest != 0, ideal: limit, anyMatch: anyMatch, end: -1}
	if b.short {
		b.ideal = re.shortest(re.tree, s, begin, begin, limit)
	}
	re.steps += len(re.match)
	unset(re.match)
	b.finish(re.tree, begin, limit)
	re.best[0], re.best[1] = begin, b.end
	return b.end >= 0
}

func (b *backtracker) done() bool {
	return b.end == b.ideal || b.anyMatch && b.end >= 0 || b.exhausted()
}

func (b *backtracker) improves(end int) bool {
	return b.end < 0 || b.short && end < b.end || !b.short && end > b.end
}

// finish tries the ways in which n, the rest of the expression, matches from begin on. Of those with the same end, the first one counts.
// Leaving the end open saves a factor of the text's length over calling verify for each end.
func (b *backtracker) finish(n *node, begin, limit int) {
	switch divisible := n.greed&refers != 0 && n.group == 0; {
	case divisible && n.kind == alternate:
		for i := 0; i < len(n.parts) && !b.done(); i++ {
			b.finish(n.parts[i], begin, limit)
		}
	case divisible && n.kind == concat:
		first, rest := n.parts[0], n.parts[1]
		for _, middle := range b.proposals(first, begin, limit, first.greed&shortest != 0) {
			if b.done() {
				return
			}
			if b.mayImprove(rest, middle, limit) && b.verify(first, begin, middle) {
				b.finish(rest, middle, limit)
				b.forget(first)
			}
		}
	default:
		for _, end := range b.proposals(n, begin, limit, b.short) {
			if !b.improves(end) || b.done() {
				return
			}
			if b.verify(n, begin, end) {
				b.end = end
				b.steps += copy(b.best, b.match)
				b.forget(n)
			}
		}
	}
}

// mayImprove reports whether n may match from begin to a better end than the best so far.
func (b *backtracker) mayImprove(n *node, begin, limit int) (may bool) {
	if startsWithReference(n) {
		return true
	}
	b.steps += b.compiled(n).ends(b.s, begin, limit, func(at int) bool { may = b.improves(at); return !may })
	return may
}

// startsWithReference reports whether comparing texts rejects a position faster than the automaton of n.
func startsWithReference(n *node) bool {
	return n.kind == reference || n.kind == concat && n.parts[0].kind == reference
}

// proposals returns the positions up to limit at which n may end if it begins at begin.
func (b *backtracker) proposals(n *node, begin, limit int, ascending bool) (ends []int) {
	add := func(at int) bool {
		ends, b.steps = append(ends, at), b.steps+retainedSteps
		return !b.exhausted()
	}
	if n.kind == reference {
		b.repetitions(n, begin, limit, add)
	} else {
		steps := b.compiled(n).ends(b.s, begin, limit, add)
		b.steps += steps
	}
	if !ascending {
		slices.Reverse(ends)
	}
	return ends
}

// repetitions calls f with the ends of the matches of a back reference, in ascending order. A group that is not set matches nothing.
func (b *backtracker) repetitions(n *node, at, limit int, f func(at int) bool) {
	b.steps++
	from, to := b.match[2*n.target], b.match[2*n.target+1]
	if from < 0 {
		return
	}
	if from == to {
		f(at)
		return
	}
	for times := 0; !b.exhausted() && (times < n.least || f(at)) && times != n.most; times++ {
		size := b.prefix(b.s[at:limit], b.s[from:to])
		if size < 0 {
			return
		}
		at += size
	}
}

// prefix returns the length of the prefix of s that equals text, or -1.
func (b *backtracker) prefix(s, text []byte) int {
	if b.steps++; !b.fold {
		if len(s) < len(text) || s[0] != text[0] {
			return -1
		}
		if b.steps += len(text) / 64; !bytes.HasPrefix(s, text) {
			return -1
		}
		return len(text)
	}
	at := 0
	for len(text) > 0 {
		want, wantSize := utf8.DecodeRune(text)
		got, size := utf8.DecodeRune(s[at:])
		if b.steps++; size == 0 || unicode.ToLower(got) != unicode.ToLower(want) {
			return -1
		}
		at, text = at+size, text[wantSize:]
	}
	return at
}

// verify reports whether n matches s[begin:end], which was proposed for it. It sets the groups of n only if so.
func (b *backtracker) verify(n *node, begin, end int) (ok bool) {
	if b.steps++; n.greed&refers == 0 {
		return b.dissect(n, b.s, begin, end)
	}
	switch n.kind {
	case reference:
		ok = true // its proposals are exact
	case group:
		ok = b.matchesExactly(n.parts[0], begin, end)
	case alternate:
		ok = slices.ContainsFunc(n.parts, func(part *node) bool { return b.matchesExactly(part, begin, end) })
	case concat:
		ok = b.verifyConcat(n.parts[0], n.parts[1], begin, end)
	case iterate:
		ok = b.verifyTimes(n, begin, end)
	}
	if ok && n.group > 0 {
		b.match[2*n.group], b.match[2*n.group+1] = begin, end
	}
	return ok
}

// matchesExactly is verify for bounds that were not proposed.
func (b *backtracker) matchesExactly(n *node, begin, end int) (ok bool) {
	if n.kind == reference {
		b.repetitions(n, begin, end, func(at int) bool { ok = at == end; return true })
	} else {
		ok = !b.exhausted() && b.matches(n, b.s, begin, end)
	}
	return ok && b.verify(n, begin, end)
}

func (b *backtracker) verifyConcat(first, second *node, begin, end int) bool {
	for _, middle := range b.proposals(first, begin, end, first.greed&shortest != 0) {
		if b.exhausted() {
			break
		}
		if b.verify(first, begin, middle) {
			if b.matchesExactly(second, middle, end) {
				return true
			}
			b.forget(first)
		}
	}
	return false
}

// verifyTimes divides s[begin:end] among the repetitions of a part. A repetition is empty only if too few characters remain for the minimum.
func (b *backtracker) verifyTimes(n *node, begin, end int) bool {
	part, least := n.parts[0], max(n.least, 1)
	short := part.greed&shortest != 0
	if begin == end && n.least == 0 && short {
		return true
	}
	type place struct{ at, times int }
	type choice struct {
		place
		ends []int // not tried yet
	}
	// The repetitions do not depend on each other, so a place that is reached again leads nowhere.
	seen := map[place]bool{}
	stack := []choice{{place{begin, 0}, b.proposals(part, begin, end, short)}}
	for len(stack) > 0 && !b.exhausted() {
		top := &stack[len(stack)-1]
		if len(top.ends) == 0 {
			stack = stack[:len(stack)-1]
			continue
		}
		from, next := top.at, place{top.ends[0], top.times + 1}
		top.ends = top.ends[1:]
		missing, last := least-next.times, next.at == end && next.times >= least
		if n.most < 0 {
			next.times = min(next.times, least)
		}
		if !last && (seen[next] || next.times == n.most || next.at == from && (missing <= 0 || hasMoreRunes(b.s[from:end], missing))) {
			continue
		}
		// As in PostgreSQL, no repetition follows the one that reaches the end.
		if !last && next.at == end || !b.verify(part, from, next.at) {
			continue
		}
		if last {
			return true
		}
		b.forget(part)
		seen[next], b.steps = true, b.steps+8*retainedSteps
		stack = append(stack, choice{next, b.proposals(part, next.at, end, short)})
	}
	return begin == end && n.least == 0
}

// forget unsets the groups of n.
func (b *backtracker) forget(n *node) {
	n.walk(func(n *node) {
		if b.steps++; n.group > 0 {
			b.match[2*n.group], b.match[2*n.group+1] = -1, -1
		}
	})
}

func hasMoreRunes(s []byte, n int) bool { return len(s) > n*utf8.UTFMax || utf8.RuneCount(s) > n }

func runeSize(s []byte) int {
	_, size := utf8.DecodeRune(s)
	return size
}
