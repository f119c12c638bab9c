package window

import (
	"slices"

	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/plan"
)

// Layout describes the state of window functions or of the sessions of rows.
func Layout(op *plan.Op) opstate.Layout {
	p := op.Window
	switch {
	case p == nil:
		return opstate.Layout{Keys: [][]int{op.Session.Keys}, Direct: true}
	case p.Final:
		return opstate.Layout{Keys: [][]int{p.Keys}, Spaces: map[byte]opstate.Space{
			0: {}, 1: {Content: opstate.HeldRows}, 2: {Content: opstate.Keyed}, 3: {Content: opstate.KeyLists}, 4: {Content: opstate.KeyLists},
		}}
	}
	return opstate.Layout{Keys: [][]int{keyOrderOf(p)}, Direct: true}
}

// keyOrderOf returns the order of the keys in the state: the one by which rows expire comes first.
func keyOrderOf(p *plan.Window) []int {
	if p.Expire == nil || p.Trim != nil {
		return p.Keys
	}
	at := slices.Index(p.Keys, p.Expire.Col)
	return slices.Concat([]int{p.Expire.Col}, p.Keys[:at], p.Keys[at+1:])
}
