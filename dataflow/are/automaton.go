package are

import (
	"regexp/syntax"
	"unicode/utf8"
)

// automaton runs a program over a text, all its threads at once, and says only where a match can end.
type automaton struct {
	prog      *syntax.Prog
	now, next states
	matched   bool // now has the end of the program
	stack     []uint32
	unicode   bool // word boundaries follow Unicode

	// The following are set only for an Extended expression.
	looks []*lookaround // by the number of the group that marks each in prog
	spent *int          // Regexp.steps; a run ends early if it would exceed MaxSteps
}

// states is a set of instructions that can be emptied at once.
type states struct {
	at     []uint32 // by instruction: its index in list, if it is in the set
	list   []uint32
	begins []int // for leftmost: where the thread of each instruction in list began
}

func newAutomaton(prog *syntax.Prog) *automaton {
	n := len(prog.Inst)
	return &automaton{prog: prog, now: states{at: make([]uint32, n)}, next: states{at: make([]uint32, n)}}
}

func (s *states) add(pc uint32) bool {
	if i := s.at[pc]; int(i) < len(s.list) && s.list[i] == pc {
		return false
	}
	s.at[pc] = uint32(len(s.list))
	s.list = append(s.list, pc)
	return true
}

// enter adds an instruction and all that follow it without a character.
func (a *automaton) enter(to *states, pc uint32, around syntax.EmptyOp, at int) {
	a.stack = append(a.stack[:0], pc)
	for len(a.stack) > 0 {
		pc = a.stack[len(a.stack)-1]
		a.stack = a.stack[:len(a.stack)-1]
		if !to.add(pc) {
			continue
		}
		switch in := &a.prog.Inst[pc]; in.Op {
		case syntax.InstAlt, syntax.InstAltMatch:
			a.stack = append(a.stack, in.Out, in.Arg)
		case syntax.InstNop:
			a.stack = append(a.stack, in.Out)
		case syntax.InstCapture:
			if a.looks[in.Arg/2].holds(at) {
				a.stack = append(a.stack, in.Out)
			}
		case syntax.InstEmptyWidth:
			if syntax.EmptyOp(in.Arg)&^around == 0 {
				a.stack = append(a.stack, in.Out)
			}
		case syntax.InstMatch:
			a.matched = true
		}
	}
}

// around returns which of ^, $, \b and the like match at a place of s.
func (a *automaton) around(s []byte, at int) syntax.EmptyOp {
	before, after := rune(-1), rune(-1)
	if at > 0 {
		before, _ = utf8.DecodeLastRune(s[:at])
	}
	if at < len(s) {
		after, _ = utf8.DecodeRune(s[at:])
	}
	if a.unicode {
		before, after = asASCIIWord(before), asASCIIWord(after)
	}
	return syntax.EmptyOpContext(before, after)
}

// ends calls f for each place, from the first on, up to which the program matches s from from on. It ends at limit, or when f
// returns false, and returns how many states it has visited.
func (a *automaton) ends(s []byte, from, limit int, f func(at int) bool) (steps int) {
	a.now.list, a.matched = a.now.list[:0], false
	a.enter(&a.now, uint32(a.prog.Start), a.around(s, from), from)
	for at := from; at <= limit; {
		steps += 1 + len(a.now.list)
		if a.matched && !f(at) || at == len(s) || len(a.now.list) == 0 || a.exhausted(steps) {
			break
		}
		r, size := utf8.DecodeRune(s[at:])
		at += size
		a.advance(r, a.around(s, at), at)
	}
	return steps
}

// advance moves all threads over a character, after which they are at the position at.
func (a *automaton) advance(r rune, around syntax.EmptyOp, at int) {
	a.next.list, a.matched = a.next.list[:0], false
	for _, pc := range a.now.list {
		if in := &a.prog.Inst[pc]; takes(in, r) {
			a.enter(&a.next, in.Out, around, at)
		}
	}
	a.now, a.next = a.next, a.now
}

func (a *automaton) exhausted(steps int) bool { return a.spent != nil && *a.spent+steps > MaxSteps }

// leftmost returns the bounds of the longest of the first matches that begin at from or later, or nil. Threads stay in the order in which they
// began, so the earliest one claims an instruction.
func (a *automaton) leftmost(s []byte, from int) (bounds []int, steps int) {
	begin, end, at, context := -1, -1, from, a.around(s, from)
	enter := func(to *states, pc uint32, began int) {
		a.matched = false
		for a.enter(to, pc, context, at); len(to.begins) < len(to.list); {
			to.begins = append(to.begins, began)
		}
		if a.matched {
			begin, end = began, at
		}
	}
	for a.now.list, a.now.begins = a.now.list[:0], a.now.begins[:0]; ; a.now, a.next = a.next, a.now {
		if begin < 0 {
			enter(&a.now, uint32(a.prog.Start), at)
		}
		if steps += 1 + len(a.now.list); at == len(s) || len(a.now.list) == 0 || a.exhausted(steps) {
			break
		}
		r, size := utf8.DecodeRune(s[at:])
		at += size
		context, a.next.list, a.next.begins = a.around(s, at), a.next.list[:0], a.next.begins[:0]
		for i, pc := range a.now.list {
			if in := &a.prog.Inst[pc]; takes(in, r) && (begin < 0 || a.now.begins[i] <= begin) {
				enter(&a.next, in.Out, a.now.begins[i])
			}
		}
	}
	if begin < 0 {
		return nil, steps
	}
	return []int{begin, end}, steps
}

// takes tells whether an instruction goes on with a character.
func takes(in *syntax.Inst, r rune) bool {
	switch in.Op {
	case syntax.InstRune, syntax.InstRune1:
		return in.MatchRune(r)
	case syntax.InstRuneAny:
		return true
	case syntax.InstRuneAnyNotNL:
		return r != '\n'
	}
	return false
}
