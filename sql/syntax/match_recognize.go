package syntax

import (
	"slices"

	"github.com/millrace/millrace/plan"
)

// MatchRecognize is the clause MATCH_RECOGNIZE (...) after a relation.
type MatchRecognize struct {
	Keys      []Expr
	Order     []OrderItem
	Measures  []SelectItem
	Skip      plan.MatchSkip
	SkipTo    plan.VariableSet
	Pattern   plan.Pattern
	Within    Expr            // nil: none
	Variables []MatchVariable // those of Pattern, by their number
	Subsets   []MatchSubset
}

// MatchVariable is a variable of PATTERN.
type MatchVariable struct {
	Name   string
	Define Expr // nil: it matches every row
}

// MatchSubset is one of SUBSET name = (variable, ...).
type MatchSubset struct {
	Name      string
	Variables plan.VariableSet
}

// Named returns the variables for which the name of a variable or subset stands; none if it is unknown.
func (m *MatchRecognize) Named(name string) plan.VariableSet {
	if i := m.VariableIndex(name); i >= 0 {
		return 1 << i
	}
	if i := slices.IndexFunc(m.Subsets, func(s MatchSubset) bool { return s.Name == name }); i >= 0 {
		return m.Subsets[i].Variables
	}
	return 0
}

// VariableIndex returns the index of a pattern variable in Variables, or -1.
func (m *MatchRecognize) VariableIndex(name string) int {
	return slices.IndexFunc(m.Variables, func(v MatchVariable) bool { return v.Name == name })
}
