package join

import (
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/plan"
)

// Layout describes the state of a join of any kind.
func Layout(op *plan.Op) opstate.Layout {
	dense := op.Join != nil && op.Join.Dense
	left, right := opstate.Space{Content: opstate.Keyed, Dense: dense}, opstate.Space{Content: opstate.Keyed, Right: true, Dense: dense}
	if j := op.AsOfJoin; j != nil {
		return opstate.Layout{Keys: [][]int{j.LeftKeys, j.RightKeys}, Spaces: map[byte]opstate.Space{0: left, 1: right}}
	}
	j := op.Join
	if t := op.TemporalJoin; t != nil && t.LeftTime >= 0 {
		return opstate.Layout{Keys: [][]int{t.LeftKeys, t.RightKeys}, Spaces: map[byte]opstate.Space{
			0: {}, 1: {Content: opstate.HeldRows}, 2: right, 3: {Content: opstate.KeyLists, Right: true},
		}}
	} else if t != nil {
		j = &plan.Join{LeftKeys: t.LeftKeys, RightKeys: t.RightKeys, RightExpire: t.Expire}
	}
	l := opstate.Layout{Keys: [][]int{j.LeftKeys, j.RightKeys}, Spaces: map[byte]opstate.Space{1: left, 2: right}}
	if j.Kind == plan.JoinNotIn {
		if l.Spaces[0] = (opstate.Space{}); j.Residual != nil {
			l.Keys = [][]int{nil, nil}
		}
	}
	if j.LeftLate != nil || j.RightLate != nil {
		l.Spaces[0] = opstate.Space{}
	}
	if j.LeftExpire != nil || j.RightExpire != nil {
		l.Spaces[3], l.Spaces[4] = opstate.Space{Content: opstate.KeyLists, Dense: dense}, opstate.Space{Content: opstate.KeyLists, Right: true, Dense: dense}
	}
	return l
}
