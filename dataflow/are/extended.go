package are

import "errors"

// ErrExtended is returned for lookaround or a back reference without Flags.Extended.
var ErrExtended = errors.New("lookaround and back references are not supported")

// maxInstructions bounds the total size of the automata of an Extended expression.
const maxInstructions = 2 << 20

// Extended reports whether the expression has lookaround or back references.
func (re *Regexp) Extended() bool { return re.extended }

// asExtended completes Compile for an Extended expression.
func (re *Regexp) asExtended(p *parser, flags Flags) (*Regexp, error) {
	re.extended, re.fold, re.looks, re.unicodeBoundaries = true, flags.Fold, p.looks, flags.Unicode
	re.best = make([]int, len(re.match))
	var err error
	if re.tree.automaton, err = re.newAutomaton(re.tree.text, false); err != nil {
		return nil, err
	}
	// The other nodes are compiled on demand. Counting that work as steps would make a result depend on the earlier texts.
	size := 0
	re.tree.walk(func(*node) { size += len(re.tree.automaton.prog.Inst) })
	boundaries := asserts(re.tree.automaton.prog, wordBoundaries)
	for i := 0; i < len(re.looks) && size <= maxInstructions; i++ {
		look := &re.looks[i]
		if look.automaton, err = re.newAutomaton(look.text, !look.behind); err != nil {
			return nil, err
		}
		size += len(look.automaton.prog.Inst)
		boundaries = boundaries || asserts(look.automaton.prog, wordBoundaries)
	}
	if size > maxInstructions {
		return nil, ErrSteps
	}
	re.assumesASCII = !flags.Unicode && (p.classes || boundaries)
	return re, nil
}

// forgetText prepares for another text. Every search takes a step, so zero steps also mean that the lookarounds are undecided.
func (re *Regexp) forgetText() { re.steps = 0 }

// findExtended is FindNext for an Extended expression. With anyMatch, only whether the result is nil has a meaning.
func (re *Regexp) findExtended(s []byte, from int, anyMatch bool) ([]int, error) {
	if re.steps == 0 {
		// An inner constraint precedes the one that contains it.
		for i := 0; i < len(re.looks) && !re.exhausted(); i++ {
			re.steps += re.looks[i].scan(s)
		}
	}
	for from <= len(s) && !re.exhausted() {
		at, steps := re.tree.automaton.leftmost(s, from)
		switch re.steps += steps; {
		case re.exhausted():
		case at == nil || anyMatch && re.tree.greed&refers == 0:
			return at, nil
		case re.tree.greed&refers == 0:
			return re.complete(s, at[0], at[1])
		case re.matchAt(s, at[0], at[1], anyMatch) && !re.exhausted():
			return re.best, nil
		default:
			from = at[0] + max(1, runeSize(s[at[0]:]))
		}
	}
	if re.exhausted() {
		return nil, ErrSteps
	}
	return nil, nil
}

func (re *Regexp) exhausted() bool { return re.steps > MaxSteps }
