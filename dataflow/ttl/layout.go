package ttl

import (
	"maps"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/timeindex"
)

// Layout adds the entries of a TTL to the layout of the operator that it wraps. That operator sees some columns of its first input.
func Layout(inner opstate.Layout, seen []int) opstate.Layout {
	l := opstate.Layout{Keys: append([][]int{nil}, inner.Keys[1:]...), Direct: inner.Direct, Spaces: map[byte]opstate.Space{
		spaceBacklogCount: {}, spaceLastArrival: {Content: opstate.Keyed}, spaceKeyTimers: {Content: opstate.RowKeyLists},
	}}
	maps.Copy(l.Spaces, inner.Spaces)
	for _, k := range inner.Keys[0] {
		l.Keys[0] = append(l.Keys[0], seen[k])
	}
	return l
}

// RetainLayout describes the state of a Retain with so many columns.
func RetainLayout(columns int) opstate.Layout {
	return opstate.Layout{Keys: [][]int{batch.AllColumns(columns)}, Spaces: map[byte]opstate.Space{
		0: {}, timeindex.SpaceHeld: {Content: opstate.HeldRows}, spaceRetainNotes: {},
	}}
}
