package aggregate

import (
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/plan"
)

// Layout describes the state of a grouping after its backfill.
func Layout(p *plan.Aggregate) opstate.Layout {
	keyed := opstate.Space{Content: opstate.Keyed}
	switch {
	case p.Panes != nil:
		spaces := map[byte]opstate.Space{paneMarks: {}, paneBlocks: keyed, paneDue: opstate.AfterTime, paneDoom: opstate.AfterTime}
		if p.Packed {
			spaces[paneBlocks] = opstate.AfterTime
		}
		return opstate.Layout{Keys: [][]int{p.Keys[:len(p.Keys)-2]}, Spaces: spaces}
	case p.Session != nil:
		return opstate.Layout{Keys: [][]int{p.Keys[:len(p.Keys)-2]}, Spaces: map[byte]opstate.Space{
			sessionMarks: {}, sessionKeys: keyed, sessionArchive: keyed, sessionDue: opstate.AfterTime, sessionDoom: opstate.AfterTime, sessionForget: opstate.AfterTime,
		}}
	}
	var keys []int
	for _, k := range keyOrderOf(p) {
		keys = append(keys, p.Keys[k])
	}
	return opstate.Layout{Keys: [][]int{keys}, Direct: true}
}

// CountOfGroup returns the number of input rows that the entry of a group has counted. The grouping must have no panes or sessions.
func CountOfGroup(value []byte) (int64, error) {
	if len(value) > 0 && value[0] == groupVersion {
		if rows, _, ok := opstate.ReadInt(value[1:]); ok {
			return rows, nil
		}
	}
	return 0, errUnconvertible()
}
