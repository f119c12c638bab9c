package pattern

import (
	"math"
	"slices"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/plan"
)

// automaton is a compiled plan.Pattern. State 0 is the start. Every other state is an occurrence of a variable in the
// pattern, and is entered by mapping a row to that variable.
type automaton []automatonState

type automatonState struct {
	variable int
	// next is the states that the next row may enter, in the order in which a backtracking search would try them. If the
	// match may end here, that ranks below all of next. What would rank below ending can never be chosen, and is omitted.
	next    []int32
	accepts bool
}

// patternStep is an instruction of Thompson's construction, from which the automaton is derived.
type patternStep struct {
	state int32 // that consuming a row enters; 0: the step is a choice
	then  int   // the following step, or the preferred one of a choice
	other int
}

// acceptStep is the step at the end of the pattern.
const acceptStep = 0

type patternCompiler struct {
	steps     []patternStep
	states    automaton
	variables int
	invalid   bool
}

func compilePattern(p *plan.Pattern, variables int) (automaton, error) {
	if p.Size() > plan.MaxPatternSize {
		return nil, operator.Defect("a pattern has more than %d elements", plan.MaxPatternSize)
	}
	c := &patternCompiler{steps: make([]patternStep, 1), states: make(automaton, 1), variables: variables}
	start := c.compile(p, acceptStep)
	if c.invalid {
		return nil, operator.Defect("a pattern is malformed")
	}
	visited := make([]bool, len(c.steps))
	c.follow(&c.states[0], start, visited)
	for _, step := range c.steps {
		if step.state > 0 {
			clear(visited)
			c.follow(&c.states[step.state], step.then, visited)
		}
	}
	return c.states, nil
}

func (c *patternCompiler) add(step patternStep) int {
	c.steps = append(c.steps, step)
	return len(c.steps) - 1
}

// compile adds the steps of p, which continue with step then, and returns the first.
func (c *patternCompiler) compile(p *plan.Pattern, then int) int {
	switch {
	case p.Kind == plan.PatternVariable && p.Variable >= 0 && p.Variable < c.variables:
		c.states = append(c.states, automatonState{variable: p.Variable})
		return c.add(patternStep{state: int32(len(c.states) - 1), then: then})
	case p.Kind == plan.PatternSequence:
		for i := range slices.Backward(p.Items) {
			then = c.compile(&p.Items[i], then)
		}
		return then
	case p.Kind == plan.PatternChoice && len(p.Items) > 0:
		first := c.compile(&p.Items[len(p.Items)-1], then)
		for i := len(p.Items) - 2; i >= 0; i-- {
			first = c.add(patternStep{then: c.compile(&p.Items[i], then), other: first})
		}
		return first
	case p.Kind == plan.PatternRepeat && len(p.Items) == 1:
		return c.repeat(p, then)
	}
	c.invalid = true
	return then
}

func (c *patternCompiler) repeat(p *plan.Pattern, then int) int {
	optional := func(body int) patternStep {
		if p.Reluctant {
			return patternStep{then: then, other: body}
		}
		return patternStep{then: body, other: then}
	}
	first, required := then, p.Min
	if p.Max < 0 { // x* is (x+)?, which ranks the choices correctly even if x can be empty
		loop := c.add(patternStep{})
		first = c.compile(&p.Items[0], loop)
		c.steps[loop] = optional(first)
		if required--; p.Min == 0 {
			first = c.add(optional(first))
		}
	}
	for range p.Max - p.Min {
		first = c.add(optional(c.compile(&p.Items[0], first)))
	}
	for range required {
		first = c.compile(&p.Items[0], first)
	}
	return first
}

// follow adds to a state what can be reached from a step without consuming a row.
func (c *patternCompiler) follow(s *automatonState, at int, visited []bool) {
	if s.accepts || visited[at] {
		return
	}
	visited[at] = true
	switch step := c.steps[at]; {
	case at == acceptStep:
		s.accepts = true
	case step.state > 0:
		s.next = append(s.next, step.state)
	default:
		c.follow(s, step.then, visited)
		c.follow(s, step.other, visited)
	}
}

// earliest returns for each variable the least number of rows that precede one of its rows in a match.
func (a automaton) earliest(variables int) []int {
	out := slices.Repeat([]int{math.MaxInt32}, variables)
	seen := make([]bool, len(a))
	for rows, level := 0, []int32{0}; len(level) > 0; rows++ {
		var next []int32
		for _, from := range level {
			for _, to := range a[from].next {
				if !seen[to] {
					seen[to], next = true, append(next, to)
					out[a[to].variable] = min(out[a[to].variable], rows)
				}
			}
		}
		level = next
	}
	return out
}
